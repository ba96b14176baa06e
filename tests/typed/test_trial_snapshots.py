"""When a member takes a snapshot that it discards, and how the outcome holds the feature level."""

from types import SimpleNamespace

import pytest

from quorate.raft.features import FEATURE_LEVEL, RELEASE_LEVEL
from quorate.raft.machines.session_commands import compare
from quorate.typed.errors import WrongState
from quorate.typed.releases.trust import Provisional
from quorate.typed.safety.notebook import Notebook
from quorate.typed.safety.trial_snapshots import TRIAL_MS, TrialSnapshots
from quorate.typed.safety.unsaveable import Unsaveable
from tests.support.logs import captured_log
from tests.typed.single_replica import Member

pytestmark = pytest.mark.contract("T5")


class Tried(Member):
    """A member that has replayed its log. By default, its feature level waits for the first trial."""

    def __init__(self, level=RELEASE_LEVEL):
        super().__init__(level=level)
        self.scheduler = SimpleNamespace(failure=None, size_bytes=0)
        self.replay = SimpleNamespace(is_replaying=False, has_skipped=False)
        self.rollout = SimpleNamespace(is_pressed=False)
        self.unsaveable = Unsaveable(self.node, Notebook(None))
        self.trials = TrialSnapshots(
            self.node, self.sessions, self.scheduler, self.work, self.replay, self.rollout, self.unsaveable, ""
        )
        self.trials.begin()

    def finish_trial(self):
        for _ in range(20):
            if (due_ms := self.trials.deadline(0)) is None:
                return
            self.trials.settle(due_ms)
        pytest.fail("the trial does not end")

    def begin_other_work(self):
        self.slicer.idle_slices = 1
        self.work.begin(lambda: None)


@pytest.fixture
def member():
    return Tried()


@pytest.mark.parametrize(("level", "is_held", "due_ms"), [(RELEASE_LEVEL, True, 0), (FEATURE_LEVEL, False, TRIAL_MS)])
def test_first_trial_is_due_at_once_if_the_level_waits_for_it(level, is_held, due_ms):
    member = Tried(level)
    assert (member.node.features.is_held, member.trials.deadline(0)) == (is_held, due_ms)

    member.finish_trial()
    assert not member.node.features.is_held


def test_no_trial_is_due_during_the_replay(member):
    member.replay.is_replaying = True

    assert member.trials.deadline(0) is None


def test_replay_that_has_skipped_a_call_holds_the_level(member):
    member.replay.has_skipped = True
    member.finish_trial()

    assert member.node.features.is_held
    assert member.trials.level_problem == "the replay of Shop has skipped a call that its class cannot run"


def test_failure_that_names_no_field_holds_the_level_and_is_logged_at_the_first_trial(member, monkeypatch):
    monkeypatch.setattr(member.typed, "trial", lambda: (1 / 0 for _ in "."))
    with captured_log() as lines:
        member.finish_trial()

    assert [line.startswith("ERROR the state cannot be saved") for line in lines] == [True]
    assert (member.trials.level_problem, member.node.features.is_held) == ("the state of Shop cannot be saved", True)


def test_cause_of_a_real_snapshots_failure_is_noted(member):
    member.machine.total = "text"
    with pytest.raises(WrongState) as raised:
        list(member.sessions.snapshot())
    member.scheduler.failure = raised.value
    member.trials.deadline(0)

    assert member.unsaveable.problem.startswith("the field total of Shop holds a value that cannot be saved")


def test_no_entry_is_applied_while_a_trial_captures_the_state(member):
    member.slicer.idle_slices = 1
    member.trials.settle(0)

    assert (member.trials.is_running, member.node.log.is_paused) == (True, True)


def test_abandoned_trial_does_not_judge_the_state_that_replaces_its_own(member):
    member.machine.total = "text"
    member.trials.settle(0)
    member.trials.abandon()
    assert member.trials.is_running is False

    member.machine.total = 0
    member.finish_trial()
    assert not member.node.features.is_held


def test_trial_waits_for_other_work_on_the_state(member):
    member.begin_other_work()
    member.trials.settle(0)
    assert not member.trials.is_running

    member.work.advance()
    assert member.trials.deadline(0) == 0


@pytest.mark.parametrize("state", ["being restored", "provisional"])
def test_state_that_may_be_replaced_gets_no_trial_until_the_next_write(member, state):
    if state == "provisional":
        member.typed.release.trust = Provisional(1)
    else:
        member.node.snapshots.restoring = object()
    member.trials.settle(0)

    assert (member.trials.is_running, member.trials.deadline(0)) == (False, None)


def test_pressed_switch_postpones_the_trial_in_progress(member):
    member.trials.settle(0)
    member.rollout.is_pressed = True
    member.trials.settle(0)

    assert (member.trials.is_running, member.trials.deadline(0)) == (False, TRIAL_MS)


def test_pressed_switch_does_not_repeat_a_finished_trial(member):
    member.finish_trial()
    member.rollout.is_pressed = True
    member.trials.settle(0)

    assert member.trials.deadline(0) is None


@pytest.mark.parametrize("is_busy", [False, True])
def test_pressed_switch_drops_a_comparison_unless_work_on_the_state_is_in_progress(member, is_busy):
    member.finish_trial()
    member.run(compare())
    if is_busy:
        member.begin_other_work()
    member.rollout.is_pressed = True
    member.trials.settle(0)

    assert member.sessions.state.is_running == is_busy
