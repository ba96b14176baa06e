"""A collector of traces: it takes OTLP over HTTP on the loopback interface, and decodes it."""

import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import NamedTuple

from opentelemetry.proto.collector.trace.v1.trace_service_pb2 import ExportTraceServiceRequest

SOON = {"OTEL_BSP_SCHEDULE_DELAY": "50", "NO_PROXY": "127.0.0.1"}


class Received(NamedTuple):
    """A span as it has arrived."""

    service: str
    member: str
    name: str
    trace: str
    id: str
    parent: str
    kind: int
    begin_ns: int
    end_ns: int
    attributes: dict
    links: list
    events: list


def _plain(attributes):
    return {one.key: getattr(one.value, one.value.WhichOneof("value")) for one in attributes}


def decoded(body):
    """The spans of a request."""
    spans = []
    for resource in ExportTraceServiceRequest.FromString(body).resource_spans:
        about = _plain(resource.resource.attributes)
        for scope in resource.scope_spans:
            spans += [
                Received(
                    about["service.name"], about.get("service.instance.id", ""), span.name, span.trace_id.hex(),
                    span.span_id.hex(), span.parent_span_id.hex(), span.kind, span.start_time_unix_nano,
                    span.end_time_unix_nano, _plain(span.attributes), [link.span_id.hex() for link in span.links],
                    [event.name for event in span.events],
                )
                for span in scope.spans
            ]  # fmt: skip
    return spans


class Collector:
    """Listens at `url` until it is closed.

    `spans` has all that has arrived, in this many `requests`. Their answer is the code `status`.
    """

    def __init__(self):
        spans = self.spans = []
        self.status = 200
        self.requests = 0
        collector = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self):
                collector.requests += 1
                body = self.rfile.read(int(self.headers["Content-Length"]))
                found = self.path == "/v1/traces" and self.headers["Content-Type"] == "application/x-protobuf"
                if found and collector.status == 200:
                    spans.extend(decoded(body))
                self.send_response(collector.status if found else 404)
                self.send_header("Content-Length", "0")
                self.send_header("Retry-After", "5")
                self.end_headers()

            def log_message(self, *_):
                pass

        self._server = ThreadingHTTPServer(("127.0.0.1", 0), Handler)
        self._server.daemon_threads = True
        self.url = f"http://127.0.0.1:{self._server.server_port}"
        threading.Thread(target=self._server.serve_forever, args=(0.05,), daemon=True).start()

    def close(self):
        self._server.shutdown()
        self._server.server_close()
