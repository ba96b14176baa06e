"""Starting, using, closing and losing an embedded member."""

import asyncio
import errno
import json
import logging
import os
import pickle
import socket
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import gevent
import pytest

from quorate import (
    AlreadyRunning,
    AsyncLock,
    AsyncMember,
    CannotListen,
    Counter,
    DirectoryInUse,
    InsecureBind,
    InvalidConfig,
    Lock,
    Machine,
    Member,
    MemberClosed,
    MemberFailed,
    MemberNotReady,
    MemberNotStarted,
    OutcomeUnknown,
    command,
    query,
)
from quorate.actors.runtime import background
from quorate.raft.storage import store
from tests.member.members import QUICK, Flags, T, async_running, create, leader_of, running, runtime_of
from tests.support.daemons import free_ports
from tests.support.forked import in_a_fork
from tests.support.waiting import until


class Fragile(Machine, stop_on_error=True):
    @command
    def explode(self) -> None:
        raise RuntimeError("boom")

    @query
    def never(self) -> int | None:
        return None


def test_member_does_nothing_until_it_is_started(tmp_path):
    (member,) = create(tmp_path, 1, Flags)

    assert list(tmp_path.iterdir()) == []
    assert not member.ready
    assert "has not been started" in member.why_not_ready
    for call in (lambda: member.calls.set("dark", True), lambda: member.get("k"), member.cluster.transfer_leadership):
        with pytest.raises(MemberNotStarted, match="with member"):
            call()
    with pytest.raises(TypeError, match="cannot pickle a member"):
        pickle.dumps(member)
    member.close()


def test_closed_member_refuses_calls_and_can_start_again(tmp_path):
    class Local(Flags):
        pass

    (member,) = create(tmp_path, 1, Local, wait_ready=True)
    calls = member.calls
    with member:
        assert (member.ready, member.why_not_ready, member.failure) == (True, None, None)
        calls.set("dark", True, timeout=T)
        with pytest.raises(AlreadyRunning):
            member.start()
        until(lambda: member.ready)
    member.close()

    assert not member.ready
    with pytest.raises(MemberClosed):
        calls.get("dark")
    with member:
        assert calls.get("dark", timeout=T) is True


def test_member_without_a_machine_has_the_store_and_the_recipes(start, monkeypatch):
    monkeypatch.setattr("quorate.recipes.timeouts.TRY_S", T)
    members = start(3)
    with ThreadPoolExecutor(3) as pool:
        list(pool.map(lambda member: Counter(member, "visits").add(1, timeout=T), members))
    with Lock(members[0], "report", ttl=600):
        assert not Lock(members[1], "report").acquire(timeout=0)

    assert Counter(members[2], "visits").value(timeout=T) == 3
    with pytest.raises(AttributeError, match="subclass of Machine"):
        _ = members[0].calls


def test_start_without_a_majority_times_out_and_names_the_missing_members(tmp_path):
    member, *_ = create(tmp_path, 3, wait_ready=True, start_timeout=0.2)

    with pytest.raises(MemberNotReady, match=r"they are empty: n2 cannot be reached at 127.*, n3 cannot be reached"):
        member.start()

    with pytest.raises(MemberNotReady):  # the first attempt has released the port and the directory
        member.start()


def test_ready_follows_the_majority(tmp_path):
    first, second, _ = create(tmp_path, 3, join=False)
    with first:
        assert not first.ready
        with second:
            until(lambda: first.ready)
            first.put("k", "v", timeout=T)
        until(lambda: "no leader is known" in (first.why_not_ready or ""))
        until(lambda: "addresses in peers" in first.why_not_ready)


@pytest.mark.contract("H1")
def test_closing_the_leader_hands_over(start, logged):
    members = start(3, election_timeout_ms=2000, stop_timeout_ms=30_000)
    leader = leader_of(members)
    logged.clear()

    leader.close()

    assert [line for line in logged if "campaign begun" in line and "transfer" in line], logged
    assert leader_of(members) is not leader


@pytest.mark.contract("H1")
def test_failed_member_reports_why_and_releases_everything(tmp_path, logged):
    (member,) = create(tmp_path, 1, Fragile)
    with running([member]), ThreadPoolExecutor(1) as pool:
        waiting = pool.submit(member.calls.never.wait, timeout=T)
        with pytest.raises(OutcomeUnknown):
            member.calls.explode(timeout=T)

        assert isinstance(waiting.exception(T), MemberFailed)
        assert "member n1 has failed: RuntimeError: boom" in str(until(lambda: member.failure))
        assert isinstance(member.failure.__cause__, RuntimeError)
        assert (member.ready, member.why_not_ready) == (False, str(member.failure))
        for call in (member.calls.explode, member.wait_until_ready):
            with pytest.raises(MemberFailed, match="boom"):
                call()
        until(lambda: any(line.startswith("ERROR member n1 has failed") for line in logged))
        assert json.loads((tmp_path / "n1" / "crash.json").read_text(encoding="utf-8"))["status"]["id"] == "n1"
        socket.create_server(runtime_of(member).settings.listen).close()


@pytest.mark.contract("H1")
def test_node_that_fails_while_the_start_logs_is_reported_and_released(tmp_path, logged, monkeypatch):
    applied = threading.Event()

    class Broken:
        def apply(self, command):
            applied.set()
            raise RuntimeError("boom")

    def yield_to_the_node(record):  # as a handler that writes to a socket does in a monkey-patched program
        while "listening for members" in record.getMessage() and not applied.is_set():
            gevent.sleep(0.01)
        return True

    (member,) = create(tmp_path, 1, Broken)
    with running([member]), pytest.raises(OutcomeUnknown):
        member.propose(b"", timeout=T)
    applied.clear()
    monkeypatch.setattr(logging.getLogger("quorate"), "filters", [yield_to_the_node])

    with pytest.raises(MemberFailed, match="boom"), running([member]):
        pass

    socket.create_server(runtime_of(member).settings.listen).close()


@pytest.mark.contract("H1")
@pytest.mark.filterwarnings("ignore:.*fork:DeprecationWarning")
def test_forked_child_uses_the_parents_member_but_cannot_close_it(start):
    (member,) = start(1)

    assert in_a_fork(lambda: (member.put("k", "child", timeout=T), member.local.get("k"))[1]) == "b'child'"
    assert in_a_fork(lambda: (member.close(), member.ready)) == "(None, False)"
    assert in_a_fork(lambda: (member.start(), member.close())) == "(None, None)"
    assert in_a_fork(lambda: (member.failure, member.start(), member.ready)) == "(None, None, True)"
    member.put("k", "v", timeout=T)


def test_second_member_in_one_process_is_refused(start):
    settings = runtime_of(start(1)[0]).settings

    with pytest.raises(DirectoryInUse, match="another member of this process"):
        Member(name="n1", peers=settings.peers, data_dir=settings.data_dir).start()


def test_address_of_another_machine_suggests_listen(tmp_path, monkeypatch, names):
    names["nat.example"] = ["192.0.2.1"]

    def bind(transport):
        raise CannotListen("nat.example:7101", os.strerror(errno.EADDRNOTAVAIL))

    monkeypatch.setattr("quorate.transport_zmq.peers.transport.PeerTransport.listen", bind)
    with pytest.raises(CannotListen, match=r'as behind NAT, pass listen="0.0.0.0:7101"'):
        Member(name="n1", peers="n1=nat.example:7101", data_dir=tmp_path).start()


def test_own_name_that_resolves_to_loopback_is_reported(tmp_path, names, logged):
    names["db1.example"] = ["127.0.1.1"]
    with pytest.raises(InsecureBind, match="insecure_bind=True"):
        Member(name="n1", peers="n1=db1.example:7101,n2=db2.example:7101", data_dir=tmp_path).start()

    assert [line for line in logged if line.startswith("WARNING db1.example resolves to 127.0.1.1 here")]


def test_unusable_machine_is_reported_at_the_start(tmp_path):
    with pytest.raises(InvalidConfig, match=r"machine is 'dict' \(argument\); it must be a class with a method apply"):
        create(tmp_path, 1, dict)[0].start()


def test_async_member_outlives_its_event_loop(tmp_path):
    (member,) = create(tmp_path, 1, kind=AsyncMember, wait_ready=True)
    lock = AsyncLock(member, "report")

    async def serve():
        async with member.lifespan(object()), lock:
            before = await member.get("k", timeout=T)
            await member.put("k", "v", timeout=T)
        with pytest.raises(MemberClosed):
            await member.get("k")
        return before

    assert [asyncio.run(serve()), asyncio.run(serve())] == [None, b"v"]


def test_async_members_replicate_calls(tmp_path):
    async def main():
        async with async_running(create(tmp_path, 3, Flags, AsyncMember)) as members:
            await asyncio.gather(*(member.calls.set(member.name, True, timeout=T) for member in members))
            await members[0].cluster.promote_member("n3", timeout=T)  # already a voter
            return await members[1].calls.all(timeout=T)

    assert asyncio.run(main()) == {"n1": True, "n2": True, "n3": True}


@pytest.mark.parametrize("after_s", [0, 0.3], ids=["while opening", "while waiting"])
def test_cancelled_start_releases_the_member(tmp_path, after_s):
    peers = {f"n{number}": f"127.0.0.1:{port}" for number, port in enumerate(free_ports(2), 1)}
    member = AsyncMember(name="n1", peers=peers, data_dir=tmp_path, start_timeout=None, **QUICK)

    async def main():
        for _ in range(2):  # the second start would raise if the first had left anything open
            task = asyncio.create_task(member.start())
            await asyncio.sleep(after_s)
            task.cancel()
            with pytest.raises(asyncio.CancelledError):
                await task

    asyncio.run(main())
    assert "is closed" in member.why_not_ready


def test_interrupted_start_releases_the_member(tmp_path, monkeypatch):
    (member,) = create(tmp_path, 1)
    launching, new_alarm = threading.Event(), background.new_alarm

    class InterruptedAlarm:
        def wait(self, timeout):
            monkeypatch.setattr(background, "new_alarm", new_alarm)
            assert launching.wait(T)
            raise KeyboardInterrupt

        def ring(self):
            pass

    def launch_slowly(settings):
        launching.set()
        time.sleep(0.1)  # does not yield to the loop, so it cannot be killed

    monkeypatch.setattr("quorate.member.launcher.warn_if_only_loopback", launch_slowly)
    monkeypatch.setattr(background, "new_alarm", InterruptedAlarm)
    with pytest.raises(KeyboardInterrupt):
        member.start()

    assert "is closed" in member.why_not_ready
    with running([member]):
        pass


@pytest.fixture
def names(monkeypatch):
    """The host names that resolve."""
    known = {}
    monkeypatch.setattr("quorate.transport_zmq.sockets.address.look_up", lambda host: known.get(host, []))
    return known


def _in_a_new_pod(folder, **settings):
    peers = {"n1": f"pod.test:{free_ports(1)[0]}"}
    return create(folder, 1, peers=peers, insecure_bind=True, wait_ready=True, **settings)[0]


@pytest.mark.parametrize("kind", [Member, AsyncMember])
def test_start_waits_for_the_members_own_name(tmp_path, names, logged, kind):
    member = _in_a_new_pod(tmp_path, kind=kind)

    async def serve():
        if kind is Member:
            with member:
                return member.ready
        async with member:
            return member.ready

    with ThreadPoolExecutor() as pool:
        served = pool.submit(asyncio.run, serve())
        until(lambda: "waits for its name pod.test" in str(logged))
        names["pod.test"] = ["127.0.0.1"]
        assert served.result(T)


def test_name_that_never_resolves_fails_the_start(tmp_path, names):
    with pytest.raises(CannotListen, match=r"pod\.test does not resolve"):
        _in_a_new_pod(tmp_path, start_timeout=0.3).start()


def test_close_ends_the_wait_for_the_name(tmp_path, names, logged):
    member = _in_a_new_pod(tmp_path)
    with ThreadPoolExecutor() as pool:
        started = pool.submit(member.start)
        until(lambda: "waits for its name" in str(logged))
        member.close()
        assert isinstance(started.exception(T), MemberClosed)


@pytest.fixture
def slow_recovery(monkeypatch):
    """A function that holds up the next reading of a directory, and returns events for its beginning and its end."""
    has_begun, may_end = threading.Event(), threading.Event()
    recover = store.recover

    def held(disk):
        has_begun.set()
        may_end.wait(T)
        return recover(disk)

    def hold():
        monkeypatch.setattr(store, "recover", held)
        return has_begun, may_end

    yield hold
    may_end.set()


@pytest.mark.contract("N11")
def test_loop_serves_others_while_a_starting_member_reads_its_directory(tmp_path, slow_recovery):
    with Member(dev=True, data_dir=tmp_path / "large") as member:
        member.put("k", "v", timeout=T)
    with Member(dev=True, data_dir=tmp_path / "other") as other, closing(member), ThreadPoolExecutor() as pool:
        has_begun, may_end = slow_recovery()
        started = pool.submit(member.start)
        assert has_begun.wait(T)

        other.put("k", "v", timeout=T / 2)

        may_end.set()
        started.result(T)
        assert member.get("k", timeout=T) == b"v"


@pytest.mark.contract("H1")
def test_first_use_during_a_start_does_not_start_the_member_again(tmp_path, slow_recovery):
    with Member(dev=True, data_dir=tmp_path) as member:
        member.put("k", "v", timeout=T)
    lifecycle = member._lifecycle
    lifecycle.defer()  # as in a forked child
    started_again = []
    with closing(member), ThreadPoolExecutor() as pool:
        has_begun, may_end = slow_recovery()
        started = pool.submit(member.start)
        assert has_begun.wait(T)

        use = background.call(lambda: gevent.spawn(lifecycle._start_at_first_use, started_again))
        background.call(gevent.sleep, T)  # lets it begin
        may_end.set()
        background.call(use.get, T)

        started.result(T)
        assert started_again == []
        assert member.get("k", timeout=T) == b"v"


@pytest.mark.contract("H1")
def test_first_use_waits_until_its_own_process_has_read_the_directory(tmp_path, slow_recovery, monkeypatch):
    with Member(dev=True, data_dir=tmp_path) as member:
        member.put("k", "v", timeout=T)
    # The wait for another process runs out as soon as this one has begun to read.
    monkeypatch.setattr(member._lifecycle, "wait_started", lambda timeout_s: gevent.sleep(0))
    member._lifecycle.defer()
    with closing(member), ThreadPoolExecutor() as pool:
        has_begun, may_end = slow_recovery()
        used = pool.submit(lambda: member._lifecycle.started().has_started)
        assert has_begun.wait(T)

        time.sleep(0.2)
        may_end.set()

        assert used.result(T)
