"""Which snapshots a member keeps for an audit, and what its replay of the log reports."""

import weakref

import pytest

from quorate.raft.features import RELEASE_LEVEL, TRANSACTION_LEVEL
from quorate.raft.log import Log
from quorate.raft.machines.session_commands import compare
from quorate.raft.machines.state_digest import PIECE_BYTES
from quorate.raft.members.checksum_comparison import AUDIT, STATE
from quorate.raft.membership import Configurations
from quorate.raft.snapshot import Snapshot
from quorate.typed.safety.audit import Audit
from tests.support.logs import captured_log
from tests.typed.single_replica import Member, applied_index, is_freed

pytestmark = pytest.mark.contract("M16")


class Audited(Member):
    """A member with an `Audit`, and with snapshots in memory."""

    def __init__(self, **settings):
        super().__init__(**settings)
        self.checksums = self.typed.checksums
        self.files = {}
        self._readers = weakref.WeakKeyDictionary()
        self.audit = Audit(self.node, self.sessions, self.make_spare, self._read, self.slicer)

    def _read(self, snapshot):
        reader = (chunk for chunk in self.files[snapshot.index])
        self._readers[reader] = snapshot.index
        return reader

    def open_snapshots(self):
        """Run the duty, and return the indexes of the snapshots that it then holds open."""
        self.audit.deadline(0)
        return sorted(self._readers.values())

    def save(self):
        """Apply a command, take a snapshot, and compact the whole log. Return the snapshot's index."""
        node = self.node
        index = self.call("pay", 5)
        self.files[index] = list(self.sessions.snapshot())
        node.snapshots.newest = Snapshot(index, node.term, 0, node.configuration)
        self.audit.keep_entries(node.snapshots.newest)
        node.log = Log((), index, node.term, 0, Configurations(index, node.configuration))
        return index

    def compare(self):
        """Apply a comparison, and return its index and this replica's table."""
        self.run(compare())
        while not self.sessions.state.advance():
            pass
        self.sessions.digest_done()
        self.audit.deadline(0)
        return self.checksums.tables[STATE]

    def ask(self, comparison):
        """Apply the leader's request for an audit."""
        self.checksums.judge(AUDIT, comparison[0], False, b"")

    def slices(self):
        """Yield after each slice of the audit."""
        for _ in range(1000):
            if self.audit.deadline(0) is None:
                return
            self.audit.settle(0)
            yield
        pytest.fail("the audit does not end")

    def report(self):
        """Finish the audit, and return its index and table, if any."""
        list(self.slices())
        return self.checksums.tables.get(AUDIT)


def started(**settings):
    """Return a member whose only base is the initial state."""
    member = Audited(**settings)
    member.audit.deadline(0)
    return member


# The bases


@pytest.mark.parametrize(
    ("attribute", "value", "kept"),
    [("dispute", None, slice(1, 3)), ("dispute", "", slice(2)), ("audited", (0, b""), slice(2))],
    ids=["agreed", "disputed", "audited"],
)
def test_bases_move_on_at_each_comparison_unless_a_difference_is_unresolved(attribute, value, kept):
    member = started()
    saved = []
    for _ in range(2):
        saved.append(member.save())
        member.compare()
    saved.append(member.save())
    assert member.open_snapshots() == saved[:2]

    setattr(member.checksums, attribute, value)
    member.compare()
    assert member.open_snapshots() == saved[kept]


@pytest.mark.parametrize(("members", "is_full"), [(1, False), (2, False), (3, True)])
def test_no_snapshot_is_held_by_too_few_replicas_or_on_a_full_disk(members, is_full):
    member = Audited(members=members)
    member.save()
    member.node.disk_space.is_full = is_full

    assert member.open_snapshots() == []


@pytest.mark.parametrize("dispute", [None, "the field total"])
def test_full_disk_releases_the_snapshots_until_a_comparison_finds_free_space(dispute):
    member = Audited()
    index = member.save()
    member.checksums.dispute = dispute
    assert member.open_snapshots() == [index]

    member.node.disk_space.is_full = True
    assert member.open_snapshots() == []
    member.compare()
    member.node.disk_space.is_full = False
    assert member.open_snapshots() == []

    member.compare()
    assert member.open_snapshots() == [index]


@pytest.mark.parametrize("step", ["restoring", "installing"])
def test_replaced_state_drops_the_bases_and_gets_a_new_one_when_it_is_complete(step):
    member = Audited()
    old = member.save()
    assert member.open_snapshots() == [old]

    new = member.save()
    setattr(member.node.snapshots, step, member.node.snapshots.newest)
    member.sessions.restore(member.files[new])
    assert member.open_snapshots() == []

    setattr(member.node.snapshots, step, None)
    assert member.open_snapshots() == [new]


# The replay


@pytest.mark.parametrize("rounds", [0, 1, 2, 3])
def test_replay_repeats_the_state_although_the_log_has_been_compacted(rounds):
    member = started()
    for _ in range(rounds):
        member.save()
        member.compare()
    member.save()
    comparison = member.compare()
    member.ask(comparison)

    assert member.report() == comparison


def test_replay_runs_each_command_at_its_own_level_and_logs_no_failure_again():
    member = started(level=RELEASE_LEVEL)
    member.call("fail")  # keeps its effect
    member.raise_level(TRANSACTION_LEVEL)
    member.call("fail")
    member.save()
    comparison = member.compare()
    member.ask(comparison)
    with captured_log() as lines:
        assert member.report() == comparison

    assert (member.machine.total, lines) == (6, [])


@pytest.mark.parametrize("base", ["unreadable", "later"])
def test_member_without_an_earlier_base_reports_an_empty_table(base):
    member = Audited()
    member.save()
    member.files.clear()
    index, _ = comparison = member.compare()
    if base == "later":
        member.save()
        member.compare()
    member.checksums.audited = comparison
    with captured_log() as lines:
        assert member.report() == (index, b"")

    assert (member.spares, lines) == ([], [])


def test_replay_may_pause_after_each_entry_and_each_piece_of_the_digest():
    member = started()
    indexes = [member.call("note", str(number) * PIECE_BYTES) for number in range(4)]
    member.ask(member.compare())
    member.slicer.is_eager = True
    seen = [(applied_index(member.spares[0]), member.spares[0].state.is_running) for _ in member.slices()]

    assert {index for index, _ in seen} >= set(indexes)
    assert sum(is_digesting for _, is_digesting in seen) > 1


@pytest.fixture
def replaying():
    """A member whose audit has begun, and has entries left to apply."""
    member = Audited()
    member.save()
    member.audit.deadline(0)
    indexes = [member.call("pay", 1) for _ in range(3)]
    member.ask(member.compare())
    member.slicer.is_eager = True
    next(None for _ in member.slices() if applied_index(member.spares[0]) == indexes[0])
    return member


def test_replay_stops_and_reports_nothing_once_a_majority_agrees(replaying):
    (spare,) = replaying.spares
    index = applied_index(spare)
    replaying.checksums.judge(STATE, replaying.checksums.audited[0], True, replaying.checksums.audited[1])

    assert (replaying.report(), applied_index(spare), is_freed(spare)) == (None, index, True)


def test_later_audit_begins_when_the_earlier_has_stopped_in_a_slice_of_its_own(replaying):
    (spare,) = replaying.spares
    index = applied_index(spare)
    comparison = replaying.compare()
    replaying.ask(comparison)
    replaying.audit.deadline(0)
    assert not is_freed(spare)

    assert {replaying.checksums.tables.get(AUDIT) for _ in replaying.slices()} == {None, comparison}
    assert (applied_index(spare), is_freed(spare)) == (index, True)


def test_close_ends_the_replay_and_releases_the_snapshots(replaying):
    replaying.audit.close()

    assert is_freed(replaying.spares[0])
    assert (replaying.audit.deadline(0), replaying.open_snapshots()) == (None, [])
