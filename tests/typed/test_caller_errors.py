"""Exceptions that look like failures of the environment, but come from a command's logic or its arguments."""

import errno
from datetime import UTC, datetime

import pytest

from quorate import CommandFailed, Machine, command
from tests.typed.calls import do

pytestmark = pytest.mark.contract("T2")


def throw(error):
    raise error


def recurse():
    recurse()


def grouped(*errors):
    return ExceptionGroup("outer", [KeyError(), ExceptionGroup("inner", errors)])


OF_LOGIC = {
    "permission": lambda: throw(PermissionError("not the owner")),
    "two strings": lambda: throw(PermissionError("guest", "not the owner")),
    "timeout": lambda: throw(TimeoutError()),
    "nanoseconds": lambda: datetime.fromtimestamp(1_700_000_000 * 10**9, UTC),
    "recursion": recurse,
    "group": lambda: throw(grouped(PermissionError(), RecursionError())),
}
OF_ENVIRONMENT = {
    "disk": lambda: throw(OSError(errno.EIO, "disk")),
    "access": lambda: throw(PermissionError(errno.EACCES, "denied")),
    "mixed group": lambda: throw(grouped(PermissionError(), OSError(errno.ENOSPC, "full"))),
}
ERRORS = (OSError, RecursionError, ExceptionGroup)


class Faulty(Machine):
    @command
    def fail(self, how: str) -> None:
        self.alarm(10, self.fail, how)
        (OF_LOGIC | OF_ENVIRONMENT)[how]()

    @command
    def fail_later(self, how: str) -> None:
        self.alarm(10, self.fail, how)


@pytest.mark.parametrize("how", OF_LOGIC)
def test_error_of_logic_fails_only_the_command_or_timer(how):
    machine = Faulty()

    with pytest.raises(CommandFailed):
        do(machine, "fail", how)
    do(machine, "fail_later", how)
    machine.pass_time(10)

    assert machine.__quorate__.failures == 2


@pytest.mark.parametrize(("how", "level"), [*[(how, 5) for how in OF_LOGIC], *[(how, 6) for how in OF_ENVIRONMENT]])
def test_member_stops_before_level_6_and_on_errors_of_the_environment(how, level):
    machine = Faulty()
    machine.__quorate__.use_level(level)

    with pytest.raises(ERRORS):
        do(machine, "fail", how)
    with pytest.raises(ERRORS):
        machine.pass_time(10)

    assert machine.__quorate__.failures == 0
