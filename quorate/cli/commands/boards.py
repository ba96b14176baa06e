"""`quorate boards`: create the files that MicroPython boards need to form a cluster."""

from __future__ import annotations

from pathlib import Path

import click

from actors.storage.ownership import names_a_folder
from micro.espnow import SCHEME as RADIO
from micro.espnow import address_of
from quorate.cli.path_type import PathType
from quorate.daemon.options import Unreadable, member_address, member_id
from transport_zmq.errors import TransportError
from transport_zmq.security.mesh import BOARD_FILE, KEYS_FILE, Mesh, MeshError, NewMember
from transport_zmq.sockets.address import BOARD, Address

from .settings_options import refuse

PORT = 7400  # the default


@click.group("boards")
def command() -> None:
    """Create the configuration files for a cluster of MicroPython boards.

    \b
      quorate boards create --directory mesh a=192.168.1.11 b=192.168.1.12 c=192.168.1.13

    Boards talk to each other over UDP or ESP-NOW, and to servers over UDP. Each pair shares a secret key that
    authenticates its datagrams. Traffic is not encrypted: anyone on the network can read it.
    """


@command.command()
@click.argument("boards", metavar="ID=HOST[:PORT]...", nargs=-1)
@click.option(
    "--directory",
    type=PathType(file_okay=False),
    required=True,
    help="Where the files are, or will be created.",
)
@click.option("--witness", "witnesses", metavar="ID", multiple=True, help="A board that only votes; can be repeated.")
@click.option(
    "--server",
    "servers",
    metavar="ID=HOST[:PORT]",
    multiple=True,
    help="A server of the cluster, with the address of its --listen-udp; can be repeated.",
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
    join: bool,
    channel: int | None,
) -> None:
    """Create each board's configuration, with a new key for each pair of members.

    Each board gets the file DIRECTORY/ID/board.json, which must be copied to it, and each server the file
    DIRECTORY/ID/board-keys for its option --board-keys. The port is 7400 if none is given. Only you can read the files.

    To add members, run it again with the same directory: copy all files again, start the new boards, then add them to
    the cluster. Your edits to the files are kept.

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
      2  usage error, or a member exists already; nothing has changed
    """
    if channel and servers:
        raise click.UsageError("servers do not support ESP-NOW; remove --channel or --server")
    new: dict[str, NewMember] = {}
    for given, is_server in [(text, False) for text in boards] + [(text, True) for text in servers]:
        id, member = _by_radio(given, channel, witnesses) if channel else _member(given, is_server, witnesses)
        if id in new:
            raise click.UsageError(f"{id} is listed twice")
        new[id] = member
    if not new:
        raise click.UsageError("name at least one board, as ID=HOST")
    for id in witnesses:
        if id not in new or new[id].is_server:
            raise click.UsageError(f"--witness {id}: not one of the boards being created")
    try:
        mesh = Mesh(directory)
        is_new = mesh.is_new
        mesh.add(new, join)
    except (MeshError, TransportError) as error:
        refuse(error)
    for id, member in new.items():
        click.echo(f"created {directory / id / (KEYS_FILE if member.is_server else BOARD_FILE)}")
    added = {id: member for id, member in new.items() if not member.is_server}
    if servers or mesh.has_servers:
        _explain_servers(added, is_new and not join)
    if not is_new:
        click.echo("The files of all other members have changed, too: copy them again, and restart the boards.")


def _explain_servers(boards: dict[str, NewMember], found: bool) -> None:
    click.echo(f"Start each server with --listen-udp 0.0.0.0:{PORT} and its file as --board-keys.")
    if found:
        peers = ",".join(f"{id}={member.address}" for id, member in boards.items())
        click.echo(f"On each server, add to --peers: {peers}; and to --witnesses: {','.join(boards)}")
        return
    for id, member in boards.items():
        told = f"--witness --address {member.address} --incarnation …"
        click.echo(f"Once {id} is running: quorate member add {id} {told} (from its status()).")


def _member(text: str, is_server: bool, witnesses: tuple[str, ...]) -> tuple[str, NewMember]:
    """Parse `id=host`, `id=host:port` or `id=udp://host:port` into an id and a member."""
    id, _, where = text.partition("=")
    where = where.removeprefix(BOARD)
    has_port = where.rpartition(":")[2].isdigit() and not where.endswith("]")
    address = BOARD + (where if has_port else f"{where}:{PORT}")
    try:
        if not names_a_folder(member_id(id)) or not member_address(address):
            raise Unreadable("", text)
    except Unreadable:
        raise click.UsageError(f"{text!r} must be ID=HOST or ID=HOST:PORT, for example a=192.168.1.11") from None
    place = Address.of_board(address)
    listens = f"{BOARD}{Address('::' if ':' in place.host else '0.0.0.0', place.port)}"
    return id, NewMember(str(address), listens, is_server, id in witnesses)


def _by_radio(text: str, channel: int, witnesses: tuple[str, ...]) -> tuple[str, NewMember]:
    """Parse `id=a4:cf:12:0b:5e:01` into an id and a member."""
    id, _, where = text.partition("=")
    try:
        address = RADIO + address_of(RADIO + where.removeprefix(RADIO)).hex(":")
        if not names_a_folder(member_id(id)):
            raise Unreadable("", text)
    except (Unreadable, ValueError):
        raise click.UsageError(f"with --channel, {text!r} must be ID=MAC, for example a=a4:cf:12:0b:5e:01") from None
    return id, NewMember(address, f"espnow:{channel}", is_witness=id in witnesses)
