"""Errors raised by work queues."""

from __future__ import annotations

from quorate.raft.errors import NoEffect


class QueueFull(NoEffect):
    """The queue holds as many jobs as its limit allows; nothing was added."""

    def __init__(self, name: str, limit: int) -> None:
        super().__init__(
            f"the queue {name!r} has reached its limit of {limit} jobs, including dead letters; wait for the workers, "
            "discard dead letters, or raise the limit"
        )


class QueueEmpty(NoEffect):
    """No job became ready within the timeout; nothing was taken."""

    def __init__(self, name: str) -> None:
        super().__init__(f"the queue {name!r} had no job ready in time; try again, or wait without a timeout")


class JobLost(NoEffect):
    """Its worker no longer held the job at its end, so the job was not marked done and may run again."""

    def __init__(self, name: str, id: str) -> None:
        super().__init__(
            f"job {id} of the queue {name!r} was not marked done: its lease ended because the cluster did not respond "
            "or this process stalled or stopped; if this happens often, raise the queue's ttl or grace"
        )
