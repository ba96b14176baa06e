"""Deliberate bugs in the defences against unknown peers and untrusted input; each names its test."""

from __future__ import annotations

from .mutation import Mutation, in_core

TEXT = "tests/actors/test_text.py"
CHANGES = "tests/raft/test_refused_changes.py"
FILES = "tests/daemon/test_strange_files.py"
CLAIMS = "tests/storage/test_claims.py"
OWNERSHIP = "tests/actors/test_ownership.py"
SESSIONS = "tests/machines/test_sessions.py"

UNTRUSTED = (
    Mutation(
        "a peer's name can inject log lines",
        (("actors/log.py", 'one_line(record["message"])', 'record["message"]'),),
        TEXT,
    ),
    in_core(
        "a new id may hold escape sequences",
        "changes",
        "        if change.part != REMOVED and not is_plain(member):\n",
        "        if False:\n",
        CHANGES,
    ),
    in_core(
        "an address that was let in earlier keeps its member from being changed",
        "changes",
        "or address == configuration.addresses.get(member):\n            continue\n        if not is_plain",
        "or False:\n            continue\n        if not is_plain",
        CHANGES,
    ),
    Mutation(
        "deeply nested settings end in a traceback",
        (("quorate/runtime/settings_file.py", "except RecursionError:", "except MemoryError:"),),
        FILES,
    ),
    Mutation(
        "a batch of the log gets all the memory that its header claims",
        (("raft/storage/scan.py", "min(size - at, wanted))\n", "size - at)\n"),),
        CLAIMS,
    ),
    Mutation(
        "a new file is written to where a link leads",
        (("actors/storage/real_disk.py", "os.O_CREAT | os.O_EXCL", "os.O_CREAT"),),
        CLAIMS,
    ),
    Mutation(
        "a failed add deletes a member that was there before",
        (("actors/storage/factories.py", "        if id in self._found:\n", "        if False:\n"),),
        OWNERSHIP,
    ),
    Mutation(
        "a new member replaces a key file in its directory",
        (("actors/storage/ownership.py", "may_stay = not _is_ours(entry.name)", "may_stay = True"),),
        OWNERSHIP,
    ),
    Mutation(
        "a member begins with the remains of an earlier member",
        (("actors/storage/directory.py", "            delete_stored(disk)  # including", "            # also"),),
        OWNERSHIP,
    ),
    Mutation(
        "a reply in a snapshot may have any sequence",
        (("raft/machines/session_table.py", "last < sequence < lowest + _MAX_WINDOW", "last < sequence"),),
        SESSIONS,
    ),
)
