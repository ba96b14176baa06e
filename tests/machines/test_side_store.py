"""The key-value store beside a user's state machine: entries, snapshots, local clusters and backups."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate import (
    Compacted,
    Config,
    KeyValue,
    LocalCluster,
    Lock,
    Machine,
    MachineFailed,
    NotReadable,
    StoreFull,
    backup_directory,
    command,
    query,
    recover,
    restore,
    verify_backup,
)
from quorate.actors.machine import is_store, with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines import kv_commands, kv_leases, kv_transactions, result_codec, sections
from quorate.raft.machines.session_commands import StoreBytes, compare, in_session, plain, register, stamp
from quorate.raft.machines.session_table import APPLIED, EXPIRED, INVALID, Reply, SessionLimits
from quorate.raft.machines.side_store import FIRST_QUOTA_BYTES, decode_query, encode_query
from quorate.raft.machines.snapshot_reader import MalformedSnapshot, Reader
from tests.support.local_clusters import Counter, level
from tests.support.waiting import T, until

PUT = kv_commands.put(b"k", b"v")
FAST = {"election_timeout_ms": 300, "heartbeat_interval_ms": 30}


class Flags(Machine):
    flags: dict[str, bool]

    @command
    def set(self, name: str, is_on: bool) -> None:
        self.flags[name] = is_on

    @query
    def all(self) -> dict[str, bool]:
        return self.flags


class Journal:
    """Accepts any bytes, and has a snapshot that is only correct if its first chunk is read at once."""

    comparable = True

    def __init__(self):
        self.commands = []

    def apply(self, command):
        self.commands.append(command)
        return len(self.commands)

    def read(self, query):
        return query

    def snapshot(self):
        yield result_codec.encode(self.commands)

    def restore(self, chunks):
        self.commands = result_codec.decode(b"".join(chunks))


class Alarm(Journal):
    at_ms = 500

    def pass_time(self, now_ms):
        if self.at_ms is not None and now_ms >= self.at_ms:
            self.at_ms = None

    def due_ms(self):
        return self.at_ms


class Replica:
    def __init__(self, machine=Journal, feature_level=5):
        self.machine = machine()
        self.core = with_sessions(self.machine, SessionLimits())
        self.core.follow_levels(lambda index: feature_level)
        self.index = 0

    @property
    def store(self):
        return self.core.side.store

    def apply(self, data, now_ms=0):
        self.index += 1
        return self.core.apply(Entry(self.index, 1, COMMAND, data, now_ms))

    def to_store(self, command, now_ms=0):
        return self.apply(plain(StoreBytes(command)), now_ms)

    def snapshot(self):
        return b"".join(self.core.snapshot())

    def restarted(self):
        other = Replica(type(self.machine))
        other.core.restore(bytes([byte]) for byte in self.snapshot())
        other.index = self.index
        return other

    def digest(self):
        self.apply(compare())
        while not self.core.state.advance():
            pass
        return self.core.state.value


# Entries and queries


@pytest.mark.contract("C12")
def test_the_entry_kind_and_not_the_content_selects_the_recipient():
    replica = Replica()
    lookalikes = [PUT, plain(StoreBytes(PUT)), in_session(1, 1, 1, StoreBytes(PUT))]

    for command_bytes in lookalikes:
        replica.apply(plain(command_bytes))
    assert (replica.machine.commands, replica.store.items()) == (lookalikes, [])

    replica.to_store(PUT)
    assert (replica.machine.commands, replica.store.items()) == (lookalikes, [(b"k", b"v")])


@given(st.binary(max_size=8))
def test_a_store_query_is_never_mistaken_for_a_query_of_the_machine(content):
    assert type(decode_query(encode_query(content))) is bytes
    assert type(decode_query(encode_query(StoreBytes(content)))) is StoreBytes
    with pytest.raises(result_codec.MalformedResult):  # what release 0.1 does with it
        result_codec.decode(encode_query(StoreBytes(content)))


@pytest.mark.contract("C1", "C12")
def test_one_session_deduplicates_commands_of_both_kinds():
    replica = Replica()
    session = replica.apply(register()).value
    entries = [in_session(session, 1, 1, StoreBytes(kv_leases.grant(1000))), in_session(session, 2, 1, b"job")]

    replies = [replica.apply(data) for data in entries]
    replica = replica.restarted()

    assert [replica.apply(data) for data in entries] == replies
    assert (replica.store.lease_count, replica.machine.commands) == (1, [b"job"])
    assert replica.apply(in_session(session + 1, 1, 1, StoreBytes(PUT))) == Reply(EXPIRED)


@pytest.mark.contract("M10", "C12")
@pytest.mark.parametrize("machine", [Journal, KeyValue])
@pytest.mark.parametrize("data", [plain(StoreBytes(PUT)), in_session(1, 1, 1, StoreBytes(PUT)), b"\x0b"])
def test_store_entries_below_level_5_are_invalid_as_in_release_0_1(machine, data):
    replica = Replica(machine, feature_level=4)
    replica.apply(register())
    before = replica.snapshot()

    assert replica.apply(data, 10) == Reply(INVALID, f"there is no kind {data[0]}")
    assert replica.snapshot() == before


def test_a_skipped_store_command_closes_its_session():
    replica = Replica()
    data = in_session(replica.apply(register()).value, 1, 1, StoreBytes(PUT))
    replica.core.skipped = {2: 1}

    assert [replica.apply(data).outcome for _ in range(2)] == [INVALID, EXPIRED]
    assert replica.store.items() == []


def test_the_store_its_subclasses_and_its_wrappers_get_no_second_store():
    class Renamed(KeyValue):
        name = "Renamed"

    class Wrapper:
        def __init__(self):
            self._store = KeyValue()

        def __getattr__(self, name):
            return getattr(self._store, name)

    for machine in (KeyValue, Renamed, Wrapper):
        replica = Replica(machine)
        assert replica.core.side is None
        assert replica.to_store(PUT).outcome == INVALID
        assert replica.apply(plain(PUT)).outcome == APPLIED
    assert not is_store(type("KeyValue", (Flags,), {})())


@pytest.mark.contract("C6", "C12")
def test_the_earlier_due_time_counts_and_both_get_log_time():
    replica = Replica(Alarm)
    replica.to_store(kv_leases.grant(100), 200)
    replica.to_store(kv_leases.grant(1000), 200)
    replica, due_times = replica.restarted(), []

    while (due := replica.core.due()) is not None:
        due_times.append(due[0])
        replica.apply(stamp(), due[0])

    assert due_times == [301, 500, 1201]
    assert (replica.store.lease_count, replica.machine.at_ms) == (0, None)


# Snapshots


@pytest.mark.contract("N4")
def test_an_unused_store_leaves_no_trace_in_snapshots():
    replica = Replica()
    without = with_sessions(Journal(), SessionLimits(), make_store=None)
    replica.core.read(StoreBytes(kv_commands.get(b"k")))

    assert replica.snapshot() == b"".join(without.snapshot())

    replica.to_store(PUT)
    replica.core.restore(without.snapshot())
    assert (replica.store.items(), replica.store.revision, replica.store.quota_bytes) == ([], 1, FIRST_QUOTA_BYTES)
    assert replica.snapshot() == b"".join(without.snapshot())


@pytest.mark.contract("N4")
def test_commands_after_a_snapshot_began_do_not_change_it():
    replica = Replica()
    for number in range(20):
        replica.to_store(kv_commands.put(b"%d" % number, bytes(10_000)))
    expected, chunks = replica.snapshot(), []

    content = replica.core.snapshot()
    replica.apply(plain(b"later"))
    for number in reversed(range(20)):
        replica.to_store(kv_commands.delete(b"%d" % number))
        chunks.append(next(content, b""))

    assert b"".join([*chunks, *content]) == expected
    assert max(map(len, chunks)) <= sections.FRAME_BYTES + 4, "the section is streamed"


@pytest.mark.parametrize("size", [0, 1, sections.FRAME_BYTES, 2 * sections.FRAME_BYTES + 1])
@pytest.mark.parametrize("step", [1000, 100_000])
def test_section_bytes_do_not_depend_on_chunk_boundaries(size, step):
    content = (b"abc" * size)[:size]
    chunks = [content[start : start + step] for start in range(0, size, step)]

    encoded = b"".join(sections.encode({"b": chunks, "absent": None, "a": [b"first"]}))

    assert encoded == b"".join(sections.encode({"a": [b"first"], "b": [content]}))
    reader = Reader([encoded, b"what follows"])
    assert [(name, b"".join(found)) for name, found in sections.decode(reader)] == [("a", b"first"), ("b", content)]
    assert b"".join(reader.rest()) == b"what follows"


def test_sections_that_would_be_lost_are_refused():
    replica = Replica()
    with pytest.raises(MalformedSnapshot, match="section 'future'"):
        replica.core.restore([*sections.encode({"future": [b""]}), replica.snapshot()])

    replica.to_store(PUT)
    with pytest.raises(MalformedSnapshot, match="this machine is the store"):
        Replica(KeyValue).core.restore([replica.snapshot()])


@pytest.mark.contract("M16")
@pytest.mark.parametrize("machine", [Journal, Flags])
def test_state_digests_cover_the_store_and_survive_restarts(machine):
    commands = [kv_leases.grant(100), PUT, kv_transactions.encode([], [], []), kv_commands.delete(b"k"), PUT]
    digests = set()
    for restart_at in range(len(commands) + 1):
        replica = Replica(machine)
        for number, store_command in enumerate(commands):
            replica = replica.restarted() if number == restart_at else replica
            replica.to_store(store_command, 60 * number)
        digests.add(replica.digest())
    assert len(digests) == 1

    replica.store.apply(kv_commands.put(b"k", b"w"))
    assert replica.digest() not in digests


# Local clusters


@pytest.mark.contract("C12")
def test_store_and_recipes_work_beside_a_typed_machine(tmp_path):
    config = Config(**FAST, snapshot_entries=10, snapshot_tail_entries=0)
    with LocalCluster(3, machine=Flags, config=config, directory=tmp_path) as cluster:
        cluster.wait_for_leader(T)
        assert cluster.usage(T).quota == FIRST_QUOTA_BYTES
        with cluster.watch(prefix="", timeout=T) as watch:
            cluster.put("brief", "1", timeout=T, ttl=0.1)
            assert [watch.next(T).value for _ in range(2)] == [b"1", None]
        cluster.stop("n3", T)
        for number in range(20):
            Flags.on(cluster).set(str(number), True, timeout=T)
            cluster.put(str(number), "on", timeout=T)
        cluster.restart("n3")
        until(lambda: level(cluster))
        assert cluster.get_stale("19", T, node="n3").value == b"on"
        lock = Lock(cluster, "lock", ttl=T)
        assert lock.acquire(T)
        assert not Lock(cluster, "lock").acquire(0.05)
        lock.release(T)
        cluster.cluster.set_quota(1, T)

    with LocalCluster(3, machine=Flags, config=config, directory=tmp_path) as cluster:
        assert len(Flags.on(cluster).all(timeout=T)) == len(cluster.prefix("", timeout=T).items) == 20
        with pytest.raises(StoreFull):
            cluster.put("more", "1", timeout=T)


def test_a_machine_without_snapshots_or_queries_has_a_store_too(tmp_path):
    with LocalCluster(1, machine=Counter, directory=tmp_path) as cluster:
        cluster.put("k", "v", timeout=T)
    with LocalCluster(1, machine=Counter, directory=tmp_path) as cluster:
        assert (cluster.get("k", T), cluster.propose(b"2", T)) == (b"v", 2)
        with pytest.raises(NotReadable):
            cluster.read("total", T)


# Backups


def token_from(cluster):
    lock = Lock(cluster, "lock", ttl=T)
    assert lock.acquire(T)
    token = lock.token
    lock.release(T)
    return token


@pytest.mark.contract("M14", "C12")
@pytest.mark.parametrize("is_used", [True, False], ids=["store in the backup", "store first used after the backup"])
@pytest.mark.parametrize("machine", [Flags, Journal])
def test_fencing_tokens_grow_across_restores(machine, is_used, tmp_path):
    with LocalCluster(1, machine=machine) as cluster:
        cluster.get("k", T)
        if is_used:
            cluster.put("k", "v", timeout=T)
        cluster.cluster.backup(tmp_path / "backup", T)
        tokens = [token_from(cluster)]

    for number, named in enumerate((None, machine)):
        verify_backup(tmp_path / "backup", machine=named)
        restore(tmp_path / "backup", tmp_path / str(number), {"n1": ""}, machine=named)
        with LocalCluster(1, machine=machine, directory=tmp_path / str(number)) as cluster:
            assert cluster.get("k", T) == (b"v" if is_used else None)
            with pytest.raises(Compacted), cluster.watch(prefix="", from_revision=2, timeout=T) as watch:
                watch.next(T)
            tokens.append(token_from(cluster))

    assert tokens[0] < tokens[1] < tokens[2]


@pytest.mark.contract("M14", "C12")
def test_recovery_keeps_both_the_machine_and_the_store(tmp_path):
    with LocalCluster(1, machine=Flags, directory=tmp_path / "old") as cluster:
        Flags.on(cluster).set("dark", True, timeout=T)
        revision = cluster.put_item("k", "v", timeout=T).revision
        cluster.kill("n1")  # a clean stop takes a snapshot, after which nothing needs the machine

    with pytest.raises(MachineFailed):
        recover(tmp_path / "old/n1", tmp_path / "new", {"n1": ""})
    with pytest.raises(MachineFailed):
        backup_directory(tmp_path / "old/n1", tmp_path / "backup", KeyValue)
    recover(tmp_path / "old/n1", tmp_path / "new", {"n1": ""}, machine=Flags)

    with LocalCluster(1, machine=Flags, directory=tmp_path / "new") as cluster:
        assert (Flags.on(cluster).all(timeout=T), cluster.get("k", T)) == ({"dark": True}, b"v")
        assert cluster.put_item("k", "w", timeout=T).revision > revision + 100_000_000


def test_a_renamed_store_can_be_restored_without_its_class(tmp_path):
    class Renamed(KeyValue):
        name = "Renamed"

    with LocalCluster(1, machine=Renamed) as cluster:
        cluster.put("k", "v", timeout=T)
        cluster.cluster.backup(tmp_path / "backup", T)
    restore(tmp_path / "backup", tmp_path / "new", {"n1": ""})

    with LocalCluster(1, machine=Renamed, directory=tmp_path / "new") as cluster:
        assert cluster.get("k", T) == b"v"
