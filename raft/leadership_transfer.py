"""Leadership transfer: on request, to a member of higher priority, or because this leader can no longer serve.

The leader stops accepting proposals, brings the target's log up to date, and sends `TimeoutNow` (thesis section 3.10).
The target campaigns as soon as it has confirmed that a majority is reachable. Its vote requests carry a transfer flag,
so that voters grant them even if they hear from a leader or have made a lease promise. If the target has not taken over
within an election timeout, the leader resumes.
"""

from .entries import NOOP
from .errors import TransferFailed, TransferRefused
from .messages import TimeoutNow

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .leader import Leader
    from .node import Node


class Transfer:
    """The state of a leadership transfer in progress, which the old leader keeps after stepping down.

    Attributes:
        ticket: identifies the request in its `Answer`; 0 if the node started the transfer on its own initiative.
        term: the term in which the transfer began.
        target: the intended leader.
        deadline: when the transfer times out, in milliseconds.
    """

    __slots__ = ("deadline", "target", "term", "ticket")

    def __init__(self, ticket: int, term: int, target: str, deadline: int) -> None:
        self.ticket = ticket
        self.term = term
        self.target = target
        self.deadline = deadline

    def settle(self, node: "Node", now: int) -> bool:
        """Answer the request if the transfer has ended; return whether it has.

        It ends when a later term has a leader, when the target declines, or at the deadline.
        """
        leader = node.role.leader
        if node.term > self.term and leader is not None:
            error = None if leader == self.target else TransferFailed(self.target, f"{leader} leads now")
        elif self._is_declined(node):
            error = TransferFailed(self.target, "its disk is full")
        elif now >= self.deadline:
            error = TransferFailed(self.target, "it did not take over in time, and may be down or cut off")
        else:
            return False
        node.tracer.transfer_ended(self, error is None)
        if self.ticket:
            node.answer(self.ticket, error, leader)
        return True

    def _is_declined(self, node: "Node") -> bool:
        """Whether the target declined to campaign, as implied by a full disk and an up-to-date log."""
        progress = None if node.leading is None else node.leading.progress.get(self.target)
        return progress is not None and progress.no_room and progress.match_index == node.log.last_index


class Transfers:
    """Manages leadership transfers for one leader.

    Attributes:
        sent_timeout_now: whether any member was sent `TimeoutNow`. A delayed copy could elect another leader at any
            time, so leases are disabled for the rest of this term (contract L2).
        unfit: the members whose priority does not count, because they would hand leadership back (contract T5).
    """

    unfit: "tuple[str, ...]" = ()

    def __init__(self, leader: "Leader", now: int) -> None:
        self._leader = leader
        self._sent_in_round = 0  # the heartbeat round in which the target was last sent `TimeoutNow`
        self._asked: "dict[str, int]" = {}  # attempts per target in this term; all past attempts failed
        self.sent_timeout_now = False
        leader.node.back_off.elected(now)

    def begin(self, ticket: int, target: "str | None", now: int) -> None:
        """Begin a transfer, to the best successor if no target is given (contract L3).

        Raises:
            TransferRefused: no member can take over, or another transfer is in progress.
        """
        leader = self._leader
        node = leader.node
        if node.transfer is not None:
            raise TransferRefused(target, f"a transfer to {node.transfer.target} is in progress")
        if target is None:
            target = self.best(now)
            if target is None:
                reason = "no other full voter is reachable, has disk space and has restored its state machine"
                raise TransferRefused(None, reason)
        elif target == node.id:
            raise TransferRefused(target, "it is already leader")
        elif not node.configuration.may_lead(target):
            voters = ", ".join(node.configuration.full_voters(node.configuration.voters))
            raise TransferRefused(target, f"it is not a voter with a state machine; those are {voters}")
        elif leader.progress[target].says_restoring:
            raise TransferRefused(target, "its state machine is being restored")
        leader.wake(now)
        self._sent_in_round = 0
        self._asked[target] = self._asked.get(target, 0) + 1
        node.transfer = Transfer(ticket, node.term, target, now + node.config.election_timeout_ms)
        node.tracer.transfer_begun(target)

    def best(self, now: int, least_priority: int = 0) -> "str | None":
        """Return the best successor: a reachable full voter of enough priority, with disk space and the longest log.

        Among caught-up voters, earlier targets rank last: a voter that can reach only this leader can never win.
        """
        leader = self._leader
        configuration = leader.node.configuration
        best: "tuple[bool, int, int, int] | None" = None
        chosen = None
        for voter in configuration.voters:
            priority = configuration.priority(voter)
            if voter == leader.node.id or not configuration.may_lead(voter) or priority < least_priority:
                continue
            if least_priority and voter in self.unfit:
                continue
            progress = leader.progress[voter]
            index = progress.match_index
            rank = (index >= leader.node.log.commit_index, -self._asked.get(voter, 0), index, priority)
            can_lead = leader.hears(voter, now) and not progress.no_room and progress.restoring is None
            if can_lead and (best is None or rank > best):
                best = rank
                chosen = voter
        return chosen

    def advance(self) -> None:
        """Send `TimeoutNow` once the target has the whole log; repeat it with each heartbeat round."""
        leader = self._leader
        node = leader.node
        transfer = node.transfer
        if transfer is None or transfer.term != node.term or transfer.target not in leader.progress:
            return
        last_index = node.log.last_index
        if leader.progress[transfer.target].match_index == last_index and self._sent_in_round < leader.round:
            self._sent_in_round = leader.round
            self._send_timeout_now(transfer.target, last_index)

    def resign(self, now: int) -> None:
        """Ask the best successor to campaign at once, because this leader is about to step down."""
        target = self.best(now)
        if target is not None:
            self._send_timeout_now(target, self._leader.progress[target].match_index)

    def has_quicker(self, now: int) -> bool:
        """Whether a reachable full voter has entries on disk that this node is still writing (contract D4)."""
        target = self.best(now)
        return target is not None and self._leader.progress[target].match_index > self._leader.node.log.durable_index

    def yield_to_better(self, now: int) -> None:
        """Transfer leadership to a caught-up member of higher priority, backing off after each attempt (E12).

        A leader with a full disk transfers leadership to any member with space (D2), and after a failure tries the next
        member immediately. A member that took over half an election timeout to store an entry is skipped: it could not
        store both the last entries and its vote before this leader resumes, and would then depose it in vain.
        """
        leader = self._leader
        node = leader.node
        if not node.configuration.priorities and not node.disk_space.is_full:
            return  # the common case
        waits = now < node.back_off.due_ms
        if node.transfer is not None or not leader.has_committed:
            return
        if waits and not node.disk_space.is_full:
            return
        target = self.best(now, 0 if node.disk_space.is_full else node.configuration.priority(node.id) + 1)
        if target is None or (waits and target in self._asked):
            return
        progress = leader.progress[target]
        if progress.match_index < node.log.commit_index:
            return
        node.back_off.attempted(now)
        if 2 * progress.standstill_ms > node.config.election_timeout_ms and not node.disk_space.is_full:
            leader.append(NOOP, b"", now)  # lets the next attempt measure whether its disk is fast again
            return
        self.begin(0, target, now)

    def _send_timeout_now(self, target: str, last_index: int) -> None:
        self.sent_timeout_now = True
        node = self._leader.node
        node.outbox.send(target, TimeoutNow(node.id, node.term, last_index))
