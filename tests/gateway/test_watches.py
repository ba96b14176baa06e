"""Watches as server-sent events."""

import json
import signal
import socket
from contextlib import ExitStack, contextmanager
from itertools import islice

import httpx
import pytest

from quorate.client.store.watches import AsyncWatch
from quorate.gateway import watches
from tests.gateway.served import T, connect, one_member, problem, served
from tests.support.daemons import free_ports
from tests.support.waiting import until

MIB = 1024 * 1024


def parse(lines):
    """Yield the name, id and data of each event."""
    fields = {}
    for line in lines:
        if line.startswith(":"):
            continue
        if line:
            field, _, value = line.partition(": ")
            fields[field] = value
        elif fields:
            yield fields["event"], fields.get("id"), json.loads(fields["data"])
            fields = {}


@contextmanager
def stream(http, url, after=None):
    with http.stream("GET", url, headers={} if after is None else {"Last-Event-ID": after}) as response:
        assert (response.status_code, response.headers["content-type"]) == (200, "text/event-stream; charset=utf-8")
        yield parse(response.iter_lines())


def changes(events, count):
    return list(islice((event for event in events if event[0] == "change"), count))


def overflow_history(client, key):
    for _ in range(6):
        client.put(key, bytes(MIB), timeout=T)


def test_changes_of_one_key(http, client, name):
    text = "a\n\nevent: forged\u2028data: 1\r\n"
    with stream(http, f"/v1/watch/{name}?previous=true") as events:
        client.put(name + "x", "another key", timeout=T)
        revision = client.put_item(name, text, timeout=T).revision
        client.put(name, b"\xff", timeout=T)
        client.delete(name, T)

        found = changes(events, 3)

    common = {"key": name, "last": True}
    assert [data for _, _, data in found] == [
        {"revision": revision, "change": "put", "value": text, "previous": None, **common},
        {"revision": revision + 1, "change": "put", "base64": "/w==", "previous": text, **common},
        {"revision": revision + 2, "change": "delete", "value": None, "previous_base64": "/w==", **common},
    ]


@pytest.mark.contract("G4")
def test_stream_resumes_after_any_event_also_within_a_transaction(http, client, name, monkeypatch):
    monkeypatch.setattr(watches, "HEARTBEAT_S", 3600)
    url = f"/v1/watch?prefix={name}/"
    with stream(http, url) as events:
        _, last_id, _ = next(events)  # the connection is lost before the first change
    start = client.put_item(f"{name}/a", "v", timeout=T).revision
    client.txn().put(f"{name}/b", "v").put(name, "unwatched").delete(f"{name}/a").put(f"{name}/c", "v").commit(T)
    client.put(f"{name}/d", "v", timeout=T)

    seen = []
    for _ in range(5):
        # An `EventSource` keeps its first URL.
        with stream(http, f"{url}&from_revision={start}" if seen else url, last_id) as events:
            (_, progress_id, _), ((_, id, data),) = next(events), changes(events, 1)
        assert int(last_id) <= int(progress_id) < int(id) == data["revision"]
        last_id = id
        seen.append((data["key"][-1], data["last"]))

    assert seen == [("a", True), ("b", False), ("a", False), ("c", True), ("d", True)]


def test_quiet_stream_has_heartbeats(http, name, monkeypatch):
    monkeypatch.setattr(watches, "HEARTBEAT_S", 0.01)

    with stream(http, f"/v1/watch/{name}") as events:
        assert [event for event, _, _ in islice(events, 3)] == ["progress"] * 3


def test_stream_ends_after_its_duration(http, name):
    with stream(http, f"/v1/watch/{name}?duration=0.05") as events:
        assert {event for event, _, _ in events} == {"progress"}


@pytest.mark.contract("G4")
def test_resuming_from_a_lost_revision_is_reported(http, client, name, monkeypatch):
    monkeypatch.setattr(watches, "FIRST_ANSWER_S", T)
    revision = client.put_item(name, "v", timeout=T).revision
    overflow_history(client, name)

    for last_id in (revision, 2**62):  # compacted, and from another cluster
        response = http.get(f"/v1/watch/{name}", headers={"Last-Event-ID": str(last_id)})
        assert problem(response) == (410, "compacted", "none")


@pytest.mark.parametrize("last_id", ["x", "-1", str(2**63 - 1), "9" * 5000], ids=lambda id: id[:20])
def test_invalid_event_id_is_rejected(http, name, last_id):
    response = http.get(f"/v1/watch/{name}", headers={"Last-Event-ID": last_id})

    assert problem(response) == (422, "invalid-request", "none")


def test_disconnecting_closes_the_watch(http, name, monkeypatch):
    closed = []
    close = AsyncWatch.close
    monkeypatch.setattr(AsyncWatch, "close", lambda watch: (close(watch), closed.append(watch._key)))

    with stream(http, f"/v1/watch/{name}") as events:
        next(events)

    until(lambda: name.encode() in closed, "the watch is closed")


@pytest.mark.contract("G4")
def test_stalled_reader_delays_nobody_and_is_not_buffered_for(gateway, http, client, name):
    url, count = f"/v1/watch/{name}", 24  # more MiB than the socket buffers and the store's history hold together
    small_buffer = httpx.HTTPTransport(socket_options=[(socket.SOL_SOCKET, socket.SO_RCVBUF, 256 * 1024)])
    with connect(gateway, transport=small_buffer) as slow, stream(slow, url) as stalled, stream(http, url) as events:
        ids = []
        for _ in range(count):
            client.put(name, b"v" * MIB, timeout=T)
            ids += [id for _, id, _ in changes(events, 1)]

        received = []
        for event, id, data in stalled:
            assert id != ids[-1], "the gateway has buffered every change"
            if event != "progress":
                received.append(id or data["type"])

    assert received == [*ids[: len(received) - 1], "urn:quorate:problem:compacted"]


@pytest.mark.contract("G4")
def test_streams_that_share_a_query_keep_their_own_start_and_outlive_the_first(http, client, name):
    url = f"/v1/watch/{name}"
    with ExitStack() as stack:
        with stream(http, url) as first:
            later = int(next(first)[1]) + 50
            early, late = (stack.enter_context(stream(http, url, after)) for after in (None, str(later)))
            revisions = [client.put_item(name, "v", timeout=T).revision]
        writes = client.txn()
        for _ in range(100):
            writes.put(name, "v")
        revisions += writes.commit(T).results

        for events, expected in ((early, revisions), (late, [each for each in revisions if each > later])):
            assert [int(id) for _, id, _ in changes(events, len(expected))] == expected


def test_stream_survives_an_outage_and_reports_no_progress_meanwhile(tmp_path, monkeypatch):
    monkeypatch.setattr(watches, "HEARTBEAT_S", 0.01)
    monkeypatch.setattr(watches, "CHECK_S", 0.05)
    with (
        one_member(tmp_path) as member,
        served(member.client_address) as url,
        connect(url) as http,
        http.stream("GET", "/v1/watch/key") as response,
    ):
        lines = response.iter_lines()
        member.process.send_signal(signal.SIGSTOP)
        try:
            until(lambda: {*islice(lines, 6)} == {": the cluster is unavailable", ""}, "only comments arrive", T)
        finally:
            member.process.send_signal(signal.SIGCONT)
        http.put("/v1/kv/key").raise_for_status()

        assert changes(parse(lines), 1)


def test_event_source_is_told_to_reconnect_during_an_outage():
    with served(f"127.0.0.1:{free_ports(1)[0]}", timeout=0.05) as url, connect(url) as http:
        response = http.get("/v1/watch", headers={"Accept": "text/event-stream"})

    ((event, id, data),) = parse(response.iter_lines())
    assert (response.status_code, event, id, data["status"]) == (200, "problem", None, 503)
