"""The files of a mesh: a directory per member and per client, with a key for each pair that includes a board.

    mesh/members.json         the member list, without secrets
    mesh/a/board.json         the settings of board a, with the keys that it shares with each member and client
    mesh/n1/board-keys        the keys that server n1 shares with the boards, see `board_keys`
    mesh/laptop/client.json   the keys that a client shares with the boards, see `client_file`

A pair of servers needs no key here, because servers reach each other over ZeroMQ.
"""

from __future__ import annotations

import contextlib
import json
from collections.abc import Mapping, Sequence
from copy import deepcopy
from itertools import combinations
from pathlib import Path
from typing import Any, NamedTuple

from quorate.actors.text_files import decoded
from quorate.micro import settings
from quorate.micro.espnow import PEERS
from quorate.micro.espnow import SCHEME as RADIO
from quorate.micro.flash import fitting
from quorate.raft.errors import InvalidConfig, PortableError
from quorate.raft.membership import Configuration
from quorate.system.atomic_file import replacing
from quorate.system.paths import exists, is_dir, is_file
from quorate.transport_zmq.errors import KeyFileError

from .board_address import address_problem
from .board_file import BoardFile
from .board_keys import new_key
from .client_file import CLIENT_FILE

MEMBERS = "members.json"
BOARD_FILE = "board.json"
KEYS_FILE = "board-keys"
PRIVATE = 0o700
SERVER = "server"
WITNESS = "witness"
JOIN = "join"
DEFAULT_CAPACITY_BYTES = 16384


class MeshError(PortableError):
    """The configuration files for a mesh of boards cannot be changed as requested; nothing was changed."""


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

    Each method validates all the files that it would write before it writes any, and returns the paths that it wrote.
    After an error, open the directory again.

    Raises:
        MeshError, KeyFileError: the directory holds other files, or cannot be read.

    Attributes:
        members: the content of `members.json`.
    """

    def __init__(self, directory: Path) -> None:
        self._directory = directory
        self._boards: dict[str, BoardFile] = {}
        self._key_files: dict[Path, str] = {}
        self.members: dict[str, dict[str, Any]] = {}
        if exists(directory / MEMBERS):
            self.members = read_members(directory / MEMBERS)
        elif exists(directory) and not (is_dir(directory) and not any(directory.iterdir())):
            raise MeshError(f"{directory} is not empty and has no {MEMBERS}; choose a new directory")

    @property
    def is_new(self) -> bool:
        return not self.members

    @property
    def has_servers(self) -> bool:
        return any(member.get(SERVER) for member in self.members.values())

    @property
    def is_radio(self) -> bool:
        return any(member["address"].startswith(RADIO) for member in self.members.values())

    def add(
        self,
        new: Mapping[str, NewMember],
        joins: bool = False,
        clients: Sequence[str] = (),
        wifi: Mapping[str, str] | None = None,
    ) -> list[Path]:
        """Create the files of new members and clients, and add them to the files of all others.

        The members added by the first call bootstrap the cluster. Later members wait to be added to it.

        Args:
            new: the members by id.
            joins: whether the cluster already exists, so that even the first call's members wait to be added.
            clients: the ids of new clients.
            wifi: the `ssid` and `password` to write into every board's file.

        Raises:
            MeshError: an id is taken, or the members cannot form a cluster.
            KeyFileError: a file is invalid, or cannot be read or written.
        """
        self._open()
        self._check_ids([*new, *clients])
        joins = joins or not self.is_new
        self.members |= {id: _entry(member, joins) for id, member in new.items()}
        self._check_members(new, joins)
        clients = [*self._clients(), *clients]
        self._check_link(clients, wifi is not None)
        keys: dict[str, dict[str, str]] = {id: {} for id in self.members}  # each member's new keys, by peer
        for id, other in combinations(self.members, 2):
            if id in new or other in new:
                keys[id][other] = keys[other][id] = new_key()
        inherited = self._inherited()
        for id, member in self.members.items():
            peers = {other: _peer(self.members[other], key) for other, key in keys[id].items()}
            if member.get(SERVER):
                path = self._directory / id / KEYS_FILE
                lines = [f"{other} {key}\n" for other, key in keys[id].items() if not self.members[other].get(SERVER)]
                self._key_files[path] = self._key_files.get(path, "# board  key\n") + "".join(lines)
            elif id in new:
                values = {"id": id, "link": new[id].listens, "peers": peers, WITNESS: new[id].is_witness}
                values |= ({JOIN: True} if joins else {}) | inherited
                self._boards[id] = BoardFile(self._directory / id / BOARD_FILE, values)
            else:
                for other, peer in peers.items():
                    self._boards[id].set(("peers", other), peer)
        for id, board in self._boards.items():
            for name, value in (wifi or {}).items():
                board.set(("wifi", name), value)
            for client in clients:
                if not self.members[id].get(WITNESS) and client not in (board.values.get("clients") or ()):
                    board.set(("clients", client), {"key": new_key()})
        return self._write()

    def replace(self, id: str, member: NewMember | None = None) -> list[Path]:
        """Prepare a board's file for a board with empty flash, which keeps the id and the keys.

        The board then waits to be added. Otherwise two empty boards could bootstrap a second, empty cluster.

        Args:
            member: the new address, if it changes.
        """
        self._check_exists()
        self._open()
        if id not in self._boards:
            raise MeshError(f"{self._directory} has no board {id}; its boards are {', '.join(self._boards)}")
        if not any(other != id and not entry.get(WITNESS) for other, entry in self.members.items()):
            raise MeshError(f"no other member holds the data; to start {id} empty, use its file as it is")
        self._boards[id].set((JOIN,), True)
        if member is not None:
            self.members[id]["address"] = member.address
            self._check_addresses([id])
            if not self.is_radio:
                self._boards[id].set(("link",), member.listens)
            for other, board in self._boards.items():
                if other != id and id in board.values["peers"]:
                    board.set(("peers", id, "address"), member.address)
        return self._write(moved=id if member else None)

    def remove(self, ids: Sequence[str]) -> list[Path]:
        """Delete the files of members or clients, and their keys from the files of all others.

        Once an initial member is gone, no board may bootstrap any more: the shorter list of initial members would let
        fewer erased boards, even a single one, bootstrap a second cluster.
        """
        self._check_exists()
        self._open(without=ids)
        known = [*self.members, *self._clients()]
        for id in ids:
            if id not in known and not any(id in board.values["peers"] for board in self._boards.values()):
                raise MeshError(f"{self._directory} has no member or client {id}; it has {', '.join(known)}")
        if not self._boards:
            raise MeshError(f"no board would be left; delete {self._directory} instead")
        for id in ids:
            was_initial = id in self.members and not self.members.pop(id).get(JOIN)
            for board in self._boards.values():
                board.delete(("peers", id))
                board.delete(("clients", id))
                if was_initial:
                    board.set((JOIN,), True)
            for path, text in self._key_files.items():
                self._key_files[path] = "".join(line for line in text.splitlines(True) if line.split()[:1] != [id])
        if all(member.get(WITNESS) for member in self.members.values()):
            raise MeshError("only witnesses would be left, and they hold no data; add another board first")
        written = self._write()
        for id in ids:
            _delete_files(self._directory / id)
        return written

    def _check_exists(self) -> None:
        if self.is_new:
            raise MeshError(f"{self._directory} has no {MEMBERS}; name the --directory of `quorate boards create`")

    def _open(self, without: Sequence[str] = ()) -> None:
        self._boards, self._key_files = {}, {}
        for id, member in self.members.items():
            if id in without:
                continue
            path = self._directory / id / (KEYS_FILE if member.get(SERVER) else BOARD_FILE)
            if not exists(path):
                raise KeyFileError(path, f"it is missing; restore it, or drop {id} with `quorate boards remove`")
            if member.get(SERVER):
                self._key_files[path] = _text(path).rstrip("\n") + "\n"
            else:
                self._boards[id] = BoardFile(path)
                _validated(self._boards[id])

    def _clients(self) -> list[str]:
        return sorted({client for board in self._boards.values() for client in _validated(board).get("clients", ())})

    def _check_ids(self, ids: Sequence[str]) -> None:
        # Ids name directories, and many file systems ignore case.
        taken = {id.casefold() for id in (MEMBERS, *self.members, *self._clients())}
        for id in ids:
            folder = self._directory / id
            has_files = is_file(folder) or any(exists(folder / name) for name in (BOARD_FILE, KEYS_FILE, CLIENT_FILE))
            if id.casefold() in taken or has_files:
                raise MeshError(
                    f"{folder} already exists and will not be overwritten; choose another id, "
                    "or see `quorate boards replace` and `quorate boards remove`"
                )
            taken.add(id.casefold())

    def _check_members(self, new: Mapping[str, NewMember], joins: bool) -> None:
        members = self.members
        witnesses = tuple(sorted(id for id, member in members.items() if member.get(WITNESS)))
        full = sorted(id for id, member in members.items() if not member.get(SERVER) and id not in witnesses)
        if self.has_servers and full:
            raise MeshError(
                "in a cluster with servers a board can only be a witness, because it lacks their state machine; add "
                + " ".join(f"--witness {id}" for id in full)
            )
        self._check_addresses(list(new))
        if self.is_radio:
            if len(members) > PEERS + 1:
                raise MeshError(f"ESP-NOW connects at most {PEERS + 1} boards, not {len(members)}; use fewer, or Wi-Fi")
            links = [board.values["link"] for board in self._boards.values()] + [one.listens for one in new.values()]
            if new and len(set(links)) > 1:
                raise MeshError(f"all boards must use one channel; pass --channel {links[0].partition(':')[2]}")
        try:
            Configuration(tuple(sorted(members)), witnesses=() if joins else witnesses)
        except InvalidConfig as error:
            if error.field == "witnesses":
                raise MeshError("at most half of the members can be witnesses, since witnesses hold no data") from None
            raise MeshError(f"{error.field} must be {error.bound}") from None

    def _check_addresses(self, ids: Sequence[str]) -> None:
        for id in ids:
            address = self.members[id]["address"]
            if problem := address_problem(address):
                raise MeshError(f"{id} cannot have the address {address}: {problem}")
            for other, member in self.members.items():
                if other != id and member["address"].lower() == address.lower():
                    raise MeshError(
                        f"{address} is the address of several members, {other} and {id}; give each its own address, "
                        f"or use `quorate boards replace` for a board that takes the place of {other}"
                    )
        if len({member["address"].partition(":")[0] for member in self.members.values()}) > 1:
            raise MeshError("some members speak UDP and others ESP-NOW: use --channel for all boards, or for none")

    def _check_link(self, clients: Sequence[str], has_wifi: bool) -> None:
        if clients and self.has_servers:
            raise MeshError(
                "in a cluster with servers the boards are witnesses and hold no data; "
                "omit --client, and connect to the servers"
            )
        if clients and self.is_radio:
            raise MeshError("a computer cannot reach boards that use ESP-NOW; omit --client, or create a Wi-Fi mesh")
        if clients and max("".join([*self.members, *clients])) > "\uffff":  # see `strict` in `micro.settings`
            raise MeshError("boards and computers encode emoji differently; a mesh with clients needs ids without them")
        if has_wifi and self.is_radio:
            raise MeshError("ESP-NOW takes the whole radio, so these boards cannot join a network; omit --wifi")

    def _inherited(self) -> dict[str, Any]:
        """Return the settings that new boards take from an existing one, or that a large new mesh needs."""
        if self._boards:
            model = _validated(min(self._boards.values(), key=lambda board: bool(board.values.get(WITNESS))))
            return {name: model[name] for name in ("wifi", "config", "map_bytes", "capacity_bytes") if name in model}
        capacity_bytes = DEFAULT_CAPACITY_BYTES if self.has_servers else _capacity_for(list(self.members))
        return {} if capacity_bytes == DEFAULT_CAPACITY_BYTES else {"capacity_bytes": capacity_bytes}

    def _client_file(self, client: str, boards: Mapping[str, dict[str, Any]], moved: str | None) -> BoardFile:
        """Return a client's file, in step with the boards' files. One that was moved elsewhere is written again."""
        path = self._directory / client / CLIENT_FILE
        file = BoardFile(path, None if exists(path) else {"id": client, "boards": {}})
        keys = {
            id: board["clients"][client]["key"] for id, board in boards.items() if client in board.get("clients", ())
        }
        listed = list(file.values["boards"]) if isinstance(file.values.get("boards"), dict) else []
        for id in listed:
            if id not in keys:
                file.delete(("boards", id))
        for id, key in keys.items():
            if id not in listed or id == moved:  # otherwise the user may have edited the address
                file.set(("boards", id, "address"), self.members[id]["address"])
            file.set(("boards", id, "key"), key)
        return file

    def _write(self, moved: str | None = None) -> list[Path]:
        boards = {id: _validated(board) for id, board in self._boards.items()}
        files = [*self._boards.values(), *(self._client_file(client, boards, moved) for client in self._clients())]
        changed = {file.path: file.text for file in files if file.is_changed}
        changed |= {path: text for path, text in self._key_files.items() if not exists(path) or text != _text(path)}
        _make_directory(self._directory)
        for path in changed:
            _make_directory(path.parent)
        for path, text in changed.items():
            _write_private(path, text)
        _write_private(self._directory / MEMBERS, json.dumps(self.members, indent=1) + "\n")  # last, as this commits
        return list(changed)


def read_members(path: Path) -> dict[str, dict[str, Any]]:
    """Return the entries of a `members.json` by id, or raise `KeyFileError`."""
    members = BoardFile(path).values
    if not all(isinstance(entry, dict) and isinstance(entry.get("address"), str) for entry in members.values()):
        raise KeyFileError(
            path, "not in the format that quorate boards create writes; repair it, or use a new directory"
        )
    return members


def _entry(member: NewMember, joins: bool) -> dict[str, Any]:
    marks = {SERVER: member.is_server, WITNESS: member.is_witness, JOIN: joins}
    return {"address": member.address, **{name: True for name, is_so in marks.items() if is_so}}


def _peer(member: Mapping[str, Any], key: str) -> dict[str, Any]:
    """Return a member's entry in a board's `peers` setting."""
    marks = {name: True for name in (WITNESS, JOIN) if member.get(name)}
    return {"address": member["address"], "key": key, **marks}


def _capacity_for(ids: list[str]) -> int:
    """Return the default log capacity, doubled until it can hold a configuration with these members."""
    capacity_bytes = DEFAULT_CAPACITY_BYTES
    while True:
        with contextlib.suppress(InvalidConfig):
            fitting(capacity_bytes, False, ids)
            return capacity_bytes
        capacity_bytes *= 2


def _validated(board: BoardFile) -> dict[str, Any]:
    try:
        values: dict[str, Any] = settings.validate(deepcopy(board.values), lambda warning: None, strict=True)
    except ValueError as error:
        raise KeyFileError(board.path, str(error)) from None
    return values


def _text(path: Path) -> str:
    try:
        return decoded(settings.read(str(path)))
    except ValueError as error:
        raise KeyFileError(path, str(error)) from None


def _write_private(path: Path, text: str) -> None:
    try:
        with replacing(path, private=True) as file:
            file.write(text)
    except OSError as error:
        raise KeyFileError(path, error.strerror or str(error)) from error


def _make_directory(path: Path) -> None:
    try:
        path.mkdir(PRIVATE, exist_ok=True)
    except OSError as error:
        raise KeyFileError(path, error.strerror or str(error)) from error


def _delete_files(folder: Path) -> None:
    """Delete the files that `Mesh` wrote into a directory, and the directory unless the user keeps more in it."""
    try:
        for name in (BOARD_FILE, KEYS_FILE, CLIENT_FILE):
            (folder / name).unlink(missing_ok=True)
        if is_dir(folder) and not any(folder.iterdir()):
            folder.rmdir()
    except OSError as error:
        raise KeyFileError(folder, error.strerror or str(error)) from error
