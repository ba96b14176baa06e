"""What all drills of service runs share."""

from contextlib import contextmanager

from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.failures import as_violation, without_user

PREFIX = "in the drill "


@contextmanager
def in_drill(name):
    """Name the innermost drill in any failure of a block, to distinguish it from those that random steps find."""
    try:
        yield
    except Exception as error:
        broken = without_user(as_violation(error))
        if broken.message.startswith(PREFIX):
            raise
        named = InvariantError(broken.invariant, f"{PREFIX}{name}, {broken.message}", broken.place)
        named.node = broken.node
        raise named from error


def happens_within(service, seconds, condition):
    """Run up to the event after which a condition holds, but for at most this long. Return whether it holds."""
    scheduler = service.scheduler
    return condition() or scheduler.run_until(scheduler.now_us + int(seconds * 1e6), condition)
