"""Translates the commands and queries that the real client sends into those of `store_model`."""

from __future__ import annotations

from raft.machines import kv_commands, kv_history, kv_leases, kv_ranges, kv_transactions

from .store import CONDITIONS, OPERATIONS
from .store_model import Command

_CONDITION_NAMES = {code: name for name, code in CONDITIONS.items()}
_OPERATION_NAMES = {code: name for name, code in OPERATIONS.items()}
_LEASE_COMMANDS = {kv_commands.GRANT: "grant", kv_commands.KEEP_ALIVE: "keep-alive", kv_commands.REVOKE: "revoke"}


def meaning_of(request: bytes) -> Command:
    """Return the command or query that `Oracle.encode` turns into these bytes."""
    code = request[0]
    if code in _LEASE_COMMANDS:
        return _LEASE_COMMANDS[code], kv_leases.decode(request)
    if code == kv_commands.RANGE:
        return "range", *kv_ranges.decode(request)
    if code == kv_commands.DELETE_RANGE:
        return "delete-range", *kv_ranges.decode(request)
    if code == kv_commands.LEASES:
        return "leases", *kv_leases.decode_listing(request)
    if code == kv_commands.USAGE:
        return ("usage",)
    if code == kv_commands.CHANGES:
        key, flags, revision = kv_history.decode(request)
        return "changes", key, bool(flags & kv_history.PREFIX), revision, flags & ~kv_history.PREFIX
    if code == kv_commands.TRANSACTION:
        conditions, *branches = kv_transactions.decode(request)
        return (
            "transaction",
            tuple((_CONDITION_NAMES[kind], *rest) for kind, *rest in conditions),
            *(tuple((_OPERATION_NAMES[kind], *rest) for kind, *rest in branch) for branch in branches),
        )
    command = kv_commands.decode(request)
    if code == kv_commands.CAS:
        return "cas", command.key, command.expected, command.value
    if code == kv_commands.PUT:
        return "put", command.key, command.value
    return _OPERATION_NAMES[code], command.key
