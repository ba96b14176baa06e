"""Random commands and queries, compared with plain Python that runs only the commands that succeed."""

import pytest

from quorate import CommandFailed, Refused
from quorate.typed.transactions import deferral, dicts, sequences
from tests.typed import scrambling
from tests.typed.calls import copy, do
from tests.typed.generated import Dice

pytestmark = pytest.mark.contract("T2")


def state(machine):
    """Return the snapshot without its header, which names the feature level."""
    return list(machine.snapshot())[1:]


def run(seed, steps=25):
    cls, dice = scrambling.machine_class(seed), Dice(seed)
    machine, plain = cls(), cls()
    plain.__quorate__.use_level(7)
    for number in range(steps):
        arguments = dice.below(1 << 20), 1 + dice.below(8)
        before = state(machine)
        if error := dice.pick(("", "refusal", "bug", "misfit")):
            with pytest.raises(Refused if error == "refusal" else CommandFailed):
                do(machine, "step", *arguments, error)
            assert machine.__quorate__.last_failure.startswith({"bug": "KeyError", "misfit": "Unsav"}.get(error, ""))
            assert state(machine) == before
        peeked = do(machine, "peek", *arguments)
        assert state(machine) == before

        assert do(machine, "step", *arguments, "") == do(plain, "step", *arguments, "") == peeked
        for each in (machine, plain):
            each.pass_time(10 * number)
        assert state(machine) == state(plain)
        if dice.below(10) == 0:
            machine = copy(machine)


@pytest.mark.parametrize("first", range(0, 40, 10))
def test_failed_commands_and_queries_leave_no_trace(first):
    for seed in range(first, first + 10):
        run(seed)


@pytest.mark.parametrize("first", range(40, 80, 10))
def test_large_containers_leave_no_trace_either(first, monkeypatch):
    monkeypatch.setattr(dicts, "MAX_REFILLED_KEYS", 1)
    monkeypatch.setattr(deferral, "MAX_SKIPPED_KEYS", 2)
    monkeypatch.setattr(sequences, "MAX_SHIFTED", 1)
    for seed in range(first, first + 10):
        run(seed)
