"""A closed-loop load generator for a local cluster."""

from __future__ import annotations

from collections.abc import Callable, Iterator

import gevent

from quorate import LocalCluster, OutcomeUnknown, RaftError

TIMEOUT_S = 60.0  # timeout of a command; only a broken cluster takes this long


def feed(cluster: LocalCluster, commands: Iterator[bytes], in_flight: int, answered: Callable[[], None]) -> int:
    """Propose `commands` from `in_flight` greenlets, each of which waits for a reply before taking the next.

    Call this from the cluster's own thread. `answered` is called after each reply, between the nodes' batches.

    Returns:
        The number of commands with an unknown outcome, typically after a leader change.

    Raises:
        RaftError: the cluster rejected a command; the remaining ones were not proposed.
    """
    unknown = 0
    refusals: list[RaftError] = []

    def propose() -> None:
        nonlocal unknown
        for command in commands:
            try:
                cluster.propose(command, TIMEOUT_S, session=False)
            except OutcomeUnknown:
                unknown += 1
            except RaftError as error:
                refusals.append(error)
            if refusals:
                return
            answered()

    proposers = [gevent.spawn(propose) for _ in range(in_flight)]
    try:
        gevent.joinall(proposers, raise_error=True)
    finally:
        gevent.killall(proposers)
    if refusals:
        raise refusals[0]
    return unknown
