"""Worlds: the global states of an explored cluster, and the steps between them.

A world is a tuple with the numbers of its parts (see `space.py`): the members in order, the history, and the messages
in the network, sorted by number, including duplicates.
"""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from quorate.transport_sim.world.checker_state import InvariantError

from .bounds import COUNTED
from .canonical import Log
from .member import Member
from .space import COMMANDS, UNCOUNTED, Space, Transition
from .turn import COMMAND

type World = tuple[int, ...]

# An action is a 16-bit number: either one of these constants plus the message's position in the network, or the
# member's position times 128 plus the input.
DELIVER = 1 << 14
DUPLICATE = 2 << 14
LOSE = 3 << 14
INPUTS = 128

_DROPS = COUNTED.index("drops")
_DUPLICATES = COUNTED.index("duplicates")


@dataclass(frozen=True)
class Broken:
    """A possible step that violates an invariant."""

    action: int
    error: InvariantError


class Worlds:
    """Computes the successors of each global cluster state, or *world*."""

    def __init__(self, space: Space) -> None:
        self.space = space
        self._nodes = space.bounds.nodes
        self._compared: set[tuple[int, ...]] = set()  # combinations of logs that were already compared

    def digest(self, world: World) -> int:
        """Return a cluster state's digest, which does not depend on the names of its members."""
        return self.space.symmetry.least(self._hashes(world))

    def _hashes(self, world: World) -> int:
        hashes = self.space.hashes
        return sum([hashes[part] for part in world])

    def next_of(self, world: World) -> tuple[list[tuple[int, int, World]], list[Broken]]:
        """Return a cluster state's successors, each as (action, digest, state), and any violations.

        Steps that change nothing are omitted: delivering a message that has no effect only leads to a state with fewer
        possible steps.
        """
        space, nodes = self.space, self._nodes
        members, history = world[:nodes], world[nodes]
        hashes = self._hashes(world)
        least = space.symmetry.least
        found: list[tuple[int, int, World]] = []
        broken: list[Broken] = []
        for action, position, code, past, change, rest in self._moves(world):
            number = members[position]
            transition = space.members[number].transitions.get(code) or space.transition(number, code)
            if not transition.changes_world:
                continue
            after = (*members[:position], transition.member, *members[position + 1 :])
            total = hashes + transition.change + change
            if transition.compare or transition.broken is not None:
                try:
                    past, noted = self._note(after, past, number, code, transition)
                except InvariantError as error:
                    broken.append(Broken(action, error))
                    continue
                total += noted
            net = tuple(sorted(rest + transition.sent)) if transition.sent else rest
            found.append((action, least(total), (*after, past, *net)))
        lose = space.counted(history)[_DROPS]
        if lose is not None:
            net = world[nodes + 1 :]
            for index, message in enumerate(net):
                if index == 0 or net[index - 1] != message:
                    total = hashes + lose[1] + space.symmetry.difference(0, space.hashes[message])
                    after = (*members, lose[0], *net[:index], *net[index + 1 :])
                    found.append((LOSE + index, least(total), after))
        return found, broken

    def _moves(self, world: World) -> list[tuple[int, int, int, int, int, World]]:
        """Return every possible input of a member.

        Each is a tuple of the action, the member's position, the input, the resulting history, an additional change in
        the symmetry hash, and the messages that remain in the network.
        """
        space, nodes = self.space, self._nodes
        history, net = world[nodes], world[nodes + 1 :]
        counted = space.counted(history)
        moves: list[tuple[int, int, int, int, int, World]] = []
        for position in range(nodes):
            for code, what in space.members[world[position]].inputs:
                if what == UNCOUNTED:
                    moves.append((position * INPUTS + code, position, code, history, 0, net))
                    continue
                more = counted[what]
                if more is not None:
                    if code == COMMAND:
                        code += space.histories[history].history.spent[COMMANDS]
                    moves.append((position * INPUTS + code, position, code, *more, net))
        duplicate = counted[_DUPLICATES]
        last = 0
        for index, message in enumerate(net):
            position = space.messages[message][0]
            if message != last and space.members[world[position]].is_up:
                rest = net[:index] + net[index + 1 :]
                moves.append((DELIVER + index, position, message, history, 0, rest))
                if duplicate is not None:
                    change = duplicate[1] + space.hashes[message]
                    moves.append((DUPLICATE + index, position, message, duplicate[0], change, net))
            last = message
        return moves

    def _note(self, after: World, past: int, number: int, code: int, transition: Transition) -> tuple[int, int]:
        """Record elections and commits, and perform the checks that compare members.

        Returns: The history after the step, and the change in the symmetry hash.
        """
        space = self.space
        if transition.broken is not None:
            raise transition.broken
        noted = 0
        parts = [space.members[one] for one in after]
        if transition.turn is not None:
            past, noted = space.noted(past, number, code, transition.turn)
            committed = transition.turn.committed
            if committed is not None:
                check_commit(committed[0], [part.member for part in parts])
        history = space.histories[past]
        key = (history.committed, *[log for part in parts for log in part.logs])
        if key not in self._compared:
            members = [part.member for part in parts]
            check_logs(members)
            check_disks(history.history.committed, members)
            self._compared.add(key)
        return past, noted


# Checks that need to compare members: log matching (S3) and durability (S8).


def check_logs(members: Sequence[Member]) -> None:
    """Check log matching: logs that share an entry's index and term are identical up to that entry (S3)."""
    logs = [(member.id, log) for member in members for log in (member.log, member.stored)]
    for position, (id, log) in enumerate(logs):
        for other_id, other in logs[:position]:
            index = min(len(log), len(other))
            while index and log[index - 1][0] != other[index - 1][0]:
                index -= 1
            if log[:index] != other[:index]:
                raise InvariantError(
                    "S3", f"the logs of {other_id} and {id} have the same term at entry {index}, but differ before it"
                )


def check_commit(committed: Log, members: Sequence[Member]) -> None:
    """Check that a new commit is durable on a majority (S8)."""
    holders = [member.id for member in members if member.stored[: len(committed)] == committed]
    if 2 * len(holders) <= len(members):
        raise InvariantError("S8", f"committed entry {len(committed)} is durable only on {holders}, not a quorum")


def check_disks(committed: Log, members: Sequence[Member]) -> None:
    """Check that no member whose disk lacks a committed entry can be elected (S8).

    This includes members that are down, because they may restart.
    """
    ends = [(member.stored[-1][0] if member.stored else 0, len(member.stored)) for member in members]
    for member, end in zip(members, ends, strict=True):
        grants = [other for other in ends if other <= end]
        if member.stored[: len(committed)] != committed and 2 * len(grants) > len(members):
            raise InvariantError("S8", f"{member.id} could be elected without the committed entry {len(committed)}")
