"""A read takes a late answer, and is sent again to a member that still owes one only after half of its time."""

import gc
import weakref

import gevent
import pytest

from quorate import Client
from quorate.actors.client.deadline import Deadline
from quorate.actors.runtime.loop import run
from quorate.client.connections import node as node_connection
from quorate.client.core import Call
from quorate.client.read_attempts import ReadAttempts
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.errors import ReadFailed
from quorate.raft.machines import kv_commands
from quorate.raft.machines.session_commands import StoreBytes
from tests.support.served import cluster, endpoints_of
from tests.support.waiting import until

T = 60


def get_without_a_task(client, key, timeout):
    outcome = client._core.loop.future()
    call = Call(client._core, StoreBytes(kv_commands.get(key)), timeout, True)
    call.finish = outcome.answer
    client._core.start([call])
    return outcome.get(timeout=timeout).value


@pytest.mark.parametrize("get", [Client.get, get_without_a_task])
def test_overdue_read_is_sent_once_and_answered(closing, tmp_path, monkeypatch, get):
    (node,) = cluster(closing, tmp_path, ids=("n1",))
    client = closing(Client(endpoints_of([node])))
    client.put("slow key", "value", timeout=T)
    held, overdue = [], []
    serve, report = node.port._listener._on_request, node_connection.report_overdue

    def hold_reads(connection, frame):
        return held.append((connection, frame)) if b"slow key" in bytes(frame) else serve(connection, frame)

    monkeypatch.setattr(node.port._listener, "_on_request", hold_reads)
    monkeypatch.setattr(node_connection, "report_overdue", lambda *given: overdue.append(given) or report(*given))
    monkeypatch.setattr(node_connection, "ANSWER_S", 0.05)
    monkeypatch.setattr(node_connection, "AVOID_S", 0.0)

    reading = gevent.spawn(get, client, b"slow key", T)
    until(lambda: held and len(overdue) >= 2)
    assert len(held) == 1
    serve(*held[0])

    assert reading.get(timeout=T) == b"value"


def test_lost_read_is_repeated_after_half_of_its_time(closing, tmp_path):
    client = closing(Client(endpoints_of(cluster(closing, tmp_path, ids=("n1",)))))
    client.put("key", "value", timeout=T)
    core = client._core
    attempts = ReadAttempts(core.links)
    attempts.unanswered["n1"] = begun_s = core.now_s() - T / 2
    deadline = Deadline(T, begun_s, core.now_s)

    reading = core.read(StoreBytes(kv_commands.get(b"key")), deadline, LINEARIZABLE, None, attempts)

    assert run(reading).value == b"value"


def test_failed_attempts_leave_no_cycle_that_would_keep_the_answer(closing, tmp_path, monkeypatch, request):
    client = closing(Client(endpoints_of(cluster(closing, tmp_path, ids=("n1",)))))
    client.put("key", "value", timeout=T)
    failures, receive = [], ReadAttempts.receive

    def fail_twice(attempts, member, error, result):
        if len(failures) < 2:
            failures.append(weakref.ref(error := ReadFailed("earlier answers were not read yet")))
        receive(attempts, member, error, result)

    monkeypatch.setattr(ReadAttempts, "receive", fail_twice)
    gc.disable()
    request.addfinalizer(gc.enable)

    assert client.get("key", T) == b"value"
    assert [failure() for failure in failures] == [None, None]
