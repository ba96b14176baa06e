"""Deliberate bugs in the client's mirror (contract C8)."""

from __future__ import annotations

from .mutation import Mutation


def _in_mirror(name: str, before: str, after: str, test: str = "") -> Mutation:
    return Mutation(f"mirror: {name}", (("quorate/client/store/mirrors.py", before, after),), test)


MIRRORS = (
    _in_mirror(
        "changes between pages are not replayed", "elif 0 < self.revision < self._page.revision:", "elif False:"
    ),
    _in_mirror(
        "changes after a page are replayed before it",
        "min(next_revision - 1, last_revision)",
        "next_revision - 1",
        "tests/cluster/test_scans_and_mirrors.py",
    ),
    _in_mirror("key deleted between pages stays", "self.keys.pop(key, None)", "pass"),
    _in_mirror(
        "keys outside the prefix are replayed",
        "is_mirrored = event.key.startswith(self._prefix)",
        "is_mirrored = True",
        "tests/cluster/test_scans_and_mirrors.py",
    ),
    _in_mirror(
        "watch starts one revision late", "from_revision=listing.revision + 1", "from_revision=listing.revision + 2"
    ),
    _in_mirror("new listing omits deletions", "sorted(self._values.keys() - listing.keys.keys())", "()"),
    _in_mirror(
        "new listing repeats unchanged keys",
        "if (self._revisions.get(key), self._values.get(key)) != (revision, value)",
        "if True",
    ),
    _in_mirror(
        "synced before the last difference", "return not self._differences and not isinstance", "return not isinstance"
    ),
)
