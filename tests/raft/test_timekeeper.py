"""Which time a leader logs, given the voters' clocks."""

from types import SimpleNamespace

import pytest

from quorate.raft.machines.session_commands import bounds_in, in_session, plain
from quorate.raft.members.timekeeper import POLL_TIMEOUTS, STEP_MS, ClockNote, Timekeeper
from tests.raft.member import ELECTION_TIMEOUT_MS, Member

pytestmark = pytest.mark.contract("C15")

WALL_MS = 1_800_000_000_000
DAY_MS = 86_400_000
WRITE = [in_session(1, 1, 1, b"put")]


class Leader:
    """The leader "a", whose clock is `error_ms` ahead."""

    def __init__(self, voters="abc", error_ms=0, level=8, uses_store=True, witnesses=()):
        self.error_ms = error_ms
        self.member = Member("a", voters, program=level, parts={"feature_level": level, "witnesses": witnesses})
        self.member.lead()
        self.node = self.member.node
        machine = SimpleNamespace(uses_store=lambda: uses_store, awaits_time=lambda term, query: False)
        self.keeper = Timekeeper(self.node, machine, self, self)

    def now_ms(self):
        return self.member.now

    def wall_ms(self):
        return WALL_MS + self.member.now + self.error_ms

    def may_write(self, commands=WRITE):
        return self.keeper.prepare(commands, self.member.now)

    def wait(self, time_ms):
        """Return whom the leader asks by then."""
        self.member.now += time_ms
        deadline = self.keeper.deadline(self.member.now)
        if deadline is not None and deadline <= self.member.now:
            self.keeper.settle(self.member.now)
        return [receiver for receiver, message in self.member.effects() if type(message) is ClockNote]

    def hear(self, **errors_ms):
        asked_ms = self.node.leading.log_time_ms(self.member.now)
        for voter, error_ms in errors_ms.items():
            self.member.hear(ClockNote(voter, self.node.term, asked_ms, WALL_MS + self.member.now + error_ms))

    def logged(self):
        """Return the errors of the bounds in each entry."""
        log = self.node.log
        true_ms = WALL_MS + self.member.now - self.node.leading.log_time_ms(self.member.now)
        found = [bounds_in(log.entry(index).data) for index in range(1, log.last_index + 1)]
        return [(earliest - true_ms, latest - true_ms) for earliest, latest in filter(None, found)]


@pytest.mark.parametrize("error_ms", [DAY_MS, -DAY_MS])
@pytest.mark.parametrize("wrong", "ab")
def test_one_wrong_clock_is_outvoted_even_if_it_answers_first(wrong, error_ms):
    leader = Leader(error_ms=error_ms * (wrong == "a"))
    assert not leader.may_write()

    leader.hear(b=error_ms * (wrong == "b"))
    assert not leader.may_write()
    leader.hear(c=0)

    assert leader.may_write()
    assert leader.logged() == [(0, 0)]


def test_a_majority_that_agrees_need_not_wait_for_the_rest():
    leader = Leader()
    assert leader.wait(0) == ["b", "c"]

    leader.hear(b=30)

    assert leader.may_write()
    leader.hear(c=DAY_MS)
    assert leader.logged() == [(0, 30)]


def test_doubt_is_logged_after_an_election_timeout_and_ends_when_the_last_voter_answers():
    leader = Leader()
    leader.wait(0)
    leader.hear(b=-DAY_MS)

    assert leader.wait(ELECTION_TIMEOUT_MS) == ["c"]
    assert leader.may_write()
    assert leader.wait(POLL_TIMEOUTS * ELECTION_TIMEOUT_MS) == ["b", "c"]
    leader.hear(b=-DAY_MS, c=0)

    assert leader.logged() == [(-DAY_MS, 0), (0, 0)]


def test_witness_without_a_clock_holds_no_command_for_long_even_with_a_server_down():
    leader = Leader(witnesses=("c",))
    assert not leader.may_write()

    leader.wait(ELECTION_TIMEOUT_MS)

    assert leader.may_write()
    [(earliest_ms, latest_ms)] = leader.logged()
    assert earliest_ms < -WALL_MS and latest_ms > WALL_MS  # so only log time counts


def test_later_polls_log_nothing_while_the_bounds_hold():
    leader = Leader()
    leader.wait(0)
    leader.hear(b=0, c=0)
    leader.may_write()

    for errors_ms in ({"b": 50, "c": 50}, {"b": DAY_MS}, {"c": -DAY_MS}, {}):
        assert leader.wait(POLL_TIMEOUTS * ELECTION_TIMEOUT_MS) == ["b", "c"]
        leader.hear(**errors_ms)
        leader.wait(ELECTION_TIMEOUT_MS)
        assert leader.may_write()

    assert leader.logged() == [(0, 0)]


def test_an_answer_counts_for_any_moment_since_the_question():
    leader = Leader("ab")
    leader.wait(0)
    asked_ms = leader.node.leading.log_time_ms(leader.member.now)
    note = ClockNote("b", leader.node.term, asked_ms, leader.wall_ms() + 100)
    leader.member.now += 400

    leader.member.hear(note)

    assert leader.may_write()
    assert leader.logged() == [(-300, 100)]


def test_sole_member_trusts_its_clock_and_notices_a_step_at_the_next_heartbeat():
    leader = Leader("a")
    assert leader.may_write()

    leader.error_ms = STEP_MS + 1
    leader.wait(leader.node.config.heartbeat_interval_ms)

    assert leader.logged() == [(0, 0), (STEP_MS + 1, STEP_MS + 1)]


def test_sole_member_logs_a_step_of_its_clock_before_the_next_command():
    leader = Leader("a")
    assert leader.may_write()

    leader.error_ms = DAY_MS

    assert leader.may_write()
    assert leader.logged() == [(0, 0), (DAY_MS, DAY_MS)]


@pytest.mark.parametrize("settings", [{"level": 7}, {"uses_store": False}])
def test_nobody_is_asked_below_level_8_or_without_a_store_in_use(settings):
    leader = Leader(**settings)

    assert leader.may_write([plain(b"for the machine")])
    assert leader.wait(10) == leader.logged() == []
