"""Finds the mistakes in the files of a mesh: in each file, as a board would, and between the files."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from itertools import permutations
from pathlib import Path
from typing import Any

from quorate.micro import settings
from quorate.micro.espnow import SCHEME as RADIO
from quorate.micro.flash import fitting
from quorate.raft.config import Config
from quorate.system.paths import exists, is_dir
from quorate.transport_zmq.errors import KeyFileError

from .board_address import address_problem
from .board_keys import BoardKeys
from .client_file import CLIENT_FILE, ClientFile
from .mesh import BOARD_FILE, DEFAULT_CAPACITY_BYTES, JOIN, KEYS_FILE, MEMBERS, SERVER, WITNESS, read_members

Boards = Mapping[str, dict[str, Any]]  # validated settings by id


@dataclass
class Findings:
    """One line for each mistake. A problem keeps a board or the mesh from working; a warning does not."""

    problems: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)


def check_path(path: Path) -> Findings:
    """Check a board's file, a client's file, or a directory with either or with a whole mesh."""
    findings = Findings()
    try:
        if path.name == MEMBERS:
            path = path.parent
        elif is_dir(path) and not exists(path / MEMBERS):
            path = next((path / name for name in (BOARD_FILE, CLIENT_FILE) if exists(path / name)), path)
        if is_dir(path):
            _check_mesh(path, findings)
        elif path.name == CLIENT_FILE:
            ClientFile.read(path)
        elif board := _load(path, findings):
            # The board starts all the same, and learns a peer's address from that peer's datagrams.
            findings.warnings += [f"{path}: {line}" for line in _impossible_addresses(board)]
    except KeyFileError as error:
        findings.problems.append(str(error))
    except OSError as error:
        findings.problems.append(f"{path}: {error.strerror}")
    return findings


def _load(path: Path, findings: Findings) -> dict[str, Any] | None:
    try:
        board: dict[str, Any] = settings.load(str(path), findings.warnings.append)
    except ValueError as error:
        findings.problems.append(str(error))
        return None
    pins = board.get("pins", {})
    if "led" in pins and pins["led"] == pins.get("button"):
        findings.warnings.append(f"{path}: pins.led and pins.button are the same pin; give each its own")
    return board


def _check_mesh(directory: Path, findings: Findings) -> None:
    members = read_members(directory / MEMBERS) if exists(directory / MEMBERS) else {}
    servers = [id for id, member in members.items() if member.get(SERVER)]
    ids = {path.parent.name for path in directory.glob(f"*/{BOARD_FILE}")} | (members.keys() - servers)
    if not ids:
        findings.problems.append(f"{directory}: it has no boards; name the --directory of `quorate boards create`")
    boards = {}
    for id in sorted(ids):
        path = directory / id / BOARD_FILE
        if board := _load(path, findings):
            boards[id] = board
            if board["id"] != id:
                findings.problems.append(f'{path}: id must be "{id}", like its directory; is it another board\'s file?')
            findings.problems += [f"{path}: {line}" for line in _impossible_addresses(board)]
    if findings.problems:
        return  # comparisons would only repeat them
    problems = [*_pairs(boards, servers), *_addresses(boards), *_initial_members(boards), *_configs(boards)]
    problems += [*_server_keys(directory, boards, servers), *_client_keys(directory, boards)]
    findings.problems += [f"{directory}: {line}" for line in dict.fromkeys(problems)]
    findings.warnings += [f"{directory}: {line}" for line in dict.fromkeys(_oddities(boards, members))]


def _impossible_addresses(board: dict[str, Any]) -> Iterator[str]:
    for peer, entry in board["peers"].items():
        if problem := address_problem(entry["address"]):
            yield f"peers.{peer}.address cannot be reached: {problem}"


def _pairs(boards: Boards, servers: list[str]) -> Iterator[str]:
    for id, board in boards.items():
        for peer in sorted(board["peers"].keys() - boards.keys() - set(servers)):
            yield f"{id} lists the peer {peer}, which has no file; restore it, or drop it with `quorate boards remove`"
        for peer in sorted((boards.keys() | servers) - board["peers"].keys() - {id}):
            yield f"{id} lacks the peer {peer}; restore its entry, or run `quorate boards remove` if {peer} is gone"
        if servers and not board.get(WITNESS):
            yield f'in a cluster with servers a board can only be a witness; set "witness": true on {id}'
    for id, peer in permutations(boards, 2):
        ours, theirs = boards[id]["peers"].get(peer), boards[peer]["peers"].get(id)
        if ours and theirs and id < peer and ours["key"].lower() != theirs["key"].lower():
            yield f"{id} and {peer} have different keys for each other; copy the key from one file into the other"
        if ours and ours.get(WITNESS, False) != boards[peer].get(WITNESS, False):
            yield f"{id} and {peer} disagree on whether {peer} is a witness; set peers.{peer}.witness on {id} to match"


def _addresses(boards: Boards) -> Iterator[str]:
    radios = {id: board["link"] if board["link"].startswith("espnow:") else "UDP" for id, board in boards.items()}
    if difference := _difference(radios):
        yield f"link differs: {difference}; all boards must use UDP, or the same ESP-NOW channel"
        return
    owners: dict[str, str] = {}
    for peer in sorted({peer for board in boards.values() for peer in board["peers"]}):
        known = {id: board["peers"][peer]["address"].lower() for id, board in boards.items() if peer in board["peers"]}
        if difference := _difference(known):
            yield f"peers.{peer}.address differs: {difference}; write the same address everywhere"
            continue
        address = known.popitem()[1]
        if owners.setdefault(address, peer) != peer:
            yield f"{owners[address]} and {peer} have the same address, {address}; give each its own"
        if peer in boards and not address.startswith(RADIO):
            link = boards[peer]["link"]
            (host, port), (own_host, own_port) = _host_and_port(address), _host_and_port(link)
            are_literal = (host + own_host).replace(".", "").isdigit()
            if port != own_port or (are_literal and own_host not in ("0.0.0.0", host)):
                yield f"{peer} listens on {link}, but its peers send to {address}; set its link to udp://0.0.0.0:{port}"


def _initial_members(boards: Boards) -> Iterator[str]:
    initial = {
        id: "+".join(sorted([id, *(peer for peer, entry in board["peers"].items() if not entry.get(JOIN))]))
        for id, board in boards.items()
        if not board.get(JOIN)
    }
    if difference := _difference(initial):
        yield (
            f"the initial members differ: {difference}; "
            'a board that was added later needs "join": true, in its own file and under peers in the others'
        )


def _configs(boards: Boards) -> Iterator[str]:
    configs = {
        id: Config(**fitting(_capacity_bytes(board), board.get(WITNESS, False)) | board.get("config", {}))
        for id, board in boards.items()
    }
    for name in sorted({name for board in boards.values() for name in board.get("config", ())}):
        if difference := _difference({id: getattr(config, name) for id, config in configs.items()}):
            yield f"config.{name} differs: {difference}; set the same value on all boards"
    if difference := _difference(
        {id: _capacity_bytes(board) for id, board in boards.items() if not board.get(WITNESS)}
    ):
        yield f"capacity_bytes differs: {difference}; set the same value, or the smaller logs can fill up for good"


def _server_keys(directory: Path, boards: Boards, servers: list[str]) -> Iterator[str]:
    for server in servers:
        keys = BoardKeys(directory / server / KEYS_FILE)
        for id, board in boards.items():
            if server in board["peers"] and keys.get(id) != bytes.fromhex(board["peers"][server]["key"]):
                yield f"{id} and {server} have different keys for each other; copy the key from one file into the other"


def _client_keys(directory: Path, boards: Boards) -> Iterator[str]:
    for path in sorted(directory.glob(f"*/{CLIENT_FILE}")):
        client = ClientFile.read(path)
        remedy = f"run `quorate boards remove` for {client.id}, and create it again"
        for id in sorted(client.boards.keys() | {id for id, board in boards.items() if not board.get(WITNESS)}):
            access, entry = client.boards.get(id), boards.get(id, {}).get("clients", {}).get(client.id)
            if access is None or entry is None or access.key != bytes.fromhex(entry["key"]):
                yield f"the client {client.id} and the board {id} do not share a key; {remedy}"
            elif _host_and_port(access.address)[1] != _host_and_port(boards[id]["link"])[1]:
                yield f"{id} listens on {boards[id]['link']}, but {client.id} sends to {access.address}; use one port"


def _oddities(boards: Boards, members: Mapping[str, dict[str, Any]]) -> Iterator[str]:
    sizes = {id: board.get("map_bytes", 4096) for id, board in boards.items() if not board.get(WITNESS)}
    if difference := _difference(sizes):
        yield f"map_bytes differs: {difference}; set the same value on all boards"
    networks = {id: board["wifi"] for id, board in boards.items() if "wifi" in board}
    for id, other in permutations(networks, 2):
        ours, theirs = networks[id], networks[other]
        if id < other and ours["ssid"] == theirs["ssid"] and ours.get("password", "") != theirs.get("password", ""):
            yield f"{id} and {other} have different passwords for one network; run `quorate boards create --wifi` again"
    if networks and (others := sorted(boards.keys() - networks.keys())):
        yield f"wifi is not set on {', '.join(others)}; add it, unless boot.py or a cable connects them"
    for board in boards.values():
        for peer, entry in board["peers"].items():
            if peer in members and entry["address"].lower() != members[peer]["address"].lower():
                yield f"{MEMBERS} has another address for {peer}, which new boards and clients would get; correct it"


def _capacity_bytes(board: dict[str, Any]) -> int:
    capacity_bytes: int = board.get("capacity_bytes", DEFAULT_CAPACITY_BYTES)
    return capacity_bytes


def _host_and_port(address: str) -> tuple[str, int]:
    host, _, port = address.removeprefix("udp://").rpartition(":")
    return host, int(port)


def _difference(values: Mapping[str, object]) -> str | None:
    """Describe values by board, like "3000 on a, b but 1000 on c"; None if they are all equal."""
    groups: dict[object, list[str]] = {}
    for id, value in values.items():
        groups.setdefault(value, []).append(id)
    return " but ".join(f"{value} on {', '.join(ids)}" for value, ids in groups.items()) if len(groups) > 1 else None
