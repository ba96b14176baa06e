"""Raft for Python programs: a replicated key-value store, locks, and state machines of your own.

    from quorate import LocalCluster

    with LocalCluster(3) as cluster:
        cluster.put("greeting", "hello")

Where to start:

- `Member` and `AsyncMember` make this program one member of a cluster.
- `LocalCluster` runs a cluster in this process. `Client` and `AsyncClient` connect to one started by `quorate serve`.
- `Machine`, `command` and `query` define a replicated state machine, and `Simulation` tests it under faults.
- `Lock`, `Semaphore`, `Election`, `Counter` and `Barrier` coordinate programs, and `Queue` gives them jobs.
- `quorate.errors` has the exception tree, `quorate.events` what observers receive, `quorate.testing` the test tools.

Names are imported on first use, so `import quorate` is fast.
"""

from . import errors
from . import layout as _layout
from .lazy import load as _load

# Type checkers read __init__.pyi, which `python -m tests.api.stub` generates from this table.
_EXPORTS = {
    "quorate.actors.client.stale_read": "StaleRead",
    "quorate.actors.metrics.metrics": "Metrics",
    "quorate.actors.runtime.gevent_actor": "GeventActor GeventFuture",
    "quorate.actors.storage.backup_file": "BackupFile",
    "quorate.actors.storage.bootstrap": "import_snapshot restore verify_backup",
    "quorate.actors.storage.member_backup": "backup_directory",
    "quorate.actors.storage.survivor": "recover",
    "quorate.actors.supervision.supervisor": "MemberStatus",
    "quorate.actors.tracing.client": "ClientTracing",
    "quorate.client.admin": "AsyncClusterAdmin ClusterAdmin",
    "quorate.client.async_client": "AsyncClient",
    "quorate.client.client": "Client",
    "quorate.client.core": "EndpointStatus",
    "quorate.client.links": "EndpointAnswer",
    "quorate.client.store.leases": "Lease",
    "quorate.client.store.types": "Item LeaseInfo Page StoreUsage",
    "quorate.client.store.mirrors": "Mirror",
    "quorate.client.pipeline": "Pipeline",
    "quorate.client.store.scans": "Scan",
    "quorate.client.store.transactions": "Batch Outcome Transaction",
    "quorate.client.store.watches": "Event Watch",
    "quorate.cluster.local_cluster": "LocalCluster",
    "quorate.member.async_leadership": "AsyncLead",
    "quorate.member.async_member": "AsyncMember",
    "quorate.member.leadership": "Lead",
    "quorate.member.member": "Member",
    "quorate.member.schedule": "AsyncTick Tick",
    "quorate.queues.hooks": "after_job before_job",
    "quorate.queues.queue": "AsyncQueue DeadLetter Queue",
    "quorate.queues.worker": "Job",
    "quorate.recipes.barrier": "AsyncBarrier Barrier",
    "quorate.recipes.counter": "AsyncCounter Counter",
    "quorate.recipes.election": "AsyncElection Election Leader",
    "quorate.recipes.lock": "AsyncLock AsyncSemaphore Lock Semaphore",
    "quorate.typed.calls": "AsyncCalls",
    "quorate.typed.declarations": "Since Was command query",
    "quorate.typed.machine": "Machine",
    "quorate.web": "error_response",
    "quorate.raft.changes": "Change LEARNER REMOVED VOTER",
    "quorate.raft.config": "Config",
    "quorate.raft.machines.kv": "KeyValue",
    "quorate.raft.machines.protocols": "StateMachine",
    "quorate.raft.machines.session_table": "SessionLimits",
    "quorate.transport_sim.replay.users_runs": "shrink",
    "quorate.transport_sim.simulation": "Result Simulation Violation",
    "quorate.transport_sim.workloads.requests": "SimClient",
    "quorate.transport_zmq.peers.transport": "PeerTransport RoutingObserver",
    "quorate.transport_zmq.refusal": "REASONS",
    "quorate.transport_zmq.security.allow_list": "ADMIN AllowList CLIENT Grant PEER",
    "quorate.transport_zmq.security.keys": "KeyPair",
    "quorate.transport_zmq.server.client_port": "ClientPort",
    "quorate.transport_zmq.sockets.address": "Address",
    "quorate.transport_zmq.sockets.network": "Network",
    "quorate.transport_zmq.sockets.security": "Security",
    "quorate.transport_zmq.statistics": "Statistics",
    "quorate.transport_zmq.wire.limits": "ClientLimits Limits",
}
_MODULE_OF = {name: module for module, names in [*_EXPORTS.items(), *errors._EXPORTS.items()] for name in names.split()}
_SUBMODULES = ("errors", "events", "testing")

__all__ = sorted(_MODULE_OF)


def __getattr__(name: str) -> object:
    if name in _SUBMODULES:
        return _load(f"quorate.{name}")
    if name not in _MODULE_OF:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    value = globals()[name] = _load(_MODULE_OF[name], name)
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__, *_SUBMODULES})


_layout.install()
