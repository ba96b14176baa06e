"""The `OPTIONS` of a task back end."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any, NamedTuple

from django.core.exceptions import ImproperlyConfigured

DAY_S = 86_400
MAX_SECONDS = 365 * DAY_S  # the longest TTL or delay in the store
MAX_WORKERS = 1000
MAX_TASKS = 1_000_000_000

_RANGES = {
    "WORKERS": ("threads", 0, MAX_WORKERS),
    "RESULT_TTL": ("seconds", 1, MAX_SECONDS),
    "GRACE": ("seconds", 0, MAX_SECONDS),
    "LIMIT": ("tasks", 1, MAX_TASKS),
}
_NAMES = (*_RANGES, "ON_COMMIT")


class Options(NamedTuple):
    """Validated options.

    Attributes:
        workers: the threads for each queue in each web process. None means one in dev mode, and otherwise none.
        result_ttl: the seconds for which a finished task's result is kept.
        grace, limit: those of each `Queue`.
        on_commit: whether a task waits for the database transactions around its `enqueue`.
    """

    workers: int | None = None
    result_ttl: int = DAY_S
    grace: int = 15
    limit: int = 100_000
    on_commit: bool = True


def parse(alias: str, params: Mapping[str, Any]) -> Options:
    """Validate an entry of `TASKS`, or raise `ImproperlyConfigured`."""
    where = f"TASKS[{alias!r}]"
    queues = params.get("QUEUES", [])
    if isinstance(queues, str) or not all(isinstance(name, str) and name for name in queues):
        raise ImproperlyConfigured(f"{where}['QUEUES'] is {queues!r}; it must be a list of names")
    for name in _NAMES:
        if name in params:
            raise ImproperlyConfigured(f"{where} has {name!r}; move it into {where}['OPTIONS']")
    options = params.get("OPTIONS", {})
    if not isinstance(options, Mapping):
        raise ImproperlyConfigured(f"{where}['OPTIONS'] is {options!r}; it must be a dictionary")
    for name, value in options.items():
        if name not in _NAMES:
            raise ImproperlyConfigured(f"{where} has the unknown option {name!r}; the options are {', '.join(_NAMES)}")
        if bound := _broken_bound(name, value):
            raise ImproperlyConfigured(f"{where}['OPTIONS'][{name!r}] is {value!r}; it must be {bound}")
    return Options(**{name.lower(): value for name, value in options.items()})


def _broken_bound(name: str, value: object) -> str | None:
    if name not in _RANGES:
        return None if isinstance(value, bool) else "True or False"
    unit, least, most = _RANGES[name]
    if type(value) is int and least <= value <= most:
        return None
    return f"a whole number of {unit} from {least} to {most:,}"
