"""A client sends well-typed nonsense to every example machine: no member stops, and all replicas agree."""

import dataclasses
import os
import random
import time
from contextlib import suppress
from datetime import date
from types import UnionType
from typing import get_args, get_origin, get_type_hints

import pytest

from examples.compared.counter_quorate import Counter
from examples.compared.locks_quorate import Locks
from examples.rate_limiter import RateLimiter
from examples.scheduler import Scheduler
from examples.users import Users
from quorate import CommandFailed, Config, LocalCluster, Refused
from quorate.raft.features import FEATURE_LEVEL
from tests.support.local_clusters import level
from tests.support.waiting import T, until

SECONDS = float(os.environ.get("QUORATE_FUZZ_SECONDS", "2"))
VALUES = {
    int: (0, 0, 1, 1, 2, -1, 50, True, 2**63, -(2**64), 10**400),
    str: ("", "a", "a", "b", "\0", "💥" * 1000),
    date: (date.min, date.max),
    type(None): (None,),
}


def nonsense(annotation, rng):
    if get_origin(annotation) is UnionType:
        return nonsense(rng.choice(get_args(annotation)), rng)
    if get_origin(annotation) is frozenset:
        return frozenset(nonsense(*get_args(annotation), rng) for _ in range(rng.randrange(3)))
    if dataclasses.is_dataclass(annotation):
        return annotation(**arguments_of(annotation, rng))
    return rng.choice(VALUES[annotation])


def arguments_of(function, rng):
    return {name: nonsense(hint, rng) for name, hint in get_type_hints(function).items() if name != "return"}


@pytest.mark.long
@pytest.mark.contract("A3", "T2")
@pytest.mark.parametrize("machine", [Counter, Locks, RateLimiter, Scheduler, Users])
def test_random_well_typed_commands_stop_no_member(machine):
    rng = random.Random(machine.name)
    names = sorted(machine._typed.calls)
    with LocalCluster(3, machine=machine, config=Config(snapshot_entries=200)) as cluster:
        calls, end_s = machine.on(cluster).options(timeout=T), time.monotonic() + SECONDS
        until(lambda: {status.raft.feature_level for status in cluster.status()} == {FEATURE_LEVEL})
        while time.monotonic() < end_s:
            for name in rng.choices(names, k=300):
                with suppress(Refused, CommandFailed):
                    getattr(calls, name)(**arguments_of(getattr(machine, name), rng))
            member = rng.choice(cluster.members)
            assert all(status.running for status in cluster.status())
            cluster.stop(member)
            cluster.restart(member)
        until(lambda: level(cluster))

        assert [(status.diverged, status.snapshot_failure) for status in cluster.status()] == [((), None)] * 3
        assert len({b"".join(cluster.machine(member).snapshot()) for member in cluster.members}) == 1
