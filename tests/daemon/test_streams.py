"""Server-sent events over plain HTTP: what is pushed and when, and the limits on what watchers can consume."""

import time
from importlib import resources

import gevent
import pytest
from gevent import socket

from quorate.actors.runtime.loop import run
from quorate.raft.driver.requests import Propose
from quorate.raft.events.observer import CampaignWon, ChangeEnded, ConfigurationChanged
from quorate.raft.machines.kv_commands import put
from quorate.raft.membership import Configuration
from quorate.runtime import server_sent_events as streams_module
from quorate.runtime.assembly import assemble
from quorate.runtime.event_history import MAX_CHARACTERS, MAX_EVENTS, EventHistory
from quorate.runtime.http_port.server import HttpServer
from quorate.runtime.server_sent_events import MAX_STREAMS, Streams
from quorate.runtime.system import system_ports
from quorate.transport_zmq.sockets.address import Address
from tests.daemon.raw_http import get
from tests.daemon.settings import NODE_IS_DOWN, settled
from tests.daemon.streaming import Watcher
from tests.support.timeouts import Stopwatch
from tests.support.waiting import until

OTHER = "127.0.0.1:7302"


class Served:
    """A port with streams and without a node: `told` is what the node would tell of itself."""

    def __init__(self, others=()):
        self.told = {"id": "n1", "term": 1, "uptime_s": 0, "transport": {"connected": {}, "bytes_sent": 0}}
        self.asked = 0
        self.streams = Streams(self._tell)
        self.http = HttpServer(Address("127.0.0.1", 0), NODE_IS_DOWN, self._tell, self.streams, others)
        self.http.listen()
        self.address = self.http.address

    def _tell(self):
        self.asked += 1
        return dict(self.told)

    def close(self):
        self.http.close()


@pytest.fixture(autouse=True)
def no_beat(monkeypatch):
    """What arrives was pushed: nothing comes from time to time."""
    monkeypatch.setattr(streams_module, "BEAT_S", 1000.0)


@pytest.fixture
def served(closing):
    return closing(Served([OTHER]))


def watch(served, closing, *arguments):
    watcher = closing(Watcher(str(served.address), *arguments))
    until(lambda: watcher.statuses or watcher.ended)
    return watcher


def test_watcher_receives_status_and_history_as_server_sent_events(served, closing):
    served.streams.history.observe(CampaignWon("n1", 5, ("n1", "n2")))
    watcher = watch(served, closing)

    assert watcher.head.startswith("HTTP/1.1 200 OK\r\nContent-Type: text/event-stream; charset=utf-8\r\n")
    assert watcher.raw.startswith(b'retry: 1000\n\nevent: status\ndata: {"id": "n1", ')
    assert watcher.raw.endswith(b"\n\n")
    (event,) = watcher.events
    assert {**event, "at_ms": 0} == {"number": 1, "at_ms": 0, "event": "CampaignWon", "term": 5, "voters": ["n1", "n2"]}
    assert abs(event["at_ms"] / 1000 - time.time()) < 60


def test_reconnecting_watcher_receives_missed_events_without_duplicates(served, closing):
    history = served.streams.history
    history.note("first")
    id = watch(served, closing).last_id
    history.note("second")

    again = watch(served, closing, f"Last-Event-ID: {id}\r\n")
    assert [event["event"] for event in again.events] == ["second"]
    # An id of another run, or none at all, says nothing of what he knows.
    for other in (id.replace(history.run, "0" * 12), "garbage", f"{history.run}.x", f"{history.run}." + "9" * 5000):
        all_of_it = watch(served, closing, f"Last-Event-ID: {other}\r\n")
        assert [event["event"] for event in all_of_it.events] == ["first", "second"]

    # Who claims to have seen what is yet to come is told of it all the same.
    ahead = watch(served, closing, f"Last-Event-ID: {history.run}.99\r\n")
    history.note("third")
    until(lambda: [event["event"] for event in ahead.events] == ["third"])


def test_burst_is_coalesced_and_the_last_state_arrives(served, closing):
    watcher = watch(served, closing)
    before = len(watcher.statuses)
    began = time.monotonic()
    for term in range(2, 402):
        served.told["term"] = term
        served.streams.notify()
        gevent.sleep(0.001)
    took_s = time.monotonic() - began

    until(lambda: watcher.statuses[-1]["term"] == 401)
    assert 1 <= len(watcher.statuses) - before <= took_s / streams_module.PUSH_S + 2


def test_large_status_is_pushed_less_often(closing, monkeypatch):
    monkeypatch.setattr(streams_module, "LARGE_PUSH_S", 3 * streams_module.PUSH_S)
    served = closing(Served())
    served.told["queues"] = [{"name": f"queue {number}"} for number in range(1000)]
    watcher = watch(served, closing)
    began = time.monotonic()
    served.told["term"] = 2
    served.streams.notify()

    until(lambda: watcher.statuses[-1]["term"] == 2)
    assert time.monotonic() - began > 2 * streams_module.PUSH_S


def test_passage_of_time_alone_pushes_no_update(served, closing):
    watcher = watch(served, closing)
    for number in range(6):
        served.told["uptime_s"] = number
        served.told["transport"] = {"connected": {}, "bytes_sent": number}
        served.streams.notify()
        gevent.sleep(streams_module.PUSH_S / 2)
    assert len(watcher.statuses) == 1

    served.told["transport"] = {"connected": {"n2": True}}
    served.streams.notify()
    until(lambda: watcher.statuses[-1]["transport"]["connected"])


def test_watcher_that_saw_a_transient_status_is_updated_when_it_reverts(served, closing):
    first = watch(served, closing)
    served.told["term"] = 2
    second = watch(served, closing)
    assert second.statuses[-1]["term"] == 2
    served.told["term"] = 1
    served.streams.notify()

    until(lambda: second.statuses[-1]["term"] == 1)
    assert first.statuses[-1]["term"] == 1


def test_status_is_sent_periodically_so_that_a_frozen_node_is_detected(served, closing, monkeypatch):
    monkeypatch.setattr(streams_module, "BEAT_S", 0.05)
    watcher = watch(served, closing)

    until(lambda: len(watcher.statuses) >= 4)


def test_status_is_not_polled_without_watchers(served, closing):
    served.streams.notify()
    gevent.sleep(2 * streams_module.PUSH_S)
    assert served.asked == 0

    watch(served, closing).close()
    until(lambda: not served.streams._streams)
    asked = served.asked
    served.streams.notify()
    gevent.sleep(2 * streams_module.PUSH_S)
    assert served.asked == asked


def test_watcher_over_the_limit_is_rejected(served, closing):
    watchers = [watch(served, closing) for _ in range(MAX_STREAMS)]

    code, head, body = get(served, "/events")
    assert (code, body) == (
        503,
        b"16 pages are watching this node, which is the limit; close one, or read /status\n",
    )
    assert "Retry-After: 5" in head
    assert get(served, "/status")[0] == 200

    # Who has gone is noticed at once, though nothing is sent to him.
    watchers[0].close()
    until(lambda: not served.streams.full, timeout=3)
    watch(served, closing)


def test_stalled_watcher_has_a_bounded_buffer_and_is_dropped(served, closing, monkeypatch):
    monkeypatch.setattr(streams_module, "SEND_S", 0.3)
    served.told["long"] = "x" * 400_000
    connection = closing(socket.socket())
    connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
    connection.connect(tuple(served.address))
    connection.sendall(b"GET /events HTTP/1.1\r\nHost: x\r\n\r\n")
    until(lambda: served.streams._streams)
    reader = watch(served, closing)

    # The others are served meanwhile.
    served.told["term"] = 2
    served.streams.notify()
    until(lambda: reader.statuses[-1]["term"] == 2)
    until(lambda: len(served.streams._streams) == 1)


def test_shutdown_does_not_wait_for_a_stalled_watcher(served, closing):
    served.told["long"] = "x" * 4_000_000
    connection = closing(socket.create_connection(served.address))
    connection.sendall(b"GET /events HTTP/1.1\r\nHost: x\r\n\r\n")
    until(lambda: served.streams._streams)

    stopwatch = Stopwatch()
    served.close()
    assert stopwatch.seconds < streams_module.SEND_S / 2
    assert not served.streams._streams


def test_stream_is_closed_when_the_watcher_sends_more_data(served, closing):
    watcher = watch(served, closing)
    watcher._connection.sendall(b"GET /status HTTP/1.1\r\n\r\n")

    until(lambda: watcher.ended)


def test_streams_outlive_the_request_timeout(served, closing, monkeypatch):
    monkeypatch.setattr("quorate.runtime.http_port.connections.CONNECTION_S", 0.2)
    watcher = watch(served, closing)
    gevent.sleep(0.5)
    served.told["term"] = 9
    served.streams.notify()

    until(lambda: watcher.statuses[-1]["term"] == 9)


def test_head_returns_the_content_type_without_opening_a_stream(served):
    code, head, body = get(served, "/events", "HEAD")

    assert (code, body) == (200, b"")
    assert "text/event-stream" in head
    assert not served.streams._streams


def test_cross_origin_reads_are_allowed_only_for_pages_of_other_members(served, closing):
    allowed = get(served, "/status", headers=f"Origin: http://{OTHER}\r\n")[1]
    assert f"Access-Control-Allow-Origin: http://{OTHER}\r\n" in allowed
    assert (
        f"Access-Control-Allow-Origin: http://{OTHER}\r\n" in watch(served, closing, f"Origin: http://{OTHER}\r\n").head
    )
    for origin in ("http://evil.example", "null", f"https://{OTHER}", f"http://{OTHER}.evil.example"):
        head = get(served, "/status", headers=f"Origin: {origin}\r\n")[1]
        assert "Access-Control" not in head
        assert "Vary: Origin" in head


@pytest.mark.contract("A5")
def test_foreign_origin_does_not_use_up_a_watcher_slot(served, closing):
    for asked_by in (
        "Origin: http://evil.example",  # what an EventSource says
        "Origin: null",
        "Sec-Fetch-Site: cross-site\r\nSec-Fetch-Mode: no-cors",  # an image, or whatever else is not to be read
        "Sec-Fetch-Site: same-site\r\nSec-Fetch-Mode: no-cors",  # another port of this host
    ):
        code, _, body = get(served, "/events", headers=f"{asked_by}\r\n")
        assert code == 403
        assert b"n1" not in body
    assert not served.streams._streams

    for asked_by in (
        f"Origin: http://{OTHER}\r\nSec-Fetch-Site: same-site",
        "Origin: http://x",
        "Sec-Fetch-Site: same-origin",
        "Sec-Fetch-Site: none",  # typed by hand
    ):
        assert watch(served, closing, f"{asked_by}\r\n").statuses


def test_content_security_policy_allows_connections_only_to_members(served):
    code, head, body = get(served, "/")

    assert code == 200
    assert b"<!doctype html>" in body
    assert (
        "Content-Security-Policy: default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; "
        f"connect-src 'self' http://{OTHER}; base-uri 'none'; form-action 'none'; frame-ancestors 'none'\r\n"
    ) in head
    for path, kind in (("/main.js", "text/javascript"), ("/page.css", "text/css"), ("/icon.svg", "image/svg+xml")):
        code, head, _ = get(served, path)
        assert code == 200
        assert f"Content-Type: {kind}" in head
    for path in ("/index.html", "/__init__.py", "/../state.py", "/%2e%2e/state.py", "//etc/passwd"):
        assert get(served, path)[0] == 404


def test_page_loads_no_external_resources_and_renders_no_data_as_markup():
    for part in resources.files("quorate.runtime.http_port.page").iterdir():
        if part.name.endswith((".js", ".html", ".css")):
            text = part.read_text(encoding="utf-8").replace("http://www.w3.org/2000/svg", "").replace("`http://$", "")
            for forbidden in ("innerHTML", "outerHTML", "insertAdjacent", "document.write", "eval(", "://", "style="):
                assert forbidden not in text, (part.name, forbidden)


def test_history_drops_the_oldest_events_and_truncates_long_ones():
    history = EventHistory(lambda: None)
    configuration = Configuration(("n1", "n2"), learners=("n3",))
    for index in range(MAX_EVENTS + 5):
        history.observe(ConfigurationChanged("n1", index, configuration))
    history.observe(ChangeEnded("n1", 0, "x" * 10_000))

    events = history.after(0)
    assert len(events) == MAX_EVENTS
    assert events[0]["index"] == 6
    assert events[0]["configuration"] == {"voters": ["n1", "n2"], "outgoing": [], "learners": ["n3"], "witnesses": []}
    assert len(events[-1]["reason"]) == MAX_CHARACTERS


def test_non_loopback_http_address_logs_a_warning(closing, logged):
    served = Served()
    served.close()
    assert not [line for line in logged if "HTTP" in line]

    http = HttpServer(Address("0.0.0.0", 0), None, dict, Streams(dict))
    http.listen()
    http.close()
    (line,) = [line for line in logged if "HTTP" in line]
    assert line.startswith(
        f"WARNING HTTP at 0.0.0.0:{http.address.port} can be reached from other machines without authentication"
    )


@pytest.mark.parametrize("setting", [{"http_hosts": "quorate.shop.svc"}, {"http_peers": "n1=127.0.0.1:7301"}])
def test_http_port_that_is_meant_to_be_shared_logs_no_warning(tmp_path, logged, setting):
    where = {"listen": "127.0.0.1:0", "client_listen": "off", "http": "0.0.0.0:0"}
    settings = settled(data_dir=str(tmp_path / "n1"), peers="n1=127.0.0.1:1", **where, **setting)
    runtime = assemble(settings, system_ports(settings), lambda error: None)
    runtime.close()
    assert not [line for line in logged if line.startswith("WARNING")]


@pytest.fixture
def member(tmp_path, closing):
    """A member that bootstraps a cluster alone, and leads it."""
    where = dict.fromkeys(("listen", "client_listen", "http"), "127.0.0.1:0")
    settings = settled(name="n1", data_dir=str(tmp_path / "data"), peers="n1=127.0.0.1:1", log_level="error", **where)
    member = assemble(settings, system_ports(settings), lambda error: None)

    closing(member)
    until(lambda: not member.state.why_not_ready())
    return member


def test_stream_pushes_commits_until_shutdown_and_is_otherwise_silent(member, closing):
    watcher = closing(Watcher(str(member.http.address)))
    until(lambda: watcher.statuses)
    # Also where the log wants less.
    assert [event["event"] for event in watcher.events if event["event"] in ("Started", "CampaignWon")] == [
        "Started",
        "CampaignWon",
    ]
    done = []
    actor = member.supervisor._actor
    actor.actor_ref.tell(_proposal(put(b"k", b"v"), done))
    until(lambda: done)
    until(lambda: watcher.statuses[-1]["commit_index"] == actor.committed[0])
    assert done == [None]

    gevent.sleep(2 * streams_module.PUSH_S)
    before = len(watcher.statuses)
    gevent.sleep(4 * streams_module.PUSH_S)
    assert len(watcher.statuses) == before

    run(member.end(5))
    member.close()
    until(lambda: watcher.ended)
    assert watcher.blocks[-1] == {"event": "end", "data": {}}
    assert "Ending" in [event["event"] for event in watcher.events]


def _proposal(command, done):
    return Propose(command, lambda error, value: done.append(error))
