"""CURVE keys and key files. A key file holds 40 Z85 characters and optional comments."""

from __future__ import annotations

import os
import re
import stat
from pathlib import Path

import zmq

from quorate.actors.text_files import NotText, decoded
from quorate.system import files, permissions
from quorate.transport_zmq.errors import KeyFileError, KeyFileExposed

SECRET_PREFIX = "quorate_secret_"
TOKEN_PREFIX = "quorate_token_"
KEY_LENGTH = 40
MAX_FILE_BYTES = 4096
# These start a template in Terraform, Helm, Ansible or Compose. About one random key in 60 contains one.
TEMPLATE_MARKERS = ("${", "%{", "{{")


class KeyPair:
    """A secret key and its public key. The `repr` shows only the public key.

    Args:
        secret: the secret key in Z85.

    Attributes:
        public: the public key in Z85.
        path: the file that the key was loaded from; None if it was not loaded.
    """

    __slots__ = ("_secret", "path", "public")

    def __init__(self, secret: bytes) -> None:
        self._secret = secret
        self.path: Path | None = None
        self.public = zmq.curve_public(secret).decode()

    @classmethod
    def generate(cls) -> KeyPair:
        """Generate a random key pair whose public key can be pasted into a configuration file."""
        while True:
            pair = cls(zmq.curve_keypair()[1])
            if not any(marker in pair.public for marker in TEMPLATE_MARKERS):
                return pair

    @classmethod
    def load(cls, path: Path) -> KeyPair:
        """Load the key pair from a secret key file.

        Raises:
            KeyFileExposed: other users can read the file.
            KeyFileError: the file cannot be read, or has no key.
        """
        if has_secret_or_token(str(path)) and not os.path.lexists(path):
            raise KeyFileError("***", "expected the path of a key file, not a secret or token itself")
        try:
            secret = _key_in(decoded(read_secret(path, MAX_FILE_BYTES)))
        except NotText as error:
            raise KeyFileError(path, str(error)) from None
        if secret is None:
            raise KeyFileError(path, "the file contains no secret key (40 Z85 characters); create a new key")
        pair = cls(secret.encode())
        pair.path = Path(path).absolute()
        return pair

    def save(self, path: Path) -> None:
        """Write the secret key to a new file that only its owner can read.

        Raises:
            KeyFileError: the file exists already, or cannot be written.
        """
        try:
            descriptor = files.open_file(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
            try:
                with open(descriptor, "wb") as file:
                    file.write(self._secret + b"\n")
            except OSError:
                os.unlink(path)
                raise
        except OSError as error:
            raise KeyFileError(path, error.strerror or str(error)) from error

    def apply_to(self, socket: zmq.Socket[bytes]) -> None:
        """Make a socket use these keys."""
        socket.set(zmq.CURVE_SECRETKEY, self._secret)
        socket.set(zmq.CURVE_PUBLICKEY, self.public.encode())

    def __repr__(self) -> str:
        return f"KeyPair(public={self.public!r})"

    def __reduce__(self) -> str:
        raise TypeError("a secret key must not be pickled or copied")


def has_secret_or_token(text: str) -> bool:
    """Return whether a string contains a generated secret or a token, which no message may repeat."""
    return re.search(f"({SECRET_PREFIX}|{TOKEN_PREFIX})[a-z2-7]{{32}}", text) is not None


def is_key_file(path: Path) -> bool:
    """Return whether a file holds a secret key, regardless of its permissions."""
    try:
        with open(path, "rb") as file:
            return _key_in(decoded(file.read(MAX_FILE_BYTES))) is not None
    except OSError, NotText:
        return False


def _key_in(text: str) -> str | None:
    """Return the key in a file's content; None unless there is exactly one key and only comments besides."""
    keys = []
    for words in filter(None, map(str.split, text.splitlines())):
        if is_key(words[0]) and "".join(words[1:])[:1] in ("", "#"):
            keys.append(words[0])
        elif not words[0].startswith("#"):  # a key never starts with #
            return None
    return keys[0] if len(keys) == 1 else None


def read_secret(path: Path, max_bytes: int) -> bytes:
    """Read up to `max_bytes` from a file that holds secrets.

    Raises:
        KeyFileExposed: other users can read the file; see `_is_exposed`.
        KeyFileError: the file cannot be read.
    """
    try:
        with open(path, "rb") as file:
            status = os.fstat(file.fileno())
            if _is_exposed(status) and not _is_provided(path, status):
                raise KeyFileExposed(path, stat.S_IMODE(status.st_mode))
            return file.read(max_bytes)
    except OSError as error:
        raise KeyFileError(path, error.strerror or str(error)) from error


def _is_exposed(status: os.stat_result) -> bool:
    """Return whether anyone but the owner can read or write a file, with one exception.

    A file owned by root may be readable by one of this process's groups. That is how Kubernetes mounts secrets
    (fsGroup), and how hosts share them with a service. Only root can set this up, and root can read everything anyway.
    """
    mode = permissions.access_of_others(status)
    if mode & (stat.S_IWGRP | stat.S_IXGRP | stat.S_IRWXO):
        return True
    return bool(mode & stat.S_IRGRP) and not permissions.is_shared_by_root(status)


def _is_provided(path: Path, status: os.stat_result) -> bool:
    """Return whether Docker or systemd provides a file. Its directory is private to the service, whatever its mode."""
    directories = filter(None, ("/run/secrets", os.environ.get("CREDENTIALS_DIRECTORY")))
    is_inside = any(Path(path).resolve().is_relative_to(os.path.realpath(each)) for each in directories)
    return is_inside and not status.st_mode & (stat.S_IWGRP | stat.S_IWOTH)


def is_key(text: str) -> bool:
    """Return whether a string is a well-formed key: 40 Z85 characters."""
    if len(text) != KEY_LENGTH:
        return False
    try:
        zmq.curve_public(text.encode("ascii"))
    except zmq.ZMQError, ValueError:
        return False
    return True
