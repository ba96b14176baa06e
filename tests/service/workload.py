"""What a workload is. Each stands alone, and a run may have any number of them."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from quorate.raft.changes import Change
from quorate.transport_sim.faults.blows import Action
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.rng import RandomSource

from .environment import Environment, Plan
from .worker import Site, Worker


class Step(NamedTuple):
    """A fault or an operation that the step loop may pick. It may let time pass.

    Attributes:
        kind: the kind of fault, one of `faults.KINDS`. A run without that kind leaves the step out.
        take: the function. Its name is that of the decision, see `DecisionLog`.
    """

    kind: str
    take: Callable[[], object]


class Workload:
    """Programs for the workers, steps for the step loop, and the checks of both. Subclasses override what they need.

    A step draws from `service.step_rng`, and a program from `worker.rng`, so that leaving out one step changes no other
    step's draws. A program that asks `rng.acts` before each request lets shrinking leave that request out too.
    A fault outside a step must be of a kind in `Plan.kinds`.

    The methods are listed in the order in which a run first calls them.

    Attributes:
        has_harsh_steps: whether its steps rule out a gentle run, see `Plan`.
    """

    has_harsh_steps = False

    @classmethod
    def prepare(cls, plan: Plan, rng: RandomSource) -> None:
        """Adjust the plan, before the service exists."""

    def __init__(self, service: Environment) -> None:
        self.service = service  # the whole `Service`

    def start(self) -> None:
        """Do what precedes the first step. Time may pass."""

    def begin(self, worker: Worker) -> None:
        """Add tasks or jobs to a worker whose `start` has returned."""

    def after_batch(self, site: Site) -> None:
        """Look at a node, before its workers do."""

    def before_change(self, host: Host, changes: Sequence[Change]) -> None:
        """Look at a change of the membership that a member asks its node for."""

    def steps(self) -> Sequence[Step]:
        """Return the steps that may come next. One that is listed twice is twice as likely."""
        return ()

    def before_step(self) -> None:
        """Put work in flight."""

    def faults(self) -> Mapping[str, Action]:
        """Return what may strike at any moment from a step until the service next settles; see `Pairing.arm`."""
        return {}

    def excuses(self, worker: Worker, error: BaseException) -> bool:
        """Whether a worker's member is right to fail with this error. Unless a workload says so, it is a violation."""
        return False

    def why_unsettled(self) -> object:
        """Return what has yet to recover from the steps so far, if anything; see `Service.settle`."""

    def finish(self) -> None:
        """Do what follows the last step, while the programs still work. Time may pass."""

    def why_not_done(self) -> object:
        """Return what has yet to happen now that the programs begin nothing new, if anything."""

    def check(self) -> None:
        """Check the final state."""

    def epilogue(self) -> None:
        """Do what the cluster need not survive."""
