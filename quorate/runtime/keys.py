"""A member's keys: loaded at startup, and reloaded on SIGHUP or when their files change."""

from __future__ import annotations

import os
import stat
from collections.abc import Callable
from pathlib import Path

from quorate.actors.log import logger
from quorate.actors.runtime.alarm import Alarm
from quorate.transport_zmq.errors import InvalidSecret, KeyFileError
from quorate.transport_zmq.security.allow_list import PEER, AllowList
from quorate.transport_zmq.security.board_keys import BoardKeys
from quorate.transport_zmq.security.keys import KeyPair
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.sockets.address import is_board
from quorate.transport_zmq.sockets.security import Security

from .settings import Settings

POLL_S = 1.0


class WatchedFile:
    """Detects that a file has changed, and has then stayed the same between two polls, so that its writer is done.

    Polling follows symbolic links, which Kubernetes swaps to update a volume, and works on every file system. Create
    this before reading the file, so that no change is missed.
    """

    def __init__(self, path: Path) -> None:
        self._path = path
        self._read = self._polled = self._version()

    def poll(self) -> bool:
        """Return whether the file should be read again."""
        previous, self._polled = self._polled, self._version()
        return self._polled == previous != self._read

    def mark_read(self) -> None:
        """Call just before reading the file."""
        self._read = self._polled = self._version()

    def _version(self) -> tuple[int, ...] | None:
        try:
            found = os.stat(self._path)
        except OSError:
            return None
        if not stat.S_ISREG(found.st_mode):
            return None  # a pipe can be read only once
        return found.st_dev, found.st_ino, found.st_size, found.st_mtime_ns, found.st_ctime_ns


class MemberKeys:
    """Everything that authenticates a member's connections.

    Args:
        default: returns the secret to use if the settings have neither credentials nor `insecure-bind`.

    Raises:
        KeyFileError: a file cannot be used, or a board in the settings has no key.
        InvalidSecret: the secret file has no valid secret, or `default` has none.

    Attributes:
        security: None if nothing is encrypted.
        boards: the keys shared with boards; None if there are none.
    """

    def __init__(self, settings: Settings, default: Callable[[], Secrets] | None = None) -> None:
        paths = (settings.board_keys, settings.allow_list, settings.secret_file)
        self._watched = {path: WatchedFile(path) for path in paths if path is not None}
        self.security = _security(settings, default)
        self.boards = _board_keys(settings)
        self._reloads = 0
        self._listeners: tuple[Callable[[], None], ...] = ()
        self._alarm = Alarm(POLL_S, self._poll)

    def why_not_bootstrap(self) -> str:
        """Return why a new cluster must not use these secrets, or ""."""
        return self._describe_mistake(
            "set it to the output of `quorate secret generate`, without quotes, or name its file in QUORATE_SECRET_FILE"
        )

    def warn_of_mistake(self) -> None:
        """Warn of a secret that only an existing cluster may use."""
        if problem := self._describe_mistake(
            "rotate it: create NEW with `quorate secret generate`, and give all members OLD,NEW, then NEW,OLD, then "
            "NEW (quorate secret --help)"
        ):
            logger.warning(problem)

    def _describe_mistake(self, remedy: str) -> str:
        for secret in (self.security and self.security.secrets) or ():
            if secret.mistake:
                return f"the secret {secret.mistake}, and that exact text lets anyone act as a member; {remedy}"
        return ""

    def watch(self, *listeners: Callable[[], None]) -> None:
        """Reload changed files until `close`, and call the listeners after each successful reload."""
        self._listeners += listeners
        if self._watched:
            self._alarm.set()

    def close(self) -> None:
        self._alarm.cancel()

    def reload(self) -> None:
        """Reload all files. If one cannot be used, its previous contents stay in effect."""
        if self._watched:
            self._reload(list(self._watched))
        elif self.security is None:
            logger.warning("there is no allow-list to reload: this member has no keys")
        else:
            logger.warning("there is no file to reload: restart this member to change its secret")

    def _poll(self) -> None:
        self._alarm.set()
        if changed := [path for path, watched in self._watched.items() if watched.poll()]:
            self._reload(changed)

    def _reload(self, paths: list[Path]) -> None:
        for path in paths:
            self._watched[path].mark_read()
        self._reloads += 1
        which = f"(reload {self._reloads})"  # makes the line unique, since the log suppresses repeats
        boards, security = self.boards, self.security
        if boards is not None and boards.path in paths and self._reloaded(boards, f"board keys {which}"):
            logger.info("reloaded the board keys {}", which)
        if security is None:
            return
        allow_list, secrets = security.allow_list, security.secrets
        if allow_list.path in paths and self._reloaded(allow_list, f"list {which}"):
            _report_exposure(allow_list)
            logger.info("reloaded the allow-list {}", which)
        if secrets is not None and secrets.path in paths and self._reloaded(secrets, f"secrets {which}"):
            logger.info("reloaded the secret file {}: the secrets are {}", which, ", ".join(secrets.fingerprints))
            self.warn_of_mistake()

    def _reloaded(self, file: AllowList | BoardKeys | Secrets, what: str) -> bool:
        """Reload a file; return whether that succeeded."""
        try:
            file.reload()
        except (KeyFileError, InvalidSecret) as error:
            logger.error("{}; keeping the previous {}", error, what)
            return False
        for listener in self._listeners:
            listener()
        return True


def _security(settings: Settings, default: Callable[[], Secrets] | None) -> Security | None:
    secrets = settings.secret if settings.secret_file is None else Secrets.load(settings.secret_file)
    keys = None if settings.key_file is None else KeyPair.load(settings.key_file)
    if keys is None and secrets is None:
        if default is None or settings.insecure_bind:
            return None
        secrets = default()
    allow_list = AllowList(settings.allow_list)
    if keys is not None and not settings.is_guest and keys.public not in allow_list.keys_of(settings.name, PEER):
        logger.warning(
            "{} does not allow {} as a peer with the key of {}, so the other members will refuse this one",
            settings.allow_list,
            settings.name,
            settings.key_file,
        )
    _report_exposure(allow_list)
    return Security(keys, allow_list, secrets)


def _board_keys(settings: Settings) -> BoardKeys | None:
    if settings.board_keys is None:
        return None
    keys = BoardKeys(settings.board_keys)
    for id, address in settings.peers.items():
        if is_board(address):
            keys.key_of(id)
    return keys


def _report_exposure(allow_list: AllowList) -> None:
    if allow_list.is_shared:
        logger.warning("{} is group-writable, so the group can grant access; chmod 644 it", allow_list.path)
