"""The `skipped` file in a data directory: commands that an operator has told this member not to apply.

A command may be skipped only if no member has applied it. A member that stops at a command logs a *receipt*, which
names the member and the entry. `skip` requires a receipt from every member that has a state machine.
"""

from __future__ import annotations

import binascii
import struct
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing
from pathlib import Path

from quorate.raft.entries import COMMAND, Entry
from quorate.raft.log import Log
from quorate.raft.membership import Configuration
from quorate.raft.storage.codec import is_sealed, seal
from quorate.raft.storage.disk import perform, replacement
from quorate.raft.storage.errors import DamagedStorage, StorageError
from quorate.raft.storage.recovery import Recovered, recover
from quorate.system.paths import is_file

from .notes_file import forget_if_applied
from .real_disk import ReadableDirectory, RealDisk, check_is_whole, read_with_retries

FILE = "skipped"
MAGIC = b"QUORATEK"
VERSION = 1
_ENTRY = struct.Struct("<QQ")  # index, term
_MAX_BYTES = 1 << 20


class CannotSkip(StorageError):
    """Skipping the entry could make replicas diverge; nothing was changed."""


def receipt(member: str, entry: Entry) -> str:
    """Return a receipt: a token showing that a member stopped at this log entry.

    Receipts guard against operator mistakes, not against forgery.
    """
    checksum = binascii.crc32(f"{member} {entry.index} {entry.term} {entry.stamp_ms}".encode())
    return f"{member}:{entry.index}:{checksum:08x}"


def read(directory: Path) -> dict[int, int]:
    """Return the log entries that a data directory marks as skipped, as a map from index to term.

    Raises:
        DamagedStorage: the file is damaged.
    """
    if not is_file(directory / FILE):
        return {}
    with closing(ReadableDirectory(directory)) as disk:
        data = disk.read(FILE, 0, _MAX_BYTES)
    body = data.removeprefix(MAGIC)
    if body == data or len(body) % _ENTRY.size != 4 or not is_sealed(body, VERSION):
        raise DamagedStorage(FILE, 0, "the checksum does not match")
    return dict(_ENTRY.iter_unpack(body[4:]))


def skip(directory: Path, receipts: Sequence[str], without: Collection[str] = ()) -> int:
    """Mark a failing command as skipped in a stopped member's data directory, and return its log index.

    Args:
        directory: the member's data directory.
        receipts: tokens that identify the command, one from each member with a state machine; at least one.
        without: members that have no receipt, because they are lost or never received the entry.

    Raises:
        CannotSkip: a receipt is missing or wrong, or this member has applied the entry.
        DirectoryInUse: the member is running.
        StorageError, OSError: the directory cannot be read or written.
    """
    read_with_retries(directory, recover)[0].close()  # fail early: `RealDisk` would create a mistyped directory
    with closing(RealDisk(directory)) as disk:
        check_is_whole(disk)
        found = recover(disk)
        entry = _entry_of(found, receipts)
        _check_receipts(found, entry, receipts, without)
        forget_if_applied(directory, entry.index, entry.term)
        perform(disk, replacement(FILE, _encode({**read(directory), entry.index: entry.term})))
    return entry.index


def _entry_of(found: Recovered, receipts: Sequence[str]) -> Entry:
    member, restored = found.identity.node, found.restored
    if found.identity.is_witness:
        raise CannotSkip(f"{member} is a witness and applies no commands; start it without skipping")
    number = receipts[0].rpartition(":")[0].rpartition(":")[2]
    if not (number.isascii() and number.isdigit() and len(number) < 20):
        raise CannotSkip(
            f"{receipts[0]!r} is not a valid receipt; copy the receipt from the stopped member's log output"
        )
    index = int(number)
    if restored.snapshot is not None and restored.snapshot.index >= index:
        raise CannotSkip(
            f"{member} already has a snapshot that includes entry {index}, so it is too late to skip that entry"
        )
    entry = next((each for each in restored.entries if each.index == index and each.kind == COMMAND), None)
    if entry is None:
        raise CannotSkip(
            f"the log of {member} has no command at entry {index}; "
            "start the member and wait until it stops at that entry"
        )
    return entry


def _check_receipts(found: Recovered, entry: Entry, receipts: Sequence[str], without: Collection[str]) -> None:
    first = Configuration.decode(found.identity.first) if found.identity.first else Configuration.unknown()
    configurations = Log.restored(found.restored, first).configurations
    known = configurations.at(entry.index), configurations.newest
    members = sorted({member for each in known for member in each.members if member not in each.witnesses})
    expected = {receipt(member, entry): member for member in members}
    for given in receipts:
        if given not in expected:
            raise CannotSkip(f"{given!r} is not a member's receipt for entry {entry.index} of this log")
    missing = [member for own, member in expected.items() if own not in receipts and member not in without]
    if missing:
        raise CannotSkip(
            f"no receipt from {', '.join(missing)}, which may have applied entry {entry.index}; add the receipt from "
            f"its log output, or pass --without {missing[0]} if that member is lost or never received the entry"
        )


def _encode(skipped: Mapping[int, int]) -> bytes:
    return MAGIC + seal(b"".join(_ENTRY.pack(*each) for each in sorted(skipped.items())), VERSION)
