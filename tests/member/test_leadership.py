"""Leader-only jobs on real members. The simulator checks when tenures begin and end (transport_sim/test_tenures.py)."""

import asyncio
import sys
import threading
from contextlib import contextmanager, suppress
from functools import partial

import pytest

from quorate import AsyncMember, InvalidConfig, Machine, Member, QuorateError, command, recover, restore
from quorate.actors.runtime import background
from quorate.actors.runtime.native_threads import NativeEvent
from quorate.raft.leader import Leader
from tests.member.members import QUICK, Flags, T, async_running, create, running
from tests.support import timeouts
from tests.support.daemons import CHECKOUT, CLEAN_ENV, free_ports
from tests.support.waiting import async_until, until


@pytest.fixture
def steady(monkeypatch):
    """Keep a stall of the test machine from ending a tenure."""
    monkeypatch.setattr(Leader, "grace_ms", 600_000)


class Fragile(Machine, stop_on_error=True):
    @command
    def explode(self) -> None:
        raise RuntimeError("boom")


def record_leads(member):
    """Give a member a job that lasts for its tenure, and return the list of its leads."""
    leads = []

    @member.while_leader
    def job(lead):
        leads.append(lead)
        lead.lost.wait()

    return leads


def live(leads):
    return until(lambda: next((lead for lead in leads if not lead.lost), None), "does a job run")


def expire(member):
    """End the tenure as a pause would."""
    member._jobs._watch.current().end()


@contextmanager
def blocked_background_thread():
    is_blocked, may_continue = NativeEvent(), NativeEvent()
    background.spawn(lambda: (is_blocked.set(), may_continue.wait(2 * T)))
    try:
        assert is_blocked.wait(T)
        yield
    finally:
        may_continue.set()


@pytest.mark.contract("H6", "H7", "H8")
def test_job_moves_with_the_leadership_and_ends_without_a_majority(tmp_path):
    members = create(tmp_path, 3, Flags)
    leads = {member: record_leads(member) for member in members}

    def leading():
        return next(((member, lead) for member in members for lead in leads[member] if not lead.lost), None)

    with running(members):
        first, first_lead = until(leading)
        first.calls.set("dark", True, timeout=T)
        first.close()
        assert first_lead.lost.is_set()
        assert not first.is_leader

        second, second_lead = until(leading)
        assert second_lead.token > first_lead.token
        next(member for member in members if member not in (first, second)).close()
        assert second_lead.lost.wait(T)
        until(lambda: not second.is_leader)


@pytest.mark.contract("H7", "H8")
def test_tenure_ends_while_the_background_thread_is_blocked(start):
    (member,) = start(1)
    leads = record_leads(member)
    live(leads)

    with blocked_background_thread():
        lead = leads[-1]
        assert lead.lost.wait(T)
        until(lambda: not member.is_leader)

    assert live(leads).token > lead.token
    assert lead.lost.is_set()


@pytest.mark.contract("H7")
def test_task_is_cancelled_while_the_background_thread_is_blocked(tmp_path):
    (member,) = create(tmp_path, 1, kind=AsyncMember)
    tasks = []

    @member.while_leader
    async def job(lead):
        tasks.append(asyncio.current_task())
        await asyncio.Event().wait()

    async def main():
        async with async_running([member]):
            await async_until(lambda: tasks)
            with blocked_background_thread():
                await async_until(lambda: tasks[-1].cancelled() and not member.is_leader)
            await async_until(lambda: not tasks[-1].done())
        assert tasks[-1].cancelled()

    asyncio.run(main())


@pytest.mark.contract("H7")
@pytest.mark.usefixtures("steady")
def test_failed_member_ends_its_tenure_at_once(start):
    (member,) = start(1, Fragile)
    lead = live(record_leads(member))
    assert member.is_leader

    with pytest.raises(QuorateError):
        member.calls.explode(timeout=1)

    assert lead.lost.wait(T)
    assert not member.is_leader


@pytest.mark.contract("H6")
@pytest.mark.usefixtures("steady")
def test_failing_job_is_restarted_and_a_finished_one_waits_for_the_next_tenure(start, logged):
    (member,) = start(1)
    failing, finished = [], []
    member.while_leader(lambda lead: finished.append(lead.token))

    @member.while_leader
    def fails_twice(lead):
        failing.append(lead.token)
        if len(failing) < 3:
            raise [ValueError("boom"), SystemExit(1)][len(failing) - 1]

    until(lambda: len(failing) == 3 and finished)
    assert failing == finished * 3
    errors = [line.partition("\n")[0] for line in logged if line.startswith("ERROR")]
    assert "fails_twice raised ValueError: boom" in errors[0]
    assert [line.rpartition("; ")[2] for line in errors] == ["restarting it in 0.1 s", "restarting it in 0.2 s"]

    expire(member)
    until(lambda: len(finished) == 2)
    assert finished[1] > finished[0]


@pytest.mark.contract("H6")
@pytest.mark.usefixtures("steady")
def test_failing_task_is_restarted(tmp_path, logged):
    (member,) = create(tmp_path, 1, Flags, kind=AsyncMember)
    errors = [ValueError("boom"), asyncio.CancelledError(), SystemExit(1)]

    @member.while_leader
    async def job(lead):
        assert not await lead.lost.wait(0.01)
        if errors:
            raise errors.pop()
        await member.calls.set("done", True)

    async def main():
        async with async_running([member]):
            await async_until(lambda: not errors)
            await async_until(lambda: not member._jobs._running)
            assert await member.calls.get("done", timeout=T)

    asyncio.run(main())
    assert sum("restarting it" in line for line in logged) == 3


@pytest.mark.contract("H6")
@pytest.mark.usefixtures("steady")
def test_job_that_ignores_the_end_of_its_tenure_delays_the_next_but_not_close(start, logged):
    (member,) = start(1, stop_timeout_ms=200)
    tokens, may_return = [], threading.Semaphore(0)

    @member.while_leader
    def stubborn(lead):
        tokens.append(lead.token)
        may_return.acquire(timeout=2 * T)

    def warnings():
        return sum("stubborn is still running 0.2 s after its tenure" in line for line in logged)

    until(lambda: tokens)
    expire(member)
    until(lambda: warnings() and member.is_leader)
    assert len(tokens) == 1

    may_return.release()
    until(lambda: len(tokens) == 2)
    member.close()
    assert warnings() == 2
    may_return.release()


@pytest.mark.contract("H6")
@pytest.mark.usefixtures("steady")
def test_task_that_ignores_cancellation_delays_the_next_but_not_close(tmp_path, logged):
    (member,) = create(tmp_path, 1, kind=AsyncMember, stop_timeout_ms=200)
    tokens, may_return = [], asyncio.Semaphore(0)

    @member.while_leader
    async def stubborn(lead):
        tokens.append(lead.token)
        with suppress(asyncio.CancelledError):
            await asyncio.Event().wait()
        await may_return.acquire()

    def warnings():
        return sum("stubborn is still running" in line for line in logged)

    async def main():
        async with async_running([member]):
            await async_until(lambda: tokens)
            expire(member)
            await async_until(lambda: warnings() and member.is_leader)
            assert len(tokens) == 1
            may_return.release()
            await async_until(lambda: len(tokens) == 2)
        assert warnings() == 2

    asyncio.run(main())


@pytest.mark.contract("H7")
@pytest.mark.usefixtures("steady")
def test_close_lets_jobs_make_their_last_calls_and_a_restart_runs_them_again(tmp_path, logged):
    (member,) = create(tmp_path, 1, stop_timeout_ms=int(T * 1000))
    tokens, seen = [], []

    @member.while_leader
    def job(lead):
        seen.append(member.local_store.get("last"))
        tokens.append(lead.token)
        lead.lost.wait()
        member.put("last", str(lead.token), timeout=T)

    with running([member]):
        until(lambda: tokens)
    with running([member]):
        until(lambda: len(tokens) == 2)

    assert int(seen[1]) == tokens[0] < tokens[1]
    assert not [line for line in logged if "the job" in line]


@pytest.mark.usefixtures("steady")
def test_job_may_close_its_own_member(tmp_path, logged):
    (member,) = create(tmp_path / "threads", 1)
    (async_member,) = create(tmp_path / "asyncio", 1, kind=AsyncMember)
    closed = []

    async def close(lead):
        closed.append(await async_member.close())

    async def main():
        async with async_running([async_member]):
            async_member.while_leader(close)
            await async_until(lambda: len(closed) == 2)

    with running([member]):
        member.while_leader(lambda lead: closed.append(member.close()))
        until(lambda: closed)
    asyncio.run(main())

    assert not [line for line in logged if "the job" in line]


def test_unsuitable_job_is_rejected_at_decoration(tmp_path):
    (member,), (async_member,) = create(tmp_path, 1), create(tmp_path, 1, kind=AsyncMember)

    async def coroutine(lead, extra=None): ...

    def generator(lead):
        yield

    class Sweeper:
        async def __call__(self, lead): ...

    for job in (coroutine, partial(coroutine, extra=1), Sweeper()):
        assert async_member.while_leader(job) is job
        with pytest.raises(InvalidConfig, match="must be a plain function"):
            member.while_leader(job)
    for job in (generator, None):
        with pytest.raises(InvalidConfig, match="must be a plain function"):
            member.while_leader(job)
    with pytest.raises(InvalidConfig, match="must be an `async def` function"):
        async_member.while_leader(lambda lead: None)
    with pytest.raises(InvalidConfig, match="takes one argument"):
        member.while_leader(lambda: None)
    assert not member.is_leader


@pytest.mark.contract("H8")
@pytest.mark.usefixtures("steady")
def test_tokens_grow_across_restores_and_recovery(tmp_path):
    peers = {"n1": f"127.0.0.1:{free_ports(1)[0]}"}
    tokens = []

    def run(folder, backup=None):
        with Member(Flags, name="n1", peers=peers, data_dir=tmp_path / folder / "n1", **QUICK) as member:
            tokens.append(live(record_leads(member)).token)
            if backup:
                member.cluster.backup(tmp_path / backup, timeout=T)

    run("first", backup="older")
    for folder, source, backup in [("a", "older", "newer"), ("b", "newer", None), ("c", "older", None)]:
        restore(tmp_path / source, tmp_path / folder, peers)
        run(folder, backup)
    recover(tmp_path / "c" / "n1", tmp_path / "d", peers, machine=Flags)
    run("d")

    assert tokens == sorted(set(tokens))
    assert tokens[-1] < 2**53


GEVENT_HOST = """
import gevent, time
from quorate import Member
from quorate.raft.leader import Leader

Leader.grace_ms = 600_000  # see `steady`
member = Member(name="n1", peers="n1=127.0.0.1:{port}", data_dir="data", election_timeout_ms=400)
leads = []

@member.while_leader
def job(lead):
    leads.append(lead)
    while not lead.lost.wait(600):
        pass
    member.put("k", "v", timeout=60)
    print("stopped")

with member:
    while not leads:
        gevent.sleep(0.01)
    waiter = gevent.spawn(leads[0].lost.wait)
    print(leads[0].lost.wait(0.3), member.is_leader, waiter.ready())
print(waiter.get())
"""


@pytest.mark.parametrize("patch", ["", "from gevent import monkey; monkey.patch_all()"], ids=["unpatched", "patched"])
def test_waiting_for_the_end_lets_other_greenlets_run(tmp_path, patch):
    source = patch + GEVENT_HOST.format(port=free_ports(1)[0])

    done = timeouts.run([sys.executable, "-c", source], 90, {**CLEAN_ENV, "PYTHONPATH": str(CHECKOUT)}, tmp_path)

    assert done.stdout == "False True False\nstopped\nTrue\n", done.stderr
    assert "Traceback" not in done.stderr
