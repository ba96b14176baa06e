"""What a deliberate bug is."""

from __future__ import annotations

from dataclasses import dataclass

BURSTS = "tests/transport_sim/drills/bursts/test_bursts.py"
STORIES = "tests/transport_sim/drills/unwrapped/test_stories.py"


@dataclass(frozen=True)
class Mutation:
    """A deliberate bug.

    Attributes:
        name: what the bug is.
        edits: (file, what stands there, what the bug puts in its place).
        test: the file whose tests must find it, or "" when the simulator must, by itself.
        symptom: words that the simulator's message must have, if one check in particular must find it.
    """

    name: str
    edits: tuple[tuple[str, str, str], ...]
    test: str = ""
    symptom: str = ""


def in_core(name: str, file: str, before: str, after: str, test: str = "") -> Mutation:
    return Mutation(name, ((f"raft/{file}.py", before, after),), test)


def in_actors(name: str, file: str, before: str, after: str) -> Mutation:
    return Mutation(name, ((f"actors/{file}.py", before, after),))


def in_package(folder: str, name: str, file: str, before: str, after: str, test: str) -> Mutation:
    return Mutation(f"{folder.rpartition('/')[2]}: {name}", ((f"{folder}/{file}.py", before, after),), test)
