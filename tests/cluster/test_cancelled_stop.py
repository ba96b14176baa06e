"""A leader that begins to stop, and then keeps running, as after Ctrl-C."""

import gevent
import pytest

from quorate import LocalCluster, Machine, command
from tests.support.waiting import T


class Tally(Machine):
    count: int

    @command
    def add(self) -> int:
        self.count += 1
        return self.count


@pytest.mark.contract("C1")
def test_command_that_was_refused_meanwhile_is_retried():
    with LocalCluster(1, machine=Tally) as cluster:
        tally = Tally.on(cluster)
        tally.add(timeout=T)
        actor = cluster._nodes["n1"].supervisor._actor
        actor.take_last_snapshot()
        adding = gevent.spawn(tally.add, timeout=T)
        adding.join(0.1)
        assert not adding.ready()

        actor.cancel_stop()

        assert adding.get() == 2
