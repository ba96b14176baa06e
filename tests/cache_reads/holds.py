"""Times how long each leader holds a reply after it has applied the command (L6)."""

from dataclasses import dataclass
from functools import partial

from quorate.raft.machines import kv_commands, kv_leases
from quorate.transport_sim.world.checker_state import InvariantError

from .history import command_in

LEASE_MS = 300  # the promise. Imported, it would change with the product.
LATE_S = 0.015  # rounding, and the delays of a busy actor


@dataclass(eq=False)
class _Proposal:
    """A command that a node has yet to answer.

    Attributes:
        after: the node's last index when it was proposed.
        may_wait: whether it writes the cache, as far as that node can know.
    """

    data: bytes
    node: object
    after: int
    may_wait: bool
    index: int = 0
    term: int = 0
    applied_s: float | None = None


class Holds:
    """Watches every command on its way into a node, and its reply.

    Attributes:
        cache_writes: the commands that the programs have sent for cache keys.
    """

    def __init__(self, service):
        self.cache_writes = set()
        self._now_s = service.now_s
        self._seen = service.seen
        self._pending = {host: [] for host in service.cluster.hosts}
        self._ended = []  # when each hold began and ended
        for host in self._pending:
            host.propose = partial(self._propose, host, host.propose)

    def longest_s(self, since_s):
        """Return the longest hold that has begun since a time, including those that still last."""
        pending = [each for proposals in self._pending.values() for each in proposals if each.applied_s is not None]
        holds = self._ended + [(each.applied_s, self._now_s()) for each in pending]
        return max((ended_s - began_s for began_s, ended_s in holds if began_s >= since_s), default=0)

    def after_batch(self, host):
        pending = self._pending[host]
        log = host.node.log
        for proposal in pending:
            if not proposal.index and host.node.leading is not None:
                self._find(host, proposal)
            is_applied = 0 < proposal.index <= log.applied_index and host.node.term == proposal.term
            if is_applied and proposal.applied_s is None:
                proposal.applied_s = self._now_s()
                if not proposal.may_wait:
                    raise InvariantError("L6", f"{host.id} holds a reply that is not the cache's: {proposal.data!r}")

    def check(self):
        for host, pending in self._pending.items():
            pending[:] = [each for each in pending if host.actor is not None and each.node is host.node]
            for proposal in pending:
                self._check_duration(host, proposal)

    def _propose(self, host, propose, data, reply):
        if host.actor is None:
            return propose(data, reply)
        proposal = _Proposal(data, host.node, host.node.log.last_index, self._may_wait(host, data))
        self._pending[host].append(proposal)
        return propose(data, partial(self._answer, host, proposal, reply))

    def _may_wait(self, host, data):
        command = command_in(data)
        if command in self.cache_writes:
            return True
        if not command or command[0] not in (kv_commands.KEEP_ALIVE, kv_commands.REVOKE):
            return False
        # For all that the node knows, such a lease is a cache key's TTL: a new one, or one that a first attempt found.
        return kv_leases.decode(command) not in host.machine.store._leases

    def _find(self, host, proposal):
        log = host.node.log
        taken = {each.index for each in self._pending[host]}
        for index in range(max(proposal.after, log.base_index) + 1, log.last_index + 1):
            entry = log.entry(index)
            if entry.data == proposal.data and entry.term == host.node.term and index not in taken:
                proposal.index = index
                proposal.term = entry.term
                proposal.may_wait = proposal.may_wait or self._may_wait(host, proposal.data)
                return

    def _answer(self, host, proposal, reply, error, result):
        if proposal in self._pending[host]:
            self._pending[host].remove(proposal)
            if proposal.applied_s is not None and error is None:
                self._check_duration(host, proposal)
                self._ended.append((proposal.applied_s, self._now_s()))
                self._seen["replies that are held"] += 1
                self._seen["replies that wait for a lease to end"] += self._now_s() - proposal.applied_s > 0.1
                self._seen["replies that a former leader holds"] += host.node.leading is None
        reply(error, result)

    def _check_duration(self, host, proposal):
        if proposal.applied_s is None:
            return
        due_s = max(proposal.applied_s + host.lasts_us(LEASE_MS) / 1e6, host.paused_until_us / 1e6)
        if self._now_s() > due_s + LATE_S:
            held_s = self._now_s() - proposal.applied_s
            raise InvariantError("L6", f"{host.id} holds a reply for {held_s:.3f} s, which is more than a lease")
