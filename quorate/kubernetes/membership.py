"""Brings the cluster's membership in line with the pods, one change at a time."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Literal, NamedTuple

from quorate.client.client import Client
from quorate.raft.errors import InvalidChange

from .api import Object
from .release import Release

STATUS_TIMEOUT_S = 3.0
CHANGE_TIMEOUT_S = 60.0

Nodes = Mapping[str, Object]  # the status of each node that answers, by id


class Step(NamedTuple):
    """What to do next; `what` is the member to add or remove, or else the reason."""

    kind: Literal["add", "remove", "wait", "done"]
    what: str


def ask(client: Client) -> Nodes:
    """Ask each pod for its status."""
    found = [answer.node for answer in client.status(STATUS_TIMEOUT_S) if answer.node is not None]
    return {node["id"]: node for node in found if node["role"] != "down"}


def next_removal(release: Release, nodes: Nodes) -> Step:
    """Return the next step towards a cluster without surplus members. Dead ones go first, then the highest."""
    leader = _leader(nodes)
    if leader is None:
        return Step("wait", "there is no leader")
    members = members_of(leader)
    surplus = [member for member in members if release.ordinal(member) >= release.replicas]
    if not surplus:
        return Step("done", "no member is surplus")
    rest = [member for member in members if member not in surplus]
    if 2 * sum(member in nodes for member in rest) <= len(rest):
        return Step("wait", f"too few of {', '.join(rest)} are running to continue without the others")
    return Step("remove", max(surplus, key=lambda member: (member not in nodes, release.ordinal(member))))


def next_addition(release: Release, nodes: Nodes) -> Step:
    """Return the next step towards a cluster in which every pod is a voter."""
    leader = _leader(nodes)
    if leader is None:
        return Step("wait", "there is no leader")
    voters = leader["configuration"]["voters"]
    joined = [id for id, node in nodes.items() if id in voters and members_of(node) and not node["removed"]]
    lacking = [member for member in release.members() if member not in joined]
    if waiting := [member for member in lacking if nodes.get(member, {}).get("incarnation")]:
        return Step("add", waiting[0])
    return Step("wait", f"waiting for {', '.join(lacking)}") if lacking else Step("done", "all pods are members")


def pods_for_quorum(release: Release, nodes: Nodes) -> int:
    """Return how many pods must come back if scaling down has taken the majority away; otherwise 0."""
    if not nodes or _leader(nodes) is not None:
        return 0
    newest = max(nodes.values(), key=lambda node: (node["term"], node["commit_index"]))
    ordinals = [release.ordinal(member) for member in newest["configuration"]["voters"]]
    left = sum(ordinal < release.replicas for ordinal in ordinals)
    return max(ordinals) + 1 if ordinals and 2 * left <= len(ordinals) else 0


def take(client: Client, step: Step, nodes: Nodes) -> None:
    """Make the membership change that a step asks for, if any."""
    member = step.what
    if step.kind == "remove":
        client.cluster.remove_member(member, CHANGE_TIMEOUT_S)
        print(f"removed {member}")
    elif step.kind == "add":
        node = nodes[member]
        try:
            client.cluster.add_member(member, node["address"], int(node["incarnation"], 16), timeout=CHANGE_TIMEOUT_S)
        except InvalidChange:
            if not members_of(node):  # the cluster knows it with the disk that it has lost
                client.cluster.remove_member(member, CHANGE_TIMEOUT_S)
            raise
        print(f"added {member}")


def members_of(node: Object) -> list[str]:
    """Return the members that a node knows of; none if it has no data."""
    configuration = node["configuration"]
    return sorted({*configuration["voters"], *configuration["outgoing"], *configuration["learners"]})


def _leader(nodes: Nodes) -> Object | None:
    leading = [node for node in nodes.values() if node["role"] == "leader"]
    return max(leading, key=lambda node: int(node["term"]), default=None)
