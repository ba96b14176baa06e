"""A process that runs cases.

python -m bench.features.host SETTINGS: each line of standard input is a JSON list, with the name of a method of `Host`
and its arguments. The replies are JSON, too.
"""

from __future__ import annotations

import json
import logging
import os
import sys
import time
import traceback
from contextlib import ExitStack, contextmanager
from statistics import median
from typing import Any

import django
from django.conf import settings
from django.core.management import call_command

from quorate import AsyncMember, Client
from quorate.raft.features import FEATURE_LEVEL

from .caller import Addresses, Caller, Timer
from .cases.many_keys import products, put_all, put_all_in_etcd
from .rows import ROWS, Process
from .shop import Shop

QUEUES = ["default", "unserved"]


class Host:
    """Runs one case at a time."""

    def __init__(self, process: Process, addresses: Addresses) -> None:
        self._process = process
        self._caller = Caller(addresses)
        self._case = ExitStack()
        self._timer: Timer | None = None
        match process:
            case Process.LEADER | Process.OWNER:
                _start_django(self._caller, addresses.member_settings(process), is_guest=False)
            case Process.ATTACHED:
                _start_django(self._caller, addresses.member_settings(Process.OWNER), is_guest=False)
            case Process.GUEST:
                _start_django(self._caller, {"peers": addresses.peers}, is_guest=True)
            case Process.ASYNC_OWNER:
                self._caller.store = AsyncMember(Shop, **addresses.member_settings(process))
                self._caller.calls = self._caller.store.calls
                self._caller.run(self._caller.store.start())
            case Process.CLIENT:
                self._caller.store = Client(addresses.endpoints)
                self._caller.calls = Shop.client(addresses.endpoints)
            case Process.PEER:
                _start_peers_django(addresses)

    def status(self) -> dict[str, bool]:
        """Return the status of a process that runs a member."""
        member = self._caller.store
        if not member.ready:
            return {"ready": False, "leads": False}
        statuses: Any = self._caller.run(member.status()) if isinstance(member, AsyncMember) else member.status()
        return {"ready": statuses[0].node["feature_level"] == FEATURE_LEVEL, "leads": member.is_leader}

    def fill(self, keys: int) -> None:
        """Store keys, in Quorate or else in etcd."""
        values = products(keys) | {"greeting": "hello"}
        if self._process is Process.PEER:
            with self._caller.etcd_gateway() as http:
                put_all_in_etcd(http, values)
        else:
            put_all(self._caller.store, values)

    def transfer(self) -> None:
        self._caller.store.cluster.transfer_leadership(Process.LEADER.value)

    def begin(self, row: int, interface: str, size: int) -> None:
        """Prepare this process's side of a cell, and warm it up."""
        cell = ROWS[row].cells[interface]
        case = cell.theirs if self._process is Process.PEER else cell.ours
        self._timer = self._case.enter_context(contextmanager(case)(self._caller, size))
        self._timer()

    def measure(self, seconds: float) -> float:
        """Repeat the call for some time, at least once, and return its median time."""
        assert self._timer is not None
        until_s = time.monotonic() + seconds
        times_s = [self._timer()]
        while time.monotonic() < until_s:
            times_s.append(self._timer())
        return median(times_s)

    def end(self) -> None:
        self._case.close()


def _start_django(caller: Caller, member_settings: dict[str, Any], *, is_guest: bool) -> None:
    from quorate.django.process import get_member

    os.environ["QUORATE_GUEST"] = str(int(is_guest))
    settings.configure(
        INSTALLED_APPS=["quorate.django"],
        CACHES={"default": {"BACKEND": "quorate.django.Cache"}},
        TASKS={"default": {"BACKEND": "quorate.django.Tasks", "QUEUES": QUEUES}},
        QUORATE={"MACHINE": "bench.features.shop.Shop"} | {key.upper(): each for key, each in member_settings.items()},
    )
    django.setup()
    caller.store = get_member()
    caller.calls = caller.store.calls


def _start_peers_django(addresses: Addresses) -> None:
    settings.configure(
        INSTALLED_APPS=["django_tasks_db"],
        CACHES={"default": {"BACKEND": "django.core.cache.backends.redis.RedisCache", "LOCATION": addresses.redis_url}},
        TASKS={"default": {"BACKEND": "django_tasks_db.DatabaseBackend", "QUEUES": QUEUES}},
        DATABASES={"default": {"ENGINE": "django.db.backends.sqlite3", "NAME": f"{addresses.folder}/tasks.sqlite3"}},
    )
    django.setup()
    call_command("migrate", verbosity=0)


def main() -> None:
    """Serve requests until this process is killed."""
    process, addresses = json.loads(sys.argv[1])
    logging.getLogger("quorate").setLevel(logging.ERROR)  # stopped members and unserved queues are intended
    host = Host(Process(process), Addresses(**addresses))
    for line in sys.stdin:
        name, *arguments = json.loads(line) or ["status"]
        try:
            result = getattr(host, name)(*arguments)
            answer = result if isinstance(result, dict) else {"result": result}
        except Exception:
            answer = {"error": traceback.format_exc()}
        print(json.dumps(answer), flush=True)


if __name__ == "__main__":
    main()
