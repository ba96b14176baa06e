"""Tests a state machine's snapshots at startup, so that bugs surface before a member needs a snapshot.

Only classes are tested, once per process: a factory function may count its calls, or hold one machine per member.
Problems are logged rather than raised, because a machine can run for a long time before it needs a snapshot.
"""

from __future__ import annotations

import time
from collections.abc import Iterator
from weakref import WeakSet

from quorate.actors.log import logger
from quorate.actors.machine import make_machine, takes_snapshots
from quorate.actors.runtime.gevent_actor import describe
from quorate.raft.machines.chunks import chunks_of

TIMEOUT_S = 0.1
"""A machine that takes longer than this to construct is not tested."""

_tried: WeakSet[type] = WeakSet()


def try_snapshots(factory: object) -> None:
    """Test a snapshot round trip on a fresh state machine; log a warning if it fails or changes the state."""
    if not isinstance(factory, type) or factory in _tried:
        return
    _tried.add(factory)
    problem = _problem_of(factory)
    if problem:
        logger.warning("the snapshots of {} do not work: {}", factory.__name__, problem)


def _problem_of(factory: type) -> str:
    """Describe what is wrong with a machine's snapshots; return "" if nothing was found."""
    began_s = time.perf_counter()
    try:
        machine = make_machine(factory)
        if not takes_snapshots(machine) or time.perf_counter() - began_s > TIMEOUT_S:
            return ""
        other = make_machine(factory)
    except Exception:
        return ""  # the error is reported when the member creates its own machine
    assert takes_snapshots(other)
    try:
        saved = b"".join(chunks_of(machine.snapshot()))
    except Exception as error:
        return f"snapshot() of a fresh machine raises {describe(error)}"
    try:
        other.restore(_two_chunks(saved))
    except Exception as error:
        return f"restore() raises {describe(error)} when given the output of snapshot() in two chunks"
    try:
        again = b"".join(chunks_of(other.snapshot()))
    except Exception as error:
        return f"snapshot() raises {describe(error)} after restore()"
    if again != saved:
        return "after restore(), snapshot() returns different bytes from those restored"
    return ""


def _two_chunks(content: bytes) -> Iterator[bytes]:
    """Yield a snapshot in two chunks, to test that `restore` accepts arbitrary chunk boundaries."""
    middle = len(content) // 2
    for half in (content[:middle], content[middle:]):
        if half:
            yield half
