"""A member's life with its flash, on whichever interpreter: what it writes, and what is found.

The acts come from the model in `tests/storage/script.py`; `acts.py` writes each as a line of JSON.
"""

import json
import sys
from binascii import crc32, unhexlify

from micro import recovery
from micro.flash import Flash
from raft.entries import NOOP, Entry
from raft.membership import Configuration
from raft.messages import SnapshotChunk
from raft.ready import Write
from raft.snapshot import Snapshot

CONFIGURATION = Configuration(("a", "b", "c"))
CAPACITY_BYTES = 4096
EMPTY = "0 None 0 [] "


def described(term, vote, cluster, snapshot, content, entries):
    """What is stored, as a text: without entries that the snapshot covers, which nobody needs."""
    covered = 0 if snapshot is None else snapshot.index
    shown = [f"{e.index}.{e.term}.{e.kind}.{crc32(e.data)}.{e.stamp_ms}" for e in entries if e.index > covered]
    newest = "" if snapshot is None else f"{covered}.{snapshot.term}.{snapshot.stamp_ms}.{crc32(content)}"
    return f"{term} {vote} {cluster} [{newest}] {' '.join(shown)}"


class Member:
    """A member that has started from a folder. Like a node's log, it keeps its entries in the ring that it finds."""

    def __init__(self, folder):
        sys.modules[recovery.__name__] = recovery  # compiling it at each of thousands of starts would be slow
        self.told = []
        self.flash = Flash(folder, CAPACITY_BYTES, self.told.append, "a")
        self.restored = self.flash.load()
        self.entries = self.restored.entries
        self.base = self.restored.base[0]

    def view(self):
        """What is stored, as far as this member knows."""
        found = self.restored
        content = None if found.snapshot is None else b"".join(self.flash.read_snapshot(found.snapshot))
        return described(found.term, found.vote, found.cluster, found.snapshot, content, found.entries)

    def chunk(self, index, term, stamp_ms, fingerprint, offset, data, last):
        """Receive a piece of a leader's snapshot."""
        snapshot = Snapshot(index, term, stamp_ms, CONFIGURATION)
        self.flash.receive_chunk(SnapshotChunk("b", 1, snapshot, int(fingerprint), offset, unhexlify(data), last))

    def save(self, index, term, stamp_ms, content):
        """Take a snapshot."""
        self.flash.save_snapshot(Snapshot(index, term, stamp_ms, CONFIGURATION), [unhexlify(content)])

    def write(self, term, vote, entries, base, install, cluster):
        """Change the log, then store the change, as a node does."""
        entries = tuple([Entry(e[0], e[1], e[2], unhexlify(e[3]), e[4]) for e in entries])
        if base[0] > self.base:
            del self.entries[: base[0] - self.base]
            self.base = base[0]
        if entries:
            del self.entries[entries[0].index - 1 - self.base :]
            self.entries += entries
        snapshot = None if install is None else Snapshot(install[0], install[1], install[2], CONFIGURATION)
        assert self.flash.write(Write(1, term, vote, entries, tuple(base), snapshot, int(cluster)))
        if install is not None:
            del self.entries[:]
            self.base = install[0]


class Life:
    """Carries out acts in a folder. While one is under way, `check` tells whether a copy of the folder will do.

    Args:
        folder: a path.

    Attributes:
        checked: how many copies were checked.
    """

    def __init__(self, folder):
        self.checked = 0
        self._folder = folder
        self._possible = [EMPTY]
        self._incarnation = 0  # of the member, once it has one

    def live(self, acts, between=lambda: None):
        """Carry out lines of JSON, and call `between` before each."""
        self._start()
        for line in acts:
            between()
            name, arguments, self._possible = json.loads(line)
            if name == "restart":
                self._member.flash.close()
                self._start()
            else:
                getattr(self._member, name)(*arguments)
            self._possible = self._possible[-1:]
        self._member.flash.close()
        self._start()
        assert self._member.view() == self._possible[0], self._member.view()
        self._member.flash.close()

    def _start(self):
        self._member = Member(self._folder)
        self._incarnation = self._member.restored.incarnation

    def check(self, folder):
        """A member starts from what a power cut has left: it finds what was acknowledged, and can go on."""
        self.checked += 1
        member = Member(folder)
        found = member.view()
        assert found in self._possible, f"after power cut {self.checked}: {found}, not in {self._possible}"
        restored = member.restored
        assert self._incarnation in (0, restored.incarnation), "it takes itself for another member"
        newest = 0 if restored.snapshot is None else restored.snapshot.index
        last = restored.base[0] + len(restored.entries)
        if last >= newest:  # otherwise a node begins its log after the snapshot
            term = restored.term + 1
            member.write(term, "b", [(last + 1, term, NOOP, "", 9)], restored.base, None, "0")
            member.flash.close()
            member = Member(folder)
            again = member.restored
            assert (again.term, again.vote, again.entries[-1]) == (term, "b", Entry(last + 1, term, NOOP, b"", 9))
        member.flash.close()
