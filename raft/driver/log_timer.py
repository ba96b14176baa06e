"""Commands that the leader proposes on behalf of the state machine, such as those that advance log time.

Log time advances only with new entries (see `Entry.stamp_ms`), so without commands nothing would ever expire. A state
machine's `due` method reports the next expiry; at that time the leader proposes a command whose only effect is its
timestamp. There is no polling, just one extra timer while an expiry is pending.

Through its `amendment` method, a state machine can have each new leader replicate a setting that is configured locally
but must be the same on all members. There is at most one such command per term, so members that disagree cannot make
the log grow without bound.

The timer also runs *duties*, such as `members/machine_versions.py`; `server.py` lists them.
"""

from ..errors import ProposalRefused

TYPE_CHECKING = False
if TYPE_CHECKING:
    from ..node import Node


class LogTimer:
    """Proposes commands on the state machine's behalf: expiry ticks and changes to replicated settings.

    Args:
        node: the node; commands are proposed only while it is the leader.
        machine: the state machine, which has `due` or `amendment` (see `ports.StateMachine`).
        duties: objects with `deadline` and `settle` methods, which this timer's methods of the same names call.
        may_tick: returns whether a command may be proposed for its timestamp now.
    """

    def __init__(self, node: "Node", machine, duties, may_tick) -> None:
        self._may_tick = may_tick
        self._node = node
        self._machine = machine
        self._has_due = hasattr(machine, "due")
        self._amends = hasattr(machine, "amendment")
        self._stamped = (0, 0)  # term and due time of the last command proposed for its timestamp
        self._amended_term = 0  # the term in which no further amendment is needed
        self._content = (0, 0)  # term and feature level for which the machine had no amendment
        self._retry_ms: "int | None" = None  # when to try again after a refusal
        self._deadline: "int | None" = None  # as of the end of the last batch
        if self._amends:
            machine.follow_levels(self._level_at)
        self._duties = duties
        self._deadlines = [duty.deadline for duty in duties]  # looked up once, since every batch calls them all

    def settle(self, now: int) -> None:
        """Propose the command that is due, unless it was proposed already."""
        if self._deadline is None or self._deadline > now:
            return  # most batches end here, so the state machine is asked only once per batch
        for duty in self._duties:
            duty.settle(now)
        deadline = self._due_ms(now)
        if deadline is None or deadline > now:
            return
        self._retry_ms = None
        node = self._node
        try:
            amendment = self._amendment()
            if amendment is not None:
                node.propose(amendment, now)
                self._amended_term = node.term
            else:
                due_ms, command = self._machine.due()
                node.propose(command, now)
                self._stamped = (node.term, due_ms)
        except ProposalRefused:
            self._retry_ms = now + node.config.heartbeat_interval_ms

    def deadline(self, now: int) -> "int | None":
        """Return when to propose a command, in milliseconds; None if nothing is due or this node does not lead.

        Must be called at the end of each batch.
        """
        deadline = None if self._node.leading is None else self._due_ms(now)
        for deadline_of in self._deadlines:
            due_ms = deadline_of(now)
            if due_ms is not None and (deadline is None or due_ms < deadline):
                deadline = due_ms
        self._deadline = deadline
        return deadline

    def _due_ms(self, now: int) -> "int | None":
        node = self._node
        leader = node.leading
        if leader is None:
            return None
        if self._amends and node.term != self._amended_term and self._amendment() is not None:
            deadline = now
        else:
            due = self._machine.due() if self._has_due else None
            if due is None or self._stamped == (node.term, due[0]) or not self._may_tick():
                return None
            deadline = now + max(0, due[0] - leader.log_time_ms(now))
        return deadline if self._retry_ms is None else max(deadline, self._retry_ms)

    def _amendment(self) -> "bytes | None":
        """Return the state machine's amendment, but only once all entries from earlier terms are applied."""
        node = self._node
        leader = node.leading
        if not self._amends or leader is None or self._amended_term == node.term:
            return None
        level = node.features.level
        if self._content == (node.term, level):
            return None
        if node.log.applied_index < leader.first_index or node.snapshots.restoring is not None:
            return None
        command: "bytes | None" = self._machine.amendment(level)
        if command is None:
            self._content = (node.term, level)
            if level == node.config.feature_level:  # the level cannot rise any further
                self._amended_term = node.term
        return command

    def _level_at(self, index: int) -> int:
        """Return the feature level as of an entry that is about to be applied."""
        return self._node.log.configurations.at(index).feature_level
