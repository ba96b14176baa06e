"""Local reads: `member.local`, `member.local_store` and `member.staleness_s`."""

import signal
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate import (
    MemberClosed,
    MemberFailed,
    MemberNotStarted,
    MemberRemoved,
    NotReadable,
    ReadFailed,
    Refused,
    UsageError,
    WrongArgument,
)
from quorate.actors.runtime import background
from quorate.actors.supervision import state_lock
from quorate.actors.supervision.restorer import SMALL_BYTES
from tests.member.ledger import CALLS, Ledger, pause_until
from tests.member.members import Flags, T, create, leader_of, running, runtime_of
from tests.support.waiting import until


class Words:
    """A machine that is not typed."""

    def __init__(self):
        self.words = []

    def apply(self, command):
        self.words.append(command)
        if command == b"fail":
            raise ValueError("halfway")

    def read(self, query):
        return self.words


class WriteOnly:
    def apply(self, command):
        pass


@pytest.fixture(autouse=True)
def patient_readers(monkeypatch):
    monkeypatch.setattr(state_lock, "READER_WAIT_S", T)


@pytest.fixture
def pool():
    with ThreadPoolExecutor(2) as pool:
        yield pool


def outcome(function, *arguments):
    try:
        return function(*arguments)
    except Exception as error:
        return error


def follower_of(members):
    leader = leader_of(members)
    return next(member for member in members if member is not leader)


@pytest.mark.contract("H4")
def test_follower_reads_its_own_writes_and_keeps_reading_without_a_majority(start):
    members = start(3, Ledger)
    follower = follower_of(members)
    for count in range(1, 31):
        follower.calls.move(1, timeout=T)
        assert follower.local.moved() == count
        follower.put("count", str(count), timeout=T)
        assert follower.local_store.get("count") == str(count).encode()
    until(lambda: follower.staleness_s < 0.5)

    for member in members:
        if member is not follower:
            member.close()

    until(lambda: follower.staleness_s > 1 and not follower.ready)
    assert follower.local.moved() == 30


@pytest.mark.contract("H4")
def test_reads_never_see_half_of_a_command_or_an_alarm(start, hooks, pool):
    (member,) = start(1, Ledger)
    done = threading.Event()

    def totals():
        seen = set()
        while not done.wait(0.0001):
            seen.add(member.local.total())
        return seen

    reader = pool.submit(totals)
    try:
        for _ in range(100):
            member.calls.move(1, timeout=T)
        for amount in range(1, 11):
            member.calls.move_later(amount, timeout=T)
        until(lambda: member.local.moved() == 155)
    finally:
        done.set()
    assert reader.result(T) == {0}


@pytest.mark.contract("H4")
@pytest.mark.parametrize("size_bytes", [1, 2 * SMALL_BYTES], ids=["inline", "in slices"])
def test_reads_never_see_half_of_a_restore(tmp_path, hooks, pool, size_bytes):
    members = create(tmp_path, 3, Ledger, snapshot_entries=10, snapshot_tail_entries=0)
    with running(members):
        late = follower_of(members)
        writer = next(member for member in members if member is not late)
        moved = writer.calls.move(1, timeout=T)
        until(lambda: late.local.moved() == 1)
        transport = runtime_of(late).forwarding.transport
        mailbox, transport._mailbox = transport._mailbox, None  # drops all frames
        writer.calls.note("big", "x" * size_bytes, timeout=T)
        behind = runtime_of(late).actor.status().last_index
        actors = [runtime_of(member).actor for member in members if member is not late]
        while not all(background.call(actor.status).first_index > behind + 2 for actor in actors):
            moved = writer.calls.move(1, timeout=T)
        entered, resume = threading.Event(), threading.Event()
        hooks["restore"] = pause_until(resume, entered)
        transport._mailbox = mailbox

        assert entered.wait(T)
        reader = pool.submit(late.local.total)
        try:
            with pytest.raises(TimeoutError):
                reader.result(0.05)
        finally:
            resume.set()
        assert reader.result(T) == 0
        until(lambda: late.local.moved() == moved)


@pytest.mark.contract("H4")
def test_results_are_copies_and_mistakes_are_explained(start):
    (member,) = start(1, Ledger)
    member.calls.note("tea", "hot", timeout=T)

    member.local.about("tea").append("cold")

    assert member.local.about(topic="tea") == ["hot"]
    with pytest.raises(Refused, match="nothing about milk"):
        member.local.about("milk")
    with pytest.raises(WrongArgument, match="topic"):
        member.local.about(7)
    with pytest.raises(AttributeError, match=r"Ledger\.move is a command.*member\.calls\.move"):
        member.local.move(1)
    with pytest.raises(AttributeError, match=r"no query 'get'.*member\.local_store\.get"):
        member.local.get("key")


def test_machine_queries_take_precedence_over_the_store(start):
    (member,) = start(1, Flags)
    member.calls.set("dark", True, timeout=T)
    member.put("dark", "stored", timeout=T)

    assert (member.local.get("dark"), member.local_store.get("dark")) == (True, b"stored")


def test_store_alone_has_get_under_both_names(start):
    (member,) = start(1)
    member.put("key", "value", timeout=T)

    assert member.local.get("key") == member.local_store.get(b"key") == b"value"
    assert member.local.get("other") is None


def test_untyped_machine_returns_copies_until_it_fails(start):
    (member,) = start(1, Words)
    member.propose(b"one", T)
    member.local.read(None).append(b"two")
    assert member.local.read(None) == [b"one"]

    outcome(member.propose, b"fail", T)

    until(lambda: member.failure)
    with pytest.raises(MemberFailed, match="halfway"):
        member.local.read(None)
    before = member.staleness_s
    until(lambda: member.staleness_s > before + 0.05)


def test_machine_without_read_is_explained(start):
    (member,) = start(1, WriteOnly)
    with pytest.raises(NotReadable):
        member.local.read(None)


def test_witness_and_removed_member_refuse_reads(start):
    first, second, witness = start(3, Flags, witnesses=["n3"])
    with pytest.raises(UsageError, match="n3 is a witness"):
        witness.local.all()
    assert witness.staleness_s is None

    first.cluster.remove_member("n2", T)

    until(lambda: isinstance(outcome(second.local.all), MemberRemoved))


@pytest.mark.contract("H4")
def test_restarted_member_refuses_reads_until_it_has_replayed_its_log(tmp_path, monkeypatch, no_idle_snapshots):
    # A last snapshot may cover the whole log, which leaves nothing to replay.
    monkeypatch.setattr("quorate.raft.driver.server.TypedActor.take_last_snapshot", lambda self: False)
    members = first, second, _ = create(tmp_path, 3, Flags)
    with pytest.raises(MemberNotStarted):
        first.local.all()
    with running(members):
        first.calls.set("dark", True, timeout=T)
    with pytest.raises(MemberClosed):
        first.local.all()

    with first:
        until(lambda: "no leader" in first.why_not_ready)
        with pytest.raises(ReadFailed, match="has not caught up since it started"):
            first.local.all()
        assert first.staleness_s is None
        with second:
            answer = until(lambda: not isinstance(found := outcome(first.local.all), ReadFailed) and [found])
            assert answer == [{"dark": True}]


def test_stuck_command_times_reads_out_and_staleness_keeps_growing(start, hooks, pool, monkeypatch):
    (member,) = start(1, Ledger)
    monkeypatch.setattr(state_lock, "READER_WAIT_S", 0.1)
    entered, resume = threading.Event(), threading.Event()
    hooks["command"] = pause_until(resume, entered)
    write = pool.submit(member.calls.move, 1, timeout=T)
    try:
        assert entered.wait(T)
        with pytest.raises(ReadFailed, match="has held the state machine"):
            member.local.total()
        monkeypatch.setattr(state_lock, "READER_WAIT_S", 2 * T)
        with pytest.raises(ReadFailed, match="has held the state machine"):  # does not wait again
            member.local.total()
        assert member.staleness_s >= 0.1
    finally:
        resume.set()
    assert write.result(T) == member.local.moved() == 1


def test_idle_member_of_one_stays_fresh(start):
    (member,) = start(1)
    until(lambda: (before := member.staleness_s) and not threading.Event().wait(0.1) and member.staleness_s < before)


def test_slow_query_delays_commands_but_not_the_members_loop(start, hooks, pool):
    (member,) = start(1, Ledger)
    member.calls.move(1, timeout=T)
    entered, resume = threading.Event(), threading.Event()
    hooks["query"] = pause_until(resume, entered)
    reader = pool.submit(member.local.moved)
    try:
        assert entered.wait(T)
        write = pool.submit(member.calls.move, 1, timeout=T)
        actor = runtime_of(member).actor
        until(lambda: (status := background.call(actor.status, T)).commit_index > status.applied_index)
        assert not write.done()
    finally:
        resume.set()
    assert (reader.result(T), write.result(T)) == (1, 2)


def test_back_to_back_slow_queries_do_not_starve_commands(start, hooks, pool):
    (member,) = start(1, Ledger)
    done = threading.Event()
    hooks["query"] = lambda: done.wait(0.02)

    def read():
        while not done.is_set():
            member.local.moved()

    reader = pool.submit(read)
    try:
        until(lambda: CALLS["query"])
        for _ in range(5):
            member.calls.move(1, timeout=T)
    finally:
        done.set()
    reader.result(T)


def test_signal_handler_may_read_during_a_read(start, hooks):
    (member,) = start(1, Ledger)
    seen = []
    hooks["query"] = lambda: signal.raise_signal(signal.SIGUSR1)
    before = signal.signal(signal.SIGUSR1, lambda *_: seen.append(member.local.total()))
    try:
        assert (member.local.moved(), seen) == (0, [0])
        signal.signal(signal.SIGUSR1, signal.default_int_handler)
        with pytest.raises(KeyboardInterrupt):
            member.local.moved()
    finally:
        signal.signal(signal.SIGUSR1, before)
    assert member.calls.move(1, timeout=T) == 1  # the lock was released


@pytest.mark.contract("H4")
def test_finalizer_that_interrupts_a_command_gets_an_error(start, hooks):
    (member,) = start(1, Ledger)
    seen = []

    class Garbage:
        def __del__(self):
            seen.append(outcome(member.local.total))

    hooks["command"] = Garbage

    assert member.calls.move(1, timeout=T) == 1
    assert [type(each) for each in seen] == [ReadFailed]
