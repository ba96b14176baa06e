"""The path from an initial world to a violation, in a form that other processes and versions can replay."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from quorate.raft.errors import PortableError
from quorate.transport_sim.world.checker_state import InvariantError

from .space import Space
from .turn import COMMAND, CRASH, DURABLE, MOMENT, START
from .world import DELIVER, DUPLICATE, INPUTS, LOSE, World, Worlds

_ON_MESSAGES = {DELIVER: "deliver", DUPLICATE: "duplicate", LOSE: "lose"}
_INPUTS = ((COMMAND, "propose", "command"), (CRASH, "crash", "kept"), (START, "start", ""), (DURABLE, "durable", ""))


class InvalidPath(PortableError):
    """A recorded sequence of steps cannot be replayed: it is malformed, or the core's behaviour has changed.

    Attributes:
        step: the number of the step, starting with 1; 0 for the initial world.
    """

    def __init__(self, step: int, problem: str) -> None:
        super().__init__(f"step {step} is not possible: {problem}")
        self.step = step
        self.problem = problem


@dataclass(frozen=True)
class Step:
    """One transition on a path through the explored state space.

    Attributes:
        before, after: the cluster states before and after the step; `after` is None if the step causes a violation.
        action: the action, as numbered in `world.py`.
        said: the action as a JSON object.
        position, code: the member's position and the code of its input; `code` is None if the step loses a message.
        message: the message that is delivered, duplicated or lost, or None.
        broken: the violation that the step causes, or None.
    """

    before: World
    after: World | None
    action: int
    said: dict[str, Any]
    position: int
    code: int | None
    message: int | None
    broken: InvariantError | None


class Paths:
    """Replays sequences of actions through an explored state space (`Space`)."""

    def __init__(self, space: Space) -> None:
        self.space = space
        self._worlds = Worlds(space)

    def steps(self, path: Sequence[int]) -> Iterator[Step]:
        """Yield the steps of a path found by the search, given as its initial state's number and its actions."""
        world = self.space.first_worlds()[path[0]]
        for action in path[1:]:
            step = self._step(world, action)
            yield step
            if step.after is None:
                return
            world = step.after

    def follow(self, path: Sequence[Any]) -> Iterator[Step]:
        """Replay a path given in JSON form, yielding its steps up to the first violation.

        Raises:
            InvalidPath: a step is not possible.
        """
        world = self.beginning(path)
        for number, said in enumerate(path[1:], 1):
            for step in self._all_steps(world):
                if step.said == said:
                    break
            else:
                raise InvalidPath(number, f"there is no step {said!r} from the current state")
            yield step
            if step.after is None:
                return
            world = step.after

    def beginning(self, path: Sequence[Any]) -> World:
        """Return the initial cluster state of a path given in JSON form.

        Raises:
            InvalidPath: there is no such world.
        """
        first = path[0] if path else None
        number = first.get("past") if isinstance(first, Mapping) else None
        worlds = self.space.first_worlds()
        if type(number) is not int or not 0 <= number < len(worlds):
            raise InvalidPath(0, f"{first!r} is not one of the {len(worlds)} initial states")
        return worlds[number]

    def to_json(self, path: Sequence[int]) -> list[dict[str, Any]]:
        """Return a path in JSON form."""
        return [{"past": path[0]}, *[step.said for step in self.steps(path)]]

    def _all_steps(self, world: World) -> Iterator[Step]:
        found, broken = self._worlds.next_of(world)
        for action in sorted([one[0] for one in found] + [one.action for one in broken]):
            yield self._step(world, action)

    def _step(self, world: World, action: int) -> Step:
        found, broken = self._worlds.next_of(world)
        after = [one[2] for one in found if one[0] == action]
        errors = [one.error for one in broken if one.action == action]
        space, nodes = self.space, self.space.bounds.nodes
        message: int | None = None
        code: int | None
        if action < DELIVER:
            position, code = divmod(action, INPUTS)
            said = _input_as_json(space.ids[position], code)
        else:
            message = world[nodes + 1 :][action % DELIVER]
            position, content = space.messages[message]
            code = None if action >= LOSE else message
            said = {
                "do": _ON_MESSAGES[action - action % DELIVER],
                "node": space.ids[position],
                "from": content.sender,
                "message": type(content).__name__,
                "number": f"{message:016x}",
            }
        return Step(world, after[0] if after else None, action, said, position, code, message, *errors or (None,))


def _input_as_json(id: str, code: int) -> dict[str, Any]:
    for smallest, name, argument in _INPUTS:
        if code >= smallest:
            return {"do": name, "node": id, argument: code - smallest} if argument else {"do": name, "node": id}
    return {"do": "wait", "node": id, "moment": code - MOMENT}
