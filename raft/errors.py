"""The errors of the core. Each says what happened, which bound was exceeded, and what to do.

See `quorate.errors` for the exception hierarchy.
"""


class PortableError(Exception):
    """An error that can be pickled and sent to another process, regardless of its constructor's signature."""

    def __reduce__(self):
        return (_as_it_was, (type(self), self.args)) + tuple(super().__reduce__())[2:]


def _as_it_was(kind, args):
    return kind.__new__(kind, *args)


class QuorateError(PortableError):
    """The base of every error that Quorate raises. `RaftError` is another name for it."""

    __module__ = "quorate"

    def __init_subclass__(cls, **options) -> None:
        """Make tracebacks show our errors under their public import path."""
        super().__init_subclass__(**options)
        package = cls.__module__.split(".")[0]
        if package in ("quorate", __name__.split(".")[0]) and cls.__name__[0] != "_":
            cls.__module__ = "quorate"

    @classmethod
    def received(cls, text: str, attributes: "dict[str, object]") -> "QuorateError":
        """Rebuild an error raised in another process from its message and attributes."""
        error: QuorateError = _as_it_was(cls, (text,))
        for name in attributes:
            setattr(error, name, attributes[name])
        return error


RaftError = QuorateError


class NoEffect(QuorateError):
    """The request had no effect, so it is safe to retry once the cause is resolved."""


class UsageError(NoEffect):
    """The call is invalid, and will keep failing until the calling code or its settings change."""


class InvalidConfig(UsageError):
    """A setting is out of bounds.

    Attributes:
        field: the name of the setting.
        value: the value given.
        bound: a description of the allowed values.
    """

    def __init__(self, field: str, value: object, bound: str) -> None:
        super().__init__(f"{field} is {value!r}; it must be {bound}")
        self.field = field
        self.value = value
        self.bound = bound


class ProposalRefused(NoEffect):
    """The cluster did not accept the command."""


class NotLeader(ProposalRefused):
    """The request went to a member that is not the leader; only the leader accepts proposals (thesis 6.2).

    Attributes:
        leader: the leader's id, if this node knows it, or None.
        address: the leader's address, if the configuration has it, or None.
    """

    def __init__(self, leader: "str | None", address: "str | None" = None) -> None:
        where = "" if address is None else f" at {address}"
        remedy = f"propose to {leader}{where}" if leader is not None else "no leader is known: wait and try again"
        super().__init__(f"this node is not the leader; {remedy}")
        self.leader = leader
        self.address = address


REMOVED = "this member was removed from the cluster; use another member, or add it again"


class MemberRemoved(NotLeader):
    """This node was removed from the cluster, and knows of no leader (contract M13)."""

    def __init__(self) -> None:
        super().__init__(None)

    def __str__(self) -> str:
        return REMOVED


class Overloaded(ProposalRefused):
    """The leader rejected a command because too many wait for a quorum, for its own disk, or to be applied.

    Attributes:
        pending_bytes: the bytes of log that wait.
        limit_bytes: `Config.max_uncommitted_bytes`, or less if the commands are slow.
    """

    def __init__(self, pending_bytes: int, limit_bytes: int, problem: str = "") -> None:
        problem = problem or f"{pending_bytes} bytes wait for a quorum or for the leader's disk"
        super().__init__(f"{problem}, and the limit is {limit_bytes}; back off and try again")
        self.pending_bytes = pending_bytes
        self.limit_bytes = limit_bytes


class NoSpace(ProposalRefused):
    """The leader's disk is full, so the command did not enter the log (contract D2).

    Attributes:
        size_bytes: the space that the command would need.
        room_bytes: the space left for commands.
    """

    def __init__(self, size_bytes: int, room_bytes: int) -> None:
        super().__init__(
            f"the leader's disk is full: the command needs {size_bytes} bytes of log, and {room_bytes} are left; "
            "free some space there, or try again after a leader change"
        )
        self.size_bytes = size_bytes
        self.room_bytes = room_bytes


class EntryTooLarge(ProposalRefused):
    """The command exceeds the maximum entry size.

    Attributes:
        size_bytes: the size of the command.
        limit_bytes: `Config.max_entry_bytes`.
    """

    def __init__(self, size_bytes: int, limit_bytes: int) -> None:
        super().__init__(f"the command is {size_bytes} bytes and the limit is {limit_bytes}; split it")
        self.size_bytes = size_bytes
        self.limit_bytes = limit_bytes


class InvalidCommand(ProposalRefused):
    """The command is not a bytes object."""

    def __init__(self, command: object) -> None:
        super().__init__(f"a command must be a bytes object, not {type(command).__name__}; encode it first")


class TransferInProgress(ProposalRefused):
    """The leader is transferring leadership and accepts no proposals (contract L3).

    Attributes:
        target: the intended leader.
    """

    def __init__(self, target: str) -> None:
        super().__init__(f"leadership is being transferred to {target}; propose to it, or try again in a moment")
        self.target = target


class TransferRefused(NoEffect):
    """Leadership cannot be transferred to this member; nothing has changed.

    Attributes:
        target: the member, or None if the leader was to choose one.
    """

    def __init__(self, target: "str | None", reason: str) -> None:
        super().__init__(f"cannot transfer leadership to {target or 'any member'}: {reason}")
        self.target = target


class TransferFailed(NoEffect):
    """A leadership transfer was started, but the target did not become leader.

    Attributes:
        target: the intended leader.
    """

    def __init__(self, target: str, reason: str) -> None:
        super().__init__(f"leadership was not transferred to {target}: {reason}; check who leads, then try again")
        self.target = target


class ReadFailed(NoEffect):
    """The read failed; it is safe to retry."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"the read failed: {reason}; try again")


class TooManyReads(ReadFailed):
    """Too many reads are pending at this node.

    Attributes:
        pending: the number of pending reads.
        limit: `Config.max_pending_reads`.
    """

    def __init__(self, pending: int, limit: int) -> None:
        super().__init__(f"{pending} reads are pending here, and the limit is {limit}")
        self.pending = pending
        self.limit = limit


class ChangeRefused(ProposalRefused):
    """A membership change was refused. The voters are unchanged, but a member being added may remain a learner."""


class TermNotCommitted(ChangeRefused):
    """A membership change was refused: the leader has yet to commit an entry, or the minimum level (contract M2)."""

    def __init__(self, term: int) -> None:
        super().__init__(f"the leader of term {term} is not ready yet; try again in a moment")


class ChangeInProgress(ChangeRefused):
    """Another membership change is in progress (contract M2).

    Attributes:
        index: the index of the configuration entry that is uncommitted or still joint; 0 while new voters catch up.
    """

    def __init__(self, index: int) -> None:
        super().__init__("another membership change is in progress; wait until it is done")
        self.index = index


class InvalidChange(ChangeRefused):
    """The requested change is impossible.

    Attributes:
        member: the id of the member to be changed.
    """

    def __init__(self, member: str, reason: str) -> None:
        super().__init__(f"cannot change {member}: {reason}")
        self.member = member


class SilentVoters(InvalidChange):
    """Too few new voters respond, so the change would halt the cluster (contract M17). New members remain learners.

    Attributes:
        member: the first unresponsive voter.
    """

    def __init__(self, silent: "list[str]", voters: "tuple[str, ...]") -> None:
        super(InvalidChange, self).__init__(  # skip `InvalidChange`'s single-member message
            f"the change would stop the cluster: the voters would be {', '.join(voters)}, and these do not answer or "
            f"cannot store entries: {', '.join(silent)}; repair them, or remove them first",
        )
        self.member = silent[0]


class LastVoter(ChangeRefused):
    """A membership change was refused because it would leave no voter with a state machine (contract M6)."""

    def __init__(self) -> None:
        super().__init__("no voter with a state machine would be left; add another one first")


class WitnessMajority(ChangeRefused):
    """A membership change was refused because witnesses alone would form a majority (contract M8).

    Such a majority could commit entries whose data no member holds.
    """

    def __init__(self) -> None:
        super().__init__("the witnesses would form a majority by themselves; add full voters first")


class NotCaughtUp(ChangeRefused):
    """A new voter failed to catch up with the leader's log (contract M4). It remains a learner.

    Attributes:
        member: the new voter's id.
        match_index, last_index: the last log index of the new voter and of the leader.
    """

    def __init__(self, member: str, match_index: int, last_index: int) -> None:
        super().__init__(
            f"{member} is not catching up (it has entry {match_index} of {last_index}) and stays a learner; "
            "check its disk, network, version and snapshot restore time, then promote it again"
        )
        self.member = member
        self.match_index = match_index
        self.last_index = last_index


class MemberTooOld(ChangeRefused):
    """A new voter's release does not support the cluster's feature level (contract M10). It remains a learner.

    Attributes:
        member: the new voter's id.
        level: the cluster's feature level.
        supported: the highest level that the new voter supports.
    """

    def __init__(self, member: str, level: int, supported: int) -> None:
        super().__init__(
            f"the cluster is at feature level {level}, but {member} supports levels up to {supported}; "
            f"{member} stays a learner: upgrade it, then promote it again"
        )
        self.member = member
        self.level = level
        self.supported = supported


class OutcomeUnknown(QuorateError):
    """The command was appended to a log, but may or may not take effect.

    A later leader may still commit it.

    Attributes:
        reason: why the outcome is unknown.
    """

    def __init__(self, reason: str) -> None:
        super().__init__(f"the outcome is unknown: {reason}; read before you retry")
        self.reason = reason


class FatalError(QuorateError):
    """It is not safe to continue: a member must stop, or the holder of a lock must stop relying on it."""


class MalformedConfiguration(FatalError):
    """A configuration entry could not be decoded."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"a configuration entry could not be decoded: {problem}")


class StorageFailed(FatalError):
    """The storage reported an error. Failed writes are never retried, because their data may already be lost."""


class WrongKind(FatalError):
    """A witness was started on a full member's storage, or a full member on a witness's (contract M8).

    Attributes:
        member: the member's id.
        as_witness: whether the configuration lists the member as a witness.
    """

    def __init__(self, member: str, as_witness: bool) -> None:
        wanted, made = ("a witness", "a full member") if as_witness else ("a full member", "a witness")
        super().__init__(
            f"{member} is {wanted} in the configuration, but its storage was created for {made}; remove the member, "
            "then add it again with empty storage"
        )
        self.member = member
        self.as_witness = as_witness


class ProgramTooOld(FatalError):
    """This release does not support the cluster's feature level (contract M10). No data of that level was stored.

    Attributes:
        level: the cluster's feature level.
        supported: the highest level that this release supports, or that its `Config.feature_level` allows.
    """

    def __init__(self, level: int, supported: int) -> None:
        super().__init__(
            f"the cluster is at feature level {level}, but this node supports levels up to {supported}; "
            "upgrade it, or raise Config.feature_level if that is set"
        )
        self.level = level
        self.supported = supported


class MachineDiffers(FatalError):
    """This member's state machine differs from the cluster's in name or version (contract M15).

    Attributes:
        name, version: the name and version of the cluster's state machine; the name is empty if it has none.
        own_name, oldest, newest: the name of this member's state machine, and the range of versions it supports.
    """

    def __init__(
        self, name: str, version: int, own_name: str, oldest: int, newest: int, is_agreed: bool = True
    ) -> None:
        own = f"this member runs {own_name or 'an unnamed machine'}"
        versions = f"version {newest}" if oldest == newest else f"versions {oldest} to {newest}"
        if name != own_name and not (own_name and not name and version < oldest):
            remedy = "start it with the same --machine as the others"
            if name == "KeyValue":  # a class of that name would not be the store
                remedy += "; the built-in store can add a subclass of quorate.Machine, but others need a new cluster"
            elif own_name == "KeyValue":
                remedy += "; a cluster that has a machine cannot return to the store alone"
            elif name and own_name:
                remedy += f', or give a renamed class the attribute name = "{name}"'
            if not is_agreed:  # the name is from a snapshot that was taken before the members compared their machines
                remedy += (
                    ". If the others run the same machine as this member, it once took a snapshot with the wrong one: "
                    "remove the member, then add it again with an empty directory"
                )
        elif newest < version:
            remedy = "upgrade its state machine"
        else:
            remedy = f"lower oldest, or run a release that still supports version {version}, until it has a snapshot"
        super().__init__(
            f"the cluster runs version {version} of {name or 'an unnamed machine'}, and {own}, {versions}; {remedy}"
        )
        self.name = name
        self.version = version
        self.own_name = own_name
        self.oldest = oldest
        self.newest = newest


class StateDiffers(FatalError):
    """This member's state differs from the majority's after applying the same entries (contract M16).

    Attributes:
        index: the log index at which the states were compared.
    """

    def __init__(self, index: int, where: str = "") -> None:
        edited = f", in {where}: if a deploy has changed the class, roll it back; otherwise" if where else ":"
        super().__init__(
            f"this member's state differs from the other members' as of entry {index}{edited} the state machine is not "
            "deterministic, or memory or disk is damaged; replace the member, see Diverged replicas in docs/runbook.md"
        )
        self.index = index


class CommittedEntryConflict(FatalError):
    """A leader sent an entry that contradicts one already committed here.

    Raft rules this out (State Machine Safety, paper section 5.4.3), unless an acknowledged entry was lost in a power
    failure under the `interval` sync policy (contract D6). Otherwise some member has damaged storage or a bug.

    Attributes:
        index: the index of both entries.
        own_term: the term of the entry committed here; if it was compacted, the latest term that it may have had.
        sent_term: the term of the entry that the leader sent.
    """

    def __init__(self, index: int, own_term: int, sent_term: int, leader: str) -> None:
        super().__init__(
            f"entry {index} of term {own_term} is committed here, but leader {leader} sent entry {index} of term "
            f"{sent_term}; the cluster has lost a committed entry. Copy this data directory, which may be the only one "
            "that has it, and restart the member; if it stops again, replace it"
        )
        self.index = index
        self.own_term = own_term
        self.sent_term = sent_term


class InvalidRestore(FatalError):
    """The stored state is inconsistent."""
