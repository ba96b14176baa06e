"""The files of a mesh: a directory per member, with a key for each pair of members that includes a board.

    mesh/members.json     the member list, without secrets
    mesh/a/board.json     the settings of board a, with the keys that it shares with each other member
    mesh/n1/board-keys    the keys that server n1 shares with the boards, see `board_keys`

A pair of servers needs no key here, because servers reach each other over ZeroMQ.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from pathlib import Path
from typing import Any, NamedTuple

from actors.text_files import NotText, decoded
from raft.errors import InvalidConfig, PortableError
from raft.membership import Configuration
from transport_zmq.errors import KeyFileError

from .board_keys import new_key
from .private_file import replace

MEMBERS = "members.json"
BOARD_FILE = "board.json"
KEYS_FILE = "board-keys"
PRIVATE = 0o700
SERVER = "server"
WITNESS = "witness"
JOIN = "join"


class MeshError(PortableError):
    """The configuration files for a mesh of boards cannot be created; nothing was changed."""


class NewMember(NamedTuple):
    """A member to create files for.

    Attributes:
        address: the address at which boards reach the member: `udp://host:port`, or `espnow://` and a MAC address.
        listens: a board's listen address: `address` with a wildcard host, or `espnow:` and a channel.
    """

    address: str
    listens: str
    is_server: bool = False
    is_witness: bool = False


class Mesh:
    """The settings and key files for a mesh of boards, in a directory that may be missing, empty or reused.

    Raises:
        MeshError, KeyFileError: the directory holds other files, or cannot be read.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._members: dict[str, dict[str, Any]] = {}
        if (directory / MEMBERS).exists():
            self._members = _read(directory / MEMBERS)
        elif directory.exists() and not (directory.is_dir() and not any(directory.iterdir())):
            raise MeshError(f"{directory} is not empty and has no {MEMBERS}; choose a new directory")

    @property
    def is_new(self) -> bool:
        return not self._members

    @property
    def has_servers(self) -> bool:
        return any(member.get(SERVER) for member in self._members.values())

    def add(self, new: Mapping[str, NewMember], joins: bool = False) -> None:
        """Create the files of new members, and add these members to the files of all others.

        The members added by the first call bootstrap the cluster. Later members wait to be added to it.

        Args:
            new: the members by id.
            joins: whether the cluster already exists, so that even the first call's members wait to be added.

        Raises:
            MeshError: a member already exists, or the members cannot form a cluster.
            KeyFileError: a file cannot be read or written.
        """
        for id in new:
            if id in self._members or (self._directory / id).exists():
                raise MeshError(f"{self._directory / id} already exists and will not be overwritten; choose another id")
        joins = joins or not self.is_new
        members = self._members | {id: _entry(member, joins) for id, member in new.items()}
        _check(members, joins)
        keys = {frozenset((id, other)): new_key() for id in new for other in members if id != other}
        changed: dict[Path, str] = {}
        for id, member in members.items():
            others = {other: keys[frozenset((id, other))] for other in members if frozenset((id, other)) in keys}
            boards = {other: key for other, key in others.items() if not members[other].get(SERVER)}
            if member.get(SERVER):
                path = self._directory / id / KEYS_FILE
                before = "# board  key" if id in new else _text(path).rstrip("\n")
                changed[path] = "\n".join([before, *(f"{board} {key}" for board, key in boards.items()), ""])
                continue
            path = self._directory / id / BOARD_FILE
            settings = _first_settings(id, new[id], joins) if id in new else _read(path)
            for other, key in others.items():
                settings["peers"][other] = _peer(members[other], key)
            changed[path] = _as_json(settings)
        _make_directory(self._directory)
        for id in new:
            _make_directory(self._directory / id)
        for path, text in changed.items():
            replace(path, text)
        replace(self._directory / MEMBERS, _as_json(members))  # written last, as this commits the new members
        self._members = members


def _entry(member: NewMember, joins: bool) -> dict[str, Any]:
    marks = {SERVER: member.is_server, WITNESS: member.is_witness, JOIN: joins}
    return {"address": member.address, **{name: True for name, is_so in marks.items() if is_so}}


def _first_settings(id: str, member: NewMember, joins: bool) -> dict[str, Any]:
    settings = {"id": id, "link": member.listens, "peers": {}, WITNESS: member.is_witness}
    return settings | ({JOIN: True} if joins else {})


def _peer(member: Mapping[str, Any], key: str) -> dict[str, Any]:
    """Return a member's entry in a board's `peers` setting."""
    marks = {name: True for name in (WITNESS, JOIN) if member.get(name)}
    return {"address": member["address"], "key": key, **marks}


def _check(members: Mapping[str, Mapping[str, Any]], joins: bool) -> None:
    witnesses = tuple(sorted(id for id, member in members.items() if member.get(WITNESS)))
    if any(member.get(SERVER) for member in members.values()):
        full = sorted(id for id, member in members.items() if not member.get(SERVER) and id not in witnesses)
        if full:
            raise MeshError(
                "in a cluster with servers a board can only be a witness, because it lacks their state machine; add "
                + " ".join(f"--witness {id}" for id in full)
            )
    places = [member["address"] for member in members.values()]
    for place in places:
        if places.count(place) > 1:
            raise MeshError(f"{place} is the address of several members; give each its own address")
    if len({place.partition(":")[0] for place in places}) > 1:
        raise MeshError("some members speak UDP and others ESP-NOW: use --channel for all boards, or for none")
    try:
        Configuration(tuple(sorted(members)), witnesses=() if joins else witnesses)
    except InvalidConfig as error:
        if error.field == "witnesses":
            raise MeshError("at most half of the members can be witnesses, since witnesses hold no data") from None
        raise MeshError(f"{error.field} must be {error.bound}") from None


def _as_json(value: Mapping[str, Any]) -> str:
    return json.dumps(value, indent=1) + "\n"


def _read(path: Path) -> dict[str, Any]:
    try:
        found = json.loads(_text(path))
    except ValueError:
        found = None
    if not isinstance(found, dict) or (path.name == BOARD_FILE and not isinstance(found.get("peers"), dict)):
        raise KeyFileError(
            path, "not in the format that quorate boards create writes; repair it, or use a new directory"
        )
    return found


def _text(path: Path) -> str:
    try:
        return decoded(path.read_bytes())
    except OSError as error:
        raise KeyFileError(path, error.strerror or str(error)) from error
    except NotText as error:
        raise KeyFileError(path, str(error)) from None


def _make_directory(path: Path) -> None:
    try:
        path.mkdir(PRIVATE, exist_ok=True)
    except OSError as error:
        raise KeyFileError(path, error.strerror or str(error)) from error
