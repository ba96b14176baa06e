"""The shared secret, from which members derive their CURVE key and the keys of all tokens (ADR 0012).

    key = HKDF-SHA-256(input = the secret's text, salt = "quorate 1", info = the key's purpose, length = 32)

Members of different releases must derive the same keys, so none of this may change.
"""

from __future__ import annotations

import base64
import hashlib
import hmac
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import NoReturn

from zmq.utils import z85

from quorate.actors.text_files import NotText, decoded
from quorate.raft.errors import InvalidConfig
from quorate.transport_zmq.errors import InvalidSecret, KeyFileError

from .keys import SECRET_PREFIX, TOKEN_PREFIX, KeyPair, has_secret_or_token, read_secret

KEY_BYTES = 32
CHECKSUM_BYTES = 4
MIN_LENGTH = 32
MAX_LENGTH = 256
MIN_DISTINCT = 8  # of 32 random hexadecimal digits, fewer are distinct once in 25 million times
MAX_SECRETS = 4  # a rotation needs two; each costs a key derivation per new token
MAX_FILE_BYTES = 8192
SALT = b"quorate 1"
MEMBER_PURPOSE = b"member"

_GENERATE = "create one with `quorate secret generate`"
_COMMON = re.compile("passw[o0]rd|change.?me|qwertyui|12345678|abcdefgh", re.IGNORECASE)
_REPEATED = re.compile(r"(.{10}).*\1")
_WORDS = re.compile(r"(?:(?:[A-Z]?[a-z]+|[A-Z]+)[-_.]){2,}[A-Za-z]*[0-9]{0,4}\W?")
_BASE64 = re.compile(r"(?:base64:)?(?:(?=(?:[^A-Z]*[A-Z]){3})[A-Za-z0-9+/]+|[A-Za-z0-9+/]+==?)")  # paths lack capitals
_CRYPT = re.compile(r"(?!\.*/?[A-Z]?[a-z]{3,}/[a-z]{2})(?=(?:[^A-Z]*[A-Z]){3})[A-Za-z0-9./]+")  # but not /tmp/tmp.X8aK
# A change of case, or between letters and digits: at every second character of a random string, and rare in words.
_SWITCH = re.compile(r"[a-z](?=[A-Z0-9])|[0-9](?=[A-Za-z])|[A-Z](?=[0-9]|[A-Z][a-z])")
_MISTAKES = {
    "is in quotes": r"""(\\?["'`]).*\1|["'][\w+/=-]+|[\w+/=-]+["']""",  # a comma splits a quoted list
    "looks like a placeholder": r"<.*>|\[.*\]|(?i:.*(replace.?(me|with|this)|placeholder|your.*secret).*)",
    "looks like an unexpanded variable": r"[$#%]*(\{.*\}|\(.*\))|\$[\w:]+|([%@]|__)\w+\2|.*\$[{(]\w{4,}[})].*",
    "looks like a reference": r"[\w+-]+://.*|[a-z]+:[\w-]*[_:/#.][\w:/#.@?=-]+|@?[A-Za-z.]{3,}(\(.*\)|\[.*\])",
    "looks like a path": r"[@$%~<]?[\w.:=-]*[/\\][\w.@#/\\-]*",
}


def hkdf(material: bytes, salt: bytes, info: bytes, length: int) -> bytes:
    """Derive `length` bytes with HKDF-SHA-256 (RFC 5869)."""
    key = hmac.digest(salt, material, "sha256")
    output = block = b""
    for counter in range(1, (length + 31) // 32 + 1):
        block = hmac.digest(key, block + info + bytes([counter]), "sha256")
        output += block
    return output[:length]


def armor(prefix: str, data: bytes) -> str:
    """Encode bytes and a checksum in lowercase base32, which needs no quotes in shells, YAML or HCL."""
    checksum = hashlib.sha256(prefix.encode() + data).digest()[:CHECKSUM_BYTES]
    return prefix + base64.b32encode(data + checksum).decode().rstrip("=").lower()


def unarmor(prefix: str, text: str) -> bytes | None:
    """Reverse `armor`; return None if the text is truncated or mistyped."""
    digits = text.removeprefix(prefix)
    try:
        data = base64.b32decode(digits.upper() + "=" * (-len(digits) % 8))[:-CHECKSUM_BYTES]
    except ValueError:
        return None
    return data if armor(prefix, data) == text else None


def generate() -> str:
    """Return a new secret of 256 random bits."""
    return armor(SECRET_PREFIX, os.urandom(KEY_BYTES))


def read_text(path: Path) -> str:
    """Read a file that holds secrets or a token.

    Raises:
        KeyFileError: the file cannot be read, other users can read it, or it is not a short text.
    """
    if is_misplaced(str(path)):
        raise KeyFileError("***", "expected the path of a file, not the secret or token itself")
    content = read_secret(path, MAX_FILE_BYTES + 1)
    if len(content) > MAX_FILE_BYTES:
        raise KeyFileError(path, f"a secret or token file must have at most {MAX_FILE_BYTES:,} bytes")
    try:
        return decoded(content)
    except NotText as error:
        raise KeyFileError(path, str(error)) from None


def entries_in(text: str) -> list[str]:
    """Split a text at commas and line breaks, skipping byte-order marks, blank lines and comment lines."""
    lines = (line.strip() for line in text.replace("\ufeff", "").splitlines())
    parts = (part.strip() for line in lines if not line.startswith("#") for part in line.split(","))
    return [part for part in parts if part]


class Secret:
    """One valid secret. It cannot be pickled, and its `repr` shows nothing.

    Attributes:
        member_keys: the key pair that all members share.
        mistake: why the text was probably not meant to be the secret, or "". A cluster may depend on it all the same.
    """

    __slots__ = ("_material", "member_keys", "mistake")

    def __init__(self, text: str) -> None:
        self._material = text.encode()
        self.mistake = _mistake(text)
        self.member_keys = KeyPair(z85.encode(self.derive(MEMBER_PURPOSE)))

    def derive(self, purpose: bytes) -> bytes:
        """Return the secret key for a purpose. It reveals neither the secret nor the key for any other purpose."""
        return hkdf(self._material, SALT, purpose, KEY_BYTES)

    def __repr__(self) -> str:
        return "Secret(***)"

    def __reduce__(self) -> NoReturn:
        raise TypeError("a secret must not be pickled or copied")


class Secrets:
    """A member's secrets: it uses the first, and accepts all. There are several only during a rotation.

    Args:
        text: the secrets, separated by commas or line breaks; or a list of them.
        source: where they come from, for error messages.

    Attributes:
        path: the file that `reload` reads; None if the secrets did not come from a file.
        member_keys: the members' key pair under each secret, by public key, in the order of the secrets.

    Raises:
        InvalidSecret: there is no secret, or one is unsafe or damaged. The message never quotes it.
        InvalidConfig: `text` has the wrong type.
    """

    def __init__(self, text: object, source: str = "secret") -> None:
        self.path: Path | None = None
        self._adopt(_parse(text, source))

    @classmethod
    def load(cls, path: Path) -> Secrets:
        """Read a file with one secret per line; raises the errors of `read_text` and of the constructor."""
        secrets = cls(read_text(path), str(path))
        secrets.path = path
        return secrets

    def reload(self) -> None:
        """Read the file again. On failure, keep the current secrets and raise the errors of `load`."""
        if self.path is None:
            return
        if os.path.exists(self.path) and not os.path.isfile(self.path):
            raise KeyFileError(self.path, "not a regular file, so it cannot be reloaded")  # a pipe would block
        secrets = _parse(read_text(self.path), str(self.path))
        if not any(secret.member_keys.public in self.member_keys for secret in secrets):
            raise InvalidSecret(
                self.path,
                "the file has none of the current secrets, so this member would lose contact with the others; "
                "rotate in steps (quorate secret --help), or restart the member",
            )
        self._adopt(secrets)

    @property
    def fingerprints(self) -> list[str]:
        """A short public name for each secret, by which operators follow a rotation."""
        return [hashlib.sha256(key.encode()).hexdigest()[:8] for key in self.member_keys]

    def __iter__(self) -> Iterator[Secret]:
        return iter(self._secrets)

    def __repr__(self) -> str:
        return "***"

    def _adopt(self, secrets: list[Secret]) -> None:
        self._secrets = secrets
        self.member_keys = {secret.member_keys.public: secret.member_keys for secret in secrets}


def is_misplaced(text: str) -> bool:
    """Whether a string that should be a path is probably a secret or a token, which no message may repeat."""
    if os.path.lexists(text):
        return False
    return has_secret_or_token(text) or any(
        re.fullmatch(r"[\w+-]+|[\w+/-]+=+", each) and not _flaw(each) for each in entries_in(text)
    )


def _parse(text: object, source: str) -> list[Secret]:
    if isinstance(text, list | tuple) and all(isinstance(each, str) for each in text):
        text = "\n".join(text)
    if not isinstance(text, str):
        raise InvalidConfig("secret", type(text), "a str or a list of str")
    entries = list(dict.fromkeys(entries_in(text)))
    if not entries:
        raise InvalidSecret(source, f"the secret is empty; {_GENERATE}")
    for number, entry in enumerate(entries, 1):
        if flaw := _flaw(entry):
            which = "the secret" if len(entries) == 1 else f"secret {number} of {len(entries)}"
            raise InvalidSecret(source, f"{which} {flaw}")
    if len(entries) > MAX_SECRETS:
        raise InvalidSecret(source, f"there are {len(entries)} secrets; keep at most {MAX_SECRETS}")
    return [Secret(entry) for entry in entries]


def _mistake(text: str) -> str:
    if _BASE64.fullmatch(text) or (_CRYPT.fullmatch(text) and len(_SWITCH.findall(text)) >= len(text) / 5):
        return ""
    return next((mistake for mistake, form in _MISTAKES.items() if re.fullmatch(form, text)), "")


def _flaw(text: str) -> str:
    """Return why a string cannot be a secret, or "".

    Anyone with a token or a recorded handshake can test guesses offline, and HKDF is fast: a password would not last.
    """
    if text.startswith(TOKEN_PREFIX):
        return "is a token, which only clients can use; members need the output of `quorate secret generate`"
    if SECRET_PREFIX in text:
        is_whole = len(unarmor(SECRET_PREFIX, text) or b"") == KEY_BYTES
        return "" if is_whole else "is truncated or mistyped; copy it again, without quotes"
    if not MIN_LENGTH <= len(text) <= MAX_LENGTH:
        return f"must have {MIN_LENGTH} to {MAX_LENGTH} random characters; {_GENERATE}"
    if not re.fullmatch("[!-~]+", text):
        return f"must consist of random ASCII characters, without spaces; {_GENERATE}"
    if len(set(text)) < MIN_DISTINCT or _COMMON.search(text) or _REPEATED.search(text) or _WORDS.fullmatch(text):
        return f"looks like a password, which can be guessed; {_GENERATE}"
    return ""
