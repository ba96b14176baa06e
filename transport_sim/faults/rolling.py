"""A rolling restart, which upgrades each machine to the next version if there is one."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.host import Host

POLL_US = 5_000
HAND_OVER_TIMEOUTS = 4  # for the last holder of the code in force


class RollingRestart:
    """Restarts machines one after another, allowing an election timeout for a leadership transfer.

    `install` is called with each machine while it is down.
    """

    def __init__(self, cluster: Cluster, install: Callable[[Host], None] = Host.upgrade) -> None:
        self._scheduler = cluster.scheduler
        self._install = install
        self._timeout_us = cluster.timeout_us
        self._left: list[Host] = []
        self._is_graceful = True
        self._down_us = 0
        self._pause_us = 0
        self._stopped = False
        self.is_in_flight = False

    def stop(self) -> None:
        self._stopped = True

    def begin(self, order: Sequence[Host], in_good_order: bool, down_us: int, pause_us: int) -> None:
        """Start a rolling restart; the previous one must have finished.

        Args:
            order: the machines in restart order; any that are already down are skipped.
            in_good_order: whether to shut down gracefully, transferring leadership and syncing all writes.
            down_us: how long each machine is down.
            pause_us: the pause before restarting the next machine.
        """
        self.is_in_flight = True
        self._left = list(order)
        self._is_graceful = in_good_order
        self._down_us = down_us
        self._pause_us = pause_us
        self._next()

    def _next(self) -> None:
        while self._left and self._left[0].actor is None:
            del self._left[0]
        if self._stopped or not self._left:
            self.is_in_flight = False
            return
        host = self._left.pop(0)
        if self._is_graceful:
            host.notice("shut down")
        self._hand_over(host)

    def _hand_over(self, host: Host, waited_us: int = 0) -> None:
        may_wait = self._is_graceful and not self._stopped and waited_us < HAND_OVER_TIMEOUTS * self._timeout_us
        if may_wait and host.hand_over_code():
            self._scheduler.after(POLL_US, self._hand_over, host, waited_us + POLL_US)
        elif self._is_graceful and host.node.leading is not None:
            host.transfer(None, lambda error, result: None)
            self._scheduler.after(self._timeout_us, self._take_down, host)
        else:
            self._take_down(host)

    def _take_down(self, host: Host, waited_us: int = 0) -> None:
        if self._stopped:
            host.cancel_stop()
            return
        if self._is_graceful and waited_us < self._timeout_us and host.take_last_snapshot():
            self._scheduler.after(POLL_US, self._take_down, host, waited_us + POLL_US)
            return
        if self._is_graceful:
            host.stop()
        else:
            host.crash()
        self._scheduler.after(self._down_us, self._bring_up, host)

    def _bring_up(self, host: Host) -> None:
        if self._stopped:
            return
        if host.actor is None:
            self._install(host)
            host.start()
        self._scheduler.after(self._pause_us, self._next)
