"""Clients of the members' client ports, whose route to the leader breaks and returns (C1, C2, C9)."""

from collections import Counter
from contextlib import suppress
from functools import partial
from unittest.mock import patch

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import TookEffect
from quorate.client.connections import cluster
from quorate.client.core import Call
from quorate.raft.errors import OutcomeUnknown, QuorateError
from quorate.raft.machines import kv_commands, kv_updates
from quorate.raft.machines.session_commands import StoreBytes
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.exemptions import Exemption
from tests.service.client import Block, ClientProcess, SimNodeConnection, client_address
from tests.service.workload import Step, Workload

CLIENTS = 2
PATIENT_S = 10.0
TTL_S = 12.0
RECOVERY_S = 8  # for a client to notice a silent route, or a returned one, and for its next calls


class Clients(Workload):
    """Each client counts, sends batches, and keeps a lease alive. It is cut off from at most one member at a time."""

    @classmethod
    def prepare(cls, plan, rng):
        plan.is_gentle |= len(plan.workloads) == 1

    def __init__(self, service):
        super().__init__(service)
        self._clients = []
        self._leases = {}
        self._allowed = {}  # by key that one command increments: the values that it may have in the end
        self._pending = 0
        self._written = Counter()
        service.enter_context(patch.object(cluster, "NodeConnection", SimNodeConnection))
        service.callback(self._vanish)
        for site in service.sites.values():
            site.keywords["client_peers"] = {id: client_address(id) for id in service.sites}

    def start(self):
        service = self.service
        rng = service.step_rng
        for number in range(CLIENTS):
            discovers = rng.happens(0.7)
            members = rng.shuffle(list(service.sites))
            if discovers and not service.plan.spares:
                members = members[: rng.between(2, 5)]
            client = ClientProcess(service, f"c{number}", members, discovers=discovers)
            self._clients.append(client)
            if rng.happens(0.3):
                self._block(client, rng.pick(members))
            client.loop.spawn(partial(self._count, client))
            client.loop.spawn(partial(self._hold, client))

    # Steps

    def steps(self):
        takes = self._cut_off_client, self._cut_off_client, self._restore_route
        return [*(Step("partition", take) for take in takes), Step("transfer", self._transfer_by_client)]

    def before_step(self):
        for client in self._clients:
            client.loop.call_later(client.rng.unit() * 0.005, partial(self._send_batch, client))

    def _cut_off_client(self):
        if leader := self.service.cluster.leader():
            self._block(self.service.step_rng.pick(self._clients), leader.id)

    def _restore_route(self):
        client = self.service.step_rng.pick(self._clients)
        self.service.log(f"{client} reaches all members")
        client.blocked = {}

    def _block(self, client, id):
        if len(self.service.deployed) > 1:
            block = self.service.step_rng.pick(list(Block))
            self.service.log(f"the route from {client} to {id} {block.value} packets")
            client.blocked = {id: block}

    def _transfer_by_client(self):
        client = self.service.step_rng.pick(self._clients)

        async def transfer():
            is_cut_off = self._is_cut_off(client)
            with suppress(QuorateError):
                await client.core.transfer(None, Deadline(5))
                self.service.seen["transfers by a client that is cut off"] += is_cut_off

        client.loop.spawn(transfer)

    # Programs

    async def _count(self, client):
        """Increment one key, a call at a time. Only calls with an unknown outcome may leave gaps."""
        total = in_doubt = 0
        while not self.service.is_ending:
            await client.loop.sleep(client.rng.long_tailed(1000, 200_000) / 1e6)
            if not client.rng.acts("command"):
                continue
            timeout = client.rng.pick((0.1, 1, PATIENT_S, PATIENT_S))
            try:
                result = await client.calls.incr(client.name, timeout=timeout)
            except QuorateError as error:
                in_doubt += self._may_have_effect(client, error, timeout)
                continue
            in_doubt -= result - total - 1
            if result <= total or in_doubt < 0:
                raise InvariantError("C1", f"{client} counts {result} after {total}")
            total = result
            self._written[client] += 1
            if self._is_cut_off(client):
                (block,) = client.blocked.values()
                self.service.seen[f"writes of a client whose route to the leader {block.value} packets"] += 1

    def _send_batch(self, client):
        """Increment new keys, as a pipeline does."""
        calls = []
        for _ in range(client.rng.pick((1, 3, 20)) * client.rng.acts("command")):
            key = b"once/%d" % len(self._allowed)
            self._allowed[key] = ()
            call = Call(
                client.core, StoreBytes(kv_updates.Increment(key, 1).encode()), client.rng.pick((0.1, PATIENT_S)), False
            )
            call.finish = partial(self._defer, client, key, call.timeout)
            calls.append(call)
        self._pending += len(calls)
        client.core.start(calls)

    def _defer(self, client, *outcome):
        """A core turns an exception of its caller into an outcome."""
        client.loop.call_next(partial(self._finish, client, *outcome))

    def _finish(self, client, key, timeout, error, _):
        self._pending -= 1
        if error is None:
            self._allowed[key] = (1,)
        else:
            self._allowed[key] = (0, 1) if self._may_have_effect(client, error, timeout) else (0,)

    async def _hold(self, client):
        try:
            self._leases[client] = await client.calls.grant(TTL_S, PATIENT_S, keep_alive=True)
        except QuorateError as error:
            self._may_have_effect(client, error, PATIENT_S)

    # Checks

    @property
    def _may_fail(self):
        return Exemption.CALL_IN_OUTAGE.covers(not self.service.plan.is_gentle)

    def _may_have_effect(self, client, error, timeout):
        if client.is_alive and (not isinstance(error, QuorateError) or (timeout == PATIENT_S and not self._may_fail)):
            raise InvariantError("C9", f"a call of {client} raises {error!r}") from error
        is_in_doubt = isinstance(error, OutcomeUnknown | TookEffect)
        self.service.seen[f"writes of a client {'in doubt' if is_in_doubt else 'without effect'}"] += 1
        return is_in_doubt

    def _is_cut_off(self, client):
        leader = self.service.cluster.leader()
        return leader is not None and leader.id in client.blocked

    def finish(self):
        """Every client writes without a route to the leader, and goes there itself as soon as it can."""
        service = self.service
        service.expect("C9", lambda: service.cluster.leader() is None and "there is no leader")
        for client in self._clients:
            self._block(client, service.cluster.leader().id)
        before = self._written.copy()
        service.expect("C9", partial(self._why_not_written, before), RECOVERY_S)
        service.step_rng.pick((self._transfer_by_client, self._restore_routes))()
        service.expect("C9", self._why_not_direct, RECOVERY_S)

    def _restore_routes(self):
        for client in self._clients:
            client.blocked = {}

    def _why_not_written(self, before):
        # The first answer may be to a write from before the cut.
        return [f"{each} cannot write" for each in self._clients if self._written[each] < before[each] + 2]

    def _why_not_direct(self):
        if (leader := self.service.cluster.leader()) is None:
            return "there is no leader"
        detours = [each for each in self._clients if each.last_written != leader.id and not self._is_cut_off(each)]
        return [f"{each} writes through {each.last_written}, although {leader.id} leads" for each in detours]

    def why_not_done(self):
        return self._pending and "a client's call has not returned"

    def check(self):
        store = self.service.cluster.leader().machine.store
        for key, allowed in self._allowed.items():
            if (times := int(store.read(kv_commands.get(key)).value or 0)) not in allowed:
                raise InvariantError("C2", f"the increment of {key} took effect {times} times, instead of {allowed}")
        for client, lease in self._leases.items():
            if lease.lost and not self._may_fail:
                raise InvariantError("C9", f"{client} has lost its lease")

    def _vanish(self):
        for client in self._clients:
            client.vanish()
