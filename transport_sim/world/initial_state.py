"""Initial disks with logs from earlier terms, so that the first elections start from diverged logs."""

from __future__ import annotations

from collections.abc import Mapping

from quorate.raft.entries import COMMAND, NOOP, Entry
from quorate.raft.machines.session_commands import plain
from quorate.raft.quorum import majority

from .disk import SimDisk
from .rng import RandomSource

TERMS = 8
MAX_REIGN = 6  # maximum entries per leader


def write_initial_state(rng: RandomSource, disks: Mapping[str, SimDisk], founding: bytes | None = None) -> None:
    """Fill empty disks with logs that earlier Raft leaders could have left (paper section 5.4.1).

    In each term, at most one member was elected, by a majority that voted in that term and whose logs were no more up
    to date than its own. The leader appended entries, and some members received a prefix of its log.

    `disks` must be empty. `founding` is the command that bootstraps a new cluster, if any.
    """
    for term in range(1, TERMS + 1):
        leader = rng.pick(sorted(disks))
        voters = [member for member in sorted(disks) if disks[member].end <= disks[leader].end]
        if len(voters) < majority(len(disks)):
            continue
        others = rng.shuffle([voter for voter in voters if voter != leader])
        needed = majority(len(disks)) - 1
        for voter in [leader, *others[: rng.between(needed, len(others))]]:
            disks[voter].term = term
            disks[voter].vote = leader
        _reign(rng, disks, leader, term, founding)
    longest = max(disk.end for disk in disks.values())
    for member in sorted(disks):
        # Simulate a candidate whose vote requests were all lost: a higher term with a shorter log can block an
        # election.
        if rng.happens(0.6 if disks[member].end < longest else 0.1):
            disks[member].term = max(disks[member].term, TERMS) + rng.between(1, 3)
            disks[member].vote = member


def _reign(rng: RandomSource, disks: Mapping[str, SimDisk], leader: str, term: int, founding: bytes | None) -> None:
    log = disks[leader].entries
    first = len(log) + 1
    for index in range(first, first + rng.between(1, MAX_REIGN)):
        noop = index == first
        founds = founding is not None and all(entry.kind == NOOP for entry in log)
        data = founding if founding is not None and founds else plain(b"past %d" % index)
        log.append(Entry(index, term, NOOP, b"") if noop else Entry(index, term, COMMAND, data))
    for member in sorted(disks):
        disk = disks[member]
        if member == leader or not rng.happens(0.6):
            continue
        if disk.term < term:
            disk.term = term
            disk.vote = None
        sent = rng.between(0, len(log))
        common = 0
        while common < min(len(log), len(disk.entries)) and log[common].term == disk.entries[common].term:
            common += 1
        if sent > common:
            disk.entries = log[:sent]
