"""`on_change`: callbacks that follow the answer to a local query."""

import asyncio
import sys
import threading
from contextlib import suppress

import pytest

from quorate import AsyncMember, QuorateError, UsageError, WrongArgument
from quorate.actors.runtime import background
from quorate.member import changes
from tests.member.ledger import CALLS, Ledger, pause_until
from tests.member.members import Flags, T, async_running, create, leader_of, running, runtime_of
from tests.support.waiting import async_until, until


def wait_for_turns(member, count):
    """Let the member's loop run for some batches, which its heartbeat timer causes."""
    turns = []
    runtime_of(member).actor.signals.batch.add(lambda: turns.append(None))
    until(lambda: len(turns) >= count)


@pytest.mark.contract("H5")
def test_callback_gets_the_first_answer_and_each_different_one_and_no_replay(tmp_path):
    (member,) = create(tmp_path, 1, Flags)
    seen, everything, threads = [], [], set()
    member.on_change(Flags.all)(everything.append)

    @member.on_change(Flags.get, name="dark")
    def repaint(is_dark):
        seen.append(is_dark)
        threads.add((threading.current_thread(), background.is_here()))

    with running([member]):
        until(lambda: seen == [None])
        for value in (True, False, True):
            member.calls.set("dark", value, timeout=T)
            until(lambda value=value: seen[-1] is value)
            member.calls.set("dark", value, timeout=T)
            member.calls.set("other", value, timeout=T)
            until(lambda value=value: everything[-1:] == [{"dark": value, "other": value}])
    assert seen == [None, True, False, True]
    ((thread, is_members_thread),) = threads
    assert (thread.is_alive(), is_members_thread) == (False, False)

    everything.clear()
    with running([member]):
        assert until(lambda: everything) == [{"dark": True, "other": True}]


@pytest.mark.contract("H5")
def test_changes_during_a_callback_are_coalesced_and_nothing_runs_while_idle(start, hooks):
    (member,) = start(1, Ledger)
    seen, resume = [], threading.Event()

    @member.on_change(Ledger.moved)
    def slow(moved):
        seen.append(moved)
        assert resume.wait(T)

    until(lambda: seen)
    for _ in range(20):
        member.calls.move(1, timeout=T)
    assert (seen, CALLS["query"]) == ([0], 1)
    resume.set()

    until(lambda: seen == [0, 20])
    lock = runtime_of(member).actor.state_lock
    before, queries = lock.version, CALLS["query"]
    wait_for_turns(member, 5)
    assert CALLS["query"] - queries <= 1 + lock.version - before  # the member may write entries of its own


def test_write_that_leaves_the_answer_unchanged_causes_no_call(start, hooks):
    (member,) = start(1, Ledger)
    seen = []
    member.on_change(Ledger.moved)(seen.append)
    until(lambda: seen)

    member.calls.note("topic", "text", timeout=T)
    until(lambda: CALLS["query"] > 1)
    member.close()

    assert seen == [0]


def test_expensive_query_pauses_in_proportion(start, hooks, monkeypatch):
    (member,) = start(1, Ledger)
    monkeypatch.setattr(changes, "PAUSE_RATIO", 1000 * T)
    monkeypatch.setattr(changes, "MAX_PAUSE_S", 10 * T)
    hooks["query"] = lambda: threading.Event().wait(0.01)
    seen = []
    member.on_change(Ledger.moved)(seen.append)
    until(lambda: seen)

    for _ in range(20):
        member.calls.move(1, timeout=T)
    wait_for_turns(member, 3)

    assert CALLS["query"] == 1


@pytest.mark.contract("H5")
def test_snapshot_install_is_delivered(tmp_path, hooks):
    members = create(tmp_path, 3, Ledger, snapshot_entries=10, snapshot_tail_entries=0)
    with running(members):
        writer = leader_of(members)
        late = next(member for member in members if member is not writer)
        seen = []
        late.on_change(Ledger.moved)(seen.append)
        until(lambda: seen)
        transport = runtime_of(late).forwarding.transport
        mailbox, transport._mailbox = transport._mailbox, None  # drops all frames
        actors = [runtime_of(member).actor for member in members if member is not late]
        moved = writer.calls.move(1, timeout=T)
        after = max(actor.commit_index for actor in actors)
        while not all(background.call(actor.status).first_index > after for actor in actors):
            writer.calls.note("filler", "", timeout=T)
        transport._mailbox = mailbox

        until(lambda: seen == [0, moved])
        assert CALLS["restore"]


@pytest.mark.contract("H5")
def test_exceptions_in_the_callback_and_the_query_are_logged(start, hooks, logged):
    (member,) = start(1, Ledger)
    seen = []

    @member.on_change(Ledger.about, "tea")
    def leave(notes):
        seen.append(notes)
        sys.exit("enough")

    until(lambda: any("the query of" in line and "nothing about tea" in line for line in logged))
    for text in ("hot", "cold"):
        member.calls.note("tea", text, timeout=T)
        until(lambda text=text: seen and seen[-1][-1] == text)

    until(lambda: sum("leave has failed: SystemExit: enough" in line for line in logged) == 2)
    assert sum("the query of" in line for line in logged) == 1
    assert member.failure is None


def test_callback_may_follow_the_store_and_close_the_member(start):
    (member,) = start(1, Flags)
    closed = threading.Event()

    @member.on_change(member.local_store.get, "stop")
    def stop(value):
        if value:
            member.close()
            closed.set()

    with suppress(QuorateError):  # the member may close before it answers
        member.put("stop", "now", timeout=T)
    assert closed.wait(T)


def test_callback_that_outlasts_close_does_not_overlap_with_the_next_run(start, logged, monkeypatch):
    monkeypatch.setattr(changes, "STOP_S", 0.01)
    (member,) = start(1, Flags)
    entered, resume, seen = threading.Event(), threading.Event(), []

    @member.on_change(Flags.all)
    def stuck(flags):
        seen.append(flags)
        pause_until(resume, entered)()

    assert entered.wait(T)
    member.close()
    assert any("stuck is still running" in line for line in logged)
    member.start()
    member.calls.set("dark", True, timeout=T)
    wait_for_turns(member, 3)
    assert seen == [{}]

    resume.set()
    until(lambda: seen == [{}, {"dark": True}])


def test_mistakes_are_reported_at_registration(tmp_path):
    (member,) = create(tmp_path, 1, Flags)

    async def coroutine(flags):
        pass

    for query in (Flags.set, Ledger.moved, "all", coroutine):
        with pytest.raises(UsageError, match="is not one of this member's queries"):
            member.on_change(query)
    with pytest.raises(WrongArgument, match="name"):
        member.on_change(Flags.get)
    with pytest.raises(UsageError, match="use AsyncMember"):
        member.on_change(Flags.all)(coroutine)


@pytest.mark.contract("H5")
def test_async_callbacks_run_on_the_hosts_loop_and_are_cancelled_by_close(tmp_path, logged):
    (member,) = create(tmp_path, 1, Flags, kind=AsyncMember)
    seen, plain, cancelled = [], [], []

    @member.on_change(Flags.all)
    async def push(flags):
        seen.append((flags, asyncio.get_running_loop()))
        if not flags:
            raise asyncio.CancelledError  # as when it awaits a task that somebody else has cancelled
        try:
            await asyncio.Event().wait()
        finally:
            cancelled.append(flags)

    async def main():
        loop = asyncio.get_running_loop()
        async with async_running([member]):
            member.on_change(Flags.get, "dark")(plain.append)
            await async_until(lambda: seen and plain)
            await member.calls.set("dark", True, timeout=T)
            assert member.local.get("dark") is True
            await async_until(lambda: seen == [({}, loop), ({"dark": True}, loop)] and plain == [None, True])
        assert cancelled == [{"dark": True}]
        assert asyncio.all_tasks() == {asyncio.current_task()}

    asyncio.run(main())
    assert sum("push has failed" in line for line in logged) == 1
