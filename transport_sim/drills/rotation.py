"""Runs the drills of a seed. Any 40 consecutive seeds have each of them."""

from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.failures import as_violation, without_user

from .bursts.rotation import run_bursts
from .loads.rotation import drill_of, run_drill
from .unwrapped.stories import play_story

PREFIX = "a drill failed, which is not traced: "


def run_drills(seed: int, seconds: float) -> None:
    """Raise `InvariantError` if a drill fails. They depend only on these arguments, so there is nothing to shrink."""
    try:
        run_bursts(seed, seconds)
        play_story(seed)
        if drill := drill_of(seed, seconds):
            run_drill(drill, seed)
    except Exception as error:
        broken = without_user(as_violation(error, "it"))
        raise InvariantError(broken.invariant, PREFIX + broken.message, broken.place) from error
