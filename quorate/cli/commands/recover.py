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
from quorate.raft.snapshot import Snapshot
from quorate.system.shells import quote

from .asking import given_flags
from .live import LIVE_ONLY, require_replicas, start_cluster, with_live_options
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
@click.argument("survivor", type=DIRECTORY, required=False)
@click.argument("directory", type=DIRECTORY, required=False)
@members_option(
    "The members of the new cluster, with addresses.  [default: the survivor, at its old address]", required=False
)
@machine_option("required unless it is the key-value store")
@GAP
@with_live_options
@clean_up_on_signals()
def command(
    survivor: Path | None,
    directory: Path | None,
    members: dict[str, str] | None,
    machine: Callable[[], Any] | None,
    gap: int,
    yes: bool,
    timeout: float,
    secret_file: Path | None,
    as_json: bool,
) -> None:
    """Continue from a survivor after a majority of the voters is lost for good.

    \b
      quorate recover                     # running replicas, with their variables
      quorate recover data/n1 recovered   # a stopped member's data directory

    If the voters may come back, wait for them: a majority continues by itself and loses nothing. Writes that they
    acknowledged without the survivor are lost. The survivor's whole log is kept, even entries that the cluster had not
    committed. Revisions and leases skip ahead to the clock, as after quorate restore, so make sure that it is right.

    Without arguments, it asks the running replicas at QUORATE_DISCOVER, picks the most advanced one, says what may be
    lost, and asks for confirmation. The other replicas then join that one, as does an old voter that returns.

    With arguments, it creates a new cluster in DIRECTORY, which must be empty or not exist, from SURVIVOR, the data
    directory of a stopped member. If several are left, choose the one with the highest term and, among those, the
    highest log index; the command prints both before it asks. SURVIVOR is only read; keep it until the new cluster
    works. That has an id of its own and refuses members of the old one, which must join with empty directories.

    \b
    Exit codes:
      0  the new cluster runs, or DIRECTORY is complete
      1  SURVIVOR is damaged
      2  usage error, the confirmation was refused, a file cannot be used, or SURVIVOR is in use or a witness's
      3  nothing was changed: the replicas did not allow it in time, or have no data
      4  it did not finish; the message says whether a cluster was started
      5  nothing was changed: the cluster has a leader
    """
    if survivor is None:
        for flag in given_flags("members", "machine", "gap"):
            raise click.UsageError(f"{flag} works only with SURVIVOR and DIRECTORY")
        require_replicas(", or give SURVIVOR and DIRECTORY")
        start_cluster("RECOVER", yes=yes, timeout=timeout, secret_file=secret_file, as_json=as_json)
        return
    if directory is None:
        raise click.UsageError("Missing argument 'DIRECTORY'. To recover running replicas, give no argument.")
    for flag in given_flags(*LIVE_ONLY):
        raise click.UsageError(f"{flag} works only on running replicas, without SURVIVOR and DIRECTORY")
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
