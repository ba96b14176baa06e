"""An operator who does what the replicas say, and others who run commands that nobody needs."""

import re
from typing import NamedTuple

from quorate.transport_sim.world.checker_state import InvariantError

from .commands import INIT, RECOVER, RESTORE, START_OVER, Command, Mishaps

STEADY_TIMEOUTS = 3  # for how long the advice must hold before it is binding
MAX_CARELESS = 2  # attempts in a row

_NAMED = re.compile(rf"quorate ({START_OVER}|{INIT}|{RECOVER}|{RESTORE})\b")


class _Attempt(NamedTuple):
    """A command that nothing hinders, and the platform's count of changes just after its start."""

    command: Command
    changes: int


class Operator:
    """Ends an outage with the command that all replicas name. Some attempts are hasty, or meet faults.

    A careful attempt must succeed, and is the last one, unless the platform changes something meanwhile.

    Attributes:
        backup: the latest `Backup`, if any.
        losses: a careless attempt loses one of these shares of its messages.
    """

    def __init__(self, platform, rng):
        self.backup = None
        self.losses = (0, 0, 0.1, 0.3)
        self._platform = platform
        self._service = platform.service
        self._rng = rng
        self._careless_left = self._draw_careless()
        self._careful = None
        self._logs = {}  # by replica: the commands that it has named last
        self._advice = None
        self._advised_s = 0.0

    def look(self, *, is_quiet):
        """Run a command if it is time for one. `is_quiet` says that no fault lasts, or is about to strike."""
        platform = self._platform
        service = self._service
        if platform.commands.running:
            self._logs.clear()
            return
        if self._careful is not None and self._careful.changes == platform.changes:
            command = self._careful.command
            if command.words == RECOVER and "the newest backup has writes" in str(command.error):
                self._careful = _Attempt(platform.command(RESTORE, self.backup), platform.changes)
                service.seen["recoveries that are refused for a newer backup"] += 1
            elif command.error is not None:
                raise InvariantError("M25", f"every replica has named {command}, which fails: {command.error}")
            return
        named = self._named()
        if (named, platform.changes) != self._advice:
            self._advice = named, platform.changes
            self._advised_s = service.now_s()
        if not named:
            return
        is_steady = service.now_s() > self._advised_s + STEADY_TIMEOUTS * service.timeout_s + 3 * platform.dns.lag_s
        if self._careless_left:
            self._careless_left -= 1
            self.run_carelessly(self._rng.pick(named))
        elif is_quiet and is_steady:
            self._careless_left = self._draw_careless()
            command = platform.command(self._rng.pick(named), self.backup)
            self._careful = _Attempt(command, platform.changes)

    def run_carelessly(self, words, after_s=0):
        """Start a command once or twice, perhaps over a lossy network, and perhaps kill it halfway."""
        if words == RESTORE and self.backup is None:
            return
        rng = self._rng
        times = rng.pick((1, 1, 2))
        self._service.seen["commands that run twice at once"] += times == 2
        for _ in range(times):
            mishaps = Mishaps(
                delay_s=after_s + rng.pick((0, 0, 0.005, 0.05, 1)) * rng.unit(),
                loss=rng.pick(self.losses),
                last_order=rng.between(1, 2 * len(self._platform.pods) + 2) if rng.happens(0.3) else None,
            )
            self._platform.command(words, self.backup, mishaps)

    def _draw_careless(self):
        return self._rng.pick((0, 1, 1, MAX_CARELESS))

    def _named(self):
        """Return the commands that every replica has named last, and that this operator can run.

        Partial answers of the name server may interrupt a replica's advice, which then stays in its log.
        """
        service = self._service
        deployed = service.deployed
        reasons = self._platform.unready(deployed)
        runtimes = [site.runtime for site in service.deployed_sites]
        if not deployed or len(reasons) < len(deployed) or any(not each or each.node.hears_leader for each in runtimes):
            self._logs.clear()
            return []
        for id, reason in reasons.items():
            self._logs[id] = {*_NAMED.findall(reason)} or self._logs.get(id, set())
        named = set.intersection(*(self._logs[id] for id in deployed))
        if self.backup is None:
            named.discard(RESTORE)
        if len(deployed) < self._platform.seats:
            named &= {RECOVER}  # the others wait for enough replicas
        return sorted(named)
