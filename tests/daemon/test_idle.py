"""An idle member wakes up only for heartbeats and periodic checks."""

from pathlib import Path

import gevent
import pytest

from tests.support.daemon_cluster import trio
from tests.support.daemons import leader_of
from tests.support.timeouts import ScaledDeadline
from tests.support.waiting import until

SECOND = 1.0
# Ten heartbeats cost a follower some 40 switches between threads, and a leader 60.
FEW = 75


def switches(daemon):
    """How often the threads of a daemon have gone to sleep."""
    lines = [line for task in Path(f"/proc/{daemon.process.pid}/task").iterdir() for line in _status(task)]
    return sum(int(line.split()[1]) for line in lines if line.startswith("voluntary"))


def _status(task):
    return (task / "status").read_text(encoding="utf-8").splitlines()


@pytest.mark.skipif(not Path("/proc/self/task").exists(), reason="this system does not count switches")
def test_idle_member_rarely_wakes(tmp_path, closing):
    members = [closing(each).start() for each in trio(tmp_path)]
    until(lambda: all(each.is_ready for each in members) and leader_of(members))

    deadline = ScaledDeadline(15)
    while True:
        before = {each: switches(each) for each in members}
        gevent.sleep(SECOND)
        woke = {each.id: switches(each) - before[each] for each in members}
        if max(woke.values()) <= FEW:
            return
        assert not deadline.expired, f"in a second: {woke}"
