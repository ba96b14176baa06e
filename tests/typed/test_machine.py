"""Typed machines at the byte level: behaviour that all members must share, and checks at class definition."""

import logging
import re
import sys
from collections import deque
from datetime import timedelta
from enum import Enum
from itertools import count
from types import MappingProxyType
from typing import Annotated, ClassVar, Final, Literal

import msgpack
import pytest

from quorate import (
    InvalidMachine,
    Machine,
    NeedsVersion,
    NotAnswerable,
    Refused,
    ResultNotKept,
    Since,
    UnknownCommand,
    WrongState,
    command,
    query,
)
from tests.support.logs import captured_log
from tests.typed.calls import copy, do, request, saved
from tests.typed.schedulers import First, Job, Labeled, NoSuchJob, Second


def test_command_updates_fields_and_returns_a_result():
    machine = First()
    assert do(machine, "add", "a") == Job("a")
    assert do(machine, "claim", "a", owner="ann") is None
    assert do(machine, "owner", "a") == "ann"
    assert First().jobs == {}, "machines share nothing"


def test_refusals_reach_the_caller_unchanged():
    machine = First()
    with pytest.raises(NoSuchJob, match="^there is no x$"):
        do(machine, "claim", "x", "ann")
    for id in "abc":
        do(machine, "add", id)
    with pytest.raises(Refused, match="^there are enough$") as refused:
        do(machine, "add", "d")
    assert type(refused.value) is Refused


@pytest.mark.parametrize(
    ("args", "kwargs", "told"),
    [
        ((1,), {}, "First.add: id must be str, not int"),
        ((), {}, "First.add: missing a required argument: 'id'"),
        (("a", "b"), {}, "First.add: too many positional arguments"),
        (("a",), {"id": "b"}, "First.add: multiple values for argument 'id'"),
        ((), {"ids": "b"}, "First.add: missing a required argument: 'id'"),
        (("a",), {"x": "b"}, "First.add: got an unexpected keyword argument 'x'"),
        (("\ud800",), {}, "First.add: a str cannot be encoded"),
    ],
)
def test_invalid_argument_is_rejected_before_sending(args, kwargs, told):
    with pytest.raises(TypeError, match=told):
        request(First(), "add", *args, **kwargs)


@pytest.mark.parametrize(
    "junk",
    [
        b"",
        b"add",
        b"1 add(id)",
        b"1 add(id)\xc1",
        b"1 add(id)\x91\x01",
        b"1 add(id)\x90",
        b"1 add(id)\x80",
        b"1 add()\x90",
        b"1 add(id,id)\x92\xa1a\xa1b",
        b"1 add(id,\xff)\x92\xa1a\xa1b",
        b"1 drop(id)\x91\xa1a",
        b"x add(id)\x91\xa1a",
        b"9999999999 add(id)\x91\xa1a",
    ],
)
def test_invalid_command_bytes_are_rejected_without_effect(junk):
    machine = First()
    before = saved(machine)
    with pytest.raises(UnknownCommand):
        First._typed.calls["add"].answer(machine.apply(junk))
    assert saved(machine) == before
    assert machine.command_name(junk) in ("add", "unknown")
    assert machine.describe(junk).startswith(("unknown", "add("))


@pytest.mark.contract("A3")
@pytest.mark.parametrize(
    ("depth", "innermost", "blamed"),
    [(1, b"\x91\x01", "id"), (50, b"\x91\x01", "id"), (50, b"\x90", ""), (50, b"\xc1", ""), (5000, b"\x91\x01", "")],
)
def test_nested_refusals_in_a_request_are_rejected_without_recursion(depth, innermost, blamed):
    body = innermost
    for _ in range(depth):
        body = b"\x91" + msgpack.packb(msgpack.ExtType(2, body))

    machine = First()
    with pytest.raises(UnknownCommand):
        First._typed.calls["add"].answer(machine.apply(b"1 add(id)" + body))
    machine.__quorate__.use_level(4)
    with pytest.raises(UnknownCommand) as rejected:
        First._typed.calls["add"].answer(machine.apply(b"1 add(id)" + body))

    assert rejected.value.argument == blamed  # part of the stored reply, so every release must agree on it


def test_invalid_result_is_reported_only_to_the_caller():
    class Wrong(Machine):
        @command
        def add(self) -> int:
            return "one"

        @query
        def get(self) -> int:
            return "one"

    with pytest.raises(ResultNotKept, match=r"the result of Wrong.add must be int, not str; correct the annotation"):
        do(Wrong(), "add")
    with pytest.raises(
        NotAnswerable, match=r"cannot be answered: the result of Wrong.get must be int, not str; correct"
    ):
        do(Wrong(), "get")


def test_commands_have_names_and_descriptions_for_logs_and_traces():
    machine = First()
    claim = request(machine, "claim", "a", owner="ann")
    assert machine.command_name(claim) == "claim"
    assert machine.describe(claim) == "claim(id='a', owner='ann', lease_ms=100)"
    assert machine.describe(request(machine, "owner", "a")) == "owner(id='a')"


# Time


def test_timers_fire_in_order_and_survive_a_snapshot():
    machine = First()
    machine.pass_time(1000)
    for id, lease_ms in (("a", 50), ("b", 20), ("c", 20)):
        do(machine, "add", id)
        do(machine, "claim", id, "ann", lease_ms)
    assert machine.due_ms() == 1020
    do(machine, "claim", "b", "bob", 70)  # the same alarm, later
    for each in (machine, copy(machine)):
        assert each.due_ms() == 1020
        each.pass_time(1060)
        assert (each.rung, each.due_ms()) == ([(1060, "c"), (1060, "a")], 1070)
        each.pass_time(1070)
        assert (each.jobs["b"].owner, each.due_ms()) == (None, None)


def test_postponed_alarm_fires_only_at_its_new_time():
    machine = First()
    for id, lease_ms in (("first", 10), ("a", 20)):  # the first keeps the outdated time inside the heap
        do(machine, "add", id)
        do(machine, "claim", id, "ann", lease_ms)
    do(machine, "claim", "a", "ann", 70)

    for now_ms in (20, 70):
        machine.pass_time(now_ms)

    assert machine.rung == [(20, "first"), (70, "a")]


def test_simultaneous_alarms_keep_their_order_in_a_snapshot():
    machine = First()
    for id in "bca":
        do(machine, "add", id)
        do(machine, "claim", id, "ann", 20)

    for each in (machine, copy(machine)):
        each.pass_time(20)
        assert [id for _, id in each.rung] == list("bca")


def test_self_rescheduling_timer_does_not_fire_forever():
    class Clock(Machine):
        ticks: int

        @command
        def start(self) -> None:
            self.alarm(0, self.tick)

        def tick(self) -> None:
            self.ticks += 1
            self.alarm(0, self.tick)

    clock = Clock()
    do(clock, "start")
    clock.pass_time(500)
    assert (clock.ticks, clock.due_ms()) == (1, 501)
    assert clock.cancel_alarm(clock.tick)
    assert not clock.cancel_alarm(clock.tick)
    assert clock.due_ms() is None


def test_rescheduled_timers_do_not_leak_memory():
    machine = First()
    do(machine, "add", "a")
    for number in range(10_000):
        do(machine, "claim", "a", "ann", 1000 + number)
    assert len(machine._inside.alarms._heap) < 100


def test_timer_calls_a_machine_method_with_arguments_that_it_can_store():
    machine = First()
    with pytest.raises(TypeError, match="not a method of this machine"):
        machine.alarm(5, First().free, "a")
    with pytest.raises(TypeError, match="alarm free must be str, not list"):
        machine.alarm(5, machine.free, ["a"])
    machine.__quorate__.use_level(5)
    with pytest.raises(TypeError, match=r"below feature level 6, .* must be None, bool, int"):
        machine.alarm(5, machine.free, ["a"])


# Snapshots


def test_snapshot_is_unaffected_by_later_commands():
    machine = First()
    do(machine, "add", "a")
    expected, late = saved(machine), machine.snapshot()
    do(machine, "claim", "a", "ann")
    do(machine, "add", "b")
    assert b"".join(late) == expected
    assert copy(machine).jobs == machine.jobs
    assert saved(copy(machine)) == saved(machine)


@pytest.mark.long
def test_large_state_is_captured_quickly_and_streamed_in_chunks():
    machine = First()
    machine.jobs = {f"job-{number}": Job(f"job-{number}", "somebody") for number in range(50_000)}
    calls = []
    sys.setprofile(lambda frame, event, argument: calls.append(event))
    try:
        chunks = machine.snapshot()
    finally:
        sys.setprofile(None)
    pieces = list(chunks)
    assert calls.count("call") < 50_000 / 5, "commands wait for this part, so it must run no Python code for each item"
    assert max(map(len, pieces)) < 200_000
    other = First()
    other.restore(pieces)
    assert (other.jobs, list(other.jobs)) == (machine.jobs, list(machine.jobs))


def test_truncated_snapshot_is_rejected():
    chunks = list(First().snapshot())
    for cut in (chunks[:-1], []):
        with pytest.raises(ValueError, match="the end of the snapshot is missing"):
            First().restore(cut)


def test_snapshot_without_header_is_rejected():
    with pytest.raises(ValueError, match="not written by a typed machine"):
        First().restore([b"\x90"])


def test_unrestorable_value_is_named_in_the_error():
    machine = First()
    machine.jobs["a"] = Job("a", 5)
    with pytest.raises(WrongState, match=r"First: jobs\[…\].owner must be str | None, not int"):
        saved(machine)


def test_only_fields_can_be_set():
    with pytest.raises(AttributeError, match="First has no field job: annotate it"):
        First().job = 1


# Versions


def pair():
    """A machine of each version, under the first."""
    machines = First(), Second()
    for machine in machines:
        machine.use_version(1)
    return machines


def test_newer_commands_are_rejected_identically_by_old_and_new_versions():
    new = Second()
    requests = [
        request(new, "cancel", "a"),
        request(new, "add", "a", label="x"),
        request(new, "put", Labeled("a", None, "x")),
        request(new, "cancel", "a").replace(b"2 ", b"1 "),  # they lie about the version that they need
        request(new, "add", "a", label="x").replace(b"2 ", b"1 "),
    ]
    for each in requests:
        answers = {machine.apply(each) for machine in pair()}
        assert len(answers) == 1
        with pytest.raises(Refused):
            new._typed.calls["cancel"].answer(*answers)
    with pytest.raises(
        NeedsVersion, match="Second.cancel needs version 2 of the machine, and the cluster uses version 1"
    ):
        new._typed.calls["cancel"].answer(First().apply(requests[0]))


def test_machine_emulates_the_active_earlier_version():
    new = Second()
    put = request(new, "put", Labeled("a", None, "x"))
    _, under_first = pair()
    before = under_first.apply(put)
    assert do(new, "put", Labeled("a", None, "x")) is None
    assert under_first.apply(put) == before


def test_old_and_new_code_have_the_same_state_and_results_under_version_1():
    old, new = pair()
    for each in (request(new, "add", "a"), request(new, "claim", "a", "ann")):
        assert old.apply(each) == new.apply(each)
        assert saved(old) == saved(new)


def test_later_version_migrates_the_state_once():
    old, _ = pair()
    do(old, "add", "a")
    new = copy(old, Second)
    new.use_version(1)
    assert (new.limit, new.jobs, new.canceled) == (3, {"a": Labeled("a")}, 0)
    new.use_version(2)
    assert (new.limit, new.version_in_force) == (103, 2)
    assert do(new, "cancel", "a")
    again = copy(new)
    again.use_version(2)
    assert (again.limit, again.canceled) == (103, 1)


State = Enum("State", "READY CANCELED")


@pytest.mark.parametrize(
    ("decorate", "error", "then", "now", "result", "problem"),
    [
        (command, ResultNotKept, Enum("State", "READY"), State, State.CANCELED, "does not know State.CANCELED"),
        (query, NotAnswerable, Enum("State", "READY"), State, State.CANCELED, "does not know State.CANCELED"),
        (query, NotAnswerable, Literal["a"], Literal["a", "b"], "b", "does not know 'b'"),
        (query, NotAnswerable, int, Job, Job("a"), "cannot read it: the result must be int, not dict"),
        (query, NotAnswerable, timedelta, str, "a", "cannot read it: the result must be timedelta"),
    ],
)
def test_old_client_reports_an_unknown_result(decorate, error, then, now, result, problem):
    def version(number, annotation):
        def do(self):
            return result

        do.__annotations__ = {"return": annotation}
        return type("Jobs", (Machine,), {"__module__": __name__, "version": number, "do": decorate(do)})

    old, new = version(1, then)._typed.calls["do"], version(2, now)()
    what = {ResultNotKept: "the command was applied", NotAnswerable: "the query cannot be answered"}[error]
    with pytest.raises(
        error, match=f"^{what}.*: this client {problem}; the client has version 1 of Jobs, but needs the same class"
    ):
        old.answer((new.apply if decorate is command else new.read)(old.encode((), {})))


def test_missing_command_of_the_active_version_is_logged_once():
    class Old(Machine):
        @command
        def add(self, id: str) -> None: ...

    with captured_log() as lines:
        for encoded in (
            b"1 drop(id)\x91\xa6secret",
            b"1 drop(id)\x91\xa6secret",
            b"1 add(id,by)\x92\xa6secret\x01",
            b"2 cancel(id)\x91\xa6secret",  # every member refuses it under version 1
            b"secret",
            b"1 not secret()\x90",
        ):
            Old().apply(encoded)

    assert [line.partition(" as it was sent for version 1,")[0] for line in lines] == [
        "ERROR Old does not know the command drop",
        "ERROR Old does not know the command add",
    ]
    assert all("run the same class on all members until the feature level is 6" in line for line in lines)
    assert "secret" not in "".join(lines)


def test_machine_name_is_declared_inherited_or_defaults_to_the_class_name():
    class Third(First):
        pass

    class Other(Machine):
        pass

    assert (First.name, Third.name, Other.name, Other().name) == ("Scheduler", "Scheduler", "Other", "Other")


def test_omitted_argument_gets_a_fresh_default_for_each_command():
    class Tags(Machine):
        version = 2
        tags: dict[str, list[str]]

        @command
        def put(self, id: str, *, tags: Annotated[list[str], Since(2)] = [], first: str = "x") -> None:  # noqa: B006
            self.tags[id] = tags
            tags.append(first)

    machine = Tags()
    do(machine, "put", "a")
    do(machine, "put", "b", first="y")
    do(machine, "put", "c", tags=["z"])
    assert machine.tags == {"a": ["x"], "b": ["y"], "c": ["z", "x"]}


def test_timer_with_missing_method_is_reported_at_startup():
    class Other(Machine):
        jobs: dict[str, Job]
        limit: int

    machine = First()
    do(machine, "add", "a")
    do(machine, "claim", "a", "ann")
    with pytest.raises(
        ValueError, match="an alarm in the snapshot calls free, which Other does not define; keep the method"
    ):
        copy(machine, Other)


# Classes that cannot be machines


def fields(**annotations):
    return {"__annotations__": annotations}


def method(function, decorate=command):
    return {"do": decorate(function)}


def untyped(self, id): ...


def endless(self, id: complex) -> None: ...


def silent(self, id: str): ...


def silent_too(self) -> None: ...


def many(self, *ids: str) -> None: ...


def timed(self, timeout: int) -> None: ...


def misfit(self, id: str = 5) -> None: ...


def late(self, id: Annotated[str, Since(2)]) -> None: ...


async def waiting(self) -> None: ...


@pytest.mark.parametrize(
    ("body", "told"),
    [
        (fields(x=complex), "Bad.x: values of type complex cannot be replicated"),
        (fields(x=Job), "Bad.x: Job has no empty value; give the field a default, or allow None"),
        ({**fields(x=int), "x": "a"}, "Bad: x must be int, not str"),
        (fields(apply=int), "Bad.apply: this name is reserved by Machine"),
        ({"close": command(lambda self: None)}, "Bad.close: this name is reserved by Machine"),
        (method(untyped), "Bad.untyped has no return annotation; write -> None"),
        (method(endless), "Bad.endless: id: values of type complex cannot"),
        (method(silent), "Bad.silent has no return annotation"),
        (method(many), "Bad.many takes variadic arguments"),
        (method(timed), "Bad.timed: the argument name timeout is reserved for the client"),
        (method(misfit), "Bad.misfit: the default of id must be str, not int"),
        (method(late), "Bad.late: id was added in version 2, so it needs a default"),
        (method(waiting), "Bad.waiting is async"),
        ({"_do": command(silent_too)}, "Bad._do: clients cannot call"),
        (method(silent_too, command(since=3)), "Bad uses since=3 or Since.3. but declares version 1"),
        (fields(x=Annotated[int, Since(2)]), "Bad uses since=2 or Since.2. but declares version 1"),
        (fields(x=dict[str, Labeled]), "Bad uses since=2"),
    ],
    ids=lambda each: each if isinstance(each, str) else "",
)
def test_invalid_machine_class_is_rejected(body, told):
    with pytest.raises(InvalidMachine, match=told.replace("(", r"\(")):
        type("Bad", (Machine,), {"__module__": __name__, **body})


def test_string_annotations_and_commands_named_like_types_are_accepted():
    class Texts(Machine):
        jobs: "dict[str, Job]"
        others: dict[str, "Job"]

        @command
        def list(self, first: "Job | None" = None) -> "list[Job]":
            return [*self.jobs.values(), *self.others.values(), *([first] if first else [])]

        @query
        def int(self) -> "int":
            return len(self.jobs)

    machine = Texts()
    machine.others["a"] = Job("a")
    assert do(copy(machine), "list", Job("b")) == [Job("a"), Job("b")]
    assert do(machine, "int") == 0


def test_class_variables_are_not_fields():
    class Jobs(Machine):
        LIMIT: ClassVar[int] = 5
        TABLE: ClassVar["dict[str, int]"] = {"a": 1}
        LAST: Final = 7
        MAXIMUM = 10
        NAMES = ("a", frozenset("b"))
        PRICES = MappingProxyType({"a": 1})
        PATTERN = re.compile("a")
        log = logging.getLogger("jobs")
        version: int = 3
        count: int

        @property
        def double(self):
            return 2 * self.count

    assert list(Jobs._typed.fields) == ["count"]
    assert Jobs().version_in_force == 3


class Plain:
    def __init__(self):
        self.jobs = {}


@pytest.mark.parametrize(
    ("value", "told"),
    [
        ({}, "Bad.x = {} has no type; write x: dict[str, int], or x: ClassVar if it never changes"),
        ([1], "Bad.x = [1] has no type; write x: list[int]"),
        ({1}, "Bad.x = {1} has no type; write x: set[int]"),
        (deque(), "Bad.x = deque([]) has no type; write x: deque[int]"),
        (bytearray(), "Bad.x = bytearray(b'') has no type; write x: bytes"),
        (Job("a"), "Bad.x = Job(id='a', owner=None) has no type; write x: Job"),
        (([],), "Bad.x = ([],) has no type"),
        (count(), "Bad.x = count(0) has no type"),
        (Plain(), "has no type; write x: Plain"),
    ],
    ids=lambda each: type(each).__name__,
)
def test_unannotated_mutable_class_attribute_is_rejected(value, told):
    with pytest.raises(InvalidMachine, match=re.escape(told)):
        type("Bad", (Machine,), {"__module__": __name__, "x": value})


@pytest.mark.parametrize("since", [0, "2", None])
def test_invalid_since_version_is_rejected(since):
    with pytest.raises(InvalidMachine, match="since is"):
        command(since=since)
