"""A mesh of boards, behind the calls of `Client` that put, get, delete, watch and status make.

The command line deals in bytes, and boards in typed values. UTF-8 is stored as a string, other bytes as bytes, and a
`Json` as what it spells. Numbers, booleans, lists and dicts come back as `Json`.
"""

from __future__ import annotations

import base64
import json
from collections.abc import Callable, Generator, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, NamedTuple

from quorate.actors.client.stale_read import StaleRead
from quorate.actors.errors import Unavailable
from quorate.client.core import EndpointStatus
from quorate.client.store.as_json import Json
from quorate.client.store.watches import Event
from quorate.micro.values import encode
from quorate.raft.errors import UsageError
from quorate.transport_zmq.peers.mesh_caller import MeshCaller, UdpNetwork, explained
from quorate.transport_zmq.security.client_file import ClientFile

MAX_KEY_BYTES = 255
OUTAGE_S = 5.0  # how long a watch goes without any board before it says so

Changes = Generator[Event]


class MeshItem(NamedTuple):
    """An `Item` of a mesh, which has neither revisions nor leases."""

    key: bytes
    value: bytes
    revision: None = None
    lease: None = None


class Scan(list[MeshItem]):
    """The items with a prefix, and the log index at which the first page was read."""

    revision = 0


class MeshClient:
    """Reads, writes and watches a mesh. Every read that is not stale is linearizable.

    Args:
        complain: reports that a watch has lost the mesh.
    """

    def __init__(self, file: ClientFile, caller: MeshCaller, complain: Callable[[str], None]) -> None:
        self._file = file
        self._caller = caller
        self._complain = complain

    @classmethod
    @contextmanager
    def open(cls, path: Path, complain: Callable[[str], None]) -> Iterator[MeshClient]:
        """Yield a client for the mesh that a `client.json` describes."""
        file = ClientFile.read(path)
        with closing(UdpNetwork(file)) as network, closing(MeshCaller(file, network)) as caller:
            yield cls(file, caller, complain)

    def put_item(self, key: bytes, value: bytes, *, timeout: float, ttl: None = None, lease: int = 0) -> MeshItem:
        self._caller.write(_key(key), _stored(value), timeout)
        return MeshItem(key, value)

    put = put_item

    def delete(self, key: bytes, timeout: float) -> bool:
        """Delete a key; return whether it existed just before."""
        return self._caller.write(_key(key), None, timeout)

    def get(self, key: bytes, timeout: float, consistency: str = "") -> bytes | None:
        name = _key(key)
        return _shown(self._caller.read(name, timeout).values.get(name))

    def get_stale(self, key: bytes, timeout: float, node: str | None = None) -> StaleRead[bytes | None]:
        name = _key(key)
        page = self._caller.read(name, timeout, is_stale=True, board=node)
        return StaleRead(_shown(page.values.get(name)), None if page.staleness_ms is None else page.staleness_ms / 1000)

    def scan(self, prefix: bytes, timeout: float, consistency: str = "") -> Scan:
        index, values = self._read(prefix, True, timeout, 0)
        found = Scan(MeshItem(key.encode(), _shown(value) or b"") for key, value in values.items())
        found.revision = index
        return found

    def watch(self, key: bytes = b"", prefix: bytes | None = None, *, timeout: float, **_: Any) -> closing[Changes]:
        """Return the changes from now on. A value that is replaced quickly may be skipped."""
        wanted = (key, False) if prefix is None else (prefix, True)
        index, values = self._read(*wanted, timeout, 1)
        return closing(self._changes(*wanted, values, index, values))

    def mirror(self, prefix: bytes, timeout: float) -> closing[Changes]:
        """Like `watch`, but start with the existing keys."""
        return closing(self._changes(prefix, True, {}, *self._read(prefix, True, timeout, 1)))

    def status(self, timeout: float, cluster: bool = True) -> list[EndpointStatus]:
        found = []
        for board, node in self._caller.status(timeout).items():
            if isinstance(node, str):
                node = {"id": board, "role": "unreachable", "problem": explained(node)}
            found.append(EndpointStatus(self._file.boards[board].address, node, node["problem"]))
        return found

    def _read(self, key: bytes, is_prefix: bool, timeout: float, index: int) -> tuple[int, dict[str, Any]]:
        """Return a key, or all pages of a prefix, and the index of the first page."""
        name = _key(key, is_prefix)
        page = first = self._caller.read(name, timeout, start="" if is_prefix else None, index=index)
        values = dict(first.values)
        while page.has_more:
            page = self._caller.read(name, timeout, start=list(page.values)[-1])
            values |= page.values
        return first.index, values

    def _changes(
        self, key: bytes, is_prefix: bool, before: dict[str, Any], index: int, after: dict[str, Any]
    ) -> Changes:
        """Yield the differences between successive reads. These are linearizable, so none goes back in time."""
        is_lost = False
        while True:
            for name in sorted(before.keys() | after.keys()):
                if encode(before.get(name)) != encode(after.get(name)):  # as values, 1 would equal True
                    yield Event(index, name.encode(), _shown(after.get(name)))
            before = after
            try:
                index, after = self._read(key, is_prefix, OUTAGE_S, index + 1)
                is_lost = False
            except Unavailable as error:
                if not is_lost:
                    self._complain(f"{error}; still watching")
                is_lost = True


def _key(key: bytes, may_be_empty: bool = False) -> str:
    try:
        if len(key) <= MAX_KEY_BYTES and (key or may_be_empty):
            return key.decode()
    except UnicodeDecodeError:
        pass
    raise UsageError(f"in a mesh, a key must be 1 to {MAX_KEY_BYTES} bytes of UTF-8")


def _stored(data: bytes) -> Any:
    try:
        value: Any = data.decode()
    except UnicodeDecodeError:
        value = bytes(data)
    try:
        if isinstance(data, Json):
            value = json.loads(data)
        encode(value)
    except json.JSONDecodeError as error:
        raise UsageError(f"the value is not JSON: {error}; to store text, remove --value-json") from None
    except (ValueError, RecursionError) as error:
        raise UsageError(f"the value cannot be stored: {error}") from None
    if value is None:
        raise UsageError("null cannot be stored; delete the key instead")
    return value


def _shown(value: Any) -> bytes | None:
    if value is None or isinstance(value, bytes):
        return value
    if isinstance(value, str):
        return value.encode()
    text = json.dumps(value, ensure_ascii=False, default=lambda data: {"base64": base64.b64encode(data).decode()})
    return Json(text.encode())
