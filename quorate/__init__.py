"""Raft for Python programs.

    from quorate import LocalCluster, Client, AsyncClient, KeyValue, Lock

Names are imported on first use, so `import quorate` is fast.
"""

from importlib import import_module as _import_module

from . import compat as _compat  # noqa: F401  # installs the old import paths

DISTRIBUTION = "quorate-raft"  # identifies this package among others of the same name

# Type checkers read __init__.pyi, which `python -m tests.api.stub` generates from this table.
_EXPORTS = {
    "actors.client.stale_read": "StaleRead",
    "actors.errors": (
        "AlreadyRunning ClusterClosed CommandRefused Compacted InvalidGroups LeaseExpired NoMoreNodes NodeStopped "
        "NotKeyValue NotReadable NotRunning NotWatchable ResultNotKept SessionExpired TakesNoSnapshots TooManyLeases "
        "Unavailable UnknownNode WrongThread"
    ),
    "actors.metrics.metrics": "Metrics",
    "actors.runtime.gevent_actor": "GeventActor GeventFuture",
    "actors.storage.backup_file": "BackupFile DamagedBackup FileIsThere",
    "actors.storage.bootstrap": "NotImportable import_snapshot restore",
    "actors.storage.member_backup": "MachineNeeded NothingToBackUp backup_directory",
    "actors.storage.ownership": "DirectoryInTheWay",
    "actors.storage.survivor": "recover",
    "actors.supervision.supervisor": "MemberStatus",
    "actors.tracing.client": "ClientTracing",
    "quorate.client.async_client": "AsyncClient",
    "quorate.client.client": "Client",
    "quorate.client.client_core": "EndpointStatus",
    "quorate.client.leases": "Lease",
    "quorate.client.pipeline": "Pipeline",
    "quorate.client.ranges": "Item Page",
    "quorate.client.transactions": "Batch Outcome Transaction",
    "quorate.client.watches": "Event Watch",
    "quorate.cluster.local_cluster": "LocalCluster",
    "quorate.recipes.barrier": "AsyncBarrier Barrier",
    "quorate.recipes.counter": "AsyncCounter Counter",
    "quorate.recipes.election": "AsyncElection Election Leader",
    "quorate.recipes.errors": "AlreadyHeld NotANumber NotHeld PlaceLost",
    "quorate.recipes.lock": "AsyncLock AsyncSemaphore Lock Semaphore",
    "quorate.typed.calls": "AsyncCalls",
    "quorate.typed.declarations": "Since command query",
    "quorate.typed.errors": "CommandFailed InvalidMachine NeedsVersion Refused UnknownCommand WrongArgument WrongState",
    "quorate.typed.machine": "Machine",
    "raft.changes": "Change LEARNER REMOVED VOTER",
    "raft.config": "Config",
    "raft.errors": (
        "ChangeRefused EntryTooLarge InvalidChange InvalidCommand InvalidConfig LastVoter NoSpace NotCaughtUp "
        "NotLeader OutcomeUnknown Overloaded ProposalRefused RaftError TransferFailed TransferRefused WitnessMajority"
    ),
    "raft.machines.kv": "KeyValue",
    "raft.machines.kv_commands": "OutOfBounds",
    "raft.machines.protocols": "StateMachine",
    "raft.machines.result_codec": "UnsupportedResult",
    "raft.machines.session_table": "SessionLimits",
    "transport_sim.replay.users_runs": "shrink",
    "transport_sim.simulation": "Result Simulation SimulationFailed Violation",
    "transport_sim.workloads.requests": "SimClient",
    "transport_zmq.errors": (
        "AnotherCluster BackupCutOff CannotListen ClientClosed InsecureBind InvalidAddress InvalidAllowList "
        "KeyFileError KeyFileExposed NotAdmitted NotAnswerable NotConnected NotUnderstood PortOverloaded "
        "TransportError Unauthorized WrongLoop WrongMachine"
    ),
    "transport_zmq.peers.transport": "PeerTransport RoutingObserver",
    "transport_zmq.refusal": "REASONS Refusal",
    "transport_zmq.security.allow_list": "ADMIN AllowList CLIENT Grant PEER",
    "transport_zmq.security.keys": "KeyPair",
    "transport_zmq.server.client_port": "ClientPort",
    "transport_zmq.sockets.address": "Address",
    "transport_zmq.sockets.network": "Network",
    "transport_zmq.sockets.security": "Security",
    "transport_zmq.statistics": "Statistics",
    "transport_zmq.wire.limits": "ClientLimits Limits",
}
_MODULE_OF = {name: module for module, names in _EXPORTS.items() for name in names.split()}

__all__ = sorted(_MODULE_OF)


def __getattr__(name: str) -> object:
    if name == "main":  # the entry point of 0.1 installations
        return _import_module("quorate.__main__").main
    if name not in _MODULE_OF:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    for package in map(_import_module, ("raft", "actors")):  # common names for a user's own modules
        if getattr(package, "DISTRIBUTION", None) != DISTRIBUTION:
            raise ImportError(f"{package.__file__} hides the package {package.__name__!r} of Quorate: rename it")
    value = globals()[name] = getattr(_import_module(_MODULE_OF[name]), name)
    return value


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
