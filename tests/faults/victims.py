"""Chooses the targets of faults, and reports a fault that could not be injected."""

from contextlib import contextmanager

WITHIN_S = 30.0  # what needs a majority waits so long for one: other faults may be in the way


class NotDone(Exception):
    """A fault did not come about."""


def leader_or_any(cluster, chance):
    """The leader rather than others."""
    draw, other = chance.random(), chance.choice(sorted(cluster.counted))
    return (cluster.leader() if draw < 0.6 else None) or cluster.members[other]


@contextmanager
def taken(members):
    """Those of some members that run and that nobody else stops or starts meanwhile."""
    free = [member for member in members if member.busy.acquire(blocking=False)]
    try:
        running = [member for member in free if member.shall_run]
        if not running:
            raise NotDone("others are at work on them")
        yield running
    finally:
        for member in free:
            member.busy.release()


def names(members):
    return ", ".join(member.id for member in members)
