"""`quorate boards`: create, change and check the files that MicroPython boards need to form a cluster."""

from __future__ import annotations

import os
import sys
from collections.abc import Iterable
from pathlib import Path

import click

from quorate.actors.storage.ownership import names_a_folder
from quorate.actors.text import one_line
from quorate.cli.options import PathType
from quorate.micro.espnow import SCHEME as RADIO
from quorate.micro.espnow import address_of
from quorate.runtime.errors import WRONG_SETTINGS
from quorate.runtime.options import Unreadable, member_id
from quorate.transport_zmq.errors import TransportError
from quorate.transport_zmq.security.board_address import address_problem
from quorate.transport_zmq.security.client_file import CLIENT_FILE
from quorate.transport_zmq.security.mesh import BOARD_FILE, KEYS_FILE, Mesh, MeshError, NewMember
from quorate.transport_zmq.security.mesh_check import check_path
from quorate.transport_zmq.sockets.address import BOARD

from .settings_options import refuse

PORT = 7400  # the default
PASSWORD_VARIABLE = "QUORATE_WIFI_PASSWORD"

_directory = click.option(
    "--directory", type=PathType(file_okay=False), required=True, help="Where the files are, or will be created."
)


@click.group("boards")
def command() -> None:
    """Create and check the configuration files for a cluster of MicroPython boards.

    \b
      quorate boards create --directory mesh a=192.168.1.11 b=192.168.1.12 c=192.168.1.13

    Boards talk to each other over UDP or ESP-NOW, and to servers over UDP. Each pair shares a secret key that
    authenticates its datagrams. Traffic is not encrypted: anyone on the network can read it.
    """


@command.command()
@click.argument("boards", metavar="ID=HOST[:PORT]...", nargs=-1)
@_directory
@click.option("--witness", "witnesses", metavar="ID", multiple=True, help="A board that only votes; can be repeated.")
@click.option(
    "--server",
    "servers",
    metavar="ID=HOST[:PORT]",
    multiple=True,
    help="A server of the cluster, with the address of its --listen-udp; can be repeated.",
)
@click.option(
    "--client", "clients", metavar="ID", multiple=True, help="A computer that may use the mesh; can be repeated."
)
@click.option(
    "--wifi",
    "ssid",
    metavar="SSID",
    help=f"The network that the boards join. Its password is read from ${PASSWORD_VARIABLE}, a prompt or stdin.",
)
@click.option("--join", is_flag=True, help="Make the boards wait to be added to a running cluster.")
@click.option(
    "--channel",
    type=click.IntRange(1, 13),
    help="Use ESP-NOW on this channel (ESP32 only); HOST is then each board's MAC address.",
)
def create(
    boards: tuple[str, ...],
    directory: Path,
    witnesses: tuple[str, ...],
    servers: tuple[str, ...],
    clients: tuple[str, ...],
    ssid: str | None,
    join: bool,
    channel: int | None,
) -> None:
    """Create each board's configuration, with a new key for each pair of members.

    Each board gets the file DIRECTORY/ID/board.json, which must be copied to it, and each server the file
    DIRECTORY/ID/board-keys for its option --board-keys. The port is 7400 if none is given. Only you can read the files.

    To add members, run it again with the same directory: copy all files again, start the new boards, then add them to
    the cluster. Your edits and comments are kept. New boards get the same network, config and sizes as the others.

    A client gets the file DIRECTORY/ID/client.json, for the option --mesh of put, get, watch and status. Clients and
    the network can also be added later:

    \b
      quorate boards create --directory mesh --client laptop --wifi Home

    In a cluster with servers, boards can only be witnesses:

    \b
      quorate boards create --directory mesh b=192.168.1.12 --witness b \\
          --server n1=192.168.1.2 --server n2=192.168.1.3

    Without an access point:

    \b
      quorate boards create --directory mesh --channel 6 \\
          a=a4:cf:12:0b:5e:01 b=a4:cf:12:0b:5e:02 c=a4:cf:12:0b:5e:03

    \b
    Exit codes:
      0  created
      2  usage error, an id is taken, or a file is invalid; nothing has changed
    """
    if channel and servers:
        raise click.UsageError("servers do not support ESP-NOW; remove --channel or --server")
    new: dict[str, NewMember] = {}
    for text, is_server in [(text, False) for text in boards] + [(text, True) for text in servers]:
        id, member = _member(text, channel)
        if id in new:
            raise click.UsageError(f"{id} is listed twice")
        new[id] = member._replace(is_server=is_server, is_witness=id in witnesses)
    for id in witnesses:
        if id not in new or new[id].is_server:
            raise click.UsageError(f"--witness {id}: not one of the boards being created")
    for id in clients:
        if not _is_id(id):
            raise click.UsageError(f"--client {id!r} must be an id without an address, for example laptop")
    try:
        mesh = Mesh(directory)
        is_new = mesh.is_new
        if not new and (is_new or (not clients and ssid is None)):
            raise click.UsageError("name at least one board, as ID=HOST")
        written = mesh.add(new, join, clients, None if ssid is None else _network(ssid))
    except (MeshError, TransportError) as error:
        refuse(error)
    created = [directory / id / (KEYS_FILE if member.is_server else BOARD_FILE) for id, member in new.items()]
    created += [directory / id / CLIENT_FILE for id in clients]
    for path in created:
        click.echo(f"created {path}")
    added = {id: member for id, member in new.items() if not member.is_server}
    if new and mesh.has_servers:
        _explain_servers(added, is_new and not join)
    if _list_changed(path for path in written if path not in created):
        click.echo("These files have changed: copy them again, and restart the boards one by one.")


@command.command()
@click.argument("board", metavar="ID[=ADDRESS]")
@_directory
def replace(board: str, directory: Path) -> None:
    """Prepare the file for a board that replaces a broken one, or whose flash was erased.

    The board keeps its id and its keys, and its address unless you give a new one: HOST[:PORT], or a MAC address. It
    waits to be added to the running mesh, and the other boards need no restart.

    \b
      quorate boards replace --directory mesh c

    If the old board is lost or stolen, its keys must go: use `quorate boards remove`, then `quorate boards create`.

    \b
    Exit codes:
      0  the file is ready
      2  usage error, there is no such board, or a file is invalid; nothing has changed
    """
    id = board.partition("=")[0]
    try:
        mesh = Mesh(directory)
        # The board's file keeps its channel, so any will do here.
        written = mesh.replace(id, _member(board, 1 if mesh.is_radio else None)[1] if "=" in board else None)
    except (MeshError, TransportError) as error:
        refuse(error)
    path = directory / id / BOARD_FILE
    _list_changed(written)
    if mesh.has_servers:
        remove = f"Run: quorate member remove {id}"
        add = (
            f"run: quorate member add {id} --witness --address {mesh.members[id]['address']} --incarnation INCARNATION"
        )
    else:
        remove = f'On the leader: await remove("{id}")'
        add = f'on the leader: await add("{id}", "INCARNATION")'
    click.echo(f"1. Switch the old board off. {remove}")
    click.echo(f"2. Copy {path} to the new or erased board, and start it.")
    click.echo(f"3. With the incarnation from that board's status(), {add}")
    if set(written) - {path}:
        click.echo("4. Copy the other changed files again.")


@command.command()
@click.argument("ids", metavar="ID...", nargs=-1, required=True)
@_directory
def remove(ids: tuple[str, ...], directory: Path) -> None:
    """Delete the files of members or clients, and revoke their keys.

    \b
      quorate boards remove --directory mesh laptop

    Remove a member from the running mesh first, with `await remove("c")` on the leader. Its id and its address can then
    be used again. Once one of the first members is gone, the files only serve the mesh that exists: boards with empty
    flash wait to be added to it. To correct a mesh that has never run, delete the directory instead.

    \b
    Exit codes:
      0  removed
      2  usage error, there is no such id, or a file is invalid; nothing has changed
    """
    for id in ids:
        if not _is_id(id):
            raise click.UsageError(f"{id!r} must be the id of a member or a client")
    try:
        written = Mesh(directory).remove(ids)
    except (MeshError, TransportError) as error:
        refuse(error)
    click.echo(f"removed {', '.join(ids)}")
    _list_changed(written)
    click.echo("The old keys work until you copy these files again, and restart the boards one by one.")


@command.command()
@click.argument("paths", metavar="PATH...", nargs=-1, required=True, type=PathType(readable=False))
def check(paths: tuple[Path, ...]) -> None:
    """Check settings files as a board would, before you copy them.

    PATH is a board.json, a client.json, or the directory of a mesh. The files in a directory must also agree with each
    other: in their keys, addresses, initial members and config.

    \b
      quorate boards check mesh

    \b
    Exit codes:
      0  the settings are valid; stderr may have warnings
      2  they are not; stderr says why
    """
    is_valid = True
    for path in paths:
        findings = check_path(path)
        for warning in findings.warnings:
            click.echo(f"quorate: warning: {one_line(warning)}", err=True)
        for problem in findings.problems:
            click.echo(f"quorate: {one_line(problem)}", err=True)
        if findings.problems:
            is_valid = False
        else:
            click.echo(f"{path}: valid")
    if not is_valid:
        sys.exit(WRONG_SETTINGS)


def _list_changed(paths: Iterable[Path]) -> bool:
    """Print the paths, and return whether there were any."""
    lines = [f"changed {path}" for path in paths]
    for line in lines:
        click.echo(line)
    return bool(lines)


def _network(ssid: str) -> dict[str, str]:
    """Return the `wifi` setting, with a password from the environment, a prompt or stdin; it is empty if open."""
    if not ssid.isprintable() or not 1 <= len(ssid.encode()) <= 32:
        raise click.UsageError("--wifi must be the name of a network, of 1 to 32 bytes")
    password = os.environ.get(PASSWORD_VARIABLE)
    if password is None and sys.stdin.isatty():
        question = f"Password of {ssid} (none if the network is open)"
        password = click.prompt(question, default="", show_default=False, hide_input=True, err=True)
    elif password is None:
        line = sys.stdin.buffer.readline(256).decode("utf-8-sig", "surrogateescape")
        if not line:
            refuse(f"--wifi needs a password on stdin or in {PASSWORD_VARIABLE}; an empty line means an open network")
        password = line.rstrip("\r\n")
    if password and not (password.isprintable() and 8 <= len(password.encode()) <= 64):
        refuse("a Wi-Fi password has 8 to 64 printable characters, or none if the network is open")
    return {"ssid": ssid, "password": password}


def _explain_servers(boards: dict[str, NewMember], bootstraps: bool) -> None:
    click.echo(f"Start each server with --listen-udp 0.0.0.0:{PORT} and its file as --board-keys.")
    if bootstraps:
        peers = ",".join(f"{id}={member.address}" for id, member in boards.items())
        click.echo(f"On each server, add to --peers: {peers}; and to --witnesses: {','.join(boards)}")
        return
    for id, member in boards.items():
        options = f"--witness --address {member.address} --incarnation …"
        click.echo(f"Once {id} is running: quorate member add {id} {options} (from its status()).")


def _member(text: str, channel: int | None) -> tuple[str, NewMember]:
    """Parse `id=host[:port]`, or with a channel `id=a4:cf:12:0b:5e:01`; the address may begin with its scheme."""
    id, _, where = text.partition("=")
    if channel:
        address = RADIO + where.removeprefix(RADIO)
        usage = f"with --channel, {text!r} must be ID=MAC, for example a=a4:cf:12:0b:5e:01"
    else:
        where = where.removeprefix(BOARD)
        has_port = where.count(":") == 1 and where.partition(":")[2].isdigit()
        address = BOARD + (where if has_port else f"{where}:{PORT}")
        usage = f"{text!r} must be ID=HOST or ID=HOST:PORT, for example a=192.168.1.11"
    if not _is_id(id) or not where:
        raise click.UsageError(usage)
    if problem := address_problem(address):
        raise click.UsageError(f"{text!r} is not a possible address: {problem}")
    if channel:
        return id, NewMember(RADIO + address_of(address).hex(":"), f"espnow:{channel}")
    return id, NewMember(address, f"{BOARD}0.0.0.0:{address.rpartition(':')[2]}")


def _is_id(text: str) -> bool:
    try:
        return names_a_folder(member_id(text))
    except Unreadable:
        return False
