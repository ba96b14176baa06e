"""The allow-list: the accepted public keys and their roles.

Each line of the file has a name, its roles and a public key:

    # name  roles       key
    n1      peer        rq:rM>}U?@Lns47E1%kR.o@n%FcmmsL/@{H8]yf7
    n1      peer        Yne@$w-vo<fVvi]a<NY6T1ed:M$fCG*[IaLV{hID
    alice   client,admin  ...   # a comment

A peer's name is its member id. A name may have several keys, so that one can be replaced without downtime: add the new
key everywhere, restart the member with it, remove the old one. The next `reload` revokes a removed key, on open
connections too.
"""

from __future__ import annotations

import os
import re
import stat
from pathlib import Path
from typing import NamedTuple

from quorate.actors.text_files import NotText, decoded
from quorate.system import permissions
from quorate.system.paths import exists, is_file
from quorate.transport_zmq.errors import AllowListExposed, InvalidAllowList, KeyFileError

from .keys import KEY_LENGTH, is_key

PEER = "peer"
CLIENT = "client"
ADMIN = "admin"
READER = "reader"
ROLES = (PEER, CLIENT, ADMIN, READER)
MAX_SHOWN = 40
MAX_FILE_BYTES = 4 * 1024 * 1024  # 50,000 keys; parsing blocks the event loop

_INCLUDED_IN = {READER: (CLIENT, ADMIN), CLIENT: (ADMIN,)}
_COMMENT = re.compile(rf"(?<=\s\S{{{KEY_LENGTH}}})\s+#.*")  # only after a key, since a name may contain #


class Grant(NamedTuple):
    """The permissions of a key.

    Attributes:
        name: the name of the key's owner.
        roles: a subset of `ROLES`.
    """

    name: str
    roles: frozenset[str]

    def may_act_as(self, role: str) -> bool:
        """Return whether the key has a role; an admin is also a client, and a client is also a reader."""
        return role in self.roles or not self.roles.isdisjoint(_INCLUDED_IN.get(role, ()))


class Entry(NamedTuple):
    """One line of the file. Its roles and key have not been validated."""

    name: str
    roles: tuple[str, ...]
    key: str


def entry_in(line: str) -> Entry | None:
    """Return the entry in a line; None if the line is empty or a comment.

    Raises:
        ValueError: the line has fewer than three fields.
    """
    line = line.strip()
    if not line or line.startswith("#"):
        return None
    fields = _COMMENT.sub("", line).rsplit(None, 2)
    if len(fields) != 3:
        raise ValueError("expected three fields")
    name, roles, key = fields
    most = 2 * len(ROLES)  # the most tokens that a role list with spaces around its commas can have
    while most and (name.endswith(",") or roles.startswith(",")):
        most -= 1
        *before, word = name.rsplit(None, 1)
        if not before or not set(_roles(word)) <= set(ROLES):
            break
        name, roles = before[0], word + roles
    return Entry(name.rstrip(", "), _roles(roles), key)


def _roles(text: str) -> tuple[str, ...]:
    return tuple(role.lower() for role in text.split(",") if role)


class AllowList:
    """The public keys that may connect, with their roles. The `repr` is safe to log: it has no secrets.

    Args:
        path: the file, which is read immediately. None gives an empty list, for clients, which accept no connections.

    Attributes:
        is_shared: whether the file is group-writable.

    Raises:
        KeyFileError: the file cannot be read, is too large, or is world-writable.
        InvalidAllowList: the file has an invalid line.
    """

    def __init__(self, path: Path | None) -> None:
        self.path = path
        self.is_shared = False
        self._grants: dict[str, Grant] = {}
        self.reload()

    def reload(self) -> None:
        """Read the file again. On failure the previous list stays in effect.

        Raises:
            KeyFileError: the file cannot be read, is too large, or is world-writable.
            InvalidAllowList: the file has an invalid line.
        """
        if self.path is None:
            return
        try:
            if self._grants and exists(self.path) and not is_file(self.path):
                raise KeyFileError(self.path, "not a regular file, so it cannot be reloaded")  # a pipe would block
            with open(self.path, "rb") as file:
                status = os.fstat(file.fileno())
                content = file.read(MAX_FILE_BYTES + 1)
        except OSError as error:
            raise KeyFileError(self.path, error.strerror or str(error)) from error
        if len(content) > MAX_FILE_BYTES:
            raise KeyFileError(self.path, f"an allow-list must have at most {MAX_FILE_BYTES:,} bytes")
        try:
            text = decoded(content)
        except NotText as error:
            raise KeyFileError(self.path, str(error)) from None
        grants = self._grants_in(text)
        access = permissions.access_of_others(status)
        if access & stat.S_IWOTH:
            raise AllowListExposed(self.path, stat.S_IMODE(status.st_mode))
        if self._grants and not text.strip():
            raise KeyFileError(
                self.path,
                "the file is empty, possibly because of a full disk; to deny everyone, leave a comment line in it",
            )
        self.is_shared = bool(access & stat.S_IWGRP)
        self._grants = grants

    def _grants_in(self, text: str) -> dict[str, Grant]:
        grants: dict[str, Grant] = {}
        for number, line in enumerate(text.splitlines(), 1):
            try:
                entry = entry_in(line)
            except ValueError as error:
                raise InvalidAllowList(self.path, number, str(error)) from None
            if entry is None:
                continue
            name, roles, key = entry
            if not roles or not set(roles) <= set(ROLES):
                shown = ",".join(roles)[:MAX_SHOWN]
                problem = f"the roles must be one or more of {', '.join(ROLES)}, not {shown!r}"
                raise InvalidAllowList(self.path, number, problem)
            if key not in self._grants and not is_key(key):  # checking a key is slow
                raise InvalidAllowList(self.path, number, f"the key must be {KEY_LENGTH} Z85 characters")
            if key in grants:
                raise InvalidAllowList(self.path, number, "duplicate key")
            grants[key] = Grant(name, frozenset(roles))
        return grants

    @property
    def grants(self) -> dict[str, Grant]:
        """The permissions of all keys, by key, in the order of the file."""
        return dict(self._grants)

    def grant(self, key: str) -> Grant | None:
        """Return the permissions of a public key; None if it is not on the list."""
        return self._grants.get(key)

    def allows(self, key: str, role: str) -> bool:
        """Return whether a public key has a role."""
        grant = self._grants.get(key)
        return grant is not None and grant.may_act_as(role)

    def keys_of(self, name: str, role: str) -> list[str]:
        """Return the public keys of a name that have a role, in the order of the file."""
        return [key for key, grant in self._grants.items() if grant.name == name and role in grant.roles]
