"""Advice for a member that the cluster refuses, shared by the log, `/readyz` and the status."""

from __future__ import annotations

from quorate.raft.driver.server import PAUSED
from quorate.raft.events.observer import Refused
from quorate.raft.membership import MAX_MEMBERS

ADD_AGAIN = "remove the member, then add it again with an empty directory and --join"
LOST = "if a majority has lost its disks, run `quorate recover` on the directory of a member that still has its data"
AWAY = (
    "start them, or check their network and their logs; if they have moved, restart this member with their new "
    "addresses in --peers, including its own"
)
ONE_AWAY = "start it, or check its network and its log"
NEVER_JOINED = "; to join, it needs a release that supports feature level {}, so upgrade it if it runs an older one"
LEVEL_TOO_LOW = "the cluster is at feature level {}, and this version needs 7; {}"
MACHINE_HOLDS_LEVEL = "this member's state machine keeps it from rising, and its log says why"
SLOW = "check its disk and its log"
NO_LEADER = "all other members are reachable, but no candidate wins a majority; check their logs"
SAME_SECRET = "give every member the same secret"
REPLACED = (
    "if the others were restored or recovered, set this directory aside, and start with the one that `quorate "
    f"restore` created for this member, or {ADD_AGAIN}; if they have lost their disks and bootstrapped a new "
    "cluster, this directory may have the data: stop them, and run `quorate recover` on it"
)
HELD_BACK = (
    "it waits as a learner while a voter is absent: {}. Start that member again or, if it is gone for good, remove it; "
    "if replicas come and go, give all of them QUORATE_REPLICAS, and one-off processes QUORATE_GUEST=1"
)
REMOVED = "it was removed from the cluster; add it again with `quorate member add`, or stop it"

# For replicas.
RECOVER = "if they are gone for good, run `quorate recover` with the replicas' variables"
_AWAITS_COMMAND = "it waits for a command: "
NEEDS_INIT = _AWAITS_COMMAND + (
    "it finds no cluster at {}. If the service is new, run `quorate init` once. If it had data, start the "
    "replicas with their disks, or run `quorate restore FILE` with a backup"
)
CLUSTER_GONE = _AWAITS_COMMAND + (
    "it has heard of a cluster, but finds no replica at {} with its data. Start the replicas with their disks, or run "
    "`quorate restore FILE` with a backup, or `quorate init --start-over` to give the data up"
)
SOME_SILENT = (
    ". But first see to {}, from which it gets no answer: each may have the cluster, and must be a running replica "
    "with the same secret and port"
)
OTHER_NAME = (
    "the name {0} lists the cluster of another service, {1}. If you are changing that name, give the new replicas "
    "QUORATE_FORMER_DISCOVER={1}; otherwise check QUORATE_DISCOVER, or wait for its stale records to expire"
)
VOTERS_GONE = _AWAITS_COMMAND + (
    f"no leader is known, and a majority of the voters is gone ({{}}). Start them with their disks; {RECOVER}"
)
NOT_LISTED_YET = "it waits for the name {} to list its address"
_IS_ONE_OFF = "it serves calls, but gets no seat and is never ready, since "
ONE_OFF = _IS_ONE_OFF + (
    "the name {} does not list its address. Give a one-off process QUORATE_GUEST=1; for a replica, make the name list "
    "those that are not ready yet"
)
TOO_MANY_REPLICAS = (
    f"a cluster has at most {MAX_MEMBERS} members, those that a rollout adds included; run fewer replicas with more "
    "workers each, or give the further ones QUORATE_GUEST=1 and leave them out of the DNS name"
)

# With a bucket.
AWAITS_BUCKET = "it waits for its bucket: "
UNUSED = _AWAITS_COMMAND + (
    "it finds no cluster, and {} is unused. If the service is new, run `quorate init` once. If it had data, check "
    "QUORATE_BUCKET, or run `quorate restore FILE` with a backup"
)
INCOMPLETE = _AWAITS_COMMAND + (
    "it finds no cluster, and that of {url} has not stopped gracefully. Its newest backup is {age} old, and may lack "
    "the last writes. If that cluster runs elsewhere or can return with its disks, use that. To accept the loss, run "
    "`quorate restore {url}`"
)
NO_BACKUP = _AWAITS_COMMAND + (
    "it finds no cluster, and that of {url} has left no backup. If that cluster runs elsewhere or can return with its "
    "disks, use that. Otherwise run `quorate restore FILE` with a backup, or `quorate init --start-over`"
)
UNUSABLE_BACKUP = AWAITS_BUCKET + (
    "it cannot start from {url}/{name}: {failure}. Restart it once that is fixed, or give the replicas an unused "
    "prefix, and restore an earlier backup from `quorate backups {url}`"
)
MAY_NOT_CONTINUE = AWAITS_BUCKET + (
    "the cluster has stopped, and {url} has its complete backup. To continue from that, unset QUORATE_JOIN"
)
STRANGER = (
    "{url} belongs to another cluster; correct QUORATE_BUCKET, or give this cluster an unused prefix. To continue that "
    "other cluster instead, start all members with empty data directories"
)
DAMAGED_HEAD = (
    "it cannot use {url}: {error}. Set QUORATE_BUCKET to an unused prefix; if no member has data, then restore one of "
    "those that `quorate backups {url}` lists"
)
_GIVE_BUCKET_UP = "if that bucket is gone for good, start once with QUORATE_BUCKET=off, and never use its prefix again"
NOT_IN_BUCKET = (
    f"the cluster has stopped with another bucket than {{url}}; correct QUORATE_BUCKET or, {_GIVE_BUCKET_UP}"
)
DISPLACED = (
    "another cluster has been restored in place of this one, and has {url}. This member joins it once it finds it. If "
    "that was a mistake, restart all members with QUORATE_BUCKET=off, and then give them an unused prefix"
)
BEHIND = (
    "{url} has a newer state than the members' disks. To continue from that, start all members with empty data "
    "directories; to keep the older state, start them with QUORATE_BUCKET=off, and then give them an unused prefix"
)
LACKS_BUCKET = f"the cluster has stopped with a bucket; set QUORATE_BUCKET as it was or, {_GIVE_BUCKET_UP}"

_ADD_UNKNOWN = "add it with `quorate member add`, an empty directory and --join"
_JOIN_AGAIN = "move the member's data directory aside, then start it at the same address with --join"
# An embedded member adds itself, and its cluster may have no client port for the command line.
_FOR_EMBEDDED = {
    ADD_AGAIN: f"{_JOIN_AGAIN}, which replaces it in the cluster",
    _ADD_UNKNOWN: _JOIN_AGAIN,
    REMOVED: f"it was removed from the cluster; stop it or, to add it again, {_JOIN_AGAIN}",
}
_FOR_AUTO = {
    ADD_AGAIN: (
        "with a new directory at the same address it replaces that member by itself; otherwise, move the member's data "
        "directory aside"
    ),
    _ADD_UNKNOWN: "it joins by itself",
    REMOVED: "it was removed from the cluster; stop it or, to have it join again, restart it",
}
_FOR_DISCOVERY = {
    AWAY: f"start them, or check their network and their logs; {RECOVER}",
    LOST: RECOVER,
    # With an explicit auto, replicas would bootstrap an empty cluster.
    " with QUORATE_JOIN=auto and peers that include its members": " again",
    " with QUORATE_JOIN=auto": " again",
}


def awaits_operator(why_not_ready: str) -> bool:
    """Whether a replica waits for its bucket, a command or more replicas, which must be able to reach it."""
    return why_not_ready.startswith((_AWAITS_COMMAND, AWAITS_BUCKET, PAUSED))


def is_one_off(why_not_ready: str) -> bool:
    """Whether a process has caught up, and is not ready only because its service's name does not list it."""
    return why_not_ready.startswith(_IS_ONE_OFF)


def for_embedded(message: str) -> str:
    """Return a message with the remedies that suit an embedded member."""
    return _with_remedies(message, _FOR_EMBEDDED)


def for_auto(message: str) -> str:
    """Return a message with the remedies that suit a member with `join="auto"`."""
    return _with_remedies(message, _FOR_AUTO)


def for_discovery(message: str) -> str:
    """Return a message with the remedies that suit a member without a list of peers."""
    return _with_remedies(message, _FOR_DISCOVERY)


def _with_remedies(message: str, remedies: dict[str, str]) -> str:
    for remedy, replacement in remedies.items():
        message = message.replace(remedy, replacement)
    return message


def on_refusal(refused: Refused) -> str:
    """Return a message that explains why peers reject this member, and how to fix it."""
    if not refused.bound:
        problem = "this directory is empty, and no member of the cluster has this id"
        return f"refused by {refused.by}: {problem}; {_ADD_UNKNOWN}"
    return f"refused by {refused.by}: its id belongs to another data directory; {ADD_AGAIN}; {LOST}"
