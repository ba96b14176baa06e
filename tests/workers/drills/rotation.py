"""The drills of the workload `apps`, which rotate through the seeds. Each is a script that disturbs a calm service.

Those in `in_run/` use the run's own service, with its programs, and leave it usable. Each of those in `staged/` gets a
new, idle service.
"""

from tests.workers.drills.in_run import copies, lifecycle, owners, ticks
from tests.workers.drills.staged import callbacks, copying, limits, reports, routes, starts, succession

IN_RUN = [step for subject in (lifecycle, owners, copies, ticks) for step in subject.DRILLS]
STAGED = [
    drill for subject in (starts, callbacks, routes, succession, reports, copying, limits) for drill in subject.DRILLS
]
GROUPS = 5


def group_of(seed, drills):
    return drills[seed % GROUPS :: GROUPS]
