import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.raft.config import Config
from quorate.raft.membership import Configuration
from quorate.raft.progress import PROBE, REPLICATE, Progress
from quorate.raft.snapshot import Snapshot

WINDOW = Config(window_messages=3, window_bytes=100)
RETRY_MS = 200
MAX_MS = 1000


def probing(next_index=11, now=0):
    return Progress(next_index, now)


def replicating(match_index=10, now=0):
    progress = Progress(match_index + 1, now)
    progress.sent(match_index, 0, 0, now, 0)
    progress.accepted(match_index, now, 0)
    return progress


def test_new_follower_is_probed_with_one_append_at_a_time():
    progress = probing()
    assert (progress.state, progress.match_index, progress.next_index) == (PROBE, 0, 11)
    assert progress.may_send(WINDOW)

    progress.sent(14, 50, 0, 0, 0)

    assert not progress.may_send(WINDOW)
    assert progress.next_index == 11


def test_accepted_probe_starts_replication_after_the_match_index():
    progress = probing()
    progress.sent(14, 50, 0, 0, 0)

    assert progress.accepted(14, 30, 0)

    assert (progress.state, progress.match_index, progress.next_index, progress.advanced_ms) == (REPLICATE, 14, 15, 30)


def test_rejected_probe_moves_next_index_to_the_hint():
    progress = probing(11)
    progress.sent(10, 0, 0, 0, 0)

    progress.rejected(10, 4, now=0)

    assert (progress.state, progress.next_index) == (PROBE, 4)
    assert progress.may_send(WINDOW)


@pytest.mark.parametrize(("chosen", "expected"), [(11, 10), (99, 10), (10, 10), (1, 1)])
def test_rejection_moves_next_index_back_by_at_least_one(chosen, expected):
    progress = probing(11)
    progress.sent(10, 0, 0, 0, 0)

    progress.rejected(10, chosen, now=0)

    assert progress.next_index == expected


def test_reply_to_an_earlier_probe_is_ignored():
    progress = probing(11)
    progress.sent(10, 0, 0, 0, 0)
    progress.rejected(10, 4, now=0)
    progress.sent(3, 0, 0, 0, 0)

    progress.rejected(10, 2, now=0)

    assert progress.next_index == 4
    assert not progress.may_send(WINDOW)


# The window (contract R5)


@pytest.mark.contract("R5")
def test_pipelining_stops_at_the_message_window():
    progress = replicating(10)

    for last in (11, 12, 13):
        assert progress.may_send(WINDOW)
        progress.sent(last, 1, 0, 0, 0)

    assert progress.next_index == 14
    assert not progress.may_send(WINDOW)
    progress.accepted(11, 5, 0)
    assert progress.may_send(WINDOW)


@pytest.mark.contract("R5")
def test_pipelining_stops_at_the_byte_window():
    progress = replicating(10)

    progress.sent(11, 99, 0, 0, 0)
    assert progress.may_send(WINDOW)
    progress.sent(12, 1, 0, 0, 0)
    assert not progress.may_send(WINDOW)

    progress.accepted(11, 5, 0)
    assert progress.may_send(WINDOW)


@pytest.mark.contract("R6")
def test_append_larger_than_the_window_is_sent_alone():
    progress = replicating(10)

    assert progress.may_send(WINDOW)
    progress.sent(11, 5000, 0, 0, 0)

    assert not progress.may_send(WINDOW)


def test_one_reply_can_acknowledge_several_appends():
    progress = replicating(10)
    for last in (11, 12, 13):
        progress.sent(last, 30, 0, 0, 0)

    progress.accepted(12, 5, 0)

    assert progress.may_send(WINDOW)
    progress.sent(14, 30, 0, 5, 0)
    progress.sent(15, 30, 0, 5, 0)
    assert not progress.may_send(WINDOW)
    progress.check()


def test_commit_notice_uses_no_window_slot():
    progress = replicating(10)

    for commit in range(10):
        progress.sent(10, 0, commit, 0, 0)

    assert progress.may_send(WINDOW)
    assert (progress.sent_commit, progress.next_index) == (9, 11)


# What goes wrong


@pytest.mark.contract("R5")
def test_rejection_while_replicating_resumes_probing_after_the_match_index():
    progress = replicating(10)
    progress.sent(11, 60, 0, 0, 0)
    progress.sent(12, 60, 0, 0, 0)

    progress.rejected(11, 11, now=0)

    assert (progress.state, progress.next_index, progress.match_index) == (PROBE, 11, 10)
    assert progress.may_send(WINDOW)
    progress.check()


def test_rejection_below_the_match_index_is_ignored_as_stale():
    progress = replicating(10)
    progress.sent(11, 60, 0, 0, 0)

    progress.rejected(10, 3, now=0)
    progress.rejected(2, 1, now=0)

    assert (progress.state, progress.next_index) == (REPLICATE, 12)


@pytest.mark.contract("R5")
def test_silent_follower_falls_back_to_probing():
    progress = replicating(10)
    progress.sent(11, 60, 0, 1000, 0)
    progress.sent(12, 60, 0, 1150, 0)

    progress.retry_lost(1199, RETRY_MS, MAX_MS)
    assert progress.state == REPLICATE

    progress.retry_lost(1200, RETRY_MS, MAX_MS)
    assert (progress.state, progress.next_index) == (PROBE, 11)
    assert progress.may_send(WINDOW)


def test_late_reply_is_not_treated_as_a_lost_append():
    # Arrange: its disk takes 300 ms for each append.
    progress = replicating()
    progress.sent(progress.next_index, 10, 0, 1000, 0)
    progress.accepted(progress.next_index - 1, 1300, 0)

    # Act
    progress.sent(progress.next_index, 10, 0, 2000, 0)

    # Assert: twice its usual time passes before anything is sent again, but never more than the upper bound.
    progress.retry_lost(2599, RETRY_MS, MAX_MS)
    assert progress.state == REPLICATE
    progress.retry_lost(2600, RETRY_MS, 599)
    assert progress.state == PROBE


def test_follower_silence_is_ignored_with_no_appends_in_flight():
    progress = replicating(10)

    progress.retry_lost(10**6, RETRY_MS, MAX_MS)

    assert progress.state == REPLICATE


def test_a_lost_probe_is_sent_again():
    progress = probing()
    progress.sent(10, 0, 0, 1000, 0)

    progress.retry_lost(1199, RETRY_MS, MAX_MS)
    assert not progress.may_send(WINDOW)

    progress.retry_lost(1200, RETRY_MS, MAX_MS)
    assert progress.may_send(WINDOW)


def test_late_pipeline_reply_below_the_match_index_does_not_end_probing():
    progress = replicating(10)
    progress.sent(11, 60, 0, 0, 0)
    progress.retry_lost(RETRY_MS, RETRY_MS, MAX_MS)
    progress.sent(11, 60, 0, RETRY_MS, 0)

    progress.accepted(7, RETRY_MS, 0)

    assert (progress.state, progress.match_index, progress.next_index) == (PROBE, 10, 11)


@pytest.mark.contract("R2")
def test_match_index_never_decreases():
    progress = replicating(10)

    assert not progress.accepted(4, 9, 0)
    assert not progress.accepted(10, 9, 0)

    assert (progress.match_index, progress.next_index, progress.advanced_ms) == (10, 11, 0)


def test_reply_may_acknowledge_more_than_was_recorded_as_sent():
    progress = replicating(10)
    progress.sent(11, 60, 0, 0, 0)
    progress.retry_lost(RETRY_MS, RETRY_MS, MAX_MS)

    assert progress.accepted(11, RETRY_MS, 0)

    assert (progress.state, progress.match_index, progress.next_index) == (REPLICATE, 11, 12)


# Echoes, health


def test_only_the_newest_heartbeat_response_counts():
    progress = probing(now=50)
    assert progress.heard_ms == 50

    assert progress.echoed(2, 200)
    assert not progress.echoed(1, 100)
    assert not progress.echoed(2, 999)

    assert (progress.echoed_round, progress.heard_ms) == (2, 200)


def test_missed_commit_index_is_resent_to_the_follower():
    progress = replicating(10)
    progress.sent(10, 0, 8, 0, 5)

    progress.missed_commit(9, 6)
    assert progress.sent_commit == 8
    progress.missed_commit(3, 6)
    assert progress.sent_commit == 3


def test_commit_index_reported_before_the_notice_triggers_no_resend():
    progress = replicating(10)
    progress.sent(10, 0, 8, 0, 5)
    progress.sent(10, 0, 8, 0, 6)

    progress.missed_commit(3, 5)
    assert progress.sent_commit == 8
    progress.missed_commit(3, 6)
    assert progress.sent_commit == 3, "it was told so in round 5 already"


@pytest.mark.contract("R8")
def test_lagging_follower_that_makes_no_progress_is_stuck():
    progress = replicating(10, now=0)

    progress.note_if_current(10, 900)
    assert not progress.is_stuck(1899, 1000)
    progress.note_if_current(11, 1900)
    assert progress.is_stuck(1900, 1000)

    progress.sent(11, 1, 0, 1900, 0)
    progress.accepted(11, 1950, 0)
    assert not progress.is_stuck(2949, 1000)


@pytest.mark.contract("R8", "M4")
def test_resending_a_snapshot_does_not_count_as_progress():
    progress = Progress(1, 0)
    progress.begin_snapshot(Snapshot(9, 1, 0, Configuration(("a",))))
    for now in range(0, 10_000, 1_000):
        for offset, size_bytes in ((0, 10), (10, 500), (500, 0)):  # the last piece has no space
            progress.chunk_sent(now)
            progress.chunk_received(9, offset, size_bytes, now)
    assert progress.is_stuck(10_000, 9_999)

    progress.chunk_received(9, 0, 501, 10_000)
    assert not progress.is_stuck(10_000, 9_999)


EVENTS = st.lists(
    st.tuples(st.sampled_from(["send", "accept", "reject", "retry", "echo"]), st.integers(0, 30), st.integers(0, 30))
)


@given(EVENTS)
def test_invariants_hold_for_any_event_order(events):
    progress = probing(11)
    now = 0
    for event, one, other in events:
        now += other
        match_before = progress.match_index
        if event == "send" and progress.may_send(WINDOW):
            progress.sent(progress.next_index - 1 + one % 4, one, other, now, 0)
        elif event == "accept":
            progress.accepted(one, now, 0)
        elif event == "reject":
            progress.rejected(one, other, now=0)
        elif event == "retry":
            progress.retry_lost(now, RETRY_MS, MAX_MS)
        elif event == "echo":
            progress.echoed(one, now)

        progress.check()
        assert progress.match_index >= match_before
        assert len(progress._flights) <= WINDOW.window_messages
        assert progress._flying_bytes < WINDOW.window_bytes + 31


def test_late_rejection_of_an_acknowledged_entry_does_not_answer_the_probe():
    progress = replicating(10)
    progress.rejected(12, 11, now=0)
    progress.sent(14, 50, 0, 0, 0)

    progress.rejected(10, 4, now=0)

    assert not progress.may_send(WINDOW)


def test_restore_advances_only_beyond_its_previous_best():
    progress = replicating()

    for now, taken_bytes, advanced_ms in [(10, 40, 10), (20, 60, 20), (30, 5, 20), (40, 60, 20), (50, 61, 50)]:
        progress.chunk_received(10, 100, taken_bytes, now)
        assert (progress.restoring, progress.restored_ms) == ((taken_bytes, 100), advanced_ms)
