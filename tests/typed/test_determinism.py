"""Commands that ask for the wall clock, for randomness, or for something of the host."""

import cProfile
import gc
import importlib
import logging
import os
import random
import secrets
import signal
import socket
import subprocess
import sys
import threading
import time
import uuid
import weakref
from collections import defaultdict
from contextlib import suppress
from contextvars import copy_context
from dataclasses import dataclass, field
from datetime import UTC, date, datetime
from functools import partial
from pathlib import Path
from zoneinfo import ZoneInfo

import greenlet
import loguru
import prometheus_client
import pytest

from quorate import CommandFailed, Machine, Refused, command, query
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.features import TRANSACTION_LEVEL
from quorate.raft.machines import session_commands
from quorate.raft.machines.session_table import SessionLimits
from quorate.raft.machines.sessions import SessionMachine
from tests.typed.calls import do, request

pytestmark = pytest.mark.contract("T8")

REMEDY = "use self.now(), self.uuid() or self.random()"


@dataclass
class Stamped:
    at: datetime = field(default_factory=partial(datetime.now, UTC))


@dataclass
class Named:
    id: uuid.UUID = field(default_factory=uuid.uuid4)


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

    def migrate(self, before):
        self.body()


@pytest.fixture
def running(monkeypatch):
    def make(body):
        monkeypatch.setattr(Runner, "body", staticmethod(body))
        return Runner()

    return make


def failure(machine):
    with pytest.raises(CommandFailed) as caught:
        do(machine, "run")
    return str(caught.value)


def line_of(function):
    return f"typed/test_determinism.py:{function.__code__.co_firstlineno},"


def reports(caplog):
    return [(each.levelname, each.getMessage()) for each in caplog.records if "not deterministic" in each.getMessage()]


def run_program(tmp_path, source):
    (tmp_path / "program.py").write_text(source)
    done = subprocess.run([sys.executable, "program.py"], cwd=tmp_path, capture_output=True, text=True, timeout=60)
    assert done.returncode == 0, done.stderr
    return done


# What fails

NOW, SHARED = datetime.now(UTC), random.Random(1)
SOURCES = [
    ("time.time", lambda: time.time()),
    ("time.time_ns", lambda: defaultdict(time.time_ns)[0]),
    ("time.gmtime", lambda: time.gmtime()),
    ("time.localtime", lambda: time.localtime(None)),
    ("time.strftime", lambda: time.strftime("%Y")),
    ("datetime.now", lambda: datetime.now(UTC)),
    ("datetime.now", lambda: Stamped()),
    ("date.today", lambda: date.today()),
    ("date.today", lambda: datetime.today()),
    ("random.random", lambda: random.random()),
    ("random.choice", lambda: random.choice("ab")),
    ("random.uniform", lambda: (random.seed(1), random.uniform(0, 1), random.seed())),
    ("random.randint", lambda: random.Random().randint(1, 6)),
    ("random.random", lambda: SHARED.random()),
    ("random.SystemRandom.random", lambda: random.SystemRandom().random()),
    ("secrets.token_hex", lambda: secrets.token_hex()),
    ("os.urandom", lambda: os.urandom(1)),
    ("uuid.uuid1", lambda: uuid.uuid1(node=1)),
    ("uuid.uuid4", lambda: Named()),
]
HARMLESS = {
    "logging": lambda: logging.getLogger("shop").error("sold", stack_info=True),
    "loguru": lambda: loguru.logger.error("sold"),
    "timers": lambda: (time.monotonic(), time.perf_counter_ns(), time.process_time()),
    "seeded": lambda: random.Random(7).sample(range(9), 3),
    "seeded again": lambda: (SHARED.seed(7), SHARED.random()),
    "conversions": lambda: (time.strftime("%Y", time.gmtime(0)), datetime.fromtimestamp(0, UTC), f"{NOW:%Y}"),
    "parsing": lambda: datetime.strptime("2026", "%Y"),
    "time zone": lambda: ZoneInfo.no_cache("Europe/Paris"),
    "given": lambda: Stamped(NOW),
    "uuid5": lambda: uuid.uuid5(uuid.NAMESPACE_DNS, "a"),
}

if sys.platform != "win32":  # pydantic does not load under Wine
    from pydantic import BaseModel, Field

    class Event(BaseModel):
        at: datetime = Field(default_factory=datetime.now)

    SOURCES += [
        ("datetime.now", lambda: Event()),
        ("datetime.now", lambda: Event.model_validate({})),
        ("time.clock_gettime", lambda: time.clock_gettime(time.CLOCK_REALTIME)),
        ("time.clock_gettime_ns", lambda: time.clock_gettime_ns(time.CLOCK_REALTIME)),
    ]
    HARMLESS["given to a model"] = lambda: Event(at=NOW)
    HARMLESS["monotonic clock by id"] = lambda: time.clock_gettime(time.CLOCK_MONOTONIC)
    HARMLESS["monotonic clock in ns"] = lambda: time.clock_gettime_ns(time.CLOCK_MONOTONIC)


@pytest.mark.parametrize(("source", "body"), SOURCES)
def test_caller_learns_the_source_the_line_and_the_remedy(running, source, body):
    message = failure(running(body))

    assert f"it calls {source} at {line_of(body)}" in message
    assert REMEDY in message
    assert message.endswith("argument")


@pytest.mark.parametrize(("source", "body"), SOURCES)
def test_default_factory_is_named_if_the_line_shows_only_a_constructor(running, source, body):
    constructs = body.__code__.co_names in [("Stamped",), ("Named",), ("Event",)]

    assert ("through a default_factory" in failure(running(body))) == constructs


def test_remedy_works(running):
    machine = running(lambda: (machine.now(), machine.uuid(), random.Random(machine.random()).random()))

    do(machine, "run")


def test_references_from_before_the_first_machine_are_covered(tmp_path):
    done = run_program(
        tmp_path,
        """
import gc
from datetime import datetime
from functools import partial
from random import random
from time import time
from unittest import mock

class Moment(datetime): ...

class Last:
    def __del__(self, datetime=datetime, time=time):
        print(bool(datetime.now() and time()))

SOURCES = (time, random, datetime.now, partial(Moment.now), datetime.utcnow)
gc.last = Last()  # outlives Quorate's modules
gc.freeze()

from quorate import Machine, command

with mock.patch("time.time"):
    class Early(Machine):
        @command
        def run(self, position: int) -> None:
            SOURCES[position]()

for position in range(len(SOURCES)):
    print(b"self.now()" in Early().apply(Early._typed.calls["run"].encode((position,), {})))
print(gc.get_freeze_count() > 1000)
""",
    )

    assert done.stdout.split() == ["True"] * 7, done.stderr


def test_rare_branch_fails_and_the_next_call_does_not(running):
    calls = iter(range(2000))
    machine = running(lambda: next(calls) == 1000 and time.time())
    for _ in range(1000):
        do(machine, "run")

    assert "time.time" in failure(machine)
    do(machine, "run")


@pytest.mark.parametrize("ending", [None, Refused("no"), KeyError("k"), MemoryError()])
def test_verdict_replaces_any_other_outcome(running, ending):
    def body():
        with suppress(BaseException):
            time.time()
        if ending is not None:
            raise ending

    assert "time.time" in failure(running(body))


def test_profiler_changes_nothing(running):
    machine = running(lambda: Stamped())

    assert cProfile.Profile().runcall(failure, machine) == failure(machine)


def test_stop_on_error_does_not_stop_the_member():
    class Strict(Runner, stop_on_error=True):
        body = staticmethod(time.time)

    assert "time.time" in failure(Strict())


def test_alarm_fails_and_logs_each_line_once_but_a_query_may_ask(running, caplog):
    bodies = [
        lambda: time.time(),
        lambda: time.time(),
    ]
    machine = running(lambda: bodies[machine.now_ms % 2]())
    do(machine, "look")

    for now_ms in range(1, 5):
        do(machine, "later")
        machine.pass_time(now_ms)

    assert machine.__quorate__.failures == 4
    logged = [each.getMessage() for each in caplog.records if REMEDY in each.getMessage()]
    assert [line_of(body) in each for body, each in zip(reversed(bodies), logged, strict=True)] == [True, True]


def test_migrate_raises(running):
    machine = running(lambda: uuid.uuid4())
    machine.use_version(0)

    with pytest.raises(Exception, match=r"calls uuid\.uuid4"):
        machine.use_version(1)


def test_earlier_entries_only_warn(running, caplog):
    machine = running(lambda: time.time())
    machine.__quorate__.use_level(TRANSACTION_LEVEL - 1)

    do(machine, "run")
    do(machine, "run")

    ((level, message),) = reports(caplog)
    assert level == "WARNING"
    assert line_of(Runner.body) in message


def test_replicas_that_differ_only_in_source_locations_agree(running):
    def replica(file, blank_lines):
        body = eval(compile("\n" * blank_lines + "lambda: time.time()", file, "eval"))
        machine = running(body)
        sessions = SessionMachine(machine, SessionLimits())
        sessions.apply(Entry(1, 1, COMMAND, session_commands.register(), 0))
        call = session_commands.in_session(1, 1, 1, request(machine, "run"))
        answer = sessions.apply(Entry(2, 1, COMMAND, call, 0)).value
        checksums = machine.__quorate__.checksums
        return answer, (len(answer), checksums.results_table(), checksums.of_replies())

    answer, compared = replica("a/shop.py", 1)
    other_answer, other_compared = replica("/srv/läden/shop.py", 100)

    assert b"a/shop.py:2," in answer
    assert "läden/shop.py:101,".encode() in other_answer
    assert compared == other_compared


# What does not


@pytest.fixture
def passes(running, caplog):
    def check(body):
        do(running(body), "run")
        assert reports(caplog) == []

    return check


@pytest.mark.parametrize("name", HARMLESS)
def test_harmless_call_passes(passes, name):
    passes(HARMLESS[name])


def test_log_handlers_filters_and_adapters_may_do_anything(passes, tmp_path):
    class Adapter(logging.LoggerAdapter):
        def process(self, message, options):
            return f"{time.time()} {message}", options

    logger = logging.Logger("shop")
    handler = logging.FileHandler(tmp_path / "log", delay=True)
    handler.addFilter(lambda record: uuid.uuid4())
    logger.addHandler(handler)

    passes(lambda: Adapter(logger).error("sold"))

    handler.close()
    assert "sold" in (tmp_path / "log").read_text()


@pytest.fixture(params=["loguru", "prometheus", *(["opentelemetry"] if sys.platform != "win32" else [])])
def observed(request):
    """A decorator that logs, traces or measures."""
    if request.param == "loguru":
        return loguru.logger.catch
    if request.param == "opentelemetry":
        provider = importlib.import_module("opentelemetry.sdk.trace").TracerProvider(shutdown_on_exit=False)
        return provider.get_tracer("shop").start_as_current_span("sell")
    metric = prometheus_client.Histogram("sales", "", ["item"], registry=None)
    return lambda function: lambda: metric.labels("tea").time()(function)()


def test_observing_decorator_passes_but_does_not_excuse_its_function(running, passes, observed):
    passes(observed(lambda: None))

    assert "uuid.uuid4" in failure(running(observed(lambda: uuid.uuid4())))


SAMPLING_TIMER = """
import random

def timed(function):
    def wrapper(*args, **kwargs):
        random.uniform(0, 1)
        return function(*args, **kwargs)
    return wrapper
"""


def test_observing_decorator_may_draw_its_own_sample(passes):
    library = {"__name__": "statsd"}
    exec(SAMPLING_TIMER, library)

    passes(library["timed"](lambda: None))


def test_traceback_ends_in_the_function_that_draws(running, caplog):
    failure(running(lambda: random.uniform(0, 1)))

    assert "(uniform " in caplog.text


def test_lazy_import_passes(passes, tmp_path, monkeypatch):
    (tmp_path / "imported_late.py").write_text("import os, time\nSTARTED = time.time(), os.getenv('HOME')")
    monkeypatch.syspath_prepend(tmp_path)

    passes(lambda: importlib.import_module("imported_late"))

    assert sys.modules.pop("imported_late").STARTED


def test_finalizers_pass(passes):
    times = []

    class Garbage:
        def __del__(self):
            times.append(time.time())

    def suspended():
        try:
            yield
        finally:
            times.append(time.time())

    def on_collection(phase, info):
        times.append(time.time())

    garbage = [Garbage(), suspended()]
    next(garbage[1])
    weakref.finalize(garbage[0], lambda: times.append(time.time()))
    _reference = weakref.ref(garbage[0], lambda _: times.append(time.time()))
    gc.callbacks.append(on_collection)
    try:
        passes(lambda: (garbage.clear(), gc.collect(0)))
    finally:
        gc.callbacks.remove(on_collection)

    assert len(times) >= 6


def forgetful_handler(number, frame):
    del number, frame
    time.time()


@pytest.mark.parametrize("handler", [forgetful_handler, partial(lambda *_: time.time())])
def test_signal_handler_passes(passes, handler):
    before = signal.signal(signal.SIGTERM, handler)
    try:
        passes(lambda: signal.raise_signal(signal.SIGTERM))
    finally:
        signal.signal(signal.SIGTERM, before)


def test_profiler_that_reads_the_clock_passes(passes):
    before = sys.getprofile()
    sys.setprofile(lambda frame, event, argument: time.time())
    try:
        passes(lambda: None)
    finally:
        sys.setprofile(before)


def test_other_threads_and_greenlets_pass(passes):
    def body():
        greenlet.greenlet(lambda: time.time()).switch()
        thread = threading.Thread(target=copy_context().run, args=[lambda: time.time()])
        thread.start()
        thread.join()

    passes(body)


def test_task_that_a_command_has_left_behind_does_not_fail_the_next(running):
    contexts = []
    machine = running(lambda: contexts.append(copy_context()))
    do(machine, "run")

    contexts[0].run(time.time)

    do(machine, "run")


@dataclass(frozen=True)
class Frozen(Refused):
    reason: str


def test_frozen_refusal_passes_through(running):
    def refuse():
        raise Frozen("no")

    machine = running(refuse)
    machine.apply(request(machine, "run"))

    assert not machine.__quorate__.failures


# I/O and the environment


@pytest.mark.parametrize(
    ("source", "body"),
    [
        ("io.open", lambda: Path(__file__).read_text()),
        ("os.listdir", lambda: os.listdir()),
        ("os.environ", lambda: os.getenv("PRICE")),
        ("os.getpid", lambda: os.getpid()),
        ("socket.gethostname", lambda: socket.gethostname()),
    ],
)
def test_use_of_the_host_logs_one_error_and_succeeds(running, caplog, source, body):
    machine = running(body)

    do(machine, "run")
    do(machine, "run")

    ((level, message),) = reports(caplog)
    assert level == "ERROR"
    assert f"it calls {source} at {line_of(body)}" in message


def test_send_on_an_open_socket_is_reported(running, caplog):
    near, far = socket.socketpair()
    with near, far:
        do(running(lambda: near.sendall(b"sold")), "run")
        assert far.recv(4) == b"sold"

    assert "socket.sendall" in reports(caplog)[0][1]


def test_first_alarm_with_a_record_is_not_blamed_for_its_unused_default():
    class Reminders(Machine):
        @command
        def remind(self) -> None:
            self.alarm(1, self.ring, Named(self.uuid()))

        def ring(self, named: Named) -> None:
            pass

    do(Reminders(), "remind")
