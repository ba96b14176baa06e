"""A mesh's replicated map of strings, in bounded memory. Implements `raft.driver.ports.StateMachine`."""

from raft import const

_PUT = const(1)
_DELETE = const(2)


def put(key: str, value: str) -> bytes:
    """Encode a put command. Raises `ValueError` unless the key is 1 to 255 bytes in UTF-8."""
    return _with_key(_PUT, key) + value.encode()


def delete(key: str) -> bytes:
    """Encode a delete command."""
    return _with_key(_DELETE, key)


def _with_key(kind: int, key: str) -> bytes:
    name = key.encode()
    if not 0 < len(name) < 256:
        raise ValueError("a key must have 1 to 255 bytes")
    return bytes((kind, len(name))) + name


class Map:
    """A small key-value state machine for boards.

    `capacity_bytes` limits the total size of keys and values. It must be the same on every member, or replicas diverge.
    """

    def __init__(self, capacity_bytes: int = 4096) -> None:
        self._capacity_bytes = capacity_bytes
        self._size_bytes = 0
        self._values: "dict[bytes, bytes]" = {}

    def apply(self, entry) -> str:
        """Apply a command; return an empty string, or the reason why it had no effect."""
        data = entry.data
        end = 2 + data[1] if len(data) > 2 else 0
        if not end or end > len(data) or data[0] not in (_PUT, _DELETE):
            return "not a command of the map"
        key = data[2:end]
        try:
            key.decode()
            data[end:].decode()
        except UnicodeError:
            return "keys and values must be text"
        before = self._values.get(key)
        size_bytes = self._size_bytes - (0 if before is None else len(key) + len(before))
        if data[0] == _PUT:
            value = data[end:]
            size_bytes += len(key) + len(value)
            if size_bytes > self._capacity_bytes:
                return "the map is full: delete a key, or store a shorter value"
            self._values[key] = value
        elif before is not None:
            del self._values[key]
        self._size_bytes = size_bytes
        return ""

    def read(self, query):
        """Return a key's value, None if it is absent, or all keys if the query is None."""
        if query is None:
            return sorted([key.decode() for key in self._values])
        value = self._values.get(query.encode())
        return None if value is None else value.decode()

    def snapshot(self):
        """Return one record per key: key length (1 byte), value length (3 bytes), key, value."""
        return _records(sorted(self._values.items()))

    def restore(self, chunks) -> None:
        content = b"".join(chunks)
        self._values = {}
        self._size_bytes = at = 0
        while at < len(content):
            value_at = at + 4 + content[at]
            end = value_at + int.from_bytes(content[at + 1 : at + 4], "big")
            self._values[content[at + 4 : value_at]] = content[value_at:end]
            self._size_bytes += end - at - 4
            at = end


def _records(items):
    for key, value in items:
        yield bytes((len(key),)) + len(value).to_bytes(3, "big") + key + value
