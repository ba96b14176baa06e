"""The `@command` and `@query` decorators, which expose a machine's methods to clients, and their types."""

from __future__ import annotations

import inspect
from collections.abc import Callable
from typing import Any, Concatenate, Literal, NamedTuple, ParamSpec, Protocol, TypeVar, overload

from .annotations import Since, Was, checked_name
from .errors import InvalidMachine

__all__ = ["Since", "Was", "command", "query"]

P = ParamSpec("P")
R_co = TypeVar("R_co", covariant=True)
R = TypeVar("R")

Consistency = Literal["linearizable", "lease", "stale"]

_MARK = "_quorate_mark"


class Command(Protocol[P, R_co]):
    """The static type of a command, on both the machine and its client.

    Python's typing cannot add a keyword to a `ParamSpec`, so calls with `timeout=` are not checked. Calls made through
    `options` are checked.
    """

    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R_co: ...

    @overload
    def __call__(self, *args: Any, timeout: float, **kwargs: Any) -> R_co: ...


class Query(Command[P, R_co], Protocol[P, R_co]):
    """The static type of a query. On a client, `wait` blocks until the result is not None."""

    @overload
    def __call__(self, *args: P.args, **kwargs: P.kwargs) -> R_co: ...

    @overload
    def __call__(self, *args: Any, timeout: float, **kwargs: Any) -> R_co: ...

    @overload
    def __call__(self, *args: Any, consistency: Consistency, **kwargs: Any) -> R_co: ...

    @overload
    def wait(self, *args: P.args, **kwargs: P.kwargs) -> R_co | None: ...

    @overload
    def wait(self, *args: Any, timeout: float | None, **kwargs: Any) -> R_co | None: ...


class Mark(NamedTuple):
    """The metadata that `@command` or `@query` attaches to a method."""

    is_command: bool
    since: int
    was: str | None = None
    frees: bool = False


@overload
def command[**P, R](method: Callable[Concatenate[Any, P], R], /) -> Command[P, R]: ...


@overload
def command(
    *, since: int = 1, was: str | None = None, frees: bool = False
) -> Callable[[Callable[Concatenate[Any, P], R]], Command[P, R]]: ...


def command(method: Any = None, /, *, since: int = 1, was: str | None = None, frees: bool = False) -> Any:
    """Mark a method of a `Machine` as a command, which every member applies in the same order.

        @command
        def withdraw(self, cents: int) -> int:
            if cents > self.balance:
                raise Refused("the balance is too low")
            self.balance -= cents
            return self.balance

    Annotate every argument and the result. The method may change the machine's fields. It must be deterministic, or the
    members' states diverge: use `self.now()`, `self.uuid()` and `self.random()`, and sort a local set before you
    iterate over it.

    A command that raises is undone. To reject a call, raise `Refused`; the caller gets that exception. After any other
    exception the caller gets `CommandFailed`.

    Args:
        since: the machine version that the command needs. Until that version is in force, calls raise `NeedsVersion`.
            Set it if the command relies on data that `migrate` converts; other new commands do not need it.
        was: the command's first name, if you have renamed it. Keep it in all later releases, because the log and JSON
            callers keep using that name.
        frees: whether the command deletes data. Only such commands run while the state is beyond its quota.

    Raises:
        InvalidMachine: the decorated object is not a function, `since` is not an integer of 1 or more, or `was` is not
            an identifier.
    """
    return _marked(method, Mark(True, since, was and checked_name(was), frees))


@overload
def query[**P, R](method: Callable[Concatenate[Any, P], R], /) -> Query[P, R]: ...


@overload
def query(*, since: int) -> Callable[[Callable[Concatenate[Any, P], R]], Query[P, R]]: ...


def query(method: Any = None, /, *, since: int = 1) -> Any:
    """Mark a method of a `Machine` as a query: one member answers, and nothing is written to the log.

        @query
        def count(self, name: str) -> int:
            return self.counts.get(name, 0)

    Annotate every argument and the result. Whatever the method changes is undone when it returns. Exceptions reach the
    caller.

    By default a query is linearizable: it sees every command that was answered before it began. A caller can pass
    `consistency="lease"` or `"stale"` for a cheaper read, or call `client.method.wait(...)` to wait until the result is
    not None.

    Args:
        since: the machine version that the query needs. Until that version is in force, calls raise `NeedsVersion`.

    Raises:
        InvalidMachine: the decorated object is not a function, or `since` is not an integer of 1 or more.
    """
    return _marked(method, Mark(False, since))


def _marked(method: Any, mark: Mark) -> Any:
    if type(mark.since) is not int or mark.since < 1:
        raise InvalidMachine(f"since is {mark.since!r}; it must be a version number, 1 or more")

    def decorate(function: Any) -> Any:
        if not inspect.isfunction(function):
            raise InvalidMachine(
                f"{function!r} is not a function; put @command and @query first, above other decorators"
            )
        setattr(function, _MARK, mark)
        return function

    return decorate if method is None else decorate(method)


def mark_of(cls: type, name: str) -> Mark | None:
    """Return a method's `@command` or `@query` metadata, which an override inherits from the base method."""
    marks = [getattr(vars(base).get(name), _MARK, None) for base in cls.__mro__]
    return next((mark for mark in marks if mark is not None), None)
