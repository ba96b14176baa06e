"""The result of a simulated run."""

from __future__ import annotations

import warnings
from collections import Counter
from dataclasses import dataclass, field, fields

from quorate.raft.errors import FatalError


@dataclass(kw_only=True)
class Counters:
    """The counters of a run, or their sums over a series of runs.

    Attributes:
        events: events that the scheduler executed.
        elections: leaders elected.
        commits: the highest committed index.
        session_retries: commands that a client resent in its session after an unknown outcome.
        snapshots_installed: snapshots installed from a leader.
        membership_changes: completed membership changes.
        transfers: successful leadership transfers.
        reads: reads answered with a result.
        lease_reads: the subset of `reads` served under a lease.
        witness_degraded: how often a leader entered degraded mode, in which a witness gets the whole log.
        operations: client operations in the history that is checked for linearizability.
        undecided_keys: keys whose history has too many possible orders to decide.
    """

    events: int = 0
    elections: int = 0
    commits: int = 0
    session_retries: int = 0
    snapshots_installed: int = 0
    membership_changes: int = 0
    transfers: int = 0
    reads: int = 0
    lease_reads: int = 0
    witness_degraded: int = 0
    operations: int = 0
    undecided_keys: int = 0


COUNTED = tuple(counter.name for counter in fields(Counters))
"""The names of the counters."""


@dataclass(frozen=True)
class Violation:
    """A violation of the contract, or of a user's condition.

    Attributes:
        seed: the seed of the run.
        invariant: the id of the promise in the contract, such as "C1". If a user's own code is at fault, it is
            "machine", "client", "invariant" or "at_end".
        message: what was observed, and when.
        node: the node on which it was observed, or None.
        place: for an error in the code, its type and where it was raised.
        cause: the underlying exception in the user's code, or None.
    """

    seed: int
    invariant: str
    message: str
    node: str | None = None
    place: str | None = None
    cause: BaseException | None = field(default=None, compare=False, repr=False)


class SimulationFailed(FatalError, AssertionError):
    """A run found a violation. The message names it, and says how to replay the run.

    Attributes:
        result: the result of the run.
    """

    def __init__(self, result: Result) -> None:
        violation = result.violation
        assert violation is not None
        super().__init__(
            f"seed {violation.seed} breaks {violation.invariant!r}: {violation.message}\n  replay: {result.replay}"
        )
        self.result = result


class NotVaried(UserWarning):
    """The hash seed check was skipped: the run's commands could not be replayed in a second process."""


@dataclass
class Result(Counters):
    """The result of a run, with its counters.

    Attributes:
        model: the model of the history, one of `histories.MODELS`; empty if there is no history.
        faults: number of injected faults, by kind.
        situations: how often the run reached each rare situation, see `checks/situations.py`.
        pairs: how often, at least, a state met a kind of fault, or a second state began during it, on the same member
            or its counterpart. The keys are pairs of names from `faults/states.py`.
        cost: wall-clock seconds spent in each part of the run. With a user's machine or clients: the machine's "apply",
            "time" (`pass_time` and `due_ms`) and "snapshot", the "comparison" of replicas, "clients", "conditions", and
            the "simulator" itself. Otherwise the parts are the checks, if a `cost.Meter` measures them.
        digest: digest of all events, 32 hexadecimal digits.
        violation: the violation that ended the run, or None.
        lost: the committed entries that were lost because of the run's sync policy (contract D6). Such a loss stops the
            clients, but is not a violation. None if nothing was lost.
        unchecked: why the machine could not be replayed with another hash seed; empty if there was no such problem.
        replay: the command or the Python expression that repeats the run.
    """

    seed: int
    model: str = ""
    faults: Counter[str] = field(default_factory=Counter)
    situations: Counter[str] = field(default_factory=Counter)
    cost: dict[str, float] = field(default_factory=dict, compare=False)
    digest: str = ""
    violation: Violation | None = None
    lost: str | None = None
    unchecked: str = ""
    replay: str = ""
    pairs: Counter[tuple[str, str]] = field(default_factory=Counter, repr=False)

    def check(self) -> Result:
        """Return this result if the run found no violation. Warn if the machine could not be checked completely.

        Raises:
            SimulationFailed: the run found a violation; the cause is the exception in the user's code, if any.
        """
        if self.violation is not None:
            raise SimulationFailed(self) from self.violation.cause
        if self.unchecked:
            warnings.warn(f"the order of sets was not varied: {self.unchecked}", NotVaried, stacklevel=2)
        return self
