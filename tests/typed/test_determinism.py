"""The warning about a command that reaches the real clock or randomness."""

import gc
import logging
import os
import random
import secrets
import signal
import sys
import time
import uuid
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from functools import partial

import pytest

from quorate import CommandFailed, Machine, Refused, command, query
from quorate.typed.determinism import MAX_EVENTS, WATCHED_CALLS
from tests.typed.calls import do


@dataclass
class Stamped:
    at: datetime = field(default_factory=partial(datetime.now, UTC))


@dataclass
class Named:
    id: uuid.UUID = field(default_factory=uuid.uuid4)


class Finalized:
    def __del__(self):
        time.time()


class Runner(Machine):
    body = staticmethod(lambda: None)

    @command
    def run(self) -> None:
        self.body()

    @command
    def later(self) -> None:
        self.alarm(1, self.run)

    @query
    def look(self) -> None:
        self.body()


@pytest.fixture
def running(monkeypatch):
    def make(body):
        monkeypatch.setattr(Runner, "body", staticmethod(body))
        return Runner()

    return make


def warnings(caplog):
    return [each.getMessage() for each in caplog.records if "self.now()" in each.getMessage()]


NOW, SHARED = datetime.now(UTC), random.Random()
SOURCES = [
    ("time.time", lambda: time.time()),
    ("time.monotonic_ns", lambda: time.monotonic_ns()),
    ("time.gmtime", lambda: time.gmtime()),
    ("time.strftime", lambda: time.strftime("%Y")),
    ("datetime.now", lambda: datetime.now(UTC)),
    ("date.today", lambda: date.today()),
    ("random.random", lambda: random.random()),
    ("random.choice", lambda: random.choice("ab")),
    ("random.randint", lambda: random.Random().randint(1, 6)),
    ("random.random", lambda: SHARED.random()),
    ("secrets.token_hex", lambda: secrets.token_hex()),
    ("os.urandom", lambda: os.urandom(1)),
    ("uuid.uuid1", lambda: uuid.uuid1(node=1)),
    ("uuid.uuid4", lambda: Named()),
    ("datetime.now as a default_factory", lambda: Stamped()),
]
HARMLESS = {
    "logging": lambda: logging.getLogger("shop").error("sold"),
    "seeded": lambda: random.Random(7).sample(range(9), 3),
    "conversions": lambda: (time.strftime("%Y", time.gmtime(0)), datetime.fromtimestamp(0, UTC), NOW.time()),
    "given": lambda: Stamped(NOW),
    "uuid5": lambda: uuid.uuid5(uuid.NAMESPACE_DNS, "a"),
    "finalizer": lambda: Finalized() and None,
}

if sys.platform != "win32":  # pydantic does not load under Wine
    from pydantic import BaseModel, Field

    class Event(BaseModel):
        at: datetime = Field(default_factory=datetime.now)

    class Order(BaseModel):
        id: uuid.UUID = Field(default_factory=uuid.uuid4)

    EVENT = Event()
    SOURCES += [
        ("uuid.uuid4", lambda: Order()),
        ("datetime.now as a default_factory", lambda: Event()),
        ("datetime.now as a default_factory", lambda: Event.model_validate({})),
    ]
    HARMLESS["given to a model"] = lambda: (Event(at=NOW), Event.model_validate(EVENT))


@pytest.mark.parametrize(("source", "body"), SOURCES)
def test_one_warning_names_the_source_and_the_line(running, caplog, source, body):
    machine = running(body)

    do(machine, "run")
    do(machine, "run")

    (warning,) = warnings(caplog)
    assert f"Runner.run calls {source} at {__file__}:{body.__code__.co_firstlineno}," in warning


@pytest.mark.parametrize("name", HARMLESS)
def test_no_false_alarm(running, caplog, name):
    do(running(HARMLESS[name]), "run")

    assert warnings(caplog) == []


@pytest.mark.parametrize("handler", [lambda number, frame: time.time(), lambda *_: time.time()])
def test_signal_handler_is_not_part_of_the_command(running, caplog, handler):
    before = signal.signal(signal.SIGTERM, handler)
    try:
        do(running(lambda: signal.raise_signal(signal.SIGTERM)), "run")
    finally:
        signal.signal(signal.SIGTERM, before)

    assert warnings(caplog) == []


def test_timers_are_watched_but_not_queries_or_simulations(running, caplog):
    machine, simulated = running(lambda: time.time()), Runner()
    simulated.__quorate__.silence()
    do(simulated, "run")
    do(machine, "look")
    do(machine, "later")
    assert warnings(caplog) == []

    machine.pass_time(1)

    assert len(warnings(caplog)) == 1


def test_only_the_start_of_the_first_calls_is_watched(running):
    watched = []

    def body():
        watched.append(sys.getprofile() is not None)
        for _ in range(MAX_EVENTS):
            len("")
        assert sys.getprofile() is None

    machine = running(body)
    for _ in range(WATCHED_CALLS + 1):
        do(machine, "run")

    assert watched == [True] * WATCHED_CALLS + [False]


def test_watching_leaves_nothing_behind_and_keeps_the_recursion_depth(running):
    depths = []

    def recurse():
        depths[-1] += 1
        recurse()

    machine, collects = running(recurse), gc.isenabled()
    for _ in range(WATCHED_CALLS + 1):
        depths.append(0)
        with pytest.raises(CommandFailed):
            do(machine, "run")

    assert (len(set(depths)), sys.getprofile(), gc.isenabled()) == (1, None, collects)


@dataclass(frozen=True)
class Frozen(Refused):
    reason: str


def test_frozen_refusal_gets_the_same_answer_whether_watched_or_not(running):
    def refuse():
        raise Frozen("no")

    machine = running(refuse)
    request = machine._typed.calls["run"].encode((), {})

    assert len({machine.apply(request) for _ in range(WATCHED_CALLS + 1)}) == 1
    assert not machine.__quorate__.failures


def test_existing_profiler_is_kept(running):
    def profiler(*_):
        pass

    seen = []
    sys.setprofile(profiler)
    try:
        do(running(lambda: seen.append(sys.getprofile())), "run")
        seen.append(sys.getprofile())
    finally:
        sys.setprofile(None)

    assert seen == [profiler, profiler]
