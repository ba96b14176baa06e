"""A spare replica follows the log without taking part in anything, and is freed in slices."""

import pytest

from quorate.actors.machine import with_sessions
from quorate.actors.runtime.slices import RUN_ITEMS
from quorate.raft.machines.kv_commands import put
from quorate.raft.machines.session_commands import compare, verdict
from quorate.raft.members.checksum_comparison import STATE
from quorate.typed.safety.replica_copy import ReplicaCopy
from quorate.typed.safety.spares import discard
from tests.support.logs import captured_log
from tests.typed.single_replica import Member, applied_index, is_freed, machine_of

pytestmark = pytest.mark.contract("T4", "M16")


@pytest.fixture
def member():
    member = Member()
    member.call("pay", 5)
    member.slicer.is_eager = True
    return member


def copy_of(member):
    copy = ReplicaCopy(member.sessions, member.make_spare(), member.node.log)
    copy.capture()
    copy.catch_up()
    return copy


def test_copy_leaves_failures_comparisons_and_verdicts_to_the_original(member):
    copy = copy_of(member)
    with captured_log() as lines:
        member.call("fail")
        copy.collect(member.run(verdict(STATE, member.run(compare()), False, b"table")))
        copy.catch_up()

    def taken_up(replica):
        return replica.state.is_running, replica.typed.checksums.dispute is not None

    assert ["the command fail of Shop failed" in line for line in lines] == [True]
    assert (taken_up(member.sessions), taken_up(copy.replica)) == ((True, True), (False, False))


def test_copy_may_pause_after_each_entry(member):
    copy = copy_of(member)
    indexes = [member.call("pay", 1) for _ in range(3)]
    copy.collect(indexes[-1])

    assert [applied_index(copy.replica) for _ in member.slicer.steps(copy.catch_up)] == indexes


def test_copy_catches_up_although_each_pause_brings_more_entries(member):
    copy = copy_of(member)
    copy.collect([member.call("pay", 1) for _ in range(3)][-1])
    for pauses, _ in enumerate(member.slicer.steps(copy.catch_up), 1):
        assert pauses <= 3
        copy.collect([member.call("pay", 1) for _ in range(2)][-1])

    assert machine_of(copy.replica).total == member.machine.total


def test_discarded_copy_has_no_state(member):
    copy = copy_of(member)
    copy.discard()

    assert (is_freed(copy.replica), is_freed(member.sessions)) == (True, False)


def test_replica_without_a_store_can_be_discarded(member):
    spare = with_sessions(member.typed.blank(), member.sessions.limits, make_store=None)
    discard(spare)

    assert is_freed(spare)


def test_large_store_takes_more_slices_to_free(member):
    def pauses(keys):
        spare = member.make_spare()
        for key in range(keys):
            spare.side.apply(put(b"%d" % key, b""), 0)
        found = len(list(member.slicer.steps(lambda: discard(spare))))
        assert not len(spare.side.store)
        return found

    assert pauses(RUN_ITEMS + 1) > pauses(1)
