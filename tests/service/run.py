"""A random run of a service, which is traced, reported and shrunk like a run of a bare cluster."""

import os
from dataclasses import dataclass, fields

from quorate import Simulation
from quorate.transport_sim.faults.kinds import KINDS, format_kinds
from quorate.transport_sim.replay.replaying import Recipe
from quorate.transport_sim.replay.shrinking import FIRST_RUN_TIMEOUT_S, search
from quorate.transport_sim.replay.users_runs import SHRINKING_S, SmallRun, trial_of
from quorate.transport_sim.workers import Workers
from quorate.transport_sim.world.slicer import draw_slicing

from .service import Service, draw_plan


@dataclass(frozen=True)
class ServiceRecipe(Recipe):
    workloads: tuple = ()

    def simulation(self, trace=None):
        settings = self.seed, self.nodes, self.faults, self.seconds, self.only, trace
        return ServiceRun(*settings, storage=self.storage, workloads=self.workloads)


class ServiceRun(Simulation):
    """A simulation in which workloads take the place of the usual clients and faults."""

    def __init__(self, seed, nodes=5, faults=KINDS, seconds=20, only=None, trace=None, *, storage=None, workloads):
        self._workloads = tuple(workloads)
        super().__init__(seed, nodes, faults, seconds, only, trace, storage=storage)

    @property
    def recipe(self):
        settings = {field.name: self.settings[field.name] for field in fields(Recipe)}
        return ServiceRecipe(**settings, workloads=self._workloads)

    def shrink(self, seconds=SHRINKING_S, jobs=None):
        """Reduce a failing run to the fewest members, steps and requests that reproduce it."""
        with Workers(trial_of, jobs or os.cpu_count(), FIRST_RUN_TIMEOUT_S, fork=True) as workers:
            found = search(self.recipe, workers, seconds, lambda runs, left: None)
        small = found.after.simulation()
        result = small.run()
        return SmallRun(found, result.violation.message, tuple(small.service.story), result.replay)

    def close(self):
        self.cluster.close()

    def _build_run(self, root, nodes):
        plan = draw_plan(root.fork("plan"), nodes, self._workloads, self._kinds)
        plan.storage = self._given["storage"] or plan.storage
        plan.sliced_work, plan.long_work = draw_slicing(root.fork("slices"), self._kinds)
        self.service = Service(root, plan)
        self.tracker = self.service.tracker
        self._climate = None
        self._use(self.service.cluster)

    def _play(self):
        with self.service:
            self.service.play(self._seconds)

    def _count_requests(self):
        return {}

    def _header(self, only):
        return super()._header(only) | {"machine": self._workload_names}  # so that nobody replays it as a cluster run

    @property
    def _workload_names(self):
        return f"[{', '.join(workload.__name__ for workload in self._workloads)}]"

    @property
    def _replay(self):
        recipe = self.recipe
        only = None if recipe.only is None else sorted(recipe.only)
        run = f"{recipe.seed}, {recipe.nodes}, {format_kinds(recipe.faults)!r}, {recipe.seconds!r}"
        return f"ServiceRun({run}, storage={recipe.storage!r}, workloads={self._workload_names}, only={only}).run()"
