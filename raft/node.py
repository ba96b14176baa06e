"""A node of the cluster: its input, its output, its term and its role. See `__init__.py` for the theory."""

from .back_off import BackOff
from .candidate import Candidate, PreCandidate
from .config import Config
from .disk_space import DiskSpace
from .errors import InvalidConfig, MemberRemoved, NotLeader, ProposalRefused, ReadFailed
from .events.null_tracer import NullTracer
from .features import Features
from .follower import Follower
from .log import Log
from .members.eligibility import Eligibility
from .members.identity import Identity
from .membership import Configuration
from .messages import MESSAGES, Append, Heartbeat, HigherTerm, Message, SnapshotChunk, VoteRequest
from .outbox import Outbox
from .prng import Prng
from .reads import Reads
from .ready import Answer, Ready, Restored, Write
from .role import Role
from .snapshots import Snapshots

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .changes import Change
    from .events.tracer import Tracer
    from .leader import Leader
    from .leadership_transfer import Transfer
    from .status import Status


class Node:
    """One member of a Raft cluster, as a pure state machine.

    Args:
        id: this member's id; must be in `configuration`.
        configuration: the initial membership, identical on all initial members; None for a member that joins later and
            receives it from the leader. A configuration found in storage takes precedence.
        config: timeouts and limits; defaults if None.
        restored: the contents of storage; None for a new node.
        seed: seeds election timeouts and pre-vote campaigns; use a different one for each start of each member.
        now: the time in milliseconds of a monotonic clock, 0 or more.

    Raises:
        InvalidConfig: the id is not a member, or an argument has the wrong type.
        InvalidRestore: the restored state is inconsistent.
        ProgramTooOld: the restored state needs a feature level that this release does not support (contract M10).

    Attributes:
        term: the current term; 0 before the first election (paper section 5.1).
        vote: the member that this node voted for in this term, or None.
        configuration: the configuration in force: the newest in the log, committed or not (contract M3).
        features: the feature level in force (contract M10).
        identity: this node's incarnation and cluster id (contract M6, M9).
        outbox: messages to send.
        snapshots: snapshots being stored, received or installed.
        role: the current role, an instance of one of four classes.
        leading: the `Leader` role while this node is the leader, else None.
        reads: pending reads from this node's clients.
        transfer: the leadership transfer that this node has begun, or None.
        eligibility: decides whether this node may campaign and vote.
        back_off: the earliest time at which this node, as leader, transfers leadership to a member of higher priority.
        disk_space: tracks how many more bytes the storage can accept.
        gate: a typed machine's actor, whose `may_propose` fences a switch (contract T5); else None.
        extensions: maps a message class to the optional feature that handles it instead of the role.
        dropped: the number of dropped messages, by reason.
        tracer: creates events for observers; creates none until `tracer.listen` is called.
        yield_reason: why a server refuses commands and reads, if its cluster arose by accident (contract M19).
        is_cleared: False while a server has yet to learn that its cluster may serve from its bucket (contract M28).
        is_stand_in: whether a command runs this node in its server's absence, and so must deploy nothing (contract J1).
    """

    is_stand_in = False
    yield_reason = ""
    is_cleared = True

    def __init__(
        self,
        id: str,
        configuration: "Configuration | None",
        config: "Config | None" = None,
        restored: "Restored | None" = None,
        seed: int = 0,
        now: int = 0,
    ) -> None:
        configuration = Configuration.first(id, configuration)
        restored = Restored() if restored is None else restored
        self.id = id
        self.tracer: "Tracer" = NullTracer(self)  # type: ignore[assignment]  # the same methods, of no effect
        if type(now) is not int or now < 0:
            raise InvalidConfig("now", now, "an integer number of milliseconds, 0 or more")
        self.config = Config() if config is None else config
        if not isinstance(self.config, Config):
            raise InvalidConfig("config", config, "a Config")
        self.log = Log.restored(restored, configuration)
        self.configuration = self.log.configurations.newest
        self.features = Features(self)
        self.identity = Identity(self, restored.incarnation, restored.is_witness, restored.cluster)
        self.snapshots = Snapshots(self, restored)
        self.term = restored.term
        self.vote = restored.vote
        self.prng = Prng(seed)
        self.now = now
        self._batch_ms = now  # when the last batch of input ended
        self.gate: "object | None" = None
        self.extensions: "dict[type, object]" = {}
        self.dropped: "dict[str, int]" = {}
        self.answers: "list[Answer]" = []
        self._tickets = 0
        self.transfer: "Transfer | None" = None
        self.back_off = BackOff(self.config.election_timeout_ms)
        self.disk_space = DiskSpace(self)
        self.eligibility = Eligibility(self, now, self.term > 0)
        self.reads = Reads(self)
        self.outbox = Outbox(self)
        self.leading: "Leader | None" = None
        self.role: Role = Follower(self, None, now, self.eligibility.draw_timeout())
        if not (restored.is_witness or id in self.configuration.witnesses):
            from . import leader  # noqa: F401  # at once, because a board may lack the memory later

    # Input

    def step(self, message: Message, now: int) -> None:
        """Handle a message from another member. Malformed or foreign messages are counted and dropped.

        Raises:
            FatalError: this node's state contradicts its leader's; the node must be stopped.
        """
        now = self.pass_time(now)
        if self.tracer.traces:
            self.tracer.received(message)
        kind = type(message)
        extension = self.extensions.get(kind)
        problem = message.problem() if extension or kind in MESSAGES else "no message"
        if problem:
            self.drop("malformed", problem)
        elif self.identity.knows(message) and (
            not message.binds_term or message.term == self.term or self._settle_term(message, now)
        ):
            getattr(extension or self.role, message.handler)(message, now)
            self.follow_configuration(now)

    def tick(self, now: int) -> None:
        """Advance time: if the deadline has passed, campaign, send heartbeats or step down."""
        now = self.pass_time(now)
        if self.reads.pending:
            self.reads.give_up(now)
        if self.transfer is not None and self.transfer.settle(self, now):
            self.transfer = None
        if self.eligibility.bootstrapper is not None:
            self.eligibility.bootstrapper.tick(now)
        if self.role.deadline is not None and now >= self.role.deadline:
            self.role.on_deadline(now)

    def is_held(self) -> bool:
        """Whether the cluster must not serve, because another may have taken its place (contract M27, M28)."""
        return not self.is_cleared or self.configuration.stop_index > 0

    def may_propose(self, data: bytes = b"") -> bool:
        """Whether `propose` is allowed."""
        if self.is_held():
            return False
        return self.gate is None or bool(self.gate.may_propose(data))  # type: ignore[attr-defined]  # see `gate`

    def propose(self, data: bytes, now: int) -> int:
        """Append a command to the log, if this node leads.

        Args:
            data: the command, 0 to `Config.max_entry_bytes` bytes.

        Returns:
            The index of the new entry. The command takes effect when the entry with this index and the current term is
            applied. If an entry with this index and another term is applied, the command will never take effect.

        Raises:
            ProposalRefused: `NotLeader`, `Overloaded`, `NoSpace`, `EntryTooLarge` or `InvalidCommand`; the log is
                unchanged.
        """
        if not self.may_propose(data):
            raise NotLeader(None)
        return self._as_leader(now).propose(data, self.now)

    def propose_all(self, commands: "list[bytes]", now: int) -> "tuple[int, int, ProposalRefused | None]":
        """Append commands as `propose` does, stopping at the first one that is refused.

        Args:
            commands: the commands, in the order in which they should take effect.

        Returns:
            A tuple: the index of the first new entry, the number of commands accepted, and the error for the refused
            command (None if all were accepted). Later commands were not tried, and a smaller one may still fit.
        """
        try:
            leader = self._as_leader(now)
        except ProposalRefused as refusal:
            return 0, 0, refusal
        return leader.propose_all(commands, self.now)

    def read(self, now: int, by_lease: bool = False) -> int:
        """Begin a linearizable read: one that sees every write acknowledged before this call.

        Args:
            by_lease: rely on the leader's lease if it has one (contract L2); else a quorum must confirm the leader
                (L1).

        Returns:
            A ticket. `Ready.answers` later reports that the state machine may be read now, or a `ReadFailed`.

        Raises:
            ReadFailed: this node is a witness, which has no state machine, or was removed.
            TooManyReads: too many reads are pending.
        """
        now = self.pass_time(now)
        if self.identity.is_witness or self.id in self.configuration.witnesses:
            raise ReadFailed("a witness has no state machine; read at another member")
        ticket = self.reads.add(by_lease, now)
        self.role.wake(now)
        return ticket

    def staleness_ms(self, now: int) -> "int | None":
        """Return the time since the state machine was last known to be up to date; None if it never was.

        A stale read may miss writes acknowledged since then. On a follower it may also miss writes acknowledged during
        the preceding election timeout, or while the last heartbeat was in flight: see contract L5.
        """
        return self.reads.staleness_ms(self.pass_time(now))

    def transfer_leadership(self, target: "str | None", now: int) -> int:
        """Transfer leadership (contract L3). The leader refuses proposals until the transfer has succeeded or failed.

        Args:
            target: the next leader; None chooses the best successor.

        Returns:
            A ticket. `Ready.answers` reports the new leader or `TransferFailed` within about an election timeout.

        Raises:
            NotLeader: this node does not lead.
            TransferRefused: the target cannot lead, or another transfer is in progress.
        """
        leader = self._as_leader(now)
        ticket = self.draw_ticket()
        leader.transfers.begin(ticket, target, self.now)
        return ticket

    def change_membership(self, changes: "list[Change]", now: int) -> int:
        """Change the membership (contract M1 to M8). New voters catch up first; then all changes take effect at once.

        Args:
            changes: one `Change` for each member concerned.

        Returns:
            A ticket. `Ready.answers` reports one of: the index of the configuration entry that completes the change,
            once it is committed; `NotCaughtUp`; `InvalidChange` if a majority of the new voters does not respond; or
            `OutcomeUnknown` if leadership is lost meanwhile.

        Raises:
            NotLeader: this node does not lead.
            ChangeRefused, TransferInProgress: nothing has changed.
        """
        leader = self._as_leader(now)
        ticket = self.draw_ticket()
        leader.wake(self.now)
        leader.reconfiguration.begin(changes, ticket, self.now)
        return ticket

    def _as_leader(self, now: int) -> "Leader":
        now = self.pass_time(now)
        if self.leading is None:
            if self.identity.removal.is_removed:
                raise MemberRemoved
            self.role.wake(now)  # the caller may know that a quiescent leader is gone
            raise NotLeader(self.role.leader, self.configuration.addresses.get(self.role.leader or ""))
        return self.leading

    def persisted(self, number: int, now: int) -> None:
        """Record that a write is durable. Unknown and repeated numbers are ignored."""
        now = self.pass_time(now)
        if not self.log.persisted(number, now):
            return
        done = self.log.writes.done
        self.tracer.write_completed(done)
        self.outbox.persisted(done)
        self.snapshots.persisted(done)
        self.role.on_persisted(now)
        self.follow_configuration(now)

    def applied(self, index: int) -> None:
        """Record that the state machine has applied every entry up to `index`."""
        self.tracer.applied(index)
        self.log.applied_to(index)
        self.reads.applied(index)

    # Output

    @property
    def deadline(self) -> "int | None":
        """When `tick` is due next, in milliseconds; None if nothing depends on time."""
        deadline = self.role.deadline
        transfer = None if self.transfer is None else self.transfer.deadline
        commit_notice = None if self.leading is None else self.leading.commit_notice.due_ms
        reads = self.reads.deadline if self.reads.pending else None
        bootstrap = None if self.eligibility.bootstrapper is None else self.eligibility.bootstrapper.deadline
        for due in (reads, transfer, commit_notice, bootstrap):
            if due is not None and (deadline is None or due < deadline):
                deadline = due
        return deadline

    @property
    def has_work(self) -> bool:
        """Whether `ready` has more output now that the previous effects have been executed."""
        return self.log.has_committed or bool(self.outbox.messages) or (self.reads.pending > 0 and self.reads.can_serve)

    @property
    def has_more(self) -> bool:
        """Whether `ready` may have more output after a write has just become durable.

        That happens if the write commits entries, elects this node or installs a snapshot, and in clusters with
        witnesses, which may be sent entries once a full voter has them on disk.
        """
        more = self.log.has_unstaged or self.snapshots.have_work or bool(self.configuration.witnesses)
        return more or self.has_work

    def leads(self, term: int) -> bool:
        """Whether this node is the leader of `term`."""
        return self.term == term and self.leading is not None

    def ready(self) -> "Ready | None":
        """Drain and return all pending effects, or None if there are none. Call after each batch of input."""
        self._batch_ms = self.now
        if self.features.level < self.log.configurations.newest.feature_level:
            self.features.follow_commit()  # first, since reads may be waiting for it
        self.role.replicate(self.now)
        if self.reads.pending:
            self.reads.serve(self.now)
        if not self.identity.cluster:
            self.identity.follow_commit()
        write = self._stage()
        if write is not None:
            self.tracer.write_begun(write)
        committed = self.log.take_committed(self.config.max_apply_entries)
        snapshots = self.snapshots
        messages = self.outbox.take()
        if write is None and not (committed or messages or self.answers or self.tracer.events or snapshots.have_work):
            return None
        ready = Ready(write, messages, committed, *snapshots.take(), self.answers, self.tracer.take())
        self.answers = []
        return ready

    def _stage(self) -> "Write | None":
        outbox = self.outbox
        has_hard_state = outbox.hard_state_is_unstaged or self.identity.has_unstaged
        if not has_hard_state and not self.log.has_unstaged and not self.snapshots.have_unstaged:
            return None
        number, entries = self.log.stage(self.now)
        base = (self.log.base_index, self.log.base_term)
        install = self.snapshots.stage(number)
        cluster = self.identity.stage()
        term, vote = (self.term, self.vote) if outbox.stage_hard_state(number) else (None, None)
        return Write(number, term, vote, entries, base, install, cluster)

    # Members

    def follow_configuration(self, now: int) -> None:
        """Switch to a configuration that was appended to the log, or the previous one after a truncation."""
        known = self.log.configurations
        if known.newest is not self.configuration:
            self.configuration = known.newest
            self.identity.check_kind()
            self.features.check(known.newest)
            self.eligibility.follow_configuration()
            self.tracer.configuration_changed(known.newest_index, known.newest)
            self.role.on_configuration(now)

    def draw_ticket(self) -> int:
        """Return a new ticket, for a request that is answered later."""
        self._tickets += 1
        return self._tickets

    def answer(self, ticket: int, error: "Exception | None", value: object) -> None:
        """Queue the answer to the request with this ticket."""
        self.answers.append(Answer(ticket, error, value))

    # Terms

    def pass_time(self, now: int) -> int:
        """Advance the node's time, which never goes backwards even if the caller's clock does (contract E9)."""
        if now > self.now:
            if now - self._batch_ms > self.config.election_timeout_ms:
                self.reads.note_idle(self._batch_ms, now)
            self.now = now
        return self.now

    def _settle_term(self, message: Message, now: int) -> bool:
        """Adopt a message's higher term, or reject its lower one (paper 5.1); return whether to handle it."""
        if message.term < self.term:
            if isinstance(message, (Append, Heartbeat, SnapshotChunk, VoteRequest)):
                # This also unblocks a node that rejoins with the highest term: its response makes the leader step down,
                # once, and the next election includes the node again (contract E6). A stale vote request gets
                # `HigherTerm` rather than a rejection, because the candidate may since have won this node's vote in the
                # current term (E2).
                self.outbox.send_in_term(message.sender, HigherTerm(self.id, self.term))
            return False
        reason = self.eligibility.why_ignored(message, now) if isinstance(message, VoteRequest) else None
        if reason is not None:
            self.drop(reason, message.sender)
            return False
        leader = message.sender if isinstance(message, (Append, Heartbeat, SnapshotChunk)) else None
        if leader is None and self.role.leader is not None:
            # This log may be longer than the candidate's. With slow disks, the two would keep deposing each other.
            self.eligibility.wait_for_rival(now)
        self.become_follower(message.term, leader, now)
        return True

    def _enter_term(self, term: int) -> None:
        self.term = term
        self.vote = None
        self.outbox.term_entered()

    def cast_vote(self, candidate: str) -> None:
        """Cast this term's vote, which is never withdrawn (contract E1)."""
        self.vote = candidate
        self.outbox.vote_cast()

    # Roles

    def become_follower(self, term: int, leader: "str | None", now: int, reason: str = "another leads") -> Follower:
        """Become a follower in `term`, the current one or a higher one, and return the new role.

        A follower that only adopts a term keeps its election timer; stepping down draws a new timeout (contract E7).
        `reason` explains to observers why a node that was not a follower became one in the same term.
        """
        self.tracer.gave_up("a higher term" if term > self.term else reason)
        if term > self.term:
            self._enter_term(term)
        if isinstance(self.role, Follower):
            role = Follower(self, leader, self.role.timer_start_ms, self.role.timeout_ms)
        else:
            role = Follower(self, leader, now, self.eligibility.draw_timeout())
        self._take_role(role)
        return role

    def campaign(self, now: int) -> None:
        """Begin a pre-vote, or wait until this node may campaign."""
        if not self.eligibility.may_campaign:
            self.become_follower(self.term, None, now)
            return
        wait_until = self.eligibility.must_wait_until(now)
        if wait_until is None:
            self.become_pre_candidate(now)
            return
        role = self.role
        if not isinstance(role, Follower):
            role = self.become_follower(self.term, None, now, "must not campaign now")
        role.postpone(wait_until)

    def become_pre_candidate(self, now: int) -> None:
        """Ask whether an election would succeed, without raising the term (thesis section 9.6)."""
        self.tracer.gave_up("no majority answered in time")
        role = PreCandidate(self, now)
        self._take_role(role)
        role.start(now)

    def become_candidate(self, now: int, transfer: bool = False) -> None:
        """Begin an election: enter a new term, vote for this node and request votes (paper section 5.2)."""
        self._enter_term(self.term + 1)
        self.cast_vote(self.id)
        role = Candidate(self, now, transfer)
        self._take_role(role)
        role.start(now)

    def become_leader(self, now: int, voted: "dict[str, int]") -> None:
        """Become leader of the current term (paper section 5.2). `voted` maps its voters to their incarnations."""
        from .leader import Leader  # imported lazily, because a witness never needs it

        self.tracer.campaign_won(voted)
        role = Leader(self, now)
        self._take_role(role, role)
        role.start(now, voted)

    def _take_role(self, role: Role, leading: "Leader | None" = None) -> None:
        # A node that abandons its campaign drops the vote requests still waiting for the disk: the log that they
        # advertise may be replaced before they are sent.
        if type(role) is not type(self.role):
            self.outbox.drop_held()
        self.role.left()
        self.role = role
        self.leading = leading
        self.reads.ask_again()
        self.tracer.role_changed()

    @property
    def other_voters(self) -> "list[str]":
        """All voters except this node, sorted."""
        configuration = self.configuration
        return [member for member in configuration.members if member != self.id and configuration.votes(member)]

    # Observing

    def drop(self, reason: str, *detail: object) -> None:
        """Count a dropped message, and pass the details to observers."""
        self.dropped[reason] = self.dropped.get(reason, 0) + 1
        self.tracer.dropped(reason, detail)

    def status(self) -> "Status":
        """Return a snapshot of the node's state, for monitoring."""
        from .status import Status  # imported lazily, because boards do not need it

        return Status(self)

    def check(self) -> None:
        """Assert the invariants that hold between calls; the simulator checks them after every event."""
        self.log.check()
        assert self.log.last_term <= self.term, "S6: the log is ahead of the term"
        if self.leading is not None:
            self.leading.check()
