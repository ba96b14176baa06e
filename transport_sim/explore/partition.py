"""One process's partition of an exploration: visits each world whose digest is assigned to the partition, once.

The search is breadth-first: a level holds the worlds with the same shortest distance from the start. So the path to the
first violation is a shortest one.
"""

from __future__ import annotations

import json
import sys
from array import array
from collections.abc import Iterator, Mapping
from typing import Any

from .history import History
from .space import Space
from .world import World, Worlds

NOWHERE = (1 << 32) - 1  # the parent of initial worlds
_CACHE = 1 << 18  # size of the cache of digests recently sent to other partitions; it avoids most duplicate sends

_MIN_SLOTS = 1 << 12  # of `Visited`

_LENGTH_BYTES = 4


class Partition:
    """One process's partition, or *share*, of the cluster states (*worlds*) in a parallel search.

    Worlds are stored one after another in integer arrays, each prefixed with its length. For visited worlds, only the
    digests are kept; their paths form a tree with two small numbers per world.

    Args:
        space: this process's table of the member states, messages and histories that make up worlds.
        index: the number of this share, starting with 0.
        shares: number of shares.

    Attributes:
        transitions: number of steps taken between worlds.
    """

    def __init__(self, space: Space, index: int, shares: int) -> None:
        self._space = space
        self._worlds = Worlds(space)
        self._index = index
        self._shares = shares
        self._visited = Visited()
        self._parents = array("I")  # each world's parent, encoded as parent number * shares + parent's share
        self._actions = array("H")  # the action that led to each world
        self._level = array("Q")  # worlds of this level that are still in the queue
        self._next = 0  # the number of the first queued world
        self._found = array("Q")  # worlds of the next level
        self._waiting = array("Q")  # unchecked worlds, found after the limit was reached
        self._sent = array("Q", bytes(8 * _CACHE))
        self._outboxes = [array("Q") for _ in range(shares)]
        self._broken: list[dict[str, Any]] = []
        self._published = [0, 0]  # how many transitions and histories the other partitions already know
        self.transitions = 0

    def begin(self) -> None:
        """Visit the initial cluster states that belong to this partition."""
        for position, world in enumerate(self._space.first_worlds()):
            digest = self._worlds.digest(world) or 1
            if self._owner(digest) == self._index and self._visited.add(digest):
                self._keep(world, NOWHERE, position)
        self._advance()

    def _owner(self, digest: int) -> int:
        return (digest >> 48) % self._shares

    def _keep(self, world: World, parent: int, action: int) -> None:
        self._parents.append(parent)
        self._actions.append(action)
        self._found.append(len(world))
        self._found.extend(world)

    def _advance(self) -> None:
        """Advance the breadth-first search to the next depth."""
        self._level, self._found = self._found, array("Q")

    # Rounds

    def round(self, request: bytes) -> bytes:
        """Run one search round: accept states found by other partitions, and expand some at the current depth.

        The request contains the number of worlds to expand (`count`), the number of worlds that may be visited
        (`quota`; the rest are deferred), and whether the level is complete (`advance`). It also contains the
        transitions computed by other processes, and the worlds that they found for this share. The reply contains the
        progress, and the corresponding transitions and worlds for the other partitions.
        """
        header, arrays = unpacked(request)
        self._learn(arrays["worked_out"], header["remembered"])
        if header["advance"]:
            self._advance()
        quota = header["quota"]
        given, self._waiting = self._waiting, array("Q")
        given.extend(arrays["worlds"])
        quota = self._take(given, quota)
        self._expand(header["count"], quota)
        outboxes, self._outboxes = self._outboxes, [array("Q") for _ in range(self._shares)]
        broken, self._broken = self._broken, []
        worked_out, remembered = self._unpublished()
        reply = {
            "states": len(self._visited),
            "transitions": self.transitions,
            "frontier": len(self._parents) - self._next,
            "level": len(self._level),
            "waiting": len(self._waiting),
            "elections": self._space.elections,
            "committed": self._space.committed,
            "broken": broken,
            "remembered": remembered,
        }
        named = {f"to_{share}": outbox for share, outbox in enumerate(outboxes)}
        return packed(reply, worked_out=worked_out, **named)

    def _learn(self, worked_out: array[int], remembered: list[Any]) -> None:
        space = self._space
        for position in range(0, len(worked_out), 2):
            space.transition(worked_out[position], worked_out[position + 1])
        for history in remembered:
            space.add_history(History.of_object(history))
        self._published = [len(space.computed), len(space.remembered)]

    def _unpublished(self) -> tuple[array[int], list[Any]]:
        """Return the transitions and histories that have not yet been sent to the other partitions."""
        space = self._space
        pairs = space.computed[self._published[0] :]
        histories = space.remembered[self._published[1] :]
        self._published = [len(space.computed), len(space.remembered)]
        worked_out = array("Q", [number for pair in pairs for number in pair])
        return worked_out, [space.histories[number].history.as_object() for number in histories]

    def _take(self, given: array[int], quota: int) -> int:
        """Visit the given cluster states; return how many more may be visited in this round."""
        at = 0
        while at < len(given):
            digest, parent, action, length = given[at : at + 4]
            end = at + 4 + length
            if quota == 0:
                self._waiting.extend(given[at:])
                return 0
            if self._visited.add(digest):
                quota -= 1
                self._keep(tuple(given[at + 4 : end]), parent, action)
            at = end
        return quota

    def _expand(self, count: int, quota: int) -> None:
        """Generate the successors of some cluster states at the current depth."""
        level, at = self._level, 0
        index, shares, visited, sent = self._index, self._shares, self._visited, self._sent
        while count and at < len(level) and not (quota == 0 and self._waiting):
            end = at + 1 + level[at]
            world = tuple(level[at + 1 : end])
            at = end
            count -= 1
            parent = self._next * shares + index
            self._next += 1
            steps, broken = self._worlds.next_of(world)
            self.transitions += len(steps) + len(broken)
            for one in broken:
                error = one.error
                self._broken.append(
                    {"from": parent, "action": one.action, "promise": error.invariant, "message": error.message}
                )
            for action, digest, after in steps:
                digest = digest or 1
                owner = (digest >> 48) % shares
                if owner != index:
                    if sent[digest & (_CACHE - 1)] != digest:
                        sent[digest & (_CACHE - 1)] = digest
                        self._outboxes[owner].extend((digest, parent, action, len(after), *after))
                elif quota == 0:
                    if digest not in visited:
                        self._waiting.extend((digest, parent, action, len(after), *after))
                elif visited.add(digest):
                    quota -= 1
                    self._keep(after, parent, action)
        del level[:at]

    # Paths and checkpoints

    def came_from(self, record: int) -> tuple[int, int]:
        """Return a visited state's predecessor, and the action that led from the predecessor to the state."""
        return self._parents[record], self._actions[record]

    def saved(self) -> bytes:
        """Serialize this partition for a checkpoint. No states may be in flight between partitions."""
        worked_out = array("Q", [number for pair in self._space.computed for number in pair])
        remembered = [self._space.histories[number].history.as_object() for number in self._space.remembered]
        return packed(
            {"transitions": self.transitions, "next": self._next, "remembered": remembered},
            worked_out=worked_out,
            visited=array("Q", self._visited),
            parents=self._parents,
            actions=self._actions,
            level=self._level,
            found=self._found,
            waiting=self._waiting,
        )

    def load(self, data: bytes) -> bool:
        """Restore a partition from a checkpoint; return False if the core now computes different transitions."""
        header, arrays = unpacked(data)
        self._space.first_worlds()
        try:
            self._learn(arrays["worked_out"], header["remembered"])
        except KeyError:
            return False
        self.transitions, self._next = header["transitions"], header["next"]
        for digest in arrays["visited"]:
            self._visited.add(digest)
        self._parents, self._actions = arrays["parents"], arrays["actions"]
        self._level, self._found, self._waiting = arrays["level"], arrays["found"], arrays["waiting"]
        return self._knows(self._level) and self._knows(self._found)

    def _knows(self, worlds: array[int]) -> bool:
        hashes, at = self._space.hashes, 0
        while at < len(worlds):
            end = at + 1 + worlds[at]
            if any(part not in hashes for part in worlds[at + 1 : end]):
                return False
            at = end
        return True


class Visited:
    """A set of 64-bit numbers that needs 12 to 25 bytes per number: a hash table with open addressing.

    The lower bits of the numbers must be evenly distributed, as in digests. The set cannot contain 0.
    """

    def __init__(self) -> None:
        self._count = 0
        self._slots = array("Q", bytes(8 * _MIN_SLOTS))

    def __len__(self) -> int:
        return self._count

    def __iter__(self) -> Iterator[int]:
        return filter(None, self._slots)

    def __contains__(self, number: int) -> bool:
        return self._slots[self._slot_of(number)] != 0

    def add(self, number: int) -> bool:
        """Add a number; return whether it is new."""
        slot = self._slot_of(number)
        if self._slots[slot]:
            return False
        self._slots[slot] = number
        self._count += 1
        if self._count * 3 > len(self._slots) * 2:
            self._grow()
        return True

    def _slot_of(self, number: int) -> int:
        slots = self._slots
        last = len(slots) - 1
        slot = number & last
        while True:
            there = slots[slot]
            if there == number or not there:
                return slot
            slot = (slot + 1) & last

    def _grow(self) -> None:
        old = self._slots
        self._slots = array("Q", bytes(16 * len(old)))
        for number in old:
            if number:
                self._slots[self._slot_of(number)] = number


# Serializes arrays of numbers with a header, for pipes between processes and for files.


def packed(header: Mapping[str, Any], **arrays: array[int]) -> bytes:
    """Serialize a header, which can be any JSON object, and named arrays."""
    sections = [(name, numbers.typecode, len(numbers)) for name, numbers in arrays.items()]
    head = json.dumps({"header": header, "sections": sections}).encode()
    parts = [len(head).to_bytes(_LENGTH_BYTES, "little"), head]
    for numbers in arrays.values():
        parts.append(_little(numbers).tobytes())
    return b"".join(parts)


def unpacked(data: bytes) -> tuple[dict[str, Any], dict[str, array[int]]]:
    """Return the header and the arrays from the result of `packed`.

    Raises:
        ValueError: the data is invalid.
    """
    view = memoryview(data)
    at = _LENGTH_BYTES + int.from_bytes(view[:_LENGTH_BYTES], "little")
    try:
        head = json.loads(bytes(view[_LENGTH_BYTES:at]))
        header, sections = head["header"], head["sections"]
        arrays = {}
        for name, kind, length in sections:
            numbers = array(kind)
            end = at + length * numbers.itemsize
            if end > len(view):
                raise ValueError("the data is truncated")
            numbers.frombytes(view[at:end])
            arrays[name] = _little(numbers)
            at = end
    except (KeyError, TypeError) as error:
        raise ValueError(f"the header is invalid: {error}") from None
    if at != len(view):
        raise ValueError("the data is longer than its header says")
    return header, arrays


def _little(numbers: array[int]) -> array[int]:
    """Convert numbers to or from little-endian byte order."""
    if sys.byteorder == "little":
        return numbers
    turned = array(numbers.typecode, numbers)
    turned.byteswap()
    return turned
