"""Shapes of network partitions, as sets of cut links: pairs of a sender and a receiver.

Some shapes depend on who leads: a leader in the minority must step down, and a leader in the majority must not.
"""

from __future__ import annotations

from collections.abc import Sequence

from quorate.raft.quorum import majority
from quorate.transport_sim.world.rng import RandomSource

Links = set[tuple[str, str]]
"""Cut links, each in one direction."""

MIN_BRIDGE_MEMBERS = 3
MIN_RING_MEMBERS = 4


def between(*groups: Sequence[str]) -> Links:
    """Return all links between different groups."""
    return {(a, b) for one in groups for other in groups if one is not other for a in one for b in other}


def around(victim: str, ids: Sequence[str]) -> Links:
    """Return all links of one member."""
    return between([victim], [id for id in ids if id != victim])


def kind_of(links: Links, ids: Sequence[str]) -> str:
    """Return the kind of fault that cut links amount to among these members."""
    among = [(a, b) for a, b in links if a in ids and b in ids]
    if any((b, a) not in links for a, b in among):
        return "one-way"
    if all((a, third) in links or (third, b) in links for a, b in among for third in ids):
        return "partition"
    return "ring" if {a for a, _ in among} == set(ids) else "bridge"


def split(rng: RandomSource, ids: Sequence[str], victim: str, leader: str | None) -> Links:
    """Partition two or more members into two groups.

    The split is random, isolates `victim`, or leaves `leader` in a minority or a bare majority.
    """
    shape = rng.between(0, 3)
    one, other = rng.split(ids)
    if shape == 1:
        one, other = [victim], [id for id in ids if id != victim]
    elif shape > 1 and leader is not None:
        others = rng.shuffle([id for id in ids if id != leader])
        smallest_majority = majority(len(ids))
        beside = smallest_majority - 1 if shape == 2 else len(ids) - smallest_majority - 1
        beside = min(max(beside, 0), len(others) - 1)
        one, other = [leader, *others[:beside]], others[beside:]
    return between(one, other)


def one_way(rng: RandomSource, ids: Sequence[str], victim: str) -> Links:
    """Draw links to cut in one direction: the victim's outgoing links, its incoming links, or a few random links."""
    shape = rng.between(0, 2)
    few = {(a, b) for a in ids for b in ids if a != b and rng.happens(0.3)}
    others = [id for id in ids if id != victim]
    if shape == 0:
        return {(victim, other) for other in others}
    return {(other, victim) for other in others} if shape == 1 else few


def bridge(rng: RandomSource, ids: Sequence[str]) -> Links:
    """Draw a partition into two halves that are connected only through one member; needs three members."""
    hub, *others = rng.shuffle(ids)
    return between(others[::2], others[1::2])


def ring(rng: RandomSource, ids: Sequence[str]) -> Links:
    """Draw a ring partition: each member reaches only its two neighbours. Under four members, no link is cut."""
    order = rng.shuffle(ids)
    size = len(order)
    return {
        (order[a], order[b]) for a in range(size) for b in range(size) if a != b and (a - b) % size not in (1, size - 1)
    }
