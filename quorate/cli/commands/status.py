"""`quorate status`: show each node's role and log position, and any problems."""

from __future__ import annotations

import json
import sys
from collections.abc import Iterator
from datetime import timedelta
from typing import TYPE_CHECKING, Any

import click
from rich.box import SIMPLE
from rich.console import Group
from rich.live import Live
from rich.table import Table
from rich.text import Text

from quorate.actors.quota_warnings import quota_warnings
from quorate.actors.text import one_line
from quorate.cli.console import table_console
from quorate.transport_zmq.errors import NotConnected
from quorate.transport_zmq.sockets.address import is_board

from .asking import NO, asks_servers_or_mesh, pause, uses_default_endpoints
from .sizes import format_size, format_usage

if TYPE_CHECKING:
    from quorate.client.client import Client
    from quorate.client.core import EndpointStatus


EVERY_S = 1.0
SESSION_WARNING_RATIO = 0.9  # warn when this fraction of the session limit is in use
CODE_DIGITS = 8  # of a release's code; --json has all of them
_PROBLEMS = {
    "stuck": "makes no progress",
    "has_lost": "has lost data that it had acknowledged",
}
UNREACHABLE = "unreachable"
_COLUMNS = ("node", "endpoint", "role", "term", "commit", "applied", "lag", "contact", "disk")


@click.command("status")
@click.option("--watch", is_flag=True, help="Repeat every second, until Ctrl-C.")
@click.option("--cluster", is_flag=True, help="Ask all members, not only --endpoints.  [default without --endpoints]")
@click.option("--require-ready", is_flag=True, help="Also fail if a queried member answers, but is not ready.")
@asks_servers_or_mesh()
def command(client: Client, timeout: float, as_json: bool, watch: bool, cluster: bool, require_ready: bool) -> None:
    """Show each node's role, log position and problems.

    \b
    Columns:
      lag      entries of the leader that the node has not applied
      contact  time since the node was last known to be up to date
      disk     size of its data directory

    Below the table are the state's size and quota, the cost of a snapshot, the groups of evictable keys, a typed
    machine's release in force and any rollout, the age of the bucket's newest backup, schedules, and problems,
    including those of members that were not asked, as far as the leader knows them.
    --watch with --json prints one object per second, one per line.

    \b
      quorate status --endpoints db1:7201,db2:7201,db3:7201

    \b
    Exit codes:
      0  every queried node answered, and one is the leader
      1  a queried node did not answer, none is the leader, or --require-ready is not met
      2  usage error
    """
    cluster = cluster or uses_default_endpoints()
    if as_json:
        while True:
            found = _ask(client, EVERY_S if watch else timeout, cluster)
            click.echo(json.dumps(_as_object(found, require_ready)))
            if not watch:
                sys.exit(0 if _is_healthy(found, require_ready) else NO)
            sys.stdout.flush()
            pause(EVERY_S)
    console = table_console()
    if not watch:
        found = _ask(client, timeout, cluster)
        console.print(_report(found, cluster))
        sys.exit(0 if _is_healthy(found, require_ready) else NO)
    while not console.is_terminal:
        console.print(_report(_ask(client, EVERY_S, cluster), cluster))
        pause(EVERY_S)
    with Live(_report(_ask(client, EVERY_S, cluster), cluster), console=console, auto_refresh=False) as live:
        while True:
            pause(EVERY_S)
            live.update(_report(_ask(client, EVERY_S, cluster), cluster), refresh=True)


def _ask(client: Client, timeout: float, cluster: bool) -> list[EndpointStatus]:
    """Return the status of the given endpoints, or of all members sorted by id."""
    found = client.status(timeout, cluster=cluster)
    if cluster:
        found.sort(key=lambda each: (each.node is None, each.endpoint if each.node is None else each.node["id"]))
    return found


def _is_healthy(found: list[EndpointStatus], require_ready: bool) -> bool:
    if require_ready and any(each.node and each.node.get("why_not_ready") for each in found):
        return False
    roles = [UNREACHABLE if each.node is None else each.node["role"] for each in found]
    return UNREACHABLE not in roles and "leader" in roles and len(_clusters(found)) <= 1


def _clusters(found: list[EndpointStatus]) -> set[str]:
    return {each.node["cluster"] for each in found if each.node and each.node.get("cluster")}


def _as_object(found: list[EndpointStatus], require_ready: bool) -> dict[str, Any]:
    return {
        "ok": _is_healthy(found, require_ready),
        "nodes": [{"endpoint": each.endpoint, "problem": each.problem, **(each.node or {})} for each in found],
    }


def _report(found: list[EndpointStatus], cluster: bool) -> Group:
    """Return a table with a row for each endpoint, and a line for each problem.

    Args:
        cluster: whether to include members that could not be queried.
    """
    nodes = [each.node for each in found if each.node is not None]
    leading = max((node for node in nodes if node["role"] == "leader"), key=lambda node: node["term"], default=None)
    table = Table(box=SIMPLE, padding=0, show_edge=False, pad_edge=False)
    for column in _COLUMNS:
        table.add_column(column, overflow="fold")
    for each in found:
        table.add_row(*_row(each, leading))
    for row in _others(found, leading, cluster):
        table.add_row(*row)
    problems = [
        Text.assemble((one_line(each.node["id"] if each.node else each.endpoint), "bold"), f": {one_line(problem)}")
        for each in found
        for problem in _problems(each, leading)
    ]
    if not nodes:
        problems.append(Text(f"No member answers: {NotConnected.advice}."))
    elif leading is None and len(nodes) == len(found):
        unasked = {node["leader"] for node in nodes if node.get("leader")} - {node["id"] for node in nodes}
        problems += [
            Text.assemble(
                (one_line(id), "bold"), ": leads, but was not asked; --cluster asks all members that have a client port"
            )
            for id in sorted(unasked)
        ]
    if len(clusters := _clusters(found)) > 1:
        problems.append(Text(f"These nodes belong to {len(clusters)} clusters; --json shows each node's."))
    newest = max(nodes, key=lambda node: (bool(node.get("schedules")), node.get("applied_index", 0)), default={})
    lines = [
        *map(Text, _sizes((leading or newest).get("sizes", {}))),
        *map(Text, map(one_line, _groups(nodes))),
        *map(Text, map(one_line, _rollout(nodes, leading))),
        *map(Text, map(one_line, _bucket(nodes, leading))),
        *map(_schedule, newest.get("schedules", ())),
        *problems,
    ]
    return Group(table, *([""] if lines else []), *lines)


def _sizes(sizes: dict[str, Any]) -> Iterator[str]:
    """Yield lines on the size of the state, the cost of a snapshot, and any quota that is near."""
    for name in ("machine", "store"):
        if name in sizes and sizes[name]["bytes"]:
            yield f"{name}: {format_usage(sizes[name])}"
    last = sizes.get("snapshot")
    if last and last["bytes"]:
        cost = f", took {_ago(last['duration_ms'])}, paused commands for {_ago(last['pause_ms'])}"
        yield f"last snapshot: {format_size(last['bytes'])}{cost if last['duration_ms'] else ''}"
    for warning in quota_warnings(sizes):
        yield warning.text


def _groups(nodes: list[dict[str, Any]]) -> Iterator[str]:
    """Yield a line for each group of evictable keys."""
    newest = max(nodes, key=lambda node: (bool(node.get("groups")), node.get("applied_index", 0)), default={})
    for group in newest.get("groups", ()):
        budget = f"{'the shared' if group['shares_budget'] else 'its own'} {format_size(group['budget'])}"
        losses = f", {group['loss_kind']}: {group['losses']:,}" if group["losses"] else ""
        usage = f"{format_size(group['bytes'])} of {budget}"
        yield f"group {group['name']}: {usage}, evictions: {group['evictions']:,}{losses}"


def _rollout(nodes: list[dict[str, Any]], leading: dict[str, Any] | None) -> Iterator[str]:
    """Yield lines on the release in force, the replicas with other code, and what a switch waits for."""
    replicas = [node for node in nodes if node.get("release")]
    if not replicas:
        return
    release = max(replicas, key=lambda node: (node is leading, node.get("applied_index", 0)))["release"]
    mixed = f"; mixed for {_duration(release['mixed_s'])}" if release["others"] else ""
    yield f"release in force: {_release_name(release)}{mixed}"
    provisional = {node["id"] for node in replicas if node["release"]["provisional"]}
    for id, other in sorted(release["others"].items()):
        state = "; its state is provisional" if id in provisional else ""
        yield f"{id} has other code: {_release_name(other)}{state}"
        if other.get("differs_in"):  # a member of 0.4.0 does not report this
            yield f"{id} differs in {', '.join(other['differs_in'])}"
    if release["waits_for"]:
        yield f"a switch waits for {release['waits_for']}"


def _release_name(release: dict[str, Any]) -> str:
    code: str = release["code"][:CODE_DIGITS]
    return f"{release['label']} (code {code})" if release["label"] else code


def _bucket(nodes: list[dict[str, Any]], leading: dict[str, Any] | None) -> Iterator[str]:
    """Yield a line on the bucket's newest backup, and on the changes that it lacks."""
    users = [node for node in nodes if node.get("bucket")]
    if not users:
        return
    bucket = max(users, key=lambda node: (node is leading, node.get("applied_index", 0)))["bucket"]
    age_s, unsaved_s = bucket["backup_age_s"], bucket["unsaved_s"]
    newest = "no backup is known" if age_s is None else f"newest backup {_duration(age_s)} old"
    saved = "" if age_s is None else ", no unsaved changes"
    changes = f", changes unsaved for {_duration(unsaved_s)}" if unsaved_s else saved
    yield f"bucket {bucket['url']}: {newest}{changes}"


def _schedule(each: dict[str, Any]) -> Text:
    last = "never run" if each["last"] is None else f"last {each['last']}{' (failed)' * each['failed']}"
    upcoming = f"{'running' if each['running'] else 'next'} {each['next']}"
    failures = f"; {each['failures']:,} given up, most recently {each['last_failed']}" if each.get("failures") else ""
    return Text(one_line(f"schedule {each['name']} ({each['when']}): {last}, {upcoming}{failures}"))


def _row(each: EndpointStatus, leading: dict[str, Any] | None) -> list[str | Text]:
    node, endpoint = each.node, one_line(each.endpoint)
    if node is None:
        return ["?", endpoint, Text(UNREACHABLE, "red"), *"-" * 6]
    if node["role"] in ("down", UNREACHABLE):
        return [one_line(node["id"]), endpoint, Text(node["role"], "red"), *"-" * 6]
    leads = node is leading
    return [
        one_line(node["id"]),
        endpoint,
        Text("leader", "bold green") if leads else _role(node),
        *(f"{node[number]:,}" for number in ("term", "commit_index", "applied_index")),
        "-" if leading is None or leads else f"{max(0, leading['commit_index'] - node['applied_index']):,}",
        _ago(node.get("staleness_ms")),
        format_size(node.get("disk_bytes")),
    ]


def _others(found: list[EndpointStatus], leading: dict[str, Any] | None, cluster: bool) -> Iterator[list[str | Text]]:
    """Yield a row for each member that cannot be queried, based on the leader's view of that member.

    These are boards, and members that have just started and whose client address is not yet known.
    """
    if leading is None or "followers" not in leading:  # a board does not report on its followers
        return
    configuration = leading["configuration"]
    asked = {each.node["id"] for each in found if each.node is not None}
    are_all_known = any(each.node is None for each in found)  # an unreachable endpoint could be any member
    for follower in leading["followers"]:
        id = follower["id"]
        address = configuration["addresses"].get(id, "")
        if not is_board(address) and (id in asked or are_all_known or not cluster):
            continue
        role = (
            "witness"
            if id in configuration["witnesses"]
            else "learner"
            if id in configuration["learners"]
            else "follower"
        )
        yield [
            one_line(id),
            one_line(address) if is_board(address) else "not known yet",
            Text("no contact", "red") if _is_unresponsive(follower, leading) else role,
            *"---",
            f"{max(0, leading['commit_index'] - follower['match_index']):,}",
            _ago(follower["silent_ms"]),
            "-",
        ]


def _role(node: dict[str, Any]) -> str:
    if node.get("learner"):
        return "learner"
    return "witness" if node.get("witness") else one_line(node["role"])


def _problems(each: EndpointStatus, leading: dict[str, Any] | None) -> list[str]:
    node = each.node
    if node is None:
        return [each.problem or "unreachable"]
    problems = [each.problem] if each.problem else []
    if node.get("why_not_ready"):
        problems.append(node["why_not_ready"])
    if node.get("disk_full") and "the disk is full" not in problems:
        problems.append("the disk is full")
    if node.get("snapshot_failure"):
        problems.append(f"the log keeps growing because snapshots fail: {node['snapshot_failure']}")
    if (problem := (node.get("bucket") or {}).get("problem")) and not any(problem in other for other in problems):
        problems.append(problem)
    if node.get("diverged"):
        problems.append(f"replicas have diverged: the state of {', '.join(node['diverged'])} differs; see the runbook")
    if node.get("transfer"):
        problems.append(f"transferring leadership to {node['transfer']}")
    sessions = node.get("sessions")
    if node["role"] == "leader" and sessions and sessions["open"] >= SESSION_WARNING_RATIO * sessions["most"]:
        problems.append(f"{sessions['open']:,} of at most {sessions['most']:,} client sessions are in use")
    if node.get("witness_mode") == "degraded":
        problems.append("degraded: witnesses stand in for full voters")
    followers = [] if leading is None else leading.get("followers", [])
    if node is leading:
        problems += [
            f"no contact with {follower['id']} for {_ago(follower['silent_ms'])}"
            for follower in followers
            if _is_unresponsive(follower, node)
        ]
    for follower in followers:
        if follower["id"] == node["id"]:
            problems += [problem for name, problem in _PROBLEMS.items() if follower.get(name)]
    return problems


def _is_unresponsive(follower: dict[str, Any], leading: dict[str, Any]) -> bool:
    """Return whether a member has been silent for longer than an election timeout."""
    return not follower.get("heard", True) and follower["silent_ms"] > leading.get("election_timeout_ms", 0)


def _duration(seconds: float) -> str:
    return str(timedelta(seconds=int(seconds)))


def _ago(age_ms: int | None) -> str:
    if age_ms is None:
        return "-"
    return f"{age_ms} ms" if age_ms < 10_000 else f"{age_ms // 1000} s"
