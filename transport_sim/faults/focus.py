"""The focus of a run: the features that it has for certain. Everything else is drawn at random.

A rare state needs several features at once, and independent draws seldom bring them together. So the seeds take the
combinations below in rotation, and any 40 consecutive seeds have each of them twice, with an odd and an even seed.
Runs of a user's state machine have no focus.
"""

from __future__ import annotations

FOCUSES = (
    ("elections", "replication", "failover"),
    ("snapshots", "membership"),
    ("hostile",),
    ("reads", "leases"),
    ("elections", "disks", "real", "interval"),
    ("lasting", "witness"),
    ("membership", "upgrades"),
    ("turnover", "moves", "disks", "model"),
    ("calm",),
    ("snapshots", "replication", "deploys"),
    ("usurper", "leases"),
    ("replication", "disks", "real"),
    ("idle", "moves", "upgrades"),
    ("membership", "reads", "deploys"),
    ("snapshots", "real", "interval"),
    ("lasting", "witness", "slow", "model"),
    ("elections", "turnover", "witness", "failover"),
    (),
    ("disks", "model", "interval", "failover"),
    ("elections", "leases", "idle"),
)
"""Each word is one of `fault_profile.THEMES`, or:

- calm, hostile: the fault profile, with nothing else decided.
- real, model: the storage. interval: disks sync at intervals.
- lasting: periods of constant conditions. slow: all disks are slow in them.
- usurper: lease attacks. idle: the leader may become quiescent.
- failover: frequent heartbeats and no leases, so that a refused connection speeds up the election.
- turnover: members start late and are replaced. witness: one initial member is a witness.
- moves: machines change their addresses. upgrades: members begin with older releases.
- deploys: a typed machine runs beside the store, see `deploys.py`.
"""

NEEDS = {
    "disks": ("crash", "disk-error", "disk-full"),
    "turnover": ("crash",),
    "moves": ("crash",),
    "upgrades": ("rolling-restart",),
}
"""The kinds of faults that a feature depends on."""


def focus_of(seed: int) -> tuple[str, ...]:
    """Return the focus of a seed."""
    return FOCUSES[seed // 2 % len(FOCUSES)]
