"""The fault schedule, determined by the seed alone.

Acts run in sequence. The first ones inject every kind of fault once, some in isolation; later ones inject two kinds a
moment apart. Some acts last long enough for a write stall to be detected.
"""

import random
from typing import NamedTuple

from tests.faults.cluster import UNTIL_JUDGED
from tests.faults.kinds import ALONE, KINDS, LASTING

LASTS_S = (2.5, 5.0)
PAUSE_S = (0.3, 1.5)  # between two acts
LONG = 0.25  # of the later acts
FIRST_ACTS = 1 + len(ALONE) + (len(KINDS) - len(ALONE) + 1) // 2  # after them every kind has come


class Step(NamedTuple):
    """One fault.

    Attributes:
        kind: which, a key of `KINDS`.
        after_s: how long after the beginning of its act it begins.
        lasts_s: how long it lasts, if its kind has a choice; or `UNTIL_JUDGED`.
        seed: of what it draws.
    """

    kind: str
    after_s: float
    lasts_s: float
    seed: int


class Act(NamedTuple):
    """Faults that are under way together, and the pause after them."""

    steps: tuple
    pause_s: float


def schedule(seed):
    """The acts of a seed, without end."""
    chance = random.Random(seed)
    quick = [kind for kind in KINDS if kind not in ALONE]
    chance.shuffle(quick)
    first = [(kind,) for kind in ALONE] + list(zip(quick[::2], quick[1::2], strict=False))
    first += [(quick[-1],)] if len(quick) % 2 else []
    chance.shuffle(first)
    yield _act([chance.choice(LASTING)], chance, is_long=True)
    yield from (_act(kinds, chance) for kinds in first)
    while True:
        yield _act(chance.sample([*KINDS], 2), chance, chance.random() < LONG)


def _act(kinds, chance, is_long=False):
    steps = tuple(
        Step(
            kind,
            chance.uniform(0, 2) if later else 0.0,
            UNTIL_JUDGED if is_long else chance.uniform(*LASTS_S),
            chance.getrandbits(32),
        )
        for later, kind in enumerate(kinds)
    )
    return Act(steps, chance.uniform(*PAUSE_S))
