"""The leader of a rollout, fed with reports that a test writes."""

from copy import copy

from quorate.typed.releases.entries import backwards
from quorate.typed.releases.phases import Switched
from quorate.typed.releases.reports import NO_PLAN, AtFence, Report
from quorate.typed.releases.switching import MAX_TRANSFERS, Switching
from quorate.typed.releases.trust import Provisional

NEW, THIRD = b"new", b"third"


class Leader:
    """Feeds a `Switching` the same reports at each step, until the test changes them.

    Args:
        codes: the code of n1, n2 and so on; None for the code in force, and "absent" for no report.
    """

    def __init__(self, shop, *codes, is_certain=True, diverged=(), inherited=NO_PLAN, stall_ms=0):
        self.cluster = shop.cluster
        self.node = shop.cluster.node("n1")
        self.now = self.node.now  # that moves only when the node has work
        self.typed = shop.cluster.host("n1").replay.typed
        self.release = release = copy(self.typed.release)
        self.reports = {
            f"n{number}": Report(code or release.code, "", False, is_offered=True, is_certain=is_certain, can_save=True)
            for number, code in enumerate(codes, 1)
            if code != "absent"
        }
        if codes[0] or not is_certain:
            release.trust = Provisional(0)
        self.switching = Switching(
            self.node.leading, release, "Shop", lambda: diverged, stall_ms=stall_ms, inherited=inherited, unsaveable=""
        )

    def hear(self, ids, **fields):
        for id in ids.split():
            self.reports[id] = self.reports[id]._replace(**fields)

    def wait(self, timeouts):
        if pause_ms := round(timeouts * self.cluster.election_timeout_ms):
            self.cluster.run(pause_ms)
            self.now += pause_ms

    def step(self, after_timeouts=0):
        self.wait(after_timeouts)
        for id, report in self.reports.items():
            self.switching.receive(id, report, self.now)
        return self.switching.step(self.now)

    def fence(self, **states):
        """Have a mark logged, and these replicas reach it."""
        index = self.step().fence_index
        assert index
        for id, state in states.items():
            self.hear(id, fence_index=index, has_digest=state is not None, at_fence=state)

    def seal(self, state=b"state"):
        self.fence(**dict.fromkeys(self.reports, at_fence(state)))
        assert self.step().seal_index

    def offer_switch(self, ids):
        self.hear(ids, takes_over=True, switch=self.typed.switch_command())

    def finish_switch(self):
        """Have a switch logged and applied. It leaves the code in force as it is."""
        self.offer_switch("n1 n2")
        self.hear("n1 n2", is_saved=True)
        self.step()
        self.cluster.run_until(self.switching.has_work)

    def fail_transfers(self, count=MAX_TRANSFERS):
        """Return the members that were asked to lead."""
        asked = []
        for _ in range(count):
            self.step()
            asked.append(self.node.transfer.target)
            self.node.transfer = None
        return asked

    @property
    def last_entry(self):
        return next(backwards(self.node.log))[1]

    @property
    def has_switched(self):
        return isinstance(self.switching.phase, Switched)


def at_fence(state=b"state", **fields):
    return AtFence(state, b"results", 2, None, False, (), (), False, 0, 0)._replace(**fields)


def replaying(shop, *codes):
    """Return a leader whose replicas have no certain state."""
    return Leader(shop, *(codes or [NEW] * 3), is_certain=False)
