"""The rules by which a leader picks its successor and its new voters; see `rules.py`.

They do not repeat the core's ranking. They object only if a choice is plainly unfit, or another is plainly better.
"""

from __future__ import annotations

from collections.abc import Mapping

from quorate.raft.leader import Leader
from quorate.raft.membership import Configuration

from .peers import Peer
from .quorums import is_quorum
from .step import Step


class SuccessionRules:
    """Checks the transfers and the changes of voters in one term of one leader."""

    def __init__(self, step: Step, leader: Leader, peers: Mapping[str, Peer]) -> None:
        self._step = step
        self._require = step.require
        self._node = step.node
        self._timeout_ms = step.node.config.election_timeout_ms
        self._leader = leader
        self._peers = peers
        self._transfer = step.node.transfer  # before this step
        self._targets: set[str] = set()  # of all transfers so far
        self._asked: tuple[object, int] | None = None  # the transfer and the round of the last `TimeoutNow`
        self._unfit = leader.transfers.unfit  # before this step; priorities do not count during a deploy (T5)
        self._ticket = 0  # of the last membership change
        self._goal = 0  # where the log ended when that was requested

    def fit(self) -> dict[str, Peer]:
        """Return the followers that could certainly lead."""
        configuration = self._node.configuration
        return {
            id: peer
            for id, peer in self._peers.items()
            if id in configuration.voters and id not in configuration.witnesses
            if peer.round and self._node.now - peer.heard_ms <= self._timeout_ms
            if not peer.may_be_full and self._leader.progress[id].restoring is None
        }

    def step_ended(self) -> None:
        node, message = self._node, self._step.message
        self._unfit = self._leader.transfers.unfit
        if self._leader.reconfiguration.ticket > self._ticket:
            self._ticket = self._leader.reconfiguration.ticket
            self._goal = self._step.log_end[1]
        if node.transfer is not self._transfer:
            self.follow_transfer()
        elif node.transfer is not None and message is None and node.leading is not None:
            peer = self._peers.get(node.transfer.target)
            if node.transfer.term == node.term and peer is not None and peer.match_index == node.log.last_index:
                is_asked = self._asked == (node.transfer, self._leader.round)
                self._require(is_asked, "L3", "does not ask {} to take over in this round", node.transfer.target)

    # Transfers

    def follow_transfer(self) -> None:
        self._transfer = self._node.transfer
        if self._transfer is not None and self._transfer.term == self._node.term:
            self._targets.add(self._transfer.target)

    def sent_timeout_now(self, receiver: str) -> None:
        self._require(receiver not in self._node.configuration.witnesses, "M8", "asks a witness to take over")
        self._asked = (self._node.transfer, self._leader.round)

    def check_choice(self) -> None:
        """Check the answer to a request that leaves the target to the leader."""
        if self._transfer is not None:
            return  # another one is in progress
        transfer, fit = self._node.transfer, self.fit()
        if transfer is None:
            self._require(not fit, "L3", "finds no successor among {}", list(fit))
            return
        self._check_target(transfer.target)
        index = self._peers[transfer.target].match_index
        for id, peer in fit.items():
            is_better = peer.match_index > index or (peer.match_index == index and transfer.target in self._targets)
            self._require(id in self._targets or not is_better, "E12", "prefers {} to {}", transfer.target, id)

    def _check_target(self, target: str) -> None:
        node, peer, progress = self._node, self._peers[target], self._leader.progress[target]
        is_heard = peer.round and (node.config.quiescent_timeouts or node.now - peer.heard_ms <= self._timeout_ms)
        has_state = target not in node.configuration.witnesses and progress.restoring is None
        self._require(is_heard and has_state and not progress.no_room, "L3", "picks {}, which cannot lead", target)

    def timer_fired(self, has_committed: bool, due_ms: int) -> None:
        """Check a leader that has sent its regular heartbeats. Before that, its backoff ended at `due_ms`."""
        node, step = self._node, self._step
        has_tried = node.back_off.due_ms != due_ms
        is_full = node.disk_space.is_full
        priorities = node.configuration.priorities
        if step.is_disk_stalled():
            ahead = [id for id, peer in self.fit().items() if peer.match_index > node.log.durable_index]
            self._require(self._targets or not ahead, "D4", "leads with a stalled disk, although {} are ahead", ahead)
        if not (is_full or priorities or has_tried):
            return
        preferred = [id for id in self._peers if is_full or priorities.get(id, 0) > priorities.get(node.id, 0)]
        if node.now < due_ms:  # only a full disk cannot wait, and it tries each target once
            preferred = [id for id in preferred if is_full and id not in self._targets]
        if not has_tried:
            if has_committed and self._transfer is None and node.transfer is None:
                fit = self.fit()
                ready = [id for id in preferred if id in fit and fit[id].match_index >= node.log.commit_index]
                is_deploying = self._unfit or self._leader.transfers.unfit
                self._require(is_deploying or not ready, "E12", "does not hand over to {}", ready)
        elif node.transfer is None:
            self._require(not is_full, "D2", "puts off a transfer, although its disk is full")
        elif node.log.last_index == step.log_end[1]:  # else it is measuring a disk, and the transfer has another cause
            target = node.transfer.target
            self._check_target(target)
            is_due = has_committed and target in preferred and self._peers[target].match_index >= step.commit_index
            self._require(is_due, "E12", "hands over to {}, which is not preferred or has not caught up", target)

    # Voters

    def configuration_changed(self, before: Configuration) -> None:
        node, after = self._node, self._node.configuration
        if before.outgoing and not after.outgoing and node.id not in after.voters:
            self._require(self._targets or not self.fit(), "M5", "leaves without trying to transfer leadership")
        if after.voters == before.voters:
            return
        for id in after.voters:
            if id not in before.voters and id not in after.witnesses:
                has_caught_up = id in self._peers and self._peers[id].highest_index >= self._goal
                self._require(has_caught_up, "M4", "promotes {}, which lacks entry {}", id, self._goal)
        with_space = [id for id, progress in self._leader.progress.items() if not progress.no_room]
        if not node.disk_space.is_full:
            with_space.append(node.id)
        self._require(is_quorum(with_space, (after.voters,)), "M17", "needs a full disk for its new majority")
