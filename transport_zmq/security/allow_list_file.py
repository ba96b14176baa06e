"""Edits allow-list files. The file is replaced atomically, so readers see either the old list or the new one."""

from __future__ import annotations

from collections.abc import Iterable
from pathlib import Path

from quorate.actors.text_files import decoded
from quorate.system import permissions
from quorate.system.atomic_file import replacing
from quorate.system.paths import exists
from quorate.transport_zmq.errors import InvalidAllowList, KeyFileError

from .allow_list import AllowList, entry_in

HEADER = "# name  roles  public key"


class NotOnList(KeyFileError):
    """The allow-list has no such name or key."""

    def __init__(self, path: object, who: str, names: Iterable[str]) -> None:
        known = ", ".join(dict.fromkeys(names)) or "nobody"
        super().__init__(path, f"no name or key matches {who!r}; the names are {known}")


class KeyOfAnother(KeyFileError):
    """The key is already listed under another name."""

    def __init__(self, path: object, owner: str, name: str) -> None:
        super().__init__(path, f"this key belongs to {owner}; revoke it first if you want to assign it to {name}")


def allow(path: Path, name: str, roles: Iterable[str], key: str) -> None:
    """Add a key under a name, or replace its roles if it is already listed there. Creates the file if necessary.

    Raises:
        KeyOfAnother: the key is already listed under another name.
        KeyFileError: the file cannot be read or written.
        InvalidAllowList: the new line would be invalid; nothing has changed.
    """
    lines = _lines(path) if exists(path) else [HEADER]
    entries = [entry_in(line) for line in lines]
    if not name.strip() or name.lstrip().startswith("#"):
        raise InvalidAllowList(path, len(lines) + 1, "a name must not be empty, or begin with #")
    if not name.isprintable() and name not in [entry.name for entry in entries if entry]:
        problem = f"a new name must be printable, without line breaks: got {name!r}"
        raise InvalidAllowList(path, len(lines) + 1, problem)
    line = f"{name} {','.join(roles)} {key}"
    added = entry_in(line)
    if added is None or added.name != name.strip():
        raise InvalidAllowList(
            path, len(lines) + 1, f"the last word of a name must not look like a list of roles: got {name!r}"
        )
    place = next((number for number, entry in enumerate(entries) if entry and entry.key == key), len(lines))
    owner = entries[place] if place < len(lines) else None
    if owner is not None and owner.name != added.name:
        raise KeyOfAnother(path, owner.name, name)
    lines[place : place + 1] = [line]
    _replace(path, lines)


def revoke(path: Path, who: str) -> list[str]:
    """Remove a key, or all keys of a name, from a list; return the removed keys.

    Raises:
        NotOnList: the list has no such name or key.
        KeyFileError, InvalidAllowList: as for `allow`.
    """
    lines = _lines(path)
    entries = [entry_in(line) for line in lines]
    gone = [entry is not None and who in (entry.name, entry.key) for entry in entries]
    if not any(gone):
        raise NotOnList(path, who, [entry.name for entry in entries if entry])
    _replace(path, [line for line, goes in zip(lines, gone, strict=True) if not goes])
    return [entry.key for entry, goes in zip(entries, gone, strict=True) if entry and goes]


def _lines(path: Path) -> list[str]:
    AllowList(path)  # refuse to change a file that is not a valid allow-list
    return decoded(path.read_bytes()).splitlines()


def _replace(path: Path, lines: list[str]) -> None:
    """Replace the file, keeping its owner and mode. A new file is readable only by its owner.

    If `path` is a symlink, its target is replaced.
    """
    if exists(path):
        path = path.resolve()  # members may read the list through the symlink's target
    if not any(line.strip() for line in lines):
        lines = [HEADER]  # members refuse an empty file
    try:
        with replacing(path, private=True) as new:
            new.write("\n".join(lines) + "\n")
            new.flush()
            if exists(path):
                permissions.copy_access(path, Path(new.name))
            AllowList(Path(new.name))  # if it is invalid, the old file stays
    except OSError as error:
        raise KeyFileError(path, error.strerror or str(error)) from error
