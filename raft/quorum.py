"""Majorities and quorums. Pure functions over `voter_sets`, so that a joint configuration is not a special case.

`voter_sets` is a tuple of one or two tuples of voter ids: the current voters and, while the configuration is joint, the
outgoing voters. A decision needs a majority of *each* voter set (thesis section 4.3).
"""

WON = 1
PENDING = 0
LOST = -1


def majority(size: int) -> int:
    """Return the size of the smallest majority of `size` voters."""
    return size // 2 + 1


def reached(values: "dict[str, int]", voter_sets: "tuple[tuple[str, ...], ...]") -> int:
    """Return the largest value that a majority of each voter set has reached.

    For match indexes this is the index that may be committed (paper section 5.3); for timestamps it is the time of the
    last contact with a quorum.

    Args:
        values: maps every voter id to its value.
    """
    lowest = []
    for half in voter_sets:
        ranked = sorted([values[voter] for voter in half])
        lowest.append(ranked[len(ranked) - majority(len(ranked))])
    return min(lowest)


def tally(votes: "dict[str, bool]", voter_sets: "tuple[tuple[str, ...], ...]") -> int:
    """Return `WON`, `LOST` or `PENDING` for an election.

    Args:
        votes: a dict from id to True (granted) or False (refused), without voters that have not answered; ids of
            non-voters do not count.
    """
    outcome = WON
    for half in voter_sets:
        granted = 0
        refused = 0
        for voter in half:
            vote = votes.get(voter)
            if vote is True:
                granted += 1
            elif vote is False:
                refused += 1
        if granted >= majority(len(half)):
            continue
        if len(half) - refused < majority(len(half)):
            return LOST
        outcome = PENDING
    return outcome
