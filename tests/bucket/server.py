"""A real S3 server, SeaweedFS, and a relay for each test that counts requests and makes faults."""

import http.client
import json
import os
import socket
import subprocess
import tempfile
import threading
import time
from contextlib import ExitStack, closing, suppress
from http.server import BaseHTTPRequestHandler
from itertools import count
from pathlib import Path
from socketserver import ThreadingTCPServer
from typing import NamedTuple

from tests.support.daemons import free_ports
from tests.support.programs import unavailable
from tests.support.waiting import T, until

WEED = Path(__file__).resolve().parents[2] / ".seaweedfs/bin/weed"
LOOPBACK = "127.0.0.1"
BUCKET = "quorate"
VOLUME_FORMAT = 3
SERVICES = ("master", "volume", "filer", "s3")
READY_LINES = ("added volume server", "applying master ring update")
# SeaweedFS creates a missing bucket at an admin's first write, so members must not be admins.
RIGHTS = {"admin": ["Admin", "Read", "Write", "List"], "member": ["Read", "Write", "List"], "reader": ["Read", "List"]}


def secret_of(identity):
    return f"secret-of-the-{identity}"


def environment(endpoint, identity="member"):
    """The variables with which botocore asks this endpoint, and nothing else: no file, proxy or metadata service."""
    return {
        "AWS_ENDPOINT_URL": endpoint,
        "AWS_ENDPOINT_URL_S3": "",
        "AWS_IGNORE_CONFIGURED_ENDPOINT_URLS": "false",
        "AWS_ACCESS_KEY_ID": identity,
        "AWS_SECRET_ACCESS_KEY": secret_of(identity),
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
        "no_proxy": "*",
    }


class S3Server:
    """A context manager that runs SeaweedFS on the loopback. It takes about 2.5 s to start."""

    def __enter__(self):
        if not WEED.exists():
            unavailable("SeaweedFS is missing; run tests/bucket/fetch")
        with ExitStack() as self._cleanup:
            self._start(Path(self._cleanup.enter_context(tempfile.TemporaryDirectory(prefix="seaweedfs-"))))
            self._cleanup = self._cleanup.pop_all()
        return self

    def __exit__(self, *_):
        self._cleanup.close()

    def bucket(self, host=LOOPBACK):
        """Return an unused prefix, whose relay listens on an address of this process's network."""
        return self._cleanup.enter_context(closing(ServedBucket(self, f"service-{next(self._numbers)}", host)))

    def _start(self, folder):
        identities = [
            {"name": name, "credentials": [{"accessKey": name, "secretKey": secret_of(name)}], "actions": rights}
            for name, rights in RIGHTS.items()
        ]
        (folder / "s3.json").write_text(json.dumps({"identities": identities}))
        # Once it has a volume above 0, SeaweedFS 4.18 delays writes until 15 s after its start, as a new leader does.
        # So all tests share one bucket, whose empty volume 0 exists in advance.
        (folder / f"{BUCKET}_0.dat").write_bytes(bytes([VOLUME_FORMAT]).ljust(8, b"\0"))
        (folder / f"{BUCKET}_0.idx").touch()
        flags = [f"{service}.{port}" for service in SERVICES for port in ("port", "port.grpc")]
        ports = dict(zip(flags, free_ports(len(flags)), strict=True))
        command = [
            *(WEED, "-logtostderr", "server", "-dir=.", f"-ip={LOOPBACK}", "-master.peers=none"),
            *("-master.telemetry=false", "-s3", "-s3.config=s3.json", "-s3.port.iceberg=0"),
            *(f"-{flag}={port}" for flag, port in ports.items()),
        ]
        variables = {"HOME": str(folder), "WEED_MASTER_VOLUME_GROWTH_COPY_1": "1"}
        log = folder / "log"
        with log.open("wb") as output:
            process = subprocess.Popen(command, cwd=folder, env=variables, stdout=output, stderr=output)
        self._cleanup.callback(_stop, process, ports.values())
        self.port = ports["s3.port"]
        self.client = self._cleanup.enter_context(closing(_client(f"http://{LOOPBACK}:{self.port}")))
        self._numbers = count(1)

        def is_ready():
            assert process.poll() is None, log.read_text()
            is_complete = all(line in log.read_text() for line in READY_LINES)
            with socket.socket() as probe:
                return is_complete and probe.connect_ex((LOOPBACK, self.port)) == 0

        until(is_ready, log.read_text, sleep=time.sleep)
        self.client.create_bucket(Bucket=BUCKET)


def _stop(process, ports):
    process.kill()
    process.wait()
    for port in ports:
        for file in Path("/tmp").glob(f"seaweedfs-*-{port}.sock"):  # no flag moves all of them
            file.unlink()


def _client(endpoint):
    from botocore.config import Config
    from botocore.session import Session

    config = Config(proxies={}, defaults_mode="legacy", request_checksum_calculation="when_required")
    keys = {"aws_access_key_id": "admin", "aws_secret_access_key": secret_of("admin")}
    return Session().create_client("s3", "us-east-1", endpoint_url=endpoint, config=config, **keys)


class Request(NamedTuple):
    method: str
    path: str
    headers: dict  # with names in lower case
    body: bytes


class Reply(NamedTuple):
    status: int
    headers: dict  # likewise
    body: bytes = b""


def error_reply(status, code):
    return Reply(status, {}, f"<Error><Code>{code}</Code><Message>refused</Message></Error>".encode())


class ServedBucket:
    """A prefix of the server's bucket, and its relay.

    Attributes:
        requests: the method and the path of each request that has reached the relay.
        fault: None, or a function of a `Request` and of `forward`, which passes one on to the server and returns its
            `Reply`. It returns the reply to send, or None to close the connection without one.
    """

    def __init__(self, server, prefix, host):
        self.prefix = prefix
        self.url = f"s3://{BUCKET}/{prefix}"
        self.requests = []
        self.fault = None
        self._server = server
        self._relay = _Relay(host)
        self._relay.answer = self._answer
        port = self._relay.server_address[1]
        self.endpoint = f"http://[{host}]:{port}" if ":" in host else f"http://{host}:{port}"
        threading.Thread(target=self._relay.serve_forever, args=(0.05,), daemon=True).start()

    def close(self):
        self.fault = None
        self._relay.shutdown()
        self._relay.server_close()

    def environment(self, identity="member"):
        """The variables of a member or a command that uses this bucket."""
        return {"QUORATE_BUCKET": self.url, **environment(self.endpoint, identity)}

    # Faults; `fault = None` ends them.

    def cut_off(self):
        """Close each connection without passing its request on."""
        self.fault = lambda request, forward: None

    def hang(self):
        """Keep each request unanswered while this fault lasts, and never pass it on."""

        def hang(request, forward):
            while self.fault is hang:
                time.sleep(0.02)

        self.fault = hang

    # The objects below the prefix, past the relay.

    def names(self):
        pages = self._server.client.get_paginator("list_objects_v2").paginate(Bucket=BUCKET, Prefix=self._key(""))
        return sorted(each["Key"].removeprefix(self._key("")) for page in pages for each in page.get("Contents", ()))

    def read(self, name):
        return self._server.client.get_object(Bucket=BUCKET, Key=self._key(name))["Body"].read()

    def write(self, name, data):
        self._server.client.put_object(Bucket=BUCKET, Key=self._key(name), Body=data)

    def delete(self, name):
        self._server.client.delete_object(Bucket=BUCKET, Key=self._key(name))

    def _key(self, name):
        return f"{self.prefix}/{name}"

    def _answer(self, request):
        self.requests.append((request.method, request.path))
        fault = self.fault
        return self._forward(request) if fault is None else fault(request, self._forward)

    def _forward(self, request):
        with closing(http.client.HTTPConnection(LOOPBACK, self._server.port, timeout=T)) as connection:
            connection.request(request.method, request.path, request.body or None, request.headers)
            reply = connection.getresponse()
            headers = {name.lower(): value for name, value in reply.getheaders() if name != "Transfer-Encoding"}
            return Reply(reply.status, headers, reply.read())


class _Relay(ThreadingTCPServer):
    daemon_threads = True
    request_queue_size = 128

    def __init__(self, host):
        self.address_family = socket.AF_INET6 if ":" in host else socket.AF_INET
        super().__init__((host, 0), _Handler)


class _Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        with suppress(ConnectionError):  # the client has given up, or was killed
            super().handle()

    def relay(self):
        headers = {name.lower(): value for name, value in self.headers.items() if name.lower() != "expect"}
        size_bytes = int(headers.get("content-length", 0))
        body = self.rfile.read(size_bytes)
        reply = self.server.answer(Request(self.command, self.path, headers, body)) if len(body) == size_bytes else None
        if reply is None:
            self.close_connection = True
            return
        self.send_response_only(reply.status)
        for name, value in {"content-length": len(reply.body), **reply.headers}.items():
            self.send_header(name, str(value))
        self.end_headers()
        self.wfile.write(reply.body)

    do_DELETE = do_GET = do_HEAD = do_PUT = relay  # noqa: N815
