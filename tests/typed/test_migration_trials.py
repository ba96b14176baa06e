"""When a member tries `migrate` on a copy of its state, and what the leader concludes from its last trial."""

from itertools import count
from types import SimpleNamespace

import pytest

from quorate.actors.errors import SchemaDiffers
from quorate.raft.features import FEATURE_LEVEL, SCHEMA_LEVEL
from quorate.raft.machines.session_commands import set_schema, stamp
from quorate.raft.members.poll import MAX_PAUSE
from quorate.typed.releases.trust import Lost
from quorate.typed.safety.migration import RETRY_PAUSE, Migration, migration_problem
from tests.typed.single_replica import SHOP, TIMEOUT_MS, Member, applied_index, is_freed, machine_of

pytestmark = pytest.mark.contract("T4")

NO_MIGRATE = SHOP + "\n    version = 2\n"
FRAGILE = NO_MIGRATE + "\n    def migrate(self, before): self.total = 100 // self.total"
UNSAVEABLE = NO_MIGRATE + "\n    def migrate(self, before): self.total = 'text'"


class Upgraded(Member):
    """A member that has restarted with another release. `FRAGILE` fails on a total of 0."""

    def __init__(self, source=FRAGILE, total=5, **settings):
        super().__init__(**settings)
        self.call("pay", total)
        self.restart(source)
        self.migration = Migration(self.node, self.sessions, self.make_spare, self.work)

    def allows(self, commands=(), tick_ms=0):
        """Ask once, with a clock that advances by `tick_ms` at each reading."""
        now = self.node.now
        return self.migration.allows(SimpleNamespace(now_ms=count(now, tick_ms).__next__), commands, now)

    def finish_work(self):
        for _ in range(20):
            if self.work.is_busy:
                self.work.advance()
            elif self.migration.deadline(self.node.now) is None:
                return
            self.migration.settle(self.node.now)
        pytest.fail("the work does not end")


def leader(*args, **settings):
    """Return a member whose code is in force, and whose version is not."""
    member = Upgraded(*args, **settings)
    member.switch()
    return member


# Each member's trials


@pytest.mark.parametrize("level", [SCHEMA_LEVEL, FEATURE_LEVEL])
def test_release_whose_migrate_fails_is_refused(level):
    member = Upgraded(total=0, level=level)
    assert (member.migration.is_unchecked, member.migration.is_untried) == (True, True)

    with pytest.raises(SchemaDiffers, match="migrate from version 1 raises ZeroDivisionError"):
        member.migration.check()
    assert list(map(is_freed, member.spares)) == [True]


def test_release_that_has_passed_its_check_is_not_refused_for_later_data():
    member = Upgraded()
    member.migration.check()
    member.call("pay", -5)
    member.migration.check()

    assert (member.migration.is_unchecked, member.migration.is_untried, len(member.spares)) == (False, False, 1)


@pytest.mark.parametrize(
    "source", [NO_MIGRATE, FRAGILE.replace("version = 2", "")], ids=["no migrate", "version in force"]
)
def test_class_with_nothing_to_migrate_needs_no_trial(source):
    member = Upgraded(source, total=0)
    migration = member.migration

    assert (migration.is_unchecked, migration.is_untried, migration.problem()) == (False, False, "")
    assert (member.allows(), member.spares) == (True, [])


@pytest.mark.parametrize("cause", ["code in force", "accepted loss", "lost state"])
def test_failing_migrate_is_not_tried_where_it_must_not_refuse_the_release(cause):
    member = Upgraded(total=0)
    if cause == "code in force":
        member.switch()
    elif cause == "accepted loss":
        member.typed.schema.accepts_any = True
    else:
        member.typed.release.trust = Lost(1, "")

    assert (member.migration.problem(), member.spares) == ("", [])


@pytest.mark.parametrize(("total", "is_untried"), [(0, True), (5, False)], ids=["fails", "passes"])
def test_only_a_failure_is_disregarded_if_the_state_is_contradicted_during_the_trial(total, is_untried):
    member = Upgraded(total=total)
    member.slicer.is_eager = True
    problems = []
    for _ in member.slicer.steps(lambda: problems.append(member.migration.problem())):
        member.typed.release.contradict(1, "the result of pay")

    assert (problems, member.migration.is_untried) == ([""], is_untried)


def test_trial_puts_the_schema_and_the_version_of_the_class_in_force():
    member = Upgraded()

    assert migration_problem(member.sessions) == ""
    assert (member.typed.schema.max_version, member.sessions.version.in_force, member.machine.total) == (2, 2, 20)


# The leader's last trial


def raising(member):
    """Return the commands that raise the version."""
    return [set_schema(member.typed.schema.adoption([])), member.sessions.version.command(2)]


def test_failure_holds_the_version_until_a_later_trial_passes():
    member = leader(total=0)
    assert not member.migration.has_failed
    assert (member.allows(raising(member)), member.migration.has_failed) == (False, True)

    member.call("pay", 5)
    member.finish_work()
    member.node.now += RETRY_PAUSE * TIMEOUT_MS
    assert (member.allows(raising(member)), member.migration.has_failed) == (True, False)


def test_last_trial_skips_the_pass_that_discards_dropped_data():
    member = leader()
    member.allows(raising(member))

    assert machine_of(member.spares[0])._inside.keeps_dropped_data
    assert not member.machine._inside.keeps_dropped_data


def test_pending_switch_comes_before_the_trial():
    member = leader()
    member.node.is_switching = True

    assert (member.allows(), member.spares) == (None, [])


@pytest.mark.parametrize(
    ("entries", "answer"), [("in flight", None), ("not proposed", True), ("applied", True), ("of an old term", True)]
)
def test_next_trial_waits_only_while_the_allowed_entries_are_in_flight(entries, answer):
    member = leader()
    assert member.allows([stamp()])
    member.finish_work()
    if entries == "applied":
        member.run(stamp())
    elif entries != "not proposed":
        member.append(stamp())
    member.node.term += entries == "of an old term"

    assert member.allows([stamp()]) is answer


def test_next_trial_waits_until_the_last_copy_is_freed():
    member = leader()
    assert member.allows()
    assert (member.allows(), list(map(is_freed, member.spares))) == (None, [False])

    member.finish_work()
    assert (member.allows(), list(map(is_freed, member.spares))) == (True, [True, False])


def test_close_leaves_no_work_on_the_last_copy():
    member = leader()
    member.allows()
    member.migration.close()

    assert member.migration.deadline(0) is None


@pytest.mark.parametrize(
    ("members", "tick_ms", "is_allowed"), [(3, 0, False), (3, TIMEOUT_MS, True), (1, TIMEOUT_MS, False)]
)
def test_leader_with_followers_saves_the_migrated_state_for_only_one_slice(members, tick_ms, is_allowed):
    member = leader(UNSAVEABLE, members=members)

    assert member.allows(raising(member), tick_ms) is is_allowed


@pytest.mark.parametrize(("members", "tick_ms", "trials"), [(3, 0, 2), (3, TIMEOUT_MS, 1), (1, TIMEOUT_MS, 2)])
def test_trial_is_repeated_unless_it_may_have_cost_the_leadership(members, tick_ms, trials):
    member = leader(members=members)
    for _ in range(2):
        assert member.allows(raising(member), tick_ms)
        member.finish_work()

    assert len(member.spares) == trials


@pytest.fixture
def copying():
    """A leader that has captured its state for a trial, and whose jobs take two slices each."""
    member = leader()
    member.slicer.idle_slices = 1
    assert member.allows() is None
    member.work.advance()
    return member


def test_copy_is_restored_in_slices_for_as_long_as_the_leader_keeps_asking(copying):
    answers = []
    for _ in range(2):
        copying.node.now += 2 * MAX_PAUSE * TIMEOUT_MS
        answers.append(copying.allows())

    assert (answers, len(copying.spares)) == ([None, True], 1)


def test_copy_follows_the_log_between_questions_and_rests_when_it_has_caught_up(copying):
    copying.finish_work()
    copying.migration.settle(0)
    assert copying.migration.deadline(0) is None

    index = copying.call("pay", 1)
    assert copying.migration.deadline(7) == 7
    copying.finish_work()
    assert applied_index(copying.spares[0]) == index


def test_copy_from_an_earlier_term_is_freed_and_not_used(copying):
    copying.finish_work()
    copying.node.term += 1
    assert copying.allows() is None

    copying.finish_work()
    assert list(map(is_freed, copying.spares)) == [True]
