"""How the cache's keys, values and timeouts map to those of the store.

A key is `quorate/evictable/GROUP/KEY_PREFIX/KEY`. The group is `cache` or `sessions`, followed by `:LOCATION` if there
is one. The store knows these names, and spares a cache's small values and the sessions in use; see `kv_eviction`.
"""

from __future__ import annotations

import pickle
from hashlib import sha256
from typing import Any
from urllib.parse import quote

from quorate.raft.machines.kv_commands import EVICTABLE_ROOT
from quorate.raft.machines.kv_transactions import MAX_TTL_MS, MIN_TTL_MS

PICKLE_PROTOCOL = 5  # not the highest: during a deploy, replicas may run different versions of Python
MAX_SEGMENT_BYTES = 400  # two segments and the group fit into a key of the store
EXPIRED = 0.0  # the TTL of a value that must not be stored

_COUNTERS = range(-(1 << 63), 1 << 63)


def root_of(kind: str, location: str, key_prefix: object) -> bytes:
    """Return the prefix of one cache's keys of one kind. No other cache's keys begin with it."""
    group = f"{kind}:{location}" if location else kind
    return b"%s%s/%s/" % (EVICTABLE_ROOT, group.encode(), segment(quote(str(key_prefix), safe="")))


def segment(text: str) -> bytes:
    """Encode a part of a key.

    A long part is truncated, and ends with its hash. It is then longer than any unhashed part, so the two cannot clash.
    """
    encoded = text.encode("utf-8", "surrogatepass")
    if len(encoded) < MAX_SEGMENT_BYTES:
        return encoded
    digest = sha256(encoded).hexdigest().encode()
    return encoded[: MAX_SEGMENT_BYTES - len(digest)] + digest


def encode(value: object) -> bytes:
    """Pickle a value, unless it is an integer: the store can increment decimal digits."""
    if type(value) is int and value in _COUNTERS:
        return b"%d" % value
    return pickle.dumps(value, PICKLE_PROTOCOL)


def decode(data: bytes) -> Any:
    """Reverse `encode`."""
    return pickle.loads(data) if data.startswith(pickle.PROTO) else int(data)


def ttl_of(timeout: float | None) -> float | None:
    """Return the nearest TTL that the store accepts, or `EXPIRED`, or None for no expiry."""
    if timeout is None:
        return None
    seconds = float(timeout)
    if seconds <= 0:
        return EXPIRED
    return min(max(seconds, MIN_TTL_MS / 1000), MAX_TTL_MS / 1000)
