"""Session limits affect the client that exceeds them: closing, eviction and dropped replies (contract C5)."""

import gevent
import pytest

from quorate import LocalCluster
from quorate.actors.machine import with_sessions
from quorate.actors.storage.bootstrap import restore
from quorate.actors.storage.member_backup import backup_directory
from quorate.cluster.local_cluster import LOCAL_CONFIG
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines import result_codec
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import GET, put
from quorate.raft.machines.kv_transactions import encode
from quorate.raft.machines.session_commands import (
    CLOSING_LEVEL,
    FIRST_CHOSEN,
    close,
    in_session,
    open_as,
    register,
    set_limits,
)
from quorate.raft.machines.session_table import (
    ANSWERED,
    APPLIED,
    CROWDED,
    EXPIRED,
    FULL,
    INVALID,
    NARROWED,
    NOT_KEPT,
    REGISTERED,
    REPLY_OVERHEAD_BYTES,
    UNSUPPORTED,
    Reply,
    SessionLimits,
)
from quorate.transport_sim.world.machine import SnapshotMachine as Machine
from tests.support.local_clusters import below_the_minimum_level, level
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("C5")

HOUR_MS = 3_600_000


class Member:
    """A machine behind sessions, after a leader has put limits in force; or before, when told so."""

    def __init__(self, machine=Machine, is_agreed=True, **limits):
        self.make = machine
        self.machine = machine()
        self.sessions = with_sessions(self.machine, SessionLimits())
        self.index = self.now_ms = 0
        if is_agreed:
            assert self.apply(set_limits(SessionLimits(**limits).encode())).outcome == APPLIED

    def apply(self, data):
        self.index += 1
        return self.sessions.apply(Entry(self.index, 1, COMMAND, data, self.now_ms))

    def register(self):
        reply = self.apply(register())
        assert reply.outcome == REGISTERED
        return reply.value

    def restart(self):
        """Goes on as another member does that is given a snapshot."""
        chunks = b"".join(self.sessions.snapshot())
        self.machine = self.make()
        self.sessions = with_sessions(self.machine, SessionLimits())
        self.sessions.restore([chunks])


# Closing


def test_closed_session_is_freed_and_its_commands_are_rejected():
    member = Member()
    empty = b"".join(member.sessions._table.snapshot())
    session = member.register()
    member.apply(in_session(session, 1, 1, b"a"))

    for _ in range(2):  # a client may say it twice
        assert member.apply(close(session)) == Reply(APPLIED)

    assert b"".join(member.sessions._table.snapshot()) == empty
    assert (member.sessions.sessions, member.sessions._table.reply_bytes) == (0, 0)
    assert member.apply(in_session(session, 1, 1, b"a")) == Reply(EXPIRED)
    assert member.machine.commands == [b"a"]


def test_session_close_is_ignored_until_limits_are_replicated():
    member = Member(is_agreed=False)
    session = member.register()

    member.apply(close(session))

    assert member.apply(in_session(session, 1, 1, b"a")).outcome == APPLIED


def test_short_lived_clients_leak_no_memory():
    member = Member()
    for _ in range(10_000):
        member.apply(close(member.register()))

    assert len(member.sessions._table._by_use) < 100


@pytest.mark.parametrize("data", [b"\x04", b"\x04" + bytes(47), b"\x04" + bytes(48), b"\x05", b"\x05" + bytes(8)])
def test_commands_with_invalid_limits_or_sessions_have_no_effect(data):
    member = Member(sessions=1)
    before = b"".join(member.sessions.snapshot())

    assert member.apply(data).outcome == INVALID

    assert b"".join(member.sessions.snapshot()) == before


# Too many sessions


@pytest.mark.long
def test_abandoned_sessions_do_not_lock_out_new_clients():
    """A loop of commands of a client that knows nothing of closing, four a second for three hours."""
    member = Member(KeyValue)
    for number in range(4 * 3 * 3600):
        member.now_ms = number * 250
        assert member.apply(in_session(member.register(), 1, 1, put(b"k", b"v"))).outcome == APPLIED

    assert member.sessions.sessions == SessionLimits().sessions


def test_new_session_evicts_the_longest_idle_session():
    member = Member(sessions=3, idle_ms=100)
    first, second, third = [member.register() for _ in range(3)]
    for now_ms, session in ((10, second), (20, first), (30, third)):
        member.now_ms = now_ms
        member.apply(in_session(session, 1, 1, b"x"))

    member.now_ms = 109
    assert member.apply(register()) == Reply(CROWDED, 3)
    member.now_ms = 110
    member.register()

    outcomes = [member.apply(in_session(session, 2, 2, b"y")).outcome for session in (first, second, third)]
    assert outcomes == [APPLIED, EXPIRED, APPLIED]


def test_lowering_the_session_limit_evicts_only_idle_sessions():
    member = Member(sessions=4, idle_ms=50)
    idle, *others = [member.register() for _ in range(4)]
    member.apply(set_limits(SessionLimits(sessions=2, idle_ms=50).encode()))
    assert member.sessions.sessions == 4
    member.now_ms = 50
    for session in others:
        member.apply(in_session(session, 1, 1, b"x"))

    assert member.apply(register()) == Reply(CROWDED, 2)

    assert member.apply(in_session(idle, 1, 1, b"x")) == Reply(EXPIRED)
    assert member.sessions.sessions == 3


# Too large replies


def test_large_replies_of_idle_clients_block_no_other_client():
    member = Member(KeyValue)
    filler = member.register()
    for number in range(2):
        member.apply(in_session(filler, number + 1, number + 1, put(b"big%d" % number, b"x" * 1_000_000)))
    reads = encode([], [(GET, b"big0", None, 0), (GET, b"big1", None, 0)], [])

    small = member.register()
    assert member.apply(in_session(small, 1, 1, put(b"a", b"b"))).outcome == APPLIED
    readers = [member.register() for _ in range(100)]
    told = [member.apply(in_session(session, 1, 1, reads)) for session in readers]

    assert {reply.outcome for reply in told} == {APPLIED}
    assert member.sessions._table.reply_bytes <= SessionLimits().reply_bytes
    assert member.apply(in_session(readers[0], 1, 1, reads)) == Reply(UNSUPPORTED, NOT_KEPT)
    assert member.apply(in_session(readers[-1], 1, 1, reads)) == told[-1]
    assert member.apply(in_session(small, 1, 1, put(b"a", b"b"))).outcome == APPLIED, "it had less than its share"


def test_command_is_not_reapplied_after_its_cached_reply_is_dropped():
    one = REPLY_OVERHEAD_BYTES + len(result_codec.encode(1))
    member = Member(reply_bytes=4 * one, sessions=2)
    session, other = member.register(), member.register()
    for sequence in (1, 2, 4):
        member.apply(in_session(session, sequence, 1, b"%d" % sequence))
    member.now_ms = 1
    for sequence in (1, 2):
        member.apply(in_session(other, sequence, 1, b"other"))
    applied = list(member.machine.commands)

    for _ in range(2):
        assert [member.apply(in_session(session, each, 1, b"again")).value for each in (1, 2, 4)] == [NOT_KEPT] * 3
        member.restart()

    assert member.machine.commands == applied
    assert member.apply(in_session(session, 3, 2, b"3")).outcome == APPLIED, "this one was never applied"
    assert member.apply(in_session(session, 1, 1, b"1")) == Reply(ANSWERED)
    assert member.apply(in_session(session, 4, 4, b"4")) == Reply(UNSUPPORTED, NOT_KEPT)


def test_reply_cache_stays_bounded_with_too_many_sessions():
    limits = {"reply_bytes": 10_000, "idle_ms": HOUR_MS}
    member = Member(sessions=100, **limits)
    sessions = [member.register() for _ in range(100)]
    member.apply(set_limits(SessionLimits(sessions=1, **limits).encode()))

    for sequence in range(1, 4):
        for session in sessions:
            assert member.apply(in_session(session, sequence, 1, b"x")).outcome == APPLIED
            assert member.sessions._table.reply_bytes <= 10_000


def test_only_the_session_over_its_own_limit_is_rejected():
    member = Member(session_reply_bytes=1, reply_bytes=10_000)
    greedy, other = member.register(), member.register()
    assert member.apply(in_session(greedy, 2, 1, b"x")).outcome == APPLIED

    assert member.apply(in_session(greedy, 3, 1, b"x")) == Reply(FULL, 1)
    assert member.apply(in_session(other, 1, 1, b"x")).outcome == APPLIED


# Which limits are in force


def test_command_beyond_a_shrunken_window_is_rejected_as_full():
    member = Member()
    session = member.register()

    member.apply(set_limits(SessionLimits(window=3).encode()))

    assert member.apply(in_session(session, 4, 1, b"d")) == Reply(FULL, NARROWED)
    assert member.apply(in_session(session, 4, 2, b"d")).outcome == APPLIED


def test_replicated_limits_apply_on_every_member_and_survive_a_restart():
    member = Member(sessions=1, idle_ms=7)
    member.register()

    for _ in range(2):
        assert member.apply(register()) == Reply(CROWDED, 1)
        assert (member.sessions.limits.sessions, member.sessions.limits.idle_ms) == (1, 7)
        member.restart()


def test_older_snapshot_restores_the_initial_limits():
    before, member = Member(is_agreed=False), Member(sessions=1)

    member.sessions.restore([b"".join(before.sessions.snapshot())])

    assert member.sessions.limits.sessions == SessionLimits().sessions


def test_member_proposes_changed_limits_once_the_feature_level_allows():
    first, wanted = SessionLimits(sessions=5), SessionLimits(sessions=6)
    sessions = with_sessions(Machine(), first, wanted)

    assert sessions.amendment(CLOSING_LEVEL - 1) is None
    command = sessions.amendment(CLOSING_LEVEL)
    sessions.apply(Entry(1, 1, COMMAND, command, 0))

    assert sessions.limits.encode() == wanted.encode()
    assert sessions.amendment(CLOSING_LEVEL) is None
    assert with_sessions(Machine(), first).amendment(CLOSING_LEVEL) == set_limits(first.encode()), (
        "the rules come with it"
    )


@pytest.mark.parametrize("limits", [{}, {"idle_ms": 0, "sessions": 1 << 20, "window": 1, "timeout_ms": 5}])
def test_limits_round_trip(limits):
    encoded = SessionLimits(**limits).encode()

    assert vars(SessionLimits.decode(encoded)) == vars(SessionLimits(**limits))
    with pytest.raises(ValueError, match="limits have 48 bytes, not 47"):
        SessionLimits.decode(encoded[1:])
    with pytest.raises(ValueError, match="sessions is 0; it must be"):
        SessionLimits.decode(encoded[:8] + bytes(8) + encoded[16:])


def test_status_reports_the_session_count():
    with LocalCluster(2, witnesses=1) as cluster:
        assert [member.sessions for member in cluster.status()] == [0, None]
        cluster.put("k", "v", timeout=30)

        assert [member.sessions for member in cluster.status()] == [1, None]


# Entries from before the log has said any limits


def with_a_log_of_level_1(directory, count, **limits):
    """Leave a cluster whose log has many commands at once from before level 2; return who tells which had no effect."""
    config = LOCAL_CONFIG.replaced(feature_level=1)
    with (
        below_the_minimum_level(),
        LocalCluster(2, directory=directory, config=config, limits=SessionLimits(**limits)) as cluster,
    ):
        cluster.put("first", "", timeout=T)
        gevent.joinall(
            [gevent.spawn(cluster.put, str(number), "v", timeout=T) for number in range(count)], raise_error=True
        )

    def missing(cluster, node):
        return [number for number in range(count) if cluster.get_stale(str(number), T, node=node).value is None]

    return missing


def test_new_limits_do_not_affect_commands_applied_earlier(tmp_path):
    missing = with_a_log_of_level_1(tmp_path, 20)
    with LocalCluster(directory=tmp_path, limits=SessionLimits(window=1, sessions=1, idle_ms=0)) as cluster:
        joined = "n3"
        cluster.cluster.add_member(joined, timeout=T)
        until(lambda: cluster.status()[0].raft.feature_level >= 2)
        cluster.put("last", "", timeout=T)
        until(lambda: level(cluster))

        assert [missing(cluster, node) for node in ("n1", "n2", joined)] == [[], [], []]


@pytest.mark.long
def test_backup_replays_the_log_with_the_initial_session_limits(tmp_path):
    missing = with_a_log_of_level_1(tmp_path / "old", 1100, window=2048)

    backup_directory(tmp_path / "old" / "n1", tmp_path / "backup", KeyValue)
    restore(tmp_path / "backup", tmp_path / "new", {"n1": ""})

    with LocalCluster(directory=tmp_path / "new", limits=SessionLimits(sessions=7)) as cluster:
        cluster.put("last", "", timeout=T)
        assert missing(cluster, "n1") == []
        actor = cluster._nodes["n1"].supervisor._actor
        until(lambda: actor.session_limits.sessions == 7)  # as the leader of today says, whatever the backup has


# Ids that nobody can guess (contract A2)


@pytest.mark.contract("A2")
def test_session_with_a_chosen_id_can_be_opened_only_once():
    member = Member(sessions=2)
    id = FIRST_CHOSEN + 7

    assert member.apply(open_as(id)) == Reply(REGISTERED, id)
    assert member.apply(in_session(id, 1, 1, b"a")).outcome == APPLIED
    member.restart()
    assert member.apply(open_as(id)) == Reply(CROWDED, 2), "it is another client's"
    assert member.apply(in_session(id, 1, 1, b"b")).outcome == APPLIED
    assert member.machine.commands == [b"a"]


@pytest.mark.contract("A2", "M10")
def test_client_chosen_session_ids_require_support_from_all_members():
    member = Member()
    member.sessions.follow_levels(lambda index: CLOSING_LEVEL - 1)

    assert member.apply(open_as(FIRST_CHOSEN)).outcome == INVALID
