"""Drills in which a class is too large for the member's entries (T4)."""

from functools import partial

from quorate.raft.driver.idle_snapshots import IdleSnapshots
from tests.workers.drills.staged.drill import worker_drill
from tests.workers.releases import Second

DRILLS = []
drill = partial(worker_drill, DRILLS)


@drill("T4")
def lower_the_entry_limit(stage):
    """The release in force needs no further entry, although its replay begins under the previous one."""
    stage.change(IdleSnapshots, is_enabled=False)
    (old,) = stage.ready(stage.start())
    stage.write(old)
    old.kill()
    (new,) = stage.ready(stage.start(Second))
    stage.write(new)
    config = stage.site.host.node.config.replaced(max_entry_bytes=128)
    stage.change(stage.cluster.world.programs, config=lambda _: config)
    new.kill()
    (restarted,) = stage.ready(stage.start(Second))
    stage.write(restarted)
