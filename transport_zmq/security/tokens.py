"""Tokens: all that a client needs to connect to members that share a secret (ADR 0012).

A token is `TOKEN_PREFIX` and the base32 of these fields, followed by a checksum (see `secret.armor`):

    format  1 byte    `FORMAT`
    role    1 byte    0 for client, 1 for admin, 2 for reader
    length  1 byte    of the name
    name    ASCII
    keys    64 bytes for each secret: the token's secret key, and the members' public key

The token's key is derived from the secret, the role and the name. The CURVE handshake proves that a client holds a key,
but not which name and role the key stands for. So the client's first frame is its *credential*:

    magic   4 bytes   b"QTOK"
    format  1 byte
    role    1 byte
    name    64 bytes, padded with zeros

The member derives the key for that role and name, and compares it with the key of the connection.
"""

from __future__ import annotations

import hmac
import os
import re
import struct
import time
from collections.abc import Container
from pathlib import Path
from typing import Any, NamedTuple

from zmq.utils import z85

from quorate.raft.errors import InvalidConfig
from quorate.raft.machines.revocations import MAX_NAME_LENGTH, check_name, is_token_name
from quorate.transport_zmq.errors import InvalidToken

from .allow_list import ADMIN, CLIENT, READER, Grant
from .keys import SECRET_PREFIX, TOKEN_PREFIX, KeyPair
from .secret import KEY_BYTES, MAX_SECRETS, Secret, Secrets, armor, entries_in, read_text, unarmor

FORMAT = 1
TOKEN_ROLES = (CLIENT, ADMIN, READER)  # the position is the role's code
SECRET_HOLDER = "(secret)"  # the name of a client that has the secret itself; not a token name, so never revoked
MAGIC = b"QTOK"
MAX_REMEMBERED = 16_384  # keys; a client whose key is forgotten reconnects, and presents its credential again
MAX_FAILURES = 3  # a key that fails this often is refused in the handshake, where the client learns of it,
REFUSED_S = 2.0  # for this long
SAME_ATTEMPT_S = 0.05  # failures in quicker succession than a client can reconnect count as one

_CREDENTIAL = struct.Struct(f"4sBB{MAX_NAME_LENGTH}s")
CREDENTIAL_BYTES = _CREDENTIAL.size
_CREATE = "`quorate token create NAME` prints one"


class Token:
    """A client's token. Its `repr` shows only the name and the role.

    Attributes:
        keys: the token's key pair under each secret, by the members' public key under that secret.
        credential: the first frame of each connection.
        server_keys: the public keys that the members may present. A client replaces them with those that the members
            report, and so follows a rotation.
    """

    def __init__(self, name: str, role: str, keys: list[tuple[bytes, bytes]]) -> None:
        self.name = name
        self.role = role
        self._raw_keys = keys
        self.keys = {z85.encode(members).decode(): KeyPair(z85.encode(own)) for own, members in keys}
        self.server_keys = list(self.keys)
        self.credential = _CREDENTIAL.pack(MAGIC, FORMAT, TOKEN_ROLES.index(role), name.encode())

    @classmethod
    def create(cls, secrets: Secrets, name: str, role: str) -> Token:
        """Derive a token that is valid under each of the secrets. The same arguments always give the same token.

        Raises:
            InvalidConfig: the name or the role is invalid.
        """
        check_name(name)
        if role not in TOKEN_ROLES:
            raise InvalidConfig("role", role, " or ".join(TOKEN_ROLES))
        return cls._derive(secrets, name, role)

    @classmethod
    def of_secret_holder(cls, secrets: Secrets) -> Token:
        """Derive the admin token of a client that has the secret itself."""
        return cls._derive(secrets, SECRET_HOLDER, ADMIN)

    @classmethod
    def parse(cls, text: str, source: str = "token") -> Token:
        """Decode a token.

        Raises:
            InvalidToken: the text is not a whole token. The message never quotes it.
        """
        text = "".join(entries_in(text))
        if not text:
            raise InvalidToken(source, f"the token is empty; {_CREATE}")
        if text.startswith(SECRET_PREFIX):
            raise InvalidToken(source, f"this is the members' secret, not a token; {_CREATE}")
        if TOKEN_PREFIX not in text:
            raise InvalidToken(source, f"this is not a token, which starts with {TOKEN_PREFIX}; {_CREATE}")
        data = unarmor(TOKEN_PREFIX, text)
        if not data:
            raise InvalidToken(source, "the token is truncated or mistyped; copy it again, without quotes")
        found = re.fullmatch(rb"(?s)%c([\0-\2])([\1-%c])(.*)" % (FORMAT, MAX_NAME_LENGTH), data)
        if found is not None:
            name, keys = found[3][: ord(found[2])], found[3][ord(found[2]) :]
            count, rest = divmod(len(keys), 2 * KEY_BYTES)
            if name.isascii() and 1 <= count <= MAX_SECRETS and not rest:
                pairs = struct.iter_unpack(f"{KEY_BYTES}s{KEY_BYTES}s", keys)
                return cls(name.decode(), TOKEN_ROLES[ord(found[1])], list(pairs))
        raise InvalidToken(source, "the token has a format from a later release; upgrade this client")

    @classmethod
    def load(cls, path: str | os.PathLike[str]) -> Token:
        """Read a token from a file; raises the errors of `parse` and of `secret.read_text`."""
        file = os.path.expanduser(path)
        return cls.parse(read_text(Path(file)), file)

    def encode(self) -> str:
        """Return the token as the string that users handle."""
        head = bytes([FORMAT, TOKEN_ROLES.index(self.role), len(self.name)]) + self.name.encode()
        return armor(TOKEN_PREFIX, head + b"".join(own + members for own, members in self._raw_keys))

    def __repr__(self) -> str:
        return f"Token(name={self.name!r}, role={self.role!r})"

    def __reduce__(self) -> tuple[Any, ...]:
        return Token.parse, (self.encode(),), {"server_keys": self.server_keys}

    @classmethod
    def _derive(cls, secrets: Secrets, name: str, role: str) -> Token:
        keys = [(_key(each, name, role), z85.decode(each.member_keys.public)) for each in secrets]
        return cls(name, role, keys)


ANONYMOUS = Token("(anonymous)", CLIENT, [])
"""Given in place of a token, this makes a client connect without keys, and not even with its account's secret."""


class TokenGrant(Grant):
    """The permissions of a token, which an entry in the log can revoke."""

    __slots__ = ()


class _Verified(NamedTuple):
    grant: Grant
    member_key: str  # identifies the secret


class TokenVerifier:
    """Verifies credentials, and remembers which token each verified key belongs to.

    Attributes:
        revoked: the names of the revoked tokens. Replace it when the node starts.
    """

    def __init__(self, secrets: Secrets) -> None:
        self.revoked: Container[str] = ()
        self._secrets = secrets
        self._verified: dict[str, _Verified] = {}
        self._failures: dict[str, tuple[int, float]] = {}  # by key: how many, and the time of the last

    def grant(self, key: str) -> Grant | None:
        """Return the permissions of a verified key; None if it is unverified or revoked, or its secret was retired."""
        found = self._verified.get(key)
        if found is None or found.grant.name in self.revoked or found.member_key not in self._secrets.member_keys:
            return None
        return found.grant

    def verify(self, key: str, credential: bytes) -> None:
        """Remember a key if it is the key of the token that the untrusted `credential` names."""
        magic, format, code, padded = _CREDENTIAL.unpack(credential)
        name = padded.rstrip(b"\0").decode("ascii", "replace")
        if (magic, format) != (MAGIC, FORMAT) or code >= len(TOKEN_ROLES):
            return
        role = TOKEN_ROLES[code]
        if is_token_name(name) or name == SECRET_HOLDER:
            for secret in self._secrets:
                if hmac.compare_digest(KeyPair(z85.encode(_key(secret, name, role))).public, key):
                    grant = (Grant if name == SECRET_HOLDER else TokenGrant)(name, frozenset([role]))
                    _remember(self._verified, key, _Verified(grant, secret.member_keys.public))

    def name_of(self, key: str) -> str:
        """Return the name of a key's token for the log, or the key if it was never verified."""
        found = self._verified.get(key)
        return key if found is None else f"the token {found.grant.name}"

    def count_failure(self, key: str) -> None:
        """Record that a key's connection was closed for lack of a valid credential."""
        now_s = time.monotonic()
        count, last_s = self._failures.get(key, (0, -REFUSED_S))
        if now_s - last_s >= SAME_ATTEMPT_S:
            _remember(self._failures, key, (count + 1, now_s))

    def may_try(self, key: str) -> bool:
        """Whether a key without permissions may complete the handshake, in order to present a credential.

        One failure proves nothing: ZeroMQ reconnects by itself, so a request can get ahead of the credential.
        """
        if key in self._verified:
            return False
        count, last_s = self._failures.get(key, (0, 0.0))
        return count < MAX_FAILURES or time.monotonic() - last_s > REFUSED_S


def _key(secret: Secret, name: str, role: str) -> bytes:
    return secret.derive(f"token {role} {name}".encode())


def _remember[T](table: dict[str, T], key: str, value: T) -> None:
    table[key] = value
    if len(table) > MAX_REMEMBERED:
        del table[next(iter(table))]
