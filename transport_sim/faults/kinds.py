"""The kinds of faults, by their names on the command line."""

from __future__ import annotations

FAULTS = {
    # The network, message by message
    "latency": "messages are delayed",
    "drop": "messages are lost",
    "duplicate": "messages arrive twice",
    "reorder": "messages overtake each other",
    # The network, as a whole
    "partition": "two groups are disconnected; the leader is in the smaller one, the larger one, or either",
    "one-way": "some links are cut in one direction",
    "bridge": "two halves are connected only through one member",
    "ring": "each member is connected only to its two neighbours",
    # Machines
    "crash": "machines lose power or processes are killed; they restart, in some runs at another address",
    "rolling-restart": "all machines are restarted one after another, cleanly or not, or upgraded",
    "busy": "actors are delayed before a turn, or have no time left in it",
    "pause": "a node is suspended for up to a second",
    "worst-moment": "faults, and held or replayed messages, at critical moments of the protocol",
    # Clocks
    "drift": "clocks run fast or slow, by as much as is allowed",
    "clock-jump": "a clock jumps, far forward or a little back; never with leases, which assume bounded drift (L2)",
    # Disks
    "slow-disk": "writes are slow or stall for a while",
    "disk-error": "a sync fails: the node must stop, and nothing counts as durable after it",
    "disk-full": "writes fail for a while because the disk is full",
    "torn-write": "a crash keeps only the first part of the pending write",
    "bit-rot": "a disk is corrupt after a restart: the node must not start, and is replaced",
    # Constant conditions
    "lasting": "some machines stay in trouble while nothing else happens: the others must make progress",
    # Operators
    "membership": "members are added and removed",
    "transfer": "leadership is transferred",
    "usurper": "another leader is elected early, without the old one's knowledge",
}
"""Every kind of fault with its description."""

KINDS = tuple(FAULTS)
"""The names of all kinds."""


def parse_kinds(text: str) -> tuple[str, ...]:
    """Parse "all", "none", or a comma-separated list of `KINDS`.

    Raises:
        ValueError: a name is unknown; the message lists the known ones.
    """
    if text.strip() == "all":
        return KINDS
    if text.strip() == "none":
        return ()
    kinds = tuple(part.strip() for part in text.split(","))
    for kind in kinds:
        if kind not in KINDS:
            raise ValueError(f"unknown fault {kind!r}; use all, none, or a comma-separated list of {', '.join(KINDS)}")
    return kinds


def format_kinds(kinds: tuple[str, ...]) -> str:
    """The inverse of `parse_kinds`."""
    return "all" if kinds == KINDS else ",".join(kinds) or "none"
