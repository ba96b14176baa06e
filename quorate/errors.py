"""Every exception that Quorate raises. The first level of the tree says what to do.

    QuorateError         also named RaftError
    ├── NoEffect         nothing changed: retry once the cause is gone
    │   └── UsageError   the call is wrong: fix the program or its settings
    ├── OutcomeUnknown   the command may have been applied, or may still be: read before you retry
    ├── TookEffect       the command was applied, but has no result: do not retry
    └── FatalError       it is not safe to continue: stop

All of them can be imported from `quorate` too. Each is defined next to the code that raises it.
"""

from .lazy import load

_EXPORTS = {
    "quorate.actors.errors": (
        "AlreadyRunning ClusterClosed CommandRefused Compacted InvalidGroups LeaseExpired NoMoreNodes NodeStopped "
        "NotReadable NotRunning NotWatchable ResultNotKept SessionExpired StoreFull TakesNoSnapshots "
        "NotAppliedHere ReplayDiffers SchemaDiffers TooManyLeases TookEffect Unavailable UnknownNode WrongThread "
        "NotANumber"
    ),
    "quorate.actors.metrics.selection": "UnknownMetric",
    "quorate.actors.storage.backup_file": "DamagedBackup FileIsThere NoOrdinaryFile",
    "quorate.actors.storage.bootstrap": "NotImportable",
    "quorate.actors.storage.member_state": "MachineNeeded NothingToBackUp",
    "quorate.actors.storage.new_cluster": "MachineFailed",
    "quorate.actors.storage.ownership": "DirectoryInTheWay",
    "quorate.actors.storage.policy": "InvalidPolicy",
    "quorate.actors.storage.real_disk": "DirectoryInUse VolumeUnusable",
    "quorate.actors.storage.skipped": "CannotSkip",
    "quorate.client.pipeline_failures": "PipelineFailed",
    "quorate.member.errors": "MemberClosed MemberFailed MemberNotReady MemberNotStarted",
    "quorate.queues.errors": "JobLost QueueEmpty QueueFull",
    "quorate.recipes.errors": "AlreadyHeld NotHeld PlaceLost",
    "quorate.typed.errors": (
        "CommandFailed InvalidMachine NeedsVersion Refused StateTooLarge UnknownCommand WrongArgument WrongState"
    ),
    "quorate.raft.errors": (
        "ChangeInProgress ChangeRefused CommittedEntryConflict EntryTooLarge FatalError InvalidChange InvalidCommand "
        "InvalidConfig InvalidRestore LastVoter MachineDiffers MalformedConfiguration MemberRemoved MemberTooOld "
        "NoEffect NoSpace NotCaughtUp NotLeader OutcomeUnknown Overloaded ProgramTooOld ProposalRefused QuorateError "
        "RaftError ReadFailed SilentVoters StateDiffers StorageFailed TermNotCommitted TooManyReads TransferFailed "
        "TransferInProgress TransferRefused UsageError WitnessMajority WrongKind"
    ),
    "quorate.raft.machines.errors": "OutOfBounds UnsupportedResult",
    "quorate.raft.storage.errors": "DamagedStorage NewerFormat NoDataDirectory StorageError WrongOwner",
    "quorate.transport_sim.result": "SimulationFailed",
    "quorate.transport_sim.workloads.requests": "NotARequest NotYielded",
    "quorate.transport_zmq.errors": (
        "AllowListExposed AnotherCluster BackupCutOff CannotListen ClientClosed InsecureBind InvalidAddress "
        "InvalidAllowList InvalidBoardKeys InvalidSecret InvalidToken KeyFileError KeyFileExposed NoAccountSecret "
        "NoBoardKey NotAdmitted NotAnswerable NotConnected NotUnderstood PortOverloaded TransportError "
        "Unauthorized WrongLoop WrongMachine"
    ),
    "quorate.transport_zmq.refusal": "Refusal",
    "quorate.transport_zmq.security.allow_list_file": "KeyOfAnother NotOnList",
}

TYPE_CHECKING = False
if TYPE_CHECKING:
    from quorate import *  # noqa: F403
else:
    __all__ = sorted(" ".join(_EXPORTS.values()).split())

    def __getattr__(name: str) -> object:
        for module, names in _EXPORTS.items():
            if name in names.split():
                return load(module, name)
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")

    def __dir__() -> list[str]:
        return __all__
