"""Compares a machine in processes that differ only in their hash seeds.

A run is compared with one other process. If the two differ, further processes tell why: either they differ among
themselves, and then the hash seed is the reason, or all of them differ from this process in the same way. Then the
machine depends on something that only this process has, such as a name that a test has replaced.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from dataclasses import dataclass
from itertools import zip_longest
from typing import Any

from .journal import Journal, origins
from .process import HASH_SEEDS, PROCESSES, ReplayFailed, SecondProcess


@dataclass(frozen=True)
class Difference:
    """The first step after which a machine differs between two hash seeds.

    Attributes:
        step: the number of the step in the journal.
        is_state: whether snapshots differ; otherwise results do.
        hash_seeds: the two hash seeds.
        told: the two results or snapshots, as bytes; for an exception its text.
    """

    step: int
    is_state: bool
    hash_seeds: tuple[int, int]
    told: tuple[bytes, bytes]


class Comparison:
    """The comparison of one run.

    Args:
        make: creates the machine.

    Attributes:
        problem: why the machine cannot be compared; empty if it can.
    """

    def __init__(self, make: Callable[[], Any]) -> None:
        from .by_value import dumps  # only runs with a user's machine need cloudpickle

        self.problem = ""
        self._name = f"{getattr(make, '__module__', '')}.{getattr(make, '__qualname__', '')}"
        self._machine = b""
        try:
            self._machine = dumps(make)
        except Exception as error:  # whatever the objects in it raise
            self.problem = (
                f"the machine cannot be sent to a second process ({type(error).__name__}: {error}); define it in "
                "an importable module, or pass second_process=False"
            )
            return
        self.problem = _excused.get(self._machine, "")
        if not self.problem:
            with self._noting_problems():
                PROCESSES.current(self._name).prepare(self._machine)

    def difference(self, journal: Journal, states: Mapping[int, bytes]) -> Difference | None:
        """Replay a run, and return the first difference between two hash seeds, or None.

        Args:
            journal: the steps of the run.
            states: digests of the snapshots that were taken in it, by the machine's position.
        """
        if self.problem:
            return None
        with self._noting_problems():
            probes = journal.probes(states)
            expected = journal.digests(probes)
            process = PROCESSES.current(self._name)
            if process.digests(self._machine, journal.steps, list(probes)) != expected:
                PROCESSES.close()  # its environment may be out of date
                with closing(SecondProcess(process.hash_seed)) as anew:
                    return self._explained(anew, expected, journal, list(probes))
        return None

    def _explained(
        self, one: SecondProcess, expected: list[bytes], journal: Journal, probes: list[int]
    ) -> Difference | None:
        """Find a second process that differs from this one, if this one differs from what was expected."""
        found = one.digests(self._machine, journal.steps, probes)
        if found == expected:
            return None
        for hash_seed in HASH_SEEDS:
            with closing(SecondProcess(hash_seed)) as other:
                theirs = other.digests(self._machine, journal.steps, probes)
                if theirs != found:
                    return self._first(one, other, journal, probes, _parting(found, theirs))
        self.problem = _excused[self._machine] = (
            "the machine behaves differently in a second process under every hash seed, so it depends on state that "
            "only this process has, such as a name that a test has patched; pass second_process=False"
        )
        return None

    def _first(
        self, one: SecondProcess, other: SecondProcess, journal: Journal, probes: list[int], parting: int
    ) -> Difference:
        """Find the first step after which two processes differ; `parting` is the number of the output that does."""
        step, is_state = origins(journal.steps, probes)[parting]
        steps = journal.steps[: step + 1]
        if is_state:
            before = max([probe for probe in probes if probe < step], default=-1)
            probes = list(range(before + 1, step + 1))
            parting = _parting(*[process.digests(self._machine, steps, probes) for process in (one, other)])
            step, is_state = origins(steps, probes)[parting]
        told = [process.output(self._machine, steps, probes, parting) for process in (one, other)]
        return Difference(step, is_state, (one.hash_seed, other.hash_seed), (told[0], told[1]))

    @contextmanager
    def _noting_problems(self) -> Iterator[None]:
        try:
            yield
        except ReplayFailed as failure:
            self.problem = str(failure)
            PROCESSES.close()
        except BaseException:  # such as an interrupt: an answer may be under way, which nobody must take for another
            PROCESSES.close()
            raise


def _parting(one: Sequence[bytes], other: Sequence[bytes]) -> int:
    """Return the number of the first output that differs; the last one if none does, as after a chance event."""
    pairs = enumerate(zip_longest(one, other))
    return next((number for number, (mine, theirs) in pairs if mine != theirs), len(one) - 1)


_excused: dict[bytes, str] = {}  # by machine, why it is not compared any more
