"""Compares a machine across processes that differ only in their hash seeds.

A run is first compared with one other process. If the two differ, fresh processes are started to find out why. If the
fresh processes differ from each other, the hash seed is the cause. If they all agree, the machine depends on state that
only this process has, such as a name that a test has patched.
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
    """The first step after which a state machine's output differs between two hash seeds.

    Attributes:
        step: the number of the step in the journal.
        is_state: True if the snapshots differ, False if the command results differ.
        outputs: the two results or snapshots, or the text of an exception.
    """

    step: int
    is_state: bool
    hash_seeds: tuple[int, int]
    outputs: tuple[bytes, bytes]


class Comparison:
    """Compares a state machine's outputs under different hash seeds.

    `make` creates the machine. `problem` says why it cannot be compared, or is empty.
    """

    def __init__(self, make: Callable[[], Any]) -> None:
        from .by_value import dumps  # only runs with a user's machine need cloudpickle

        self.problem = ""
        self._name = f"{getattr(make, '__module__', '')}.{getattr(make, '__qualname__', '')}"
        self._machine = b""
        try:
            self._machine = dumps(make)
        except Exception as error:  # pickling a user's objects can raise anything
            self.problem = (
                f"the machine cannot be sent to a second process ({type(error).__name__}: {error}); define it in "
                "an importable module, or pass second_process=False"
            )
            return
        self.problem = _skipped.get(self._machine, "")
        if not self.problem:
            with self._recording_problems():
                PROCESSES.current(self._name).prepare(self._machine)

    def difference(self, journal: Journal, states: Mapping[int, bytes]) -> Difference | None:
        """Replay a run, and return the first difference between two hash seeds, or None.

        Args:
            journal: the steps of the run.
            states: digests of the snapshots taken during the run, by the machine's position.
        """
        if self.problem:
            return None
        with self._recording_problems():
            probes = journal.probes(states)
            expected = journal.digests(probes)
            process = PROCESSES.current(self._name)
            if process.digests(self._machine, journal.steps, list(probes)) != expected:
                PROCESSES.close()  # its environment may be out of date
                with closing(SecondProcess(process.hash_seed)) as fresh:
                    return self._explained(fresh, expected, journal, list(probes))
        return None

    def _explained(
        self, one: SecondProcess, expected: list[bytes], journal: Journal, probes: list[int]
    ) -> Difference | None:
        """Find a hash seed whose outputs differ from process `one`'s; return None if `one`'s are as expected."""
        found = one.digests(self._machine, journal.steps, probes)
        if found == expected:
            return None
        for hash_seed in HASH_SEEDS:
            with closing(SecondProcess(hash_seed)) as other:
                theirs = other.digests(self._machine, journal.steps, probes)
                if theirs != found:
                    return self._first(one, other, journal, probes, _first_mismatch(found, theirs))
        self.problem = _skipped[self._machine] = (
            "the machine behaves differently in a second process under every hash seed, so it depends on state that "
            "only this process has, such as a name that a test has patched; pass second_process=False"
        )
        return None

    def _first(
        self, one: SecondProcess, other: SecondProcess, journal: Journal, probes: list[int], mismatch: int
    ) -> Difference:
        """Find the first step after which two processes differ, given the index of the first differing output."""
        step, is_state = origins(journal.steps, probes)[mismatch]
        steps = journal.steps[: step + 1]
        if is_state:
            before = max([probe for probe in probes if probe < step], default=-1)
            probes = list(range(before + 1, step + 1))
            mismatch = _first_mismatch(*[process.digests(self._machine, steps, probes) for process in (one, other)])
            step, is_state = origins(steps, probes)[mismatch]
        outputs = [process.output(self._machine, steps, probes, mismatch) for process in (one, other)]
        return Difference(step, is_state, (one.hash_seed, other.hash_seed), (outputs[0], outputs[1]))

    @contextmanager
    def _recording_problems(self) -> Iterator[None]:
        try:
            yield
        except ReplayFailed as failure:
            self.problem = str(failure)
            PROCESSES.close()
        except BaseException:  # such as an interrupt: the process may be left in the middle of a message
            PROCESSES.close()
            raise


def _first_mismatch(one: Sequence[bytes], other: Sequence[bytes]) -> int:
    """Return the index of the first differing digest, or the last index if the difference did not recur."""
    pairs = enumerate(zip_longest(one, other))
    return next((number for number, (mine, theirs) in pairs if mine != theirs), len(one) - 1)


_skipped: dict[bytes, str] = {}  # machines that are no longer compared, with the reason
