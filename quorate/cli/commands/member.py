"""`quorate member`: show and change the members of a cluster."""

from __future__ import annotations

from contextlib import suppress
from typing import TYPE_CHECKING, Any

import click

from quorate.actors.errors import Unavailable
from quorate.actors.text import one_line
from quorate.cli.console import print_table
from quorate.raft.errors import InvalidChange

from .asking import asks, option_value, tell

if TYPE_CHECKING:
    from quorate.client.client import Client


_AT_NEW_NODE = "check that it is running with this --client-listen and, if keys are used, that --node-key is its key"
LIST_TIMEOUT_S = 2.0  # timeout for listing the members before adding or removing one


@click.group("member")
def command() -> None:
    """Show and change the members of a cluster.

    If the cluster uses keys, changes need a key with the admin role.

    \b
      quorate member list
      quorate member add n4 --client-endpoint db4:7201
      quorate member remove n1

    \b
    Exit codes:
      0  done
      2  usage error
      3  timed out; nothing was changed
      4  outcome unknown: it may have been done, or may still be
      5  refused; a retry would be refused too
    """


@command.command("list")
@asks
def list_members(client: Client, timeout: float, as_json: bool) -> None:
    """List the members, as the leader knows them, or a follower if the leader cannot be reached."""
    node = _best_informed(client, timeout)
    configuration = node["configuration"]
    members = [
        {
            "id": id,
            "part": _part(configuration, id),
            "witness": id in configuration["witnesses"],
            "leads": id == node["leader"],
            "priority": configuration["priorities"].get(id, 0),
            "address": configuration["addresses"].get(id),
        }
        for id in _ids(configuration)
    ]
    if as_json:
        tell(as_json, {"members": members}, "")
        return
    rows = []
    for member in members:
        part = f"{member['part']}, witness" if member["witness"] else member["part"]
        leads = "leads" if member["leads"] else ""
        rows.append((one_line(member["id"]), part, leads, str(member["priority"]), one_line(member["address"] or "-")))
    print_table(("member", "role", "leads", "priority", "address"), rows)


@command.command()
@click.argument("id")
@click.option("--client-endpoint", metavar="HOST:PORT",
              help="Client address of the new node; everything else is read from it.")  # fmt: skip
@click.option("--node-key", metavar="KEY", help="Public key of the new node, if the cluster uses keys.")
@click.option(
    "--address",
    metavar="HOST:PORT",
    help="Peer address, if the node does not report one; for a board, udp://HOST:PORT.",
)
@click.option("--incarnation", metavar="HEX",
              help="Incarnation of its storage, from its status, if the node cannot be queried.")  # fmt: skip
@click.option("--learner", is_flag=True, help="Add it as a learner, which receives the log but does not vote.")
@click.option(
    "--witness",
    is_flag=True,
    help="Add it as a witness, which votes but has no state machine. Not needed with --client-endpoint.",
)
@click.option(
    "--priority", type=click.IntRange(0, 1000), default=0, help="Members of higher priority are preferred as leader."
)
@asks
def add(
    client: Client,
    timeout: float,
    as_json: bool,
    id: str,
    client_endpoint: str | None,
    node_key: str | None,
    address: str | None,
    incarnation: str | None,
    learner: bool,
    witness: bool,
    priority: int,
) -> None:
    """Add node ID, which must be running with --join.

    The node first receives the data, then becomes a voter. If that takes longer than --timeout, the command exits with
    code 4, and the leader continues the change.

    \b
      quorate member add n4 --client-endpoint db4:7201
    """
    if client_endpoint is not None:
        if node_key is None and option_value("key_file") is not None:
            raise click.UsageError(f"give --node-key, the public key of {id}, as printed by quorate keys show")
        joining = _status_of(client, client_endpoint, node_key, id, timeout)
        _check_node_version(client, min(timeout, LIST_TIMEOUT_S), joining)
        incarnation = incarnation or joining.get("incarnation")
        address = address or joining.get("address")
        if witness and joining.get("made_as_witness") is False:
            raise click.UsageError(
                f"{id} runs as a full member; drop --witness here, or start it with --witness and an empty directory"
            )
        witness = witness or bool(joining.get("made_as_witness"))
        if address is None:
            raise click.UsageError(f"{id} does not know its own peer address; give it with --address")
    if incarnation is None or address is None:
        raise click.UsageError("give --client-endpoint, or both --address and --incarnation")
    try:
        number = int(incarnation, 16)
    except ValueError:
        raise click.BadParameter("must be a hexadecimal number", param_hint="--incarnation") from None
    client.cluster.add_member(id, address, number, learner=learner, witness=witness, priority=priority, timeout=timeout)
    tell(as_json, {"member": id}, f"{id} is a {'learner' if learner else 'voter'}{', witness' if witness else ''}")


@command.command()
@click.argument("id")
@asks
def remove(client: Client, timeout: float, as_json: bool, id: str) -> None:
    """Remove member ID, even if it is down or is the leader.

    ID can also be written as `quorate member list` prints it, with unprintable characters escaped.
    """
    members = _members(client, min(timeout, LIST_TIMEOUT_S))
    if members is not None and id not in members:
        id = next((member for member in members if one_line(member) == id), id)
    client.cluster.remove_member(id, timeout)  # even if unlisted: the list may be stale; removal is idempotent
    if members is None or id in members:
        tell(as_json, {"member": id, "was_member": None if members is None else True}, f"{id} is removed")
    else:
        text = f"{id} is not a member, so nothing has changed; the members are {', '.join(members)}"
        tell(as_json, {"member": id, "was_member": False}, text)


@command.command()
@click.argument("id")
@asks
def promote(client: Client, timeout: float, as_json: bool, id: str) -> None:
    """Make the learner ID a voter, once it has caught up."""
    client.cluster.promote_member(id, timeout)
    tell(as_json, {"member": id}, f"{id} is a voter")


@command.command()
@click.argument("id")
@asks
def demote(client: Client, timeout: float, as_json: bool, id: str) -> None:
    """Make the voter ID a learner, which receives the log but does not vote."""
    client.cluster.demote_member(id, timeout)
    tell(as_json, {"member": id}, f"{id} is a learner")


def _members(client: Client, timeout: float) -> list[str] | None:
    """Return the member ids according to `_best_informed`, or None if no leader is found in time."""
    try:
        return _ids(_best_informed(client, timeout)["configuration"])
    except Unavailable:
        return None


def _best_informed(client: Client, timeout: float) -> dict[str, Any]:
    """Return the status of the leader or, if it cannot be reached, of its most advanced follower."""
    statuses = client.status(timeout, cluster=True)
    informed = [found.node for found in statuses if found.node is not None and found.node.get("leader")]
    if not informed:
        answers = {found.endpoint: found.problem or "not the leader" for found in statuses}
        waiting = [found.node for found in statuses if found.node is not None and not found.node["cluster"]]
        advice = [node["why_not_ready"] for node in waiting if node.get("why_not_ready")]
        raise Unavailable("no leader was found", timeout, answers, *advice[:1])
    return max(informed, key=lambda node: (node["term"], node["role"] == "leader", node["last_index"]))


def _status_of(client: Client, endpoint: str, key: str | None, id: str, timeout: float) -> dict[str, Any]:
    """Return the status of a joining node."""
    found = client.status_of(endpoint, timeout, server_key=key)
    if found.node is None:
        raise Unavailable("the new node could not be reached", timeout, {endpoint: str(found.problem)}, _AT_NEW_NODE)
    if found.node["id"] != id:
        raise InvalidChange(id, f"the node at {endpoint} has a different id, {found.node['id']}")
    return found.node


def _check_node_version(client: Client, timeout: float, joining: dict[str, Any]) -> None:
    """Reject a node whose version is too old for the cluster: it would stay a learner that cannot apply the log."""
    with suppress(Unavailable):  # the cluster checks this too
        level, supported = _best_informed(client, timeout)["feature_level"], joining["supported_level"]
        if supported < level:
            reason = f"its version supports feature levels up to {supported}, and the cluster is at {level}"
            raise InvalidChange(joining["id"], f"{reason}: upgrade it to the version that the members run")


def _ids(configuration: dict[str, Any]) -> list[str]:
    return sorted({*configuration["voters"], *configuration["outgoing"], *configuration["learners"]})


def _part(configuration: dict[str, Any], id: str) -> str:
    if id in configuration["learners"]:
        return "learner"
    return "voter" if id in configuration["voters"] else "voter, leaving"
