"""Clients that compete for a real lock or semaphore, and an operator who deletes their keys (contract C10).

The checks compare what each holder believes with the newest state that any member has applied.
"""

from __future__ import annotations

from contextlib import suppress
from dataclasses import dataclass
from functools import partial

from quorate.actors.errors import ResultNotKept, StoreFull, TooManyLeases, Unavailable
from quorate.client.store.lease_keepalive import WATCH_DELAY_S
from quorate.raft.errors import OutcomeUnknown
from quorate.raft.machines.session_commands import StoreBytes, plain
from quorate.recipes.lock import AsyncSemaphore
from quorate.transport_sim.cluster import Cluster
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from quorate.transport_sim.world.host import Host
from quorate.transport_sim.world.machine import addressed
from quorate.transport_sim.world.rng import RandomSource

from .real_client import RealClient
from .store import Oracle
from .store_model import Item

SHARE = 0.2  # share of runs with these clients
NAME = b"lock"
MAX_DRIFT_PPM = 20_000  # with more drift, a lease may expire before its holder expects it
SAMPLE_US = int(2 * WATCH_DELAY_S * 1_000_000)  # how often a holder without a key is checked


@dataclass(eq=False)
class _Hold:
    """One successful `acquire`, until its `release`."""

    client: RealClient
    lock: AsyncSemaphore
    token: int

    def __str__(self) -> str:
        return f"{self.client.name} (token {self.token})"


class LockUsers:
    """Three users of one lock on two clients, and the operator.

    Args:
        clocks_jump: whether the members' clocks may jump, which makes leases expire early.

    Attributes:
        clients: the clients, which the run must pause and stop.
        acquired: how often the lock was acquired.
    """

    def __init__(self, cluster: Cluster, rng: RandomSource, oracle: Oracle, clocks_jump: bool) -> None:
        self.clients = [RealClient(name, cluster, oracle) for name in ("locker1", "locker2")]
        self.acquired = 0
        self._cluster = cluster
        self._scheduler = cluster.scheduler
        self._oracle = oracle
        self._rng = rng
        self._ttl_s = rng.pick((0.5, 1.0))
        self._permits = rng.pick((1, 1, 2))
        self._operator_pause_us = rng.pick((0, 300_000, 300_000, 1_000_000))  # 0: there is no operator
        self._trusts_clocks = not Exemption.WILD_CLOCK.covers(clocks_jump or cluster.setting.drift_ppm > MAX_DRIFT_PPM)
        self._holds: list[_Hold] = []
        self._highest_token = 0
        self._applied = 0
        self._state = oracle.states[0]
        self._entries: dict[int, Item] = {}  # the lock's queue, by token
        self._removed: dict[int, tuple[int, int]] = {}  # by token: when its entry was removed, and the revision then
        for number, client in enumerate((*self.clients, self.clients[0])):
            client.loop.spawn(partial(self._use, client, rng.fork(f" user {number}")))
        cluster.turn_checks.append(self._turn_ended)
        if self._operator_pause_us:
            self._scheduler.after(self._operator_pause_us, self._operate)

    # The actors

    async def _use(self, client: RealClient, rng: RandomSource) -> None:
        while True:
            await client.loop.sleep(rng.unit() * self._ttl_s / 2)
            lock = AsyncSemaphore(client.calls, NAME, self._permits, ttl=self._ttl_s)
            timeout = rng.pick((None, None, 0, self._ttl_s))
            with suppress(Unavailable, OutcomeUnknown, ResultNotKept, StoreFull, TooManyLeases):
                if rng.acts("acquire") and await lock.acquire(timeout):
                    hold = _Hold(client, lock, lock.token)
                    self._check_new_holder(hold)
                    self._holds.append(hold)
                    try:
                        await lock.wait_lost(rng.unit() * rng.pick((0.02, 1, 4)) * self._ttl_s)
                    finally:
                        self._holds.remove(hold)
                        await lock.release(self._ttl_s)

    def _operate(self) -> None:
        """Delete or overwrite the key of a holder or a waiter, or revoke its lease."""
        rng, client, leader = self._rng, self.clients[0], self._cluster.leader()
        if client.closed:
            return
        if self._entries and leader is not None and not client.paused and rng.acts("delete-lock"):
            first = min(self._entries)
            key, _, _, lease = self._entries[rng.pick((first, first, *self._entries))]
            command = rng.pick((("delete", key), ("delete", key), ("put", key, b"x"), ("revoke", lease)))
            name = f"lock-operator-{self._scheduler.now_us}"
            data = addressed(name, self._oracle.encode(command))
            leader.propose(plain(data if leader.machine.side is None else StoreBytes(data)), lambda error, reply: None)
        self._scheduler.after(rng.long_tailed(1_000, self._operator_pause_us), self._operate)

    # The checks

    def _check_new_holder(self, hold: _Hold) -> None:
        self.acquired += 1
        if hold.token not in self._entries:  # the response that confirmed the key was slow
            self._follow_deposed(hold)
            return
        others = [other for other in self._holds if other.token in self._entries and other.lock.held]
        if len(others) >= self._permits:
            raise InvariantError("C10", f"{hold} acquired a lock that is held by {', '.join(map(str, others))}")
        if self._permits == 1 and hold.token <= self._highest_token:
            raise InvariantError(
                "C10",
                f"{hold} acquired the lock after a holder with token {self._highest_token}, but tokens must increase",
            )
        self._highest_token = max(self._highest_token, hold.token)

    def _turn_ended(self, host: Host) -> None:
        """If this host is the first to apply an entry, note which queue entries are gone."""
        if host.node.log.applied_index <= self._applied or host.is_witness or host.machine.is_restoring:
            return
        self._applied = host.node.log.applied_index
        store = host.machine.store
        before, self._state = self._state, store.expected
        if self._state.revision == before.revision:
            return
        entries = {item.revision: item for key, item in self._state.items.items() if key.startswith(NAME + b"/")}
        removed = {token: item for token, item in self._entries.items() if token not in entries}
        self._entries = {token: item for token, item in entries.items() if item.lease}
        self._removed.update(dict.fromkeys(removed, (self._scheduler.now_us, self._state.revision)))
        for hold in self._holds:
            if hold.token in removed and hold.lock.held:
                if self._trusts_clocks and before.leases[removed[hold.token].lease].until_ms < store.now_ms:
                    raise InvariantError("C10", f"the lease of {hold} has expired, but it still holds the lock")
                self._follow_deposed(hold)

    def _follow_deposed(self, hold: _Hold) -> None:
        self._scheduler.after(SAMPLE_US, self._check_deposed, hold, False)

    def _check_deposed(self, hold: _Hold, was_connected: bool) -> None:
        """Check a holder whose key is gone, again and again until it knows."""
        if hold not in self._holds or not hold.lock.held:
            return
        removed_us, revision = self._removed[hold.token]
        if self._scheduler.now_us - removed_us > self._ttl_s * 1_000_000:
            raise InvariantError("C10", f"{hold} still holds the lock more than a ttl after its key was removed")
        is_connected = hold.client.is_connected(revision)
        if was_connected and is_connected:
            raise InvariantError("C10", f"{hold} is connected, but has not noticed that its key was removed")
        self._scheduler.after(SAMPLE_US, self._check_deposed, hold, is_connected)
