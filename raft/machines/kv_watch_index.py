"""The watchers that wait at this member, indexed so that a change costs nothing for those that it does not match."""

TYPE_CHECKING = False
if TYPE_CHECKING:
    from .protocols import IndexedWatcher


class WatchIndex:
    """Watchers by key and by prefix. Not part of the replicated state.

    Attributes:
        watchers: all of them.
    """

    def __init__(self) -> None:
        self.watchers: set[IndexedWatcher] = set()
        self._by_key: dict[bytes, set[IndexedWatcher]] = {}
        self._by_prefix: dict[bytes, set[IndexedWatcher]] = {}
        self._lengths: dict[int, int] = {}  # the number of prefix watchers, by the length of their prefix

    def add(self, watcher: "IndexedWatcher") -> None:
        key = watcher.key
        self.watchers.add(watcher)
        (self._by_prefix if watcher.is_prefix else self._by_key).setdefault(key, set()).add(watcher)
        if watcher.is_prefix:
            self._lengths[len(key)] = self._lengths.get(len(key), 0) + 1

    def remove(self, watcher: "IndexedWatcher") -> None:
        key = watcher.key
        self.watchers.remove(watcher)
        table = self._by_prefix if watcher.is_prefix else self._by_key
        table[key].remove(watcher)
        if not table[key]:
            del table[key]
        if watcher.is_prefix:
            self._lengths[len(key)] -= 1
            if not self._lengths[len(key)]:
                del self._lengths[len(key)]

    def matching(self, key: bytes) -> "list[IndexedWatcher]":
        """Return the watchers of a key and of its prefixes, with one lookup per distinct prefix length."""
        found: list[IndexedWatcher] = []
        if key in self._by_key:
            found.extend(self._by_key[key])
        for length in self._lengths:
            if key[:length] in self._by_prefix and length <= len(key):
                found.extend(self._by_prefix[key[:length]])
        return found
