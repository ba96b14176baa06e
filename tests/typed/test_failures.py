"""Exceptions in commands and timers, and requests that exceed a limit."""

import tracemalloc
from decimal import Decimal

import pytest

from quorate import CommandFailed, EntryTooLarge, Refused, UnknownCommand
from quorate.typed import machine as machine_module
from quorate.typed.packing import pack, unpack
from tests.typed.calls import copy, do, request
from tests.typed.faulty import ERRORS, Faulty, Overdrawn


class Strict(Faulty, stop_on_error=True):
    pass


def at_level_4():
    machine = Faulty()
    machine.__quorate__.use_level(4)
    return machine


def at_level_5():
    machine = Faulty()
    machine.__quorate__.use_level(5)
    return machine


@pytest.mark.contract("T2")
def test_exception_fails_the_call_without_effect():
    machine = Faulty()

    with pytest.raises(CommandFailed, match="Faulty.fail failed, and changed nothing: it raised an exception"):
        do(machine, "fail", "KeyError")

    assert (machine.steps, machine.__quorate__.failures) == (0, 1)
    stored = machine.apply(request(machine, "fail", "KeyError"))
    assert b"private" not in stored
    assert b"KeyError" not in stored


@pytest.mark.contract("T2")
@pytest.mark.parametrize(
    ("make", "error"),
    [
        *[(at_level_5, name) for name in list(ERRORS)[2:]],
        (Faulty, "MemoryError"),
        (Faulty, "ImportError"),
        (Strict, "KeyError"),
        (Strict, "OSError"),
        (at_level_4, "KeyError"),
    ],
)
def test_fatal_exceptions_stop_the_member(make, error):
    machine = make()
    with pytest.raises(ERRORS[error]):
        do(machine, "fail", error)
    do(machine, "fail_later", error)
    with pytest.raises(ERRORS[error]):
        machine.pass_time(10)


@pytest.mark.contract("T2")
def test_failed_timer_does_not_block_the_next_timer():
    machine = Faulty()
    for error in ("KeyError", "Refused"):
        do(machine, "fail_later", error)

    machine.pass_time(10)

    assert (machine.steps, machine.__quorate__.failures, machine.due_ms()) == (0, 1, None)


def test_refusal_attributes_are_omitted_for_older_clients():
    with pytest.raises(Overdrawn) as refused:
        do(Faulty(), "withdraw")

    assert vars(refused.value) == {"balance": Decimal("1.50"), "tries": [1, 2]}
    assert unpack(Faulty().apply(b"1 withdraw()\x90")).details == ["Overdrawn", "overdrawn"]


def nested(depth):
    return [nested(depth - 1)] if depth else 1


@pytest.mark.contract("A3")
@pytest.mark.parametrize(
    ("head", "arguments", "problem"),
    [
        ("count(numbers,price)", [[n * (2**61 - 1) for n in range(2000)], "1"], "too many keys with the same hash"),
        ("count(numbers,price)", [[1 << 20_000], "1"], "an integer of more than 1,500 bytes"),
        ("count(numbers,price)", [[], "1e999999999"], "price has more than 4,000 digits"),
        ("count(numbers,price)", [[], 1 << 100], "do not know the argument price"),
        ("store(value)", [nested(51)], "nested at most 50 deep"),
        ("store(value)", [[None] * (1 << 20)], "more than 1,048,576 values"),
        ("has(value)", [[[0] * 1000] * 200], "more than 131,072 values"),
    ],
    ids=lambda each: each if type(each) is str else "",
)
def test_request_over_a_limit_is_rejected(head, arguments, problem):
    machine, name = Faulty(), head.partition("(")[0]
    answer = (machine.read if name == "has" else machine.apply)(f"01 {head}".encode() + pack(arguments))

    with pytest.raises(Refused, match=problem):
        Faulty._typed.calls[name].answer(answer)


@pytest.mark.contract("A3")
def test_large_and_deep_arguments_within_the_limits_are_stored_and_restored():
    machine = Faulty()
    assert do(machine, "count", set(range(100_000)), Decimal("1e100")) == 100_000
    do(machine, "store", nested(50))

    assert copy(machine).values == [{"wrapped": [nested(50)]}]


@pytest.mark.contract("A3")
def test_request_length_fields_do_not_drive_allocation():
    claims = b"01 store(value)" + b"\xdc\x10\x00" * 900 + bytes(5000)
    tracemalloc.start()
    try:
        answer = Faulty().apply(claims)
        peak_bytes = tracemalloc.get_traced_memory()[1]
    finally:
        tracemalloc.stop()

    assert peak_bytes < 1 << 20
    with pytest.raises(UnknownCommand):
        Faulty._typed.calls["store"].answer(answer)


@pytest.mark.contract("A3")
def test_check_before_append_rejects_only_requests_over_a_limit():
    hooks = at_level_4().__quorate__
    hooks.check(b"1 store(value)" + b"\xc1" * 5000)
    with pytest.raises(EntryTooLarge, match="the command has an integer of more than"):
        hooks.check(b"1 store(value)" + pack([1 << 100_000]))


@pytest.mark.contract("A3")
def test_pending_timers_are_bounded(monkeypatch):
    monkeypatch.setattr(machine_module, "MAX_ALARMS", 1)
    machine = Faulty()
    do(machine, "fail_later", "KeyError")
    do(machine, "fail_later", "KeyError", 10**400)  # moves it, beyond what a timer can take

    with pytest.raises(CommandFailed):
        do(machine, "fail_later", "Refused")
    assert copy(machine).due_ms() is None
