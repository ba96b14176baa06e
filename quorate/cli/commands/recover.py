"""`quorate recover`: create a new cluster from one member after a majority is permanently lost."""

from __future__ import annotations

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any

import click

from quorate.actors.storage.member_backup import stored_by
from quorate.actors.storage.real_disk import held
from quorate.actors.storage.survivor import check_place, recover
from quorate.actors.text import one_line
from quorate.cli.options import JSON
from quorate.raft.snapshot import Snapshot
from quorate.system.shells import quote

from .offline import (
    DIRECTORY,
    GAP,
    UNUSABLE,
    clean_up_on_signals,
    end,
    exit_on_error,
    machine_option,
    members_option,
    print_cluster,
    progress,
)


@click.command("recover", short_help="Create a new cluster from one survivor when a majority is lost.")
@click.argument("survivor", type=DIRECTORY)
@click.argument("directory", type=DIRECTORY)
@members_option(
    "The members of the new cluster, with addresses.  [default: the survivor, at its old address]", required=False
)
@machine_option("required unless it is the key-value store")
@GAP
@click.option("--yes", is_flag=True, help="Do not ask for confirmation.")
@JSON
@clean_up_on_signals()
def command(
    survivor: Path,
    directory: Path,
    members: dict[str, str] | None,
    machine: Callable[[], Any] | None,
    gap: int,
    yes: bool,
    as_json: bool,
) -> None:
    """Create a new cluster in DIRECTORY from SURVIVOR, the data directory of a stopped member.

    \b
      quorate recover data/n1 recovered
      quorate serve --name n1 --data-dir recovered/n1 ...

    This is the last resort after a majority of the members is lost for good. If they may come back, wait for them: a
    majority continues by itself and loses nothing. If several members are left, choose the one with the highest term
    and, among those, the highest log index. The command prints both before it asks for confirmation.

    Writes that the lost members acknowledged without the survivor are lost. The survivor's whole log is kept, even
    entries that the cluster had not committed. SURVIVOR is only read; keep it until the new cluster works.

    The new cluster has an id of its own and refuses members of the old one, which must join with empty directories.
    Revisions and leases skip ahead to this host's clock, as after quorate restore, so make sure that it is right.
    DIRECTORY must be empty or not exist.

    Exit code 0 when DIRECTORY is complete, 1 when SURVIVOR is damaged, 2 when SURVIVOR is in use or belongs to a
    witness, the confirmation is refused, or a file cannot be read or written.
    """
    with exit_on_error(survivor, directory), held(survivor):
        node, stored = stored_by(survivor)
        check_place(survivor, directory)
        _print_losses(node, stored)
        if not yes:
            _ask(directory)
        if members is None:
            members = {node: stored.configuration.addresses.get(node, "")}
        with progress("recovering") as told:
            snapshot = recover(survivor, directory, members, told, machine=machine, gap=gap)
    print_cluster(directory, snapshot, as_json)
    if not as_json:
        _print_next_steps(directory, snapshot)


def _print_losses(node: str, stored: Snapshot) -> None:
    node, others = one_line(node), one_line(", ".join(id for id in stored.configuration.members if id != node))
    losses = f" Writes that {others} acknowledged without it are lost for good." if others else ""
    click.echo(
        f"{node} has stored everything up to term {stored.term:,}, entry {stored.index:,}.{losses}\n"
        "Make sure that no member of the old cluster runs. If another member is left with a higher term, or with the "
        "same term and a higher entry, recover from that one instead.",
        err=True,
    )


def _ask(directory: Path) -> None:
    if not sys.stdin.isatty():
        end(UNUSABLE, "nothing was created: cannot ask for confirmation without a terminal; use --yes to confirm")
    if not click.confirm(f"Create a new cluster in {directory}?", err=True):
        end(UNUSABLE, "nothing was created")


def _print_next_steps(directory: Path, snapshot: Snapshot) -> None:
    starts = [
        one_line(f"  quorate serve --name {quote(node)} --data-dir {quote(str(directory / node))} …")
        for node in snapshot.configuration.members
    ]
    click.echo(
        "\n".join(["Start it with its other settings as before:", *starts])
        + "\nThen start each lost member with an empty directory and --join, and add it:\n"
        "  quorate member add ID --client-endpoint HOST:PORT --endpoints HOST:PORT",
        err=True,
    )
