"""The clusters that every interpreter runs alike, each under the seed that shows most.

A scenario is what a seed makes of a cluster. It is played when it is needed; `digests.txt` keeps what must come of it.
"""

from functools import cache, partial
from pathlib import Path
from typing import NamedTuple

from raft.messages import TimeoutNow
from tests.micropython.committee import Committee
from tests.micropython.people import Client, Director, Liar, Reader
from tests.micropython.surroundings import Surroundings

DIGESTS = Path(__file__).with_name("digests.txt")
PEOPLE = (Client, Reader, Director, Liar)
LEASES = "lease_promise_ms=100 quiescent_timeouts=3"

# By name, those last that can do something about what is still rare. The clocks begin at different
# moments, one just below 2**30.
CLUSTERS = {
    "three": partial(Surroundings, initial_members=["voters a b c"], people=PEOPLE),
    "five": partial(
        Surroundings, initial_members=["voters a b c d e"], people=PEOPLE, now=(1 << 30) - 1000, incarnated=True
    ),
    "leases": partial(
        Surroundings,
        initial_members=["voters a b c", "priorities b=2 c=1"],
        people=PEOPLE,
        settings=LEASES,
        now=1,
        incarnated=True,
    ),
    "witness": partial(
        Surroundings,
        initial_members=["voters a b w", "witnesses w", "priorities b=1"],
        people=PEOPLE,
        settings=LEASES,
        now=7000,
        incarnated=True,
    ),
    # A leader that is removed can hand over to nobody here.
    "joint": partial(
        Surroundings,
        initial_members=["voters a b c", "outgoing b c d", "learners e"],
        people=(Client, Reader, Liar, Committee),
        now=500,
        always_lost=TimeoutNow,
    ),
    # Nobody else wants anything here that keeps a leader from what it has begun.
    "members": partial(
        Surroundings,
        initial_members=["voters a b c"],
        people=(Client, Liar, Committee),
        incarnated=True,
        joiners=("d", "e"),
        loses_disks=True,
        calm_ms=1600,
    ),
}


class Record(NamedTuple):
    """What came of a scenario when it was recorded."""

    seed: int
    digest: str
    effects: int

    @classmethod
    def of(cls, seed, played):
        """Takes what has been played."""
        return cls(seed, str(played.digest), played.effects)


def recorded():
    """Reads the records of all scenarios, by name."""
    rows = [line.split() for line in DIGESTS.read_text(encoding="ascii").splitlines()]
    return {name: Record(int(seed), digest, int(effects)) for name, seed, digest, effects in rows}


def record(records):
    """Writes the records of all scenarios."""
    rows = [f"{name} {seed} {digest} {effects}\n" for name, (seed, digest, effects) in records.items()]
    DIGESTS.write_text("".join(rows), encoding="ascii")


def play(name, seed):
    """Plays a cluster under a seed; what it has done stands in `lines`."""
    played = CLUSTERS[name](seed)
    played.run()
    return played


@cache
def scenario(name):
    """The play of a cluster under the seed that is recorded for it."""
    return play(name, recorded()[name].seed)


def text(name):
    """The scenario as `replay` reads it."""
    return "\n".join(scenario(name).lines) + "\n"
