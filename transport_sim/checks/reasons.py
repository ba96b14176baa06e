"""Checks that the error with which a node answers a request is true: its reason holds, and its fields are right."""

from typing import Any

from raft import errors
from raft.entries import OVERHEAD_BYTES
from raft.node import Node


def is_true(error: Exception, node: Node, request: Any, waited_ms: int) -> bool:
    """Judge an error at the moment of the reply.

    Args:
        request: the command, the membership changes, the target of a transfer, or the consistency of a read.
        waited_ms: an upper bound on how long the node has had the request, by its clock.
    """
    config, log, space, members = node.config, node.log, node.disk_space, node.configuration
    timeouts = waited_ms / config.election_timeout_ms
    holds = True
    match error:
        case errors.NotLeader():
            hint = node.role.leader, members.addresses.get(node.role.leader or "")
            holds = (error.leader, error.address) == hint and node.leading is None
            holds = holds and isinstance(error, errors.MemberRemoved) == node.identity.removal.is_removed
        case errors.EntryTooLarge():
            holds = len(request) == error.size_bytes > error.limit_bytes == config.max_entry_bytes
        case errors.Overloaded():
            holds = log.pending_bytes == error.pending_bytes > error.limit_bytes - OVERHEAD_BYTES - len(request)
        case errors.NoSpace():
            holds = space.is_full and OVERHEAD_BYTES + len(request) == error.size_bytes > error.room_bytes
        case errors.TransferInProgress():
            holds = node.transfer is not None and node.transfer.target == error.target
        case errors.TransferRefused() if request != node.id and members.may_lead(request) and node.transfer is None:
            holds = node.leading is not None and node.leading.progress[request].says_restoring
        case errors.TransferRefused() | errors.TransferFailed():
            holds = request in (None, error.target) and (timeouts >= 1 or "in time" not in str(error))
        case errors.TermNotCommitted():
            holds = log.term_at(log.commit_index) != node.term
        case errors.ChangeInProgress() if error.index:
            holds = error.index == log.configurations.newest_index and (members.joint or error.index > log.commit_index)
        case errors.SilentVoters():
            holds = timeouts >= 1 and error.member in members.members
        case errors.NotCaughtUp():
            holds = timeouts >= 10 and error.member != node.id and error.match_index <= error.last_index
        case errors.TooManyReads():
            holds = error.pending == error.limit == config.max_pending_reads
        case errors.ReadFailed():
            holds = timeouts >= 4 or not str(error).endswith("in time; try again")
    # A message has two parts: what happened, and why or what to do.
    return holds and (not isinstance(error, errors.ProposalRefused) or "; " in str(error) or ": " in str(error))
