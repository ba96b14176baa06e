"""How a leader finds out which version of the state machine all members support (contract M15).

The leader polls the members, but only while a version upgrade is possible, and then proposes the command that activates
the new version.

Only this poll can tell which machine most members run, since one with another machine, or with none, cannot answer that
of `schema_changes.py`. It alone raises the version of a low-level machine. A typed machine's usually rises together
with its schema.
"""

from .. import errors
from ..entries import COMMAND
from ..errors import ProposalRefused
from ..machines.session_commands import CLOCK
from ..machines.session_commands import MACHINE_LEVEL as MACHINE_LEVEL
from ..messages import Message
from .machine_setup import when_to_retry
from .poll import Poll

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node

MAX_VERSION = (1 << 32) - 1
MAX_NAME_LENGTH = 255


class MachineNote(Message):
    """Reports which versions of its state machine the sender supports.

    Attributes:
        name: the machine's name as UTF-8, empty if it has none.
        oldest, newest: the range of supported versions.
        asks: whether the receiver should respond.
    """

    __slots__ = FIELDS = ("sender", "term", "name", "oldest", "newest", "asks")
    handler = "on_machine_note"

    def __init__(self, sender: str, term: int, name: bytes, oldest: int, newest: int, asks: bool) -> None:
        self.sender = sender
        self.term = term
        self.name = name
        self.oldest = oldest
        self.newest = newest
        self.asks = asks

    def _body_problem(self) -> "str | None":
        if type(self.name) is not bytes or len(self.name) > 4 * MAX_NAME_LENGTH:
            return "the name must be a short text"
        if type(self.oldest) is not int or type(self.newest) is not int or type(self.asks) is not bool:
            return "versions must be numbers, and asks a boolean"
        return None if 1 <= self.oldest <= self.newest <= MAX_VERSION else "the versions must be possible"


class MachineVersions:
    """Upgrades the state machine's version as leader, and responds to version polls as follower.

    Args:
        version: the state machine's `version` attribute (see `ports.StateMachine`).
        max_version: returns the highest version that may take effect at a feature level; None for no limit.
        may_raise: given the commands that raise the version, and the time, returns whether the state can take them;
            None if that is not known yet.
    """

    def __init__(self, node: "Node", version, max_version=None, may_raise=None) -> None:
        node.extensions[MachineNote] = self
        self._node = node
        self._version = version
        self._max_version = max_version
        self._may_raise = may_raise
        self._name: bytes = version.name.encode()
        self._poll = Poll(node)
        self._bootstrap_term = 0  # the term in which `_bootstraps` was last computed
        self._bootstrap_index = 0  # of the entry with which this member has set the version in that term
        self._bootstraps = False
        self._retry_ms = 0  # when to propose the first version again; 0 unless it was refused in that term
        self._compacted = 0  # index of the last version upgrade that the log was compacted to

    def _leave_old_versions(self) -> None:
        """Take a snapshot, then compact away all entries from before the last version upgrade (see ADR 0018).

        Later releases then need not support the earlier versions.
        """
        snapshots = self._node.snapshots
        raised_index = self._version.raised_index
        snapshots.goal = max(snapshots.goal, raised_index)
        if snapshots.newest is not None and snapshots.newest.index >= raised_index:
            self._node.log.compact(raised_index)
            self._compacted = raised_index

    def deadline(self, now: int) -> "int | None":
        """Return when to poll the members; None if no upgrade is possible or this node is not the leader."""
        version = self._version
        if self._compacted != version.raised_index:
            self._leave_old_versions()
        if version.is_agreed and version.in_force == version.newest:
            return None
        node = self._node
        leader = node.leading
        if leader is None:
            return None
        if node.features.level < MACHINE_LEVEL:
            return max(now, self._retry_ms) if self._is_bootstrapping() else None
        bootstrap_index = self._bootstrap_index if self._bootstrap_term == node.term else 0
        if node.log.applied_index < max(leader.first_index, bootstrap_index) or node.snapshots.restoring is not None:
            return None  # unapplied entries may change the version
        return self._poll.deadline(now)

    def settle(self, now: int) -> None:
        """Poll the members if a poll is due."""
        deadline = self.deadline(now)
        if deadline is None or deadline > now:
            return
        node = self._node
        if node.features.level < MACHINE_LEVEL:
            self._bootstrap(now)
            return
        self._decide(now)  # using the responses received so far
        self._poll.back_off(now)
        self._poll.ask(self._note(True), now)

    def _is_bootstrapping(self) -> bool:
        """Whether this is a new cluster with no commands yet; the version must be logged before the first one."""
        node, version = self._node, self._version
        if self._bootstrap_term != node.term:
            self._bootstrap_term = node.term
            self._bootstrap_index = 0
            self._retry_ms = 0
            self._bootstraps = version.newest > 1 and not version.is_bootstrapped and self._has_no_commands()
        elif self._bootstraps and self._retry_ms:
            # From that level on, the same entry would claim that a majority has agreed.
            self._bootstraps = node.configuration.feature_level < MACHINE_LEVEL and self._has_no_commands()
        return self._bootstraps

    def _has_no_commands(self) -> bool:
        log = self._node.log
        commands = (log.entry(at).data for at in range(1, log.last_index + 1) if log.entry(at).kind == COMMAND)
        return log.base_index == 0 and all(data and data[0] == CLOCK for data in commands)  # no client sent those

    def _bootstrap(self, now: int) -> None:
        node = self._node
        try:
            self._bootstrap_index = node.propose(self._version.command(self._version.newest), now)
        except ProposalRefused:
            self._retry_ms = when_to_retry(node, now)
        else:
            self._bootstraps = False

    def on_machine_note(self, note: MachineNote, now: int) -> None:
        """Respond to a leader's poll, or record a member's response."""
        node = self._node
        if note.asks:
            node.outbox.send_in_term(note.sender, self._note(False))
        elif node.leading is not None and self._poll.has_begun:
            self._poll.record(note.sender, note)
            if not self._poll.silent():
                self._decide(now)

    def _note(self, asks: bool) -> MachineNote:
        node, version = self._node, self._version
        return MachineNote(node.id, node.term, self._name, version.oldest, version.newest, asks)

    def _decide(self, now: int) -> None:
        """Propose the highest version that all members support, unless it is already active.

        Initially, a majority decides which state machine the cluster runs. Members that run a different one then stop.

        Raises:
            MachineDiffers: this member runs a different state machine from the majority.
        """
        version = self._version
        notes = self._poll.responses()
        others = len(notes) + len(self._poll.silent())
        alike = [note for note in notes if note.name == self._name]
        if not version.is_agreed:
            if 2 * (1 + len(alike)) <= 1 + others:
                self._stop_if_outnumbered(notes, 1 + others)
                return
        elif len(alike) < others:
            return
        highest = version.in_force  # an unresponsive member may not support a later version
        if len(notes) == others:
            highest = max([highest, min([version.newest] + [note.newest for note in alike])])
        if self._max_version is not None:
            highest = min(highest, self._max_version(self._node.configuration.feature_level))
        needs_trial = highest > version.in_force and self._may_raise is not None
        if needs_trial and not self._may_raise([version.command(highest)], now):
            highest = version.in_force
        if version.is_agreed and highest <= version.in_force:
            return
        self._poll.discard()
        try:
            self._node.propose(version.command(highest), now)
        except ProposalRefused:
            pass  # the next poll comes soon

    def _stop_if_outnumbered(self, notes: "list[MachineNote]", members: int) -> None:
        for note in notes:
            if note.name != self._name and 2 * len([one for one in notes if one.name == note.name]) > members:
                own = self._version
                raise errors.MachineDiffers(note.name.decode(), note.newest, own.name, own.oldest, own.newest)
