"""The errors of the core. Each says what happened, which bound was exceeded, and what to do.

`quorate.errors` describes the tree that they belong to.

Those that a node seldom meets stand in `rare_errors.py`, so that they take no memory of a board. They belong to this
module all the same; the core names them `errors.WrongKind`, which loads them only when one is raised.
"""


class PortableError(Exception):
    """An error that can be pickled and sent to another process, whatever its constructor takes."""

    def __reduce__(self):
        return (_as_it_was, (type(self), self.args)) + tuple(super().__reduce__())[2:]


def _as_it_was(kind, args):
    return kind.__new__(kind, *args)


class QuorateError(PortableError):
    """The base of every error that Quorate raises. `RaftError` is another name for it."""

    __module__ = "quorate"

    def __init_subclass__(cls, **options) -> None:
        """Name our own errors in tracebacks as users import them."""
        super().__init_subclass__(**options)
        package = cls.__module__.split(".")[0]
        if package in ("raft", "actors", "transport_sim", "transport_zmq", "quorate") and cls.__name__[0] != "_":
            cls.__module__ = "quorate"

    @classmethod
    def received(cls, text: str, attributes: "dict[str, object]") -> "QuorateError":
        """Return an error that another process has raised, with the text and the attributes that it had there."""
        error: QuorateError = _as_it_was(cls, (text,))
        for name in attributes:
            setattr(error, name, attributes[name])
        return error


RaftError = QuorateError


class NoEffect(QuorateError):
    """The request had no effect, so it is safe to retry once the cause is gone."""


class UsageError(NoEffect):
    """The call is wrong, and will fail again until the program or its settings change."""


class InvalidConfig(UsageError):
    """A setting is out of its bounds.

    Attributes:
        field: the name of the setting.
        value: the value given.
        bound: the values allowed, in words.
    """

    def __init__(self, field: str, value: object, bound: str) -> None:
        super().__init__(f"{field} is {value!r}; it must be {bound}")
        self.field = field
        self.value = value
        self.bound = bound


class ProposalRefused(NoEffect):
    """The cluster did not accept the command."""


class NotLeader(ProposalRefused):
    """Only the leader accepts proposals (thesis section 6.2).

    Attributes:
        leader: the leader's id, if this node knows it, or None.
        address: the leader's address, if the configuration has it, or None.
    """

    def __init__(self, leader: "str | None", address: "str | None" = None) -> None:
        where = "" if address is None else f" at {address}"
        way_out = f"propose to {leader}{where}" if leader is not None else "no leader is known: wait and try again"
        super().__init__(f"this node is not the leader; {way_out}")
        self.leader = leader
        self.address = address


REMOVED = "this member was removed from the cluster; ask another one, or add this one again"


class MemberRemoved(NotLeader):
    """This node was removed from the cluster, and knows of no leader (contract M13)."""

    def __init__(self) -> None:
        super().__init__(None)

    def __str__(self) -> str:
        return REMOVED


class Overloaded(ProposalRefused):
    """Too many bytes are waiting to be committed, or to reach the leader's own disk.

    Attributes:
        pending_bytes: bytes of log that are not committed, or not on the leader's own disk.
        limit_bytes: `Config.max_uncommitted_bytes`.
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
            f"the disk of the leader is full: the command takes {size_bytes} bytes of log, and {room_bytes} are left; "
            "free some space there, or try again when another member leads"
        )
        self.size_bytes = size_bytes
        self.room_bytes = room_bytes


class EntryTooLarge(ProposalRefused):
    """The command is larger than one entry may be.

    Attributes:
        size_bytes: the size of the command.
        limit_bytes: `Config.max_entry_bytes`.
    """

    def __init__(self, size_bytes: int, limit_bytes: int) -> None:
        super().__init__(f"the command has {size_bytes} bytes and the limit is {limit_bytes}; split it")
        self.size_bytes = size_bytes
        self.limit_bytes = limit_bytes


class TransferInProgress(ProposalRefused):
    """The leader is transferring leadership and accepts no proposals (contract L3).

    Attributes:
        target: the member that is to lead next.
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
        super().__init__(f"leadership is not transferred to {target or 'anybody'}: {reason}")
        self.target = target


class TransferFailed(NoEffect):
    """A leadership transfer was begun, but the target does not lead.

    Attributes:
        target: the member that was to lead.
    """

    def __init__(self, target: str, reason: str) -> None:
        super().__init__(f"leadership was not transferred to {target}: {reason}; check who leads, then try again")
        self.target = target


class ReadFailed(NoEffect):
    """The read failed; it is safe to read again."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"the read failed: {reason}; try again")


class TooManyReads(ReadFailed):
    """Too many reads are pending at this node.

    Attributes:
        pending: the number of pending reads.
        limit: `Config.max_pending_reads`.
    """

    def __init__(self, pending: int, limit: int) -> None:
        super().__init__(f"{pending} reads wait at this node, and the limit is {limit}")
        self.pending = pending
        self.limit = limit


class ChangeRefused(ProposalRefused):
    """A membership change was refused; nothing has changed."""


class TermNotCommitted(ChangeRefused):
    """The leader has committed nothing in its term yet, and must not change the membership before (contract M2)."""

    def __init__(self, term: int) -> None:
        super().__init__(f"nothing is committed in term {term} yet; try again in a moment")


class ChangeInProgress(ChangeRefused):
    """Another membership change is in progress (contract M2).

    Attributes:
        index: the configuration entry that is not committed yet, or still joint; 0 while new voters catch up.
    """

    def __init__(self, index: int) -> None:
        super().__init__("another change of membership is under way; wait until it is done")
        self.index = index


class OutcomeUnknown(QuorateError):
    """The command entered a log, but it is not known whether it takes effect.

    A later leader may still commit it.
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
    """Storage reported an error. Writes are never retried, because the failed data may already be dropped."""


TYPE_CHECKING = False
if TYPE_CHECKING:
    from .rare_errors import *  # noqa: F403  # one line, since names take memory of boards even here

if not TYPE_CHECKING:

    def __getattr__(name):
        """Load the errors of `rare_errors.py` with the first use of one."""
        from . import rare_errors

        return getattr(rare_errors, name)
