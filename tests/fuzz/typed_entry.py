"""An entry that the leader of a typed machine writes: a schema, a clock or a verdict. It may only stop a member."""

from quorate.actors.errors import SchemaDiffers
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import StateDiffers
from quorate.raft.machines.session_commands import TYPED_KINDS, set_clock, set_schema, verdict
from quorate.raft.machines.session_table import APPLIED, SessionLimits
from quorate.raft.machines.sessions import SnapshotSessionMachine
from tests.fuzz.typed_machine import Everything, requests


def samples():
    adoption, _ = Everything().__quorate__.schema.decide([], is_complete=True, may_wait=False)
    return [set_schema(adoption), set_clock(1_800_000_000_000, bytes(16)), verdict(1, 1, False, b"\0\0\x81\xa1a\x01")]


def parse(data):
    if data[:1] not in TYPED_KINDS:
        return False
    machine = Everything()
    sessions = SnapshotSessionMachine(machine, SessionLimits())
    sessions.typed.checksums.check_state(1, sessions.typed.fields_table())
    try:
        reply = sessions.apply(Entry(2, 1, COMMAND, data))
        machine.apply(requests()[0])
    except SchemaDiffers, StateDiffers:
        return False
    return reply.outcome == APPLIED
