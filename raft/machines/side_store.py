"""The key-value store that a cluster keeps beside a user's state machine, from feature level 5 on.

Its commands have their own entry kinds (see `session_commands`), its queries are `StoreBytes`, and its state is a
section of the snapshot. Until its first command it costs nothing, and leaves no trace in the log or in snapshots.
"""

from ..errors import ReadFailed
from ..features import FEATURE_LEVEL
from . import kv_quota, result_codec
from .kv import KeyValue
from .session_commands import STORE_LEVEL, StoreBytes
from .snapshot_reader import MalformedSnapshot

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable
    from typing import Any

SECTION = "store"

# No log entry records this, and it decides which writes are refused, so changing it takes a new feature level.
FIRST_QUOTA_BYTES = 320 * 1024 * 1024

_QUERY_TAG = b"K"  # not a type tag of `result_codec`, so no query of a user's machine begins with it


def new_store() -> KeyValue:
    """Return the store as every cluster begins with it: empty, counting revisions, and with the default quota."""
    store = KeyValue()
    store.__quorate_level__(STORE_LEVEL)
    store.apply(kv_quota.set_quota(FIRST_QUOTA_BYTES, True))
    return store


def encode_query(query: "Any") -> bytes:
    """Encode a query for the network."""
    return _QUERY_TAG + query if type(query) is StoreBytes else result_codec.encode(query)


def is_store_query(data: object) -> bool:
    """Whether an encoded query is for the store."""
    return isinstance(data, bytes) and data[:1] == _QUERY_TAG


def decode_query(data: bytes, budget: "result_codec.Budget | None" = None) -> "Any":
    """Decode the output of `encode_query`; fails like `result_codec.decode`."""
    return StoreBytes(data[1:]) if data[:1] == _QUERY_TAG else result_codec.decode(data, budget)


class SideStore:
    """One member's replica of the store. It returns results encoded, since the machine's encoder does not know them.

    Args:
        store: the result of `new_store`, or an equivalent.

    Attributes:
        is_used: whether the store has applied a command, or was restored from a section.
        active_level: returns the feature level that the member knows to be committed.
    """

    def __init__(self, store: KeyValue) -> None:
        self.store = store
        self.is_used = False
        self.active_level: Callable[[], int] = lambda: FEATURE_LEVEL
        self._initial = b"".join(store.snapshot())

    def use(self, now_ms: int, level: int) -> None:
        """Prepare for an entry at a log time and level. From the first on, the caller must pass log time on."""
        self.store.__quorate_level__(level)
        if not self.is_used:
            self.is_used = True
            self.store.pass_time(now_ms)

    def apply(self, command: bytes, now_ms: int, level: int = STORE_LEVEL) -> bytes:
        """Apply a command; see `use`."""
        self.use(now_ms, level)
        store = self.store
        return store.encode_result(store.apply(command))

    def read(self, query: StoreBytes) -> StoreBytes:
        """Answer a query, or raise `ReadFailed` below the store's feature level."""
        self._check_level()
        return StoreBytes(self.store.encode_result(self.store.read(bytes(query))))

    def watcher(self, query: StoreBytes) -> "Callable[[], StoreBytes | None]":
        """Return the poll function of a blocking query, or raise `ReadFailed` below the store's feature level."""
        self._check_level()
        return EncodingWatcher(self.store.watcher(bytes(query)), self.store.encode_result)

    def snapshot(self) -> "Iterable[bytes] | None":
        """Return the content of the store's section; see `protocols.Section`."""
        return self.store.snapshot() if self.is_used else None

    def restore(self, chunks: "Iterable[bytes] | None") -> None:
        """Replace the store's contents; see `protocols.Section`."""
        if chunks is not None or self.is_used:
            self.store.restore([self._initial] if chunks is None else chunks)
        self.is_used = chunks is not None

    def _check_level(self) -> None:
        if self.active_level() < STORE_LEVEL:
            raise ReadFailed("this node has not applied enough of its log to serve the store")


class NoSideStore:
    """The store's section where the machine itself is the store.

    A restore that is not told the machine cannot recognise every store, and may add an empty section. It is dropped.
    """

    def snapshot(self) -> None:
        """Leave the section out."""

    def restore(self, chunks: "Iterable[bytes] | None") -> None:
        """Drop an empty section, or raise `MalformedSnapshot`."""
        if chunks is not None:
            store = KeyValue()
            store.restore(chunks)
            if len(store) or store.lease_count:
                raise MalformedSnapshot("it has a store beside another state machine, but this machine is the store")


class EncodingWatcher:
    """Encodes the results of a store's watcher. The node finds its optional methods, such as `start_waking`, here."""

    def __init__(self, poll: "Callable[[], Any]", encode: "Callable[[Any], bytes]") -> None:
        self._poll = poll
        self._encode = encode

    def __call__(self) -> "StoreBytes | None":
        result = self._poll()
        return None if result is None else StoreBytes(self._encode(result))

    def __getattr__(self, name: str) -> "Any":
        return getattr(self._poll, name)
