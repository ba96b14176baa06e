"""Logs and snapshots that a typed machine must, or must not, take for those of the store."""

import pytest

from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import MachineDiffers, ReadFailed
from quorate.raft.machines import first_machine, kv_commands
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.machines.session_commands import StoreBytes, compare, in_session, plain, register, set_schema
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SnapshotSessionMachine
from quorate.raft.machines.side_store import SideStore, new_store
from tests.member.members import Flags

pytestmark = pytest.mark.contract("C12")

PUT = kv_commands.put(b"key", b"value")
SET = Flags._typed.calls["set"].encode(("dark", True), {})
IS_STORE = MachineVersion(KeyValue()).command(1)
IS_FLAGS = MachineVersion(Flags()).command(1)
ADDITION = MachineVersion(Flags()).addition(1)


def replica(machine=Flags):
    return with_sessions(machine(), SessionLimits())


def apply(sessions, log, first=1):
    return [sessions.apply(Entry(index, 1, COMMAND, data, index)) for index, data in enumerate(log, first)]


def test_store_blames_the_machine_for_a_typed_snapshot_without_a_name():
    snapshot = list(replica().snapshot())

    with pytest.raises(kv_commands.MalformedCommand, match="start this member with the cluster's machine"):
        replica(KeyValue).restore(snapshot)
    replica().restore(snapshot)


def test_retry_across_the_addition_gets_the_first_reply():
    delete = in_session(1, 2, 1, kv_commands.delete(b"key"))
    sessions = replica()
    *_, first, _ = apply(sessions, [register(), in_session(1, 1, 1, PUT), IS_STORE, delete, ADDITION])
    restored = replica()
    restored.restore(sessions.snapshot())

    for each in (sessions, restored):
        _, retry = apply(each, [plain(PUT), delete], first=6)
        assert retry.value == first.value
        assert each.side.store.items() == [(b"key", b"value")]


@pytest.mark.parametrize("meanwhile", [[], [compare()]], ids=["at once", "after a comparison"])
def test_log_whose_first_leader_lacked_the_machine_replays_as_before(meanwhile):
    log = [register(), plain(PUT), in_session(1, 1, 1, SET), *meanwhile, IS_FLAGS, plain(PUT)]
    sessions = replica()
    before = SnapshotSessionMachine(Flags(), SessionLimits(), side=SideStore(new_store()))
    apply(sessions, log)
    apply(before, log)

    assert b"".join(sessions.snapshot()) == b"".join(before.snapshot())
    assert not sessions.side.store.items()


@pytest.mark.parametrize("use", [plain(SET), plain(StoreBytes(PUT))], ids=["call", "store beside it"])
def test_log_that_uses_the_machine_after_the_setup_of_the_store_replays_as_before(use):
    log = [plain(KeyValue().__quorate_setup__(1, is_first=True)), register(), use]
    sessions = replica()
    before = SnapshotSessionMachine(Flags(), SessionLimits(), side=SideStore(new_store()))
    for each in (sessions, before):
        each.follow_levels(lambda index: 5)
        apply(each, log)

    assert b"".join(sessions.snapshot()) == b"".join(before.snapshot())


@pytest.mark.parametrize("data", [plain(SET), set_schema(b"")], ids=["call", "schema"])
def test_log_of_a_typed_machine_with_the_name_of_the_store_is_refused(data):
    sessions = replica()
    sessions.follow_levels(lambda index: 6)
    with pytest.raises(MachineDiffers):
        apply(sessions, [IS_STORE, data])


def test_query_for_the_store_fails_until_the_replica_knows_its_cluster():
    with pytest.raises(ReadFailed):
        replica().read(kv_commands.get(b"key"))


class Greeting(KeyValue):
    def apply(self, command):
        return super().apply(PUT if command == b"greet" else command)


def test_command_of_a_subclass_of_the_store_is_refused_until_a_snapshot_covers_it():
    log = [IS_STORE, plain(kv_commands.delete(b"key")), plain(b"greet")]
    with pytest.raises(MachineDiffers, match="entry 3 .* subclass of KeyValue"):
        apply(replica(), log)

    previous = replica(Greeting)
    apply(previous, log)
    sessions = replica()
    sessions.restore(previous.snapshot())
    assert sessions.side.store.items() == [(b"key", b"value")]


def test_malformed_command_for_the_plain_store_stops_nobody():
    sessions = replica()
    apply(sessions, [plain(KeyValue().__quorate_setup__(1, is_first=True)), IS_STORE, plain(b"greet"), ADDITION])

    assert sessions.is_store_only is False


@pytest.mark.parametrize("data", [plain(SET), IS_FLAGS], ids=["call", "agreement"])
def test_replica_stops_if_it_has_too_many_entries_to_start_over(data, monkeypatch):
    monkeypatch.setattr(first_machine, "MAX_UNDO_BYTES", 200)
    sessions = replica()
    sessions.follow_levels(lambda index: 5)
    apply(sessions, [plain(KeyValue().__quorate_setup__(1, is_first=True))] + [register()] * 20)

    assert not sessions.may_start_over(5)
    with pytest.raises(MachineDiffers):
        apply(sessions, [data], first=22)
