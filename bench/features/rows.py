"""The table: which cases stand beside each other, and the process in which each runs."""

from __future__ import annotations

from dataclasses import dataclass
from enum import StrEnum
from functools import partial
from typing import NamedTuple

from .caller import Case
from .cases import (
    backups,
    jobs,
    large_values,
    locks,
    many_keys,
    rate_limits,
    sessions,
    start_up,
    tasks,
    typed_calls,
    watches,
)


class Process(StrEnum):
    """The processes that make calls. The first three run the members."""

    LEADER = "n1"
    OWNER = "n2"
    ASYNC_OWNER = "n3"  # has an `AsyncMember`, and no Django
    ATTACHED = "attached"  # to n2
    GUEST = "guest"
    CLIENT = "client"  # has no Django; it also calls the gateway, and runs commands
    PEER = "peer"  # makes all calls of the other systems


class Cell(NamedTuple):
    """Our case, and theirs. `is_etcd` marks a cell that is beside etcd, in a row that is not."""

    process: Process
    ours: Case
    theirs: Case
    is_etcd: bool = False


@dataclass(frozen=True)
class Row:
    """One call of a feature.

    Attributes:
        feature: the argument that selects the row.
        sizes, unit: the small and the large input.
        cells: by interface.
    """

    feature: str
    title: str
    peer: str
    sizes: tuple[int, int]
    unit: str
    cells: dict[str, Cell]


INTERFACES = ("blocking", "asyncio", "attached", "guest", "client", "gateway", "command line")
STORED_KEYS = "stored keys"  # a row with this unit gets new servers, which hold only those


def _members(ours: Case, theirs: Case) -> dict[str, Cell]:
    processes = {"blocking": Process.OWNER, "attached": Process.ATTACHED, "guest": Process.GUEST}
    return {interface: Cell(process, ours, theirs) for interface, process in processes.items()}


def _django(call: Case, async_call: Case) -> dict[str, Cell]:
    """The peer runs the same code, with other settings."""
    return _members(call, call) | {"asyncio": Cell(Process.OWNER, async_call, async_call)}


def _python(ours: Case, theirs: Case, our_async: Case, their_async: Case) -> dict[str, Cell]:
    others = {"asyncio": Cell(Process.ASYNC_OWNER, our_async, their_async), "client": _outside(ours, theirs)}
    return _members(ours, theirs) | others


def _outside(ours: Case, theirs: Case, *, is_etcd: bool = False) -> Cell:
    return Cell(Process.CLIENT, ours, theirs, is_etcd)


def _keys(module: object, verb: str) -> dict[str, Cell]:
    def case(name: str) -> Case:
        found: Case = getattr(module, f"{verb}_{name}")
        return found

    return _django(case("cache"), case("async_cache")) | {
        "client": _outside(case("client"), case("redis")),
        "gateway": _outside(case("gateway"), case("etcd"), is_etcd=True),
        "command line": _outside(case("command"), case("redis_cli")),
    }


def _rate_limit(strategy: str) -> dict[str, Cell]:
    cases = (rate_limits.blocking, rate_limits.redis, rate_limits.awaited, rate_limits.async_redis)
    return _python(*(partial(case, strategy) for case in cases))


_FIXED_WINDOW = _rate_limit("fixed-window") | {
    "gateway": _outside(rate_limits.gateway, partial(rate_limits.redis, "fixed-window")),
    "command line": _outside(rate_limits.command, rate_limits.redis_cli),
}
_LOCKS = _python(locks.blocking, locks.redis, locks.awaited, locks.async_redis) | {
    "gateway": _outside(locks.gateway, locks.etcd, is_etcd=True),
    "command line": _outside(locks.command, locks.etcdctl, is_etcd=True),
}
_WATCHES = _python(watches.blocking, watches.redis, watches.awaited, watches.async_redis) | {
    "gateway": _outside(watches.gateway, watches.etcd, is_etcd=True),
    "command line": _outside(watches.command, watches.etcdctl, is_etcd=True),
}
_COMMANDS = _python(
    typed_calls.place, typed_calls.place_redis, typed_calls.place_async, typed_calls.place_async_redis
) | {
    "gateway": _outside(typed_calls.place_gateway, typed_calls.place_redis),
    "command line": _outside(typed_calls.place_command, typed_calls.place_redis_cli),
}
_QUERIES = _python(
    typed_calls.order, typed_calls.order_redis, typed_calls.order_async, typed_calls.order_async_redis
) | {
    "gateway": _outside(typed_calls.order_gateway, typed_calls.order_redis),
    "command line": _outside(typed_calls.order_command, typed_calls.order_redis_cli),
}
_JOBS = _python(jobs.blocking, jobs.dramatiq, jobs.awaited, jobs.dramatiq)
_BACKUPS = _python(backups.backup, backups.backup_etcdctl, backups.backup_async, backups.backup_etcdctl) | {
    "command line": _outside(backups.backup_command, backups.backup_etcdctl),
}
_RESTORES = {
    "blocking": _outside(backups.restore, backups.restore_etcdctl),
    "command line": _outside(backups.restore_command, backups.restore_etcdctl),
}
_STARTS = {
    "blocking": _outside(start_up.blocking, start_up.redis),
    "asyncio": _outside(start_up.awaited, start_up.redis),
    "attached": _outside(start_up.attached, start_up.redis),
    "guest": _outside(start_up.guest, start_up.redis),
    "client": _outside(start_up.client, start_up.redis),
    "gateway": _outside(start_up.gateway, start_up.redis),
    "command line": _outside(start_up.command, start_up.redis_cli),
}

ROWS = (
    Row("many", "`get_many`", "Redis", (9, 700), "keys", _keys(many_keys, "get")),
    Row("many", "`set_many`", "Redis", (9, 700), "keys", _keys(many_keys, "set")),
    Row("large", "get a value", "Redis", (30_000, 900_000), "bytes", _keys(large_values, "get")),
    Row("large", "set a value", "Redis", (30_000, 900_000), "bytes", _keys(large_values, "set")),
    Row("sessions", "read a session", "Redis", (3, 900), "items", _django(sessions.read, sessions.read_async)),
    Row("sessions", "begin a session", "Redis", (3, 900), "items", _django(sessions.create, sessions.create_async)),
    Row("locks", "lock", "Redis", (1, 5), "at once", _LOCKS),
    Row("limits", "fixed window", "Redis", (3, 4000), "hits", _FIXED_WINDOW),
    Row("limits", "sliding window", "Redis", (3, 4000), "hits", _rate_limit("sliding-window-counter")),
    Row("limits", "moving window", "Redis", (3, 4000), "hits", _rate_limit("moving-window")),
    Row("watches", "watch", "Redis", (2, 600), "changes", _WATCHES),
    Row("typed", "typed command", "Redis", (2, 800), "records", _COMMANDS),
    Row("typed", "typed query", "Redis", (2, 800), "records", _QUERIES),
    Row("tasks", "enqueue a task", "SQLite", (3, 3000), "words", _django(tasks.enqueue, tasks.enqueue_async)),
    Row("tasks", "run a task", "SQLite", (3, 3000), "words", _members(tasks.run, tasks.run)),
    Row("jobs", "put and run", "Dramatiq", (2, 60), "jobs", _JOBS),
    Row("backups", "backup", "etcd", (2000, 60_000), STORED_KEYS, _BACKUPS),
    Row("backups", "restore", "etcd", (2000, 60_000), STORED_KEYS, _RESTORES),
    Row("start", "start-up", "Redis", (2000, 60_000), STORED_KEYS, _STARTS),  # last, because it needs n3 stopped
)
FEATURES = tuple(dict.fromkeys(row.feature for row in ROWS))
