"""`now`, `uuid` and `random` are the same on every Python version, and yield to a user's own names."""

import pytest

from quorate import Machine, command, query
from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines.session_commands import set_clock
from quorate.raft.machines.session_table import SessionLimits

pytestmark = pytest.mark.contract("T6")


def test_values_for_a_seed_are_fixed():
    machine = type("Plain", (Machine,), {})()
    sessions = with_sessions(machine, SessionLimits())
    sessions.apply(Entry(1, 1, COMMAND, set_clock(1_800_000_000_000, bytes(range(16))), 1000))
    machine.pass_time(1500)

    assert machine.now().isoformat() == "2027-01-15T08:00:00.500000+00:00"
    assert (str(machine.uuid()), machine.random()) == ("f1a776cc-c08d-4afc-a187-7c3068f4f492", 0.7442848400411332)


def test_users_own_fields_and_methods_take_precedence():
    class Mixin:
        def random(self):
            return 4

    class Own(Machine, Mixin):
        now: int

        @command
        def uuid(self) -> int:
            self.now += self.random()
            return self.now

    machine, restored, call = Own(), Own(), Own._typed.calls["uuid"]
    assert call.answer(machine.apply(call.encode((), {}))) == 4
    restored.restore(machine.snapshot())
    assert call.answer(restored.apply(call.encode((), {}))) == 8


def with_clock(*walls_ms):
    """Return a machine after leaders with these wall clocks, whose terms were a second apart."""
    machine = type("Plain", (Machine,), {})()
    sessions = with_sessions(machine, SessionLimits())
    for term, wall_ms in enumerate(walls_ms, 1):
        sessions.apply(Entry(term, term, COMMAND, set_clock(wall_ms, bytes([term]) * 16), 1000 * term))
    return machine


def test_now_waits_for_a_new_leader_whose_clock_is_behind():
    machine = with_clock(100_000, 40_000)
    assert 100 <= machine.now().timestamp() <= 101

    machine.pass_time(72_000)
    assert machine.now().timestamp() == 110


def test_restored_machine_draws_the_same_values():
    machine, restored = with_clock(100_000), with_clock()
    machine.pass_time(1500)
    restored.restore(machine.snapshot())

    for each in (machine, restored):
        each.pass_time(2000)

    assert restored.uuid() == machine.uuid()


def draw_for(machine):
    return machine.random()


class Delegating(Machine):
    @command
    def draw(self) -> float:
        return draw_for(self)

    @query
    def sample(self) -> float:
        return draw_for(self)


def test_clock_is_needed_if_only_a_free_function_uses_it():
    assert Delegating().__quorate__.uses_clock


def test_query_that_draws_before_any_clock_entry_leaves_no_trace():
    asked, other = Delegating(), Delegating()
    draw, sample = (asked._typed.calls[name].encode((), {}) for name in ("draw", "sample"))

    asked.read(sample)

    for machine in (asked, other):
        machine.pass_time(1)
    assert asked.apply(draw) == other.apply(draw)


def test_restored_replica_draws_the_same_values_without_a_clock_entry():
    first, second = Delegating(), Delegating()
    call = first._typed.calls["draw"].encode((), {})
    for now_ms in (1, 2, 3):
        first.pass_time(now_ms)
        second.restore(first.snapshot())
        for machine in (first, second):
            machine.pass_time(now_ms)

        assert first.apply(call) == second.apply(call)
