"""Fails a command, an alarm or `migrate` that asks for the wall clock or randomness (contract T8).

The verdict is part of an entry's outcome, so it must be the same on every replica. That is why it comes from a fixed
list of intercepted functions, which see every call, rather than from a profiler. They only note the call in the running
`Guard`, which raises once the user's method has ended, where no `except` can catch it.

I/O and the environment are only reported. Libraries use them to fill caches, so one replica may and another may not.
"""

from __future__ import annotations

import _signal  # type: ignore[import-not-found]
import _socket
import gc
import os
import random
import sys
import sysconfig
import threading
import uuid  # noqa: F401 - loads `_uuid`, where there is one
import weakref
from collections.abc import Callable, Iterator
from contextvars import Context, ContextVar, Token
from datetime import datetime
from functools import cache, partial
from inspect import CO_COROUTINE, CO_GENERATOR, CO_VARARGS, CO_VARKEYWORDS, getargvalues
from types import CodeType, FrameType, TracebackType
from typing import Any

from quorate.actors.log import logger
from quorate.system.interposition import (
    Choose,
    Function,
    family_of,
    functions_of,
    on_call,
    on_class_method_call,
    on_lookup,
)

from .failures import MAX_LOGGED, Failures

Arguments = tuple[Any, ...]

_OS = os.getcwd.__module__  # the C module behind `os`

# The calls that fail. `uuid`, `secrets` and `random.SystemRandom` use these. For generators, see `_watch_generators`.
_SOURCES = {
    "time": ("time", "time_ns"),
    _OS: ("urandom", "getrandom"),
    "random": ("random", "getrandbits"),
    "_uuid": ("generate_time_safe", "UuidCreate"),
}
_SHARED_GENERATOR = vars(random)["_inst"]
# While freezegun is active, every module's names for these two classes refer to subclasses.
_CLASSES = {cls.__name__: cls for cls in datetime.__mro__ if cls.__module__ == "datetime"}
_CLASS_METHODS = ((_CLASSES["datetime"], "now"), (_CLASSES["datetime"], "utcnow"), (_CLASSES["date"], "today"))
_TIME_ARGUMENTS = {"gmtime": 0, "localtime": 0, "ctime": 0, "asctime": 0, "strftime": 1}  # its position; default: now

# The calls that are reported.
_FILE_FUNCTIONS = ("open", "stat", "listdir", "scandir", "mkdir", "remove", "unlink", "rename", "replace")
_HOST_FUNCTIONS = {
    "_io": ("open",),
    _OS: (*_FILE_FUNCTIONS, "system", "pipe", "pipe2", "getcwd", "getpid", "uname", "cpu_count"),
    "_socket": ("getaddrinfo", "gethostbyname", "gethostname"),
}
_SOCKET_METHODS = ("connect", "connect_ex", "send", "sendall", "sendto")

# What these packages ask for, or make the user's handlers, filters and exporters ask for, is not the command's doing.
_BYSTANDERS = {
    *("importlib", "weakref", "warnings", "_py_warnings", "logging", "loguru", "structlog", "logfire"),
    *("opentelemetry", "prometheus_client", "statsd", "datadog", "ddtrace", "sentry_sdk", "newrelic", "elasticapm"),
}
_DATA_LOADERS = frozenset(("zoneinfo", "pytz", "dateutil", "linecache", "gettext", "pydantic"))  # on first use

_OWN_PACKAGES = (__package__, "quorate.system")  # their frames lie between the user's, and are no part of the call
_PUBLIC_MODULES = {_OS: "os", "_io": "io", "_socket": "socket", "_uuid": "uuid"}
_LIBRARIES = tuple(os.path.normcase(sysconfig.get_path(name)) for name in ("stdlib", "purelib"))
_FORWARDS_ARGUMENTS = CO_VARARGS | CO_VARKEYWORDS
_SUSPENDS = CO_GENERATOR | CO_COROUTINE

_running: ContextVar[Guard | None] = ContextVar("quorate_guard", default=None)  # each thread and greenlet has its own
_installing = threading.Lock()


class Nondeterministic(Exception):
    """A call has asked for the wall clock or randomness. Only `Guard` raises this."""


class Guard:
    """The context in which a replica runs the user's code. On exit, `Nondeterministic` replaces any other outcome.

    Enter it in a function that is still running while that code is: the guard examines the stack up to that function.

    Attributes:
        is_strict: whether such a call fails; at earlier feature levels it only logs a warning.
        host_dependence: describes the last I/O or use of the environment.
        seeded: the ids of the generators that the running call has seeded.
    """

    def __init__(self, machine: Any, failures: Failures) -> None:
        self.is_strict = True
        self.host_dependence = ""
        self.seeded: set[int] = set()
        self._name: str = machine.name
        self._package: str = machine.__module__.partition(".")[0]
        self._failures = failures
        self._logged: set[str] = set()
        self._caller: FrameType | None = None
        self._token: Token[Guard | None]
        self._verdict: Nondeterministic | None = None

    def __enter__(self) -> None:
        self._caller = sys._getframe(1)
        self._token = _running.set(self)

    def __exit__(self, cls: object, error: BaseException | None, traceback: object) -> None:
        _running.reset(self._token)
        del self._token  # `deepcopy` would reject it
        self._caller = None
        if self.seeded:
            self.seeded.clear()
        if self._verdict is None:
            return
        verdict = self._verdict
        self._verdict = None
        if not self.is_strict:
            self._log_once(logger.warning, f"{verdict}; from feature level 8 on, such a call fails")
        elif error is None or isinstance(error, Exception):
            raise verdict from None

    def note_source(self, source: str) -> None:
        """Record that the clock or randomness is being read, if the running call is responsible."""
        if self._verdict is None and (frames := self._responsible_frames()):
            self._verdict = Nondeterministic(
                f"it {self._describe(source, frames)}, which gives each member another value; use self.now(), "
                "self.uuid() or self.random(), or take the value as an argument"
            ).with_traceback(_traceback_of(frames))

    def note_host(self, source: str) -> None:
        """Report I/O or a use of the environment, if the running call is responsible."""
        frames = self._responsible_frames()
        if frames and not any(_package(each) in _DATA_LOADERS for each in frames[: self._users_position(frames)]):
            self.host_dependence = (
                f"{self._describe(source, frames)}, which depends on the host and runs again at each replay, so "
                "replicas may diverge; let the caller do that, and pass the result as an argument"
            )
            self._log_once(logger.error, f"it {self.host_dependence}")

    def _responsible_frames(self) -> list[FrameType]:
        """Return the stack of the running call, innermost first; empty if something else is at work on top of it."""
        frames = []
        frame: FrameType | None = sys._getframe(1)
        while frame is not None and frame is not self._caller:
            if frame.f_globals.get("__package__") not in _OWN_PACKAGES:
                frames.append(frame)
            frame = frame.f_back
        if frame is None:
            return []  # this context is a copy, in another thread or task
        return [] if _is_bystander(frames) or _is_interruption(frames) else frames

    def _users_position(self, frames: list[FrameType]) -> int:
        """Return the position of the innermost frame that the user has written, or else of the outermost."""
        for position, frame in enumerate(frames):
            file = os.path.normcase(frame.f_code.co_filename)
            is_library = file.startswith(_LIBRARIES) or _package(frame) == "quorate"
            if not file.startswith("<") and (_package(frame) == self._package or not is_library):
                return position
        return len(frames) - 1

    def _describe(self, source: str, frames: list[FrameType]) -> str:
        position = self._users_position(frames)
        for frame in frames[:position]:
            if _package(frame) in ("uuid", "secrets", "random", "subprocess"):  # the user did not write `os.urandom`
                source = f"{_package(frame)}.{frame.f_code.co_qualname.removeprefix('Random.')}"
        user = frames[position]
        file = "/".join(user.f_code.co_filename.replace(os.sep, "/").split("/")[-2:])
        if position and _is_generated_init(frames[position - 1]):  # the user's line shows only the constructor
            return f"calls {source} at {file}:{user.f_lineno}, through a default_factory"
        return f"calls {source} at {file}:{user.f_lineno}"

    def _log_once(self, log: Callable[..., None], problem: str) -> None:
        if not self._failures.is_silent and problem not in self._logged and len(self._logged) < MAX_LOGGED:
            self._logged.add(problem)
            Context().run(log, "{} is not deterministic: {}", self._name, problem)  # outside this guard


# Who is responsible for a call


def _is_bystander(frames: list[FrameType]) -> bool:
    """Whether logging, tracing, metrics or an import is at work. Their decorators do not excuse what they wrap."""
    is_in_users_code = False
    is_wrapper = False
    for frame in frames:
        package = _package(frame)
        if package in _BYSTANDERS:
            if is_in_users_code:
                is_wrapper = _is_decorator(frame.f_code)
            if not is_wrapper:
                return True
            is_in_users_code = False
        elif package not in sys.stdlib_module_names:
            is_in_users_code = True
    return False


def _is_decorator(code: CodeType) -> bool:
    return "<locals>" in code.co_qualname and code.co_flags & _FORWARDS_ARGUMENTS == _FORWARDS_ARGUMENTS


def _is_generated_init(frame: FrameType) -> bool:
    """Whether a frame is the constructor of a dataclass or of a pydantic model."""
    code = frame.f_code
    return code.co_name == "__init__" and (code.co_filename == "<string>" or _package(frame) == "pydantic")


def _is_interruption(frames: list[FrameType]) -> bool:
    """Whether the interpreter has run a finalizer, a signal handler or a debugger's hook in the middle of the call."""
    if isinstance(sys.exception(), GeneratorExit) and any(each.f_code.co_flags & _SUSPENDS for each in frames):
        return True  # an abandoned generator is being closed
    hooks = [*gc.callbacks, *map(_signal.getsignal, range(1, _signal.NSIG)), sys.unraisablehook]
    codes = [getattr(each, "__code__", None) for each in hooks]
    for frame in frames:
        if frame.f_code.co_name == "__del__" or frame.f_code in codes:
            return True
        # A hook receives the frame or the code that it interrupts, and the callback of a weak reference a dead one.
        interrupted = frame.f_back
        for value in _arguments(frame):
            if interrupted is not None and (value is interrupted or value is interrupted.f_code):
                return True
            if type(value) is weakref.ref and value() is None:
                return True
    return False


def _arguments(frame: FrameType) -> Iterator[object]:
    names, rest, _, values = getargvalues(frame)
    yield from (values[name] for name in names if name in values)
    if rest in values and type(values[rest]) is tuple:
        yield from values[rest]


def _package(frame: FrameType) -> str:
    return str(frame.f_globals.get("__name__")).partition(".")[0]


def _traceback_of(frames: list[FrameType]) -> TracebackType | None:
    traceback = None
    for frame in frames:
        traceback = TracebackType(traceback, frame, frame.f_lasti, frame.f_lineno or 0)
    return traceback


# The intercepted functions


def install() -> None:
    """Intercept the listed functions in this process, unless that is done."""
    with _installing:
        _install_once()


@cache
def _install_once() -> None:
    modules: dict[object, str] = {
        sys.modules[name]: name for name in {*_SOURCES, *_HOST_FUNCTIONS} if name in sys.modules
    }
    modules[_SHARED_GENERATOR] = "random"
    functions = functions_of([*modules, *family_of(_CLASSES["date"])])  # one search, because it visits the whole heap
    for function in functions:
        module = modules.get(function.__self__, "")
        name = function.__name__
        source = f"{_PUBLIC_MODULES.get(module, module)}.{name}"
        if name in _SOURCES.get(module, ()):
            on_call(function, _noting(Guard.note_source, source))
        elif name in _HOST_FUNCTIONS.get(module, ()):
            on_call(function, _noting(Guard.note_host, source, unless=_is_time_zone_file))
        elif module == "time" and name in _TIME_ARGUMENTS:
            on_call(function, _noting(Guard.note_source, source, unless=partial(_has_argument, _TIME_ARGUMENTS[name])))
        elif module == "time" and name in ("clock_gettime", "clock_gettime_ns"):
            on_call(function, _noting(Guard.note_source, source, unless=_is_other_clock))
    for cls, name in _CLASS_METHODS:
        on_class_method_call(cls, name, _noting(Guard.note_source, f"{cls.__name__}.{name}"), functions)
    _watch_generators()
    for name in ("__getitem__", "__iter__"):
        on_lookup(os._Environ, name, _noting(Guard.note_host, "os.environ"))
    for name in _SOCKET_METHODS:
        on_lookup(_socket.SocketType, name, _noting(Guard.note_host, f"socket.{name}"))


def _noting(
    note: Callable[[Guard, str], None], source: str, unless: Callable[[Arguments], bool] = lambda args: False
) -> Choose:
    running = _running.get  # the host's last finalizers run when this module's globals are gone

    def choose(original: Function, _: object = None) -> Function:
        guard = running()
        return original if guard is None else partial(call, guard, original)

    def call(guard: Guard, original: Function, /, *args: Any, **kwargs: Any) -> Any:
        if not unless(args):
            note(guard, source)
        return original(*args, **kwargs)

    return choose


def _has_argument(position: int, args: Arguments) -> bool:
    return len(args) > position and args[position] is not None


def _is_other_clock(args: Arguments) -> bool:
    return args != (0,)  # `CLOCK_REALTIME`


def _is_time_zone_file(args: Arguments) -> bool:
    """`ZoneInfo` opens its file from C, so no frame shows that it is at work."""
    return bool(args) and type(args[0]) is str and "zoneinfo" in args[0]


def _watch_generators() -> None:
    """Note each draw from a `Random`, unless the running call has seeded it.

    A generator that outlives the call is state that no snapshot holds. Seeding does not help with the one behind the
    functions of `random`, because the host's threads draw from it too.
    """
    (base,) = random.Random.__bases__
    running = _running.get

    def drawing(method: Any) -> Any:
        if (guard := running()) is not None and id(method.__self__) not in guard.seeded:
            guard.note_source(f"random.{method.__name__}")
        return method

    def seeding(method: Any) -> Any:
        guard = running()
        if guard is None or method.__self__ is _SHARED_GENERATOR:
            return method

        def seed(value: object = None) -> None:
            method(value)
            record = guard.seeded.discard if value is None else guard.seeded.add
            record(id(method.__self__))

        return seed

    for name in _SOURCES["random"]:
        on_lookup(base, name, drawing)
    for name in ("seed", "setstate"):
        on_lookup(base, name, seeding)
