"""Checks that a node answers each request once, and that its errors are true and complete (contract C2, O2)."""

from __future__ import annotations

import re
from copy import copy
from functools import cache
from typing import Any

from quorate.raft import errors
from quorate.raft.driver import requests
from quorate.raft.driver.server import HELD
from quorate.raft.entries import OVERHEAD_BYTES
from quorate.raft.machines.session_commands import set_time
from quorate.raft.members.releases import SWITCH_PENDING
from quorate.raft.node import Node
from quorate.transport_sim.world.checker_state import InvariantError

from .levels import awaits_level

PROMISES = {
    requests.Propose: "C2",
    requests.ProposeAll: "C2",
    requests.Read: "L1",
    requests.ReadAll: "L1",
    requests.Backup: "N12",
    requests.TransferLeadership: "L3",
    requests.ChangeMembership: "M1",
}
"""The promise that demands an answer to each kind of request."""


class Answers:
    """The requests that one node has taken from its mailbox, and has yet to answer."""

    def __init__(self, id: str) -> None:
        self._id = id
        self._open: dict[object, type] = {}  # the kind of each, by its token

    def watch(self, request: Any) -> None:
        """Wrap the callback of a request that the node is about to handle."""
        kind = type(request)
        reply = request.reply
        count = len(request.commands if kind is requests.ProposeAll else getattr(request, "queries", [request]))
        unanswered = set(range(count))  # positions of commands or queries
        token = object()  # the request itself would form a reference cycle with its callback, which slows a run down
        self._open[token] = kind

        def answered(error: Exception | None, result: object, *span: int) -> None:
            positions = range(*span) if span else range(count)
            if not unanswered.issuperset(positions):
                raise InvariantError(PROMISES[kind], f"{self._id} answers a {kind.__name__} twice: {error or result!r}")
            unanswered.difference_update(positions)
            if not unanswered:
                self._open.pop(token, None)
            reply(error, result, *span)

        request.reply = answered

    def check_stopped(self) -> None:
        """Check a node that has stopped. Callers in its own process would otherwise wait forever."""
        for kind in self._open.values():
            raise InvariantError(PROMISES[kind], f"{self._id} has stopped without answering a {kind.__name__}")


def check_form(id: str, error: Exception) -> None:
    """Check that an error of the core explains itself, and is as documented, also in another process."""
    kind = type(error)
    if getattr(errors, kind.__name__, None) is not kind:
        return
    twin = copy(error)  # as `pickle` would
    if kind.__module__ != "quorate" or (str(twin), vars(twin)) != (str(error), vars(error)):
        raise InvariantError("O2", f"{error!r} of {id} would be another error in another process")
    if missing := [name for name in _documented(kind) if not hasattr(error, name)]:
        raise InvariantError("O2", f"{error!r} of {id} lacks the documented attributes {missing}")
    if "__init__" in vars(kind) and not (len(error.args) == 1 and re.search("[;:] ", str(error))):
        raise InvariantError("O2", f"{error!r} of {id} names neither a cause nor a remedy")
    if isinstance(error, errors.NotLeader):
        _check_words(id, error, {f"to {error.leader}": bool(error.leader), f"at {error.address}": bool(error.address)})
    elif isinstance(error, errors.MachineDiffers) and error.name == error.own_name:
        _check_words(id, error, {"upgrade": error.newest < error.version, "oldest": error.version < error.oldest})
        _check_words(id, error, {f"{error.oldest} to {error.newest}": error.oldest < error.newest})
    elif isinstance(error, errors.MachineDiffers) and error.name:
        has_store = "KeyValue" in (error.name, error.own_name)
        is_renamed = bool(error.own_name) and not has_store
        _check_words(id, error, {"--machine": True, " store ": has_store, "renamed": is_renamed})


def _check_words(id: str, error: Exception, applies: dict[str, bool]) -> None:
    for words, is_apt in applies.items():
        if (words in str(error)) != is_apt:
            raise InvariantError("O2", f"{error!r} of {id} should {'' if is_apt else 'not '}say {words!r}")


@cache
def _documented(kind: type) -> list[str]:
    """Return the attributes that the docstrings of a class and its bases list."""
    sections = "".join((base.__doc__ or "").partition("Attributes:")[2] for base in kind.__mro__)
    return [name for names in re.findall(r"^ +(\w+(?:, \w+)*): ", sections, re.MULTILINE) for name in names.split(", ")]


def _sizes(command: bytes) -> tuple[int, int]:
    """Return the size of a command's entry, and that of the `TIME` entry which may have to precede it (C15)."""
    return OVERHEAD_BYTES + len(command), OVERHEAD_BYTES + len(set_time(0, 0))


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
            holds = holds and (node.identity.removal.was_notified or not isinstance(error, errors.MemberRemoved))
        case errors.InvalidCommand():
            holds = type(request) is not bytes
        case errors.EntryTooLarge():
            holds = len(request) == error.size_bytes > error.limit_bytes == config.max_entry_bytes
        case errors.Overloaded() if "committed commands" in str(error):
            holds = log.unapplied_bytes == error.pending_bytes > error.limit_bytes == config.max_uncommitted_bytes
        case errors.Overloaded() if "to be applied" in str(error):
            holds = log.applied_index < log.last_index
        case errors.Overloaded():
            holds = any(log.pending_bytes == error.pending_bytes > error.limit_bytes - size for size in _sizes(request))
        case errors.NoSpace():
            holds = space.is_full and error.size_bytes in _sizes(request) and error.size_bytes > error.room_bytes
        case errors.TransferInProgress() if SWITCH_PENDING in str(error):
            holds = node.leading is not None
        case errors.TransferInProgress() if paused := re.match(r"writes are paused until (\d+)", str(error)):
            # The voters that a majority needs are too few disks (M24).
            holds = node.leading is not None and len(members.voters) // 2 + 1 < int(paused[1])
        case errors.TransferInProgress() if HELD in str(error):
            holds = node.leading is not None and (members.stop_index > 0 or not node.is_cleared)
        case errors.TransferInProgress():
            holds = node.transfer is not None and node.transfer.target == error.target
        case errors.TransferRefused() if request != node.id and members.may_lead(request) and node.transfer is None:
            holds = node.leading is not None and node.leading.progress[request].says_restoring
        case errors.TransferRefused() | errors.TransferFailed():
            holds = request in (None, error.target) and (timeouts >= 1 or "in time" not in str(error))
        case errors.TermNotCommitted():
            holds = log.term_at(log.commit_index) != node.term or awaits_level(node)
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
    return holds
