"""Errors of the transport, the key files and the client protocol."""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterator
from contextlib import contextmanager
from operator import attrgetter
from typing import Any

from quorate.actors.errors import NodeStopped
from quorate.actors.text import without_secrets
from quorate.raft.errors import NoEffect, OutcomeUnknown, Overloaded, ProposalRefused, UsageError

# Matches a secret key passed as a path. Path normalization may have removed doubled or trailing characters.
_KEY = re.compile(r"[0-9A-Za-z.:+=^!/*?&<>()\[\]{}@%$#-]{30,40}")
_PLAIN_PATH = re.compile(r"[0-9A-Za-z./-]+")  # only one key in 46,000 matches this


class TransportError(NoEffect):
    """Base class for errors about addresses, ports and key files."""


class InvalidAddress(TransportError, ValueError):
    """A string is not a valid address.

    Attributes:
        text: the rejected string.
    """

    def __init__(self, text: object) -> None:
        shown = without_secrets(repr(text))
        super().__init__(f"{shown} is not an address; write host:port, for example db1.example:7000 or [::1]:7000")
        self.text = text


class CannotListen(TransportError):
    """The port cannot be opened.

    Attributes:
        address: the listen address.
    """

    def __init__(
        self, address: str, why: str, advice: str = "stop the program that uses it, or choose another address"
    ) -> None:
        super().__init__(f"cannot listen on {address}: {why}; {advice}")
        self.address = address

    @classmethod
    def on_name(cls, address: str, name: str) -> CannotListen:
        """Return the error for a host name that does not resolve."""
        return cls(address, f"the name {name} does not resolve", "correct it, or give an IP address")


class InsecureBind(TransportError):
    """Refused to open a port to the network without keys; only loopback addresses are allowed without keys.

    Attributes:
        address: the listen address.
    """

    def __init__(self, address: str) -> None:
        super().__init__(
            f"{address} can be reached from other machines and there are no keys, so anyone could pose as a member; "
            "give every member keys or one secret (`quorate secret generate`), listen on 127.0.0.1, or pass "
            "insecure_bind=True"
        )
        self.address = address


class KeyFileError(TransportError):
    """A key file or an allow-list cannot be used.

    Attributes:
        path: the file's path; "***" if a key was passed instead.
    """

    def __init__(self, path: object, why: str) -> None:
        if _looks_like_key(path):
            path = "***"
            why = "expected the path of a key file, not the key itself; the key is now exposed, so create a new one"
        super().__init__(f"{path}: {why}")
        self.path = path


class KeyFileExposed(KeyFileError):
    """A secret key file is readable by other users, so the key may have leaked."""

    def __init__(self, path: object, mode: int) -> None:
        super().__init__(
            path,
            f"this secret key is readable by other users (mode {mode:03o}); chmod 600 it, or create a new key "
            "(a file owned by root may be 640 or 440, if this process belongs to the file's group); "
            "mount a read-only file under /run/secrets, or copy it with install -m 600",
        )


class AllowListExposed(KeyFileError):
    """An allow-list is world-writable, so it protects nothing."""

    def __init__(self, path: object, mode: int) -> None:
        problem = f"everyone can write to this allow-list (mode {mode:03o}); check its entries, and chmod 644 it"
        super().__init__(path, problem)


class InvalidAllowList(KeyFileError):
    """An allow-list has an invalid line."""

    def __init__(self, path: object, line: int, why: str) -> None:
        super().__init__(
            path, f"line {line}: {why}; expected a name, roles and a key, for example: n1 peer,admin <40 characters>"
        )


class InvalidBoardKeys(KeyFileError):
    """A board key file has an invalid line."""

    def __init__(self, path: object, line: int, why: str) -> None:
        super().__init__(path, f"line {line}: {why}; expected a board id and a key of 64 hexadecimal digits")


class NoBoardKey(KeyFileError):
    """There is no key for a board, so it cannot be reached."""

    def __init__(self, path: object, board: str) -> None:
        super().__init__(
            path,
            f"this file has no key for the board {board}; "
            "add the line that quorate boards create generated for that board",
        )


class InvalidSecret(TransportError):
    """A shared secret is missing, damaged, or could be guessed. The message never quotes it."""

    def __init__(self, source: object, why: str) -> None:
        super().__init__(f"{source}: {why}")


class NoAccountSecret(InvalidSecret):
    """No secret was given, and the account has nowhere to keep one of its own."""

    def __init__(self, why: str) -> None:
        super().__init__(
            "no secret is set, and this account cannot store one",
            f"{why}; set XDG_STATE_HOME to a folder that it can write to, or QUORATE_SECRET to the output of "
            "`quorate secret generate`",
        )


class InvalidToken(TransportError):
    """A client's token is missing or damaged. The message never quotes it."""

    def __init__(self, source: object, why: str) -> None:
        super().__init__(f"{source}: {why}")


UPGRADE_FIRST = (
    "if members run a version before 0.4.0, upgrade all to 0.4.0 first, or stop all and start this version on their "
    "directories; if one pins feature-level below 7, restart it without"
)
"""The remedy that members and clients name for a cluster below the minimum feature level."""


# Client errors. They derive from the classes in `raft.errors`, so that the same handlers catch them.


class Unauthorized(ProposalRefused):
    """The client's key lacks the role that the request needs; nothing was done.

    Attributes:
        name: the name of the key's owner.
    """

    def __init__(self, name: str, problem: str = "") -> None:
        super().__init__(
            problem
            or f"{name}'s key lacks the admin role, which this request needs; use an admin key, or add the role to "
            "its line in the allow-list of every node"
        )
        self.name = name


class NotAdmitted(Unauthorized):
    """A node rejected the client's connection because of its keys; nothing was done.

    Attributes:
        name: the public key of the client; empty if it has none.
    """

    def __init__(self, node: str, key: str, why: str) -> None:
        super().__init__(key, f"{node} rejected this client: {why}")

    @classmethod
    def key(cls, node: str, key: str) -> NotAdmitted:
        """Return the error for a node that does not accept the client's key."""
        return cls(
            node,
            key,
            f"its allow-list does not have the key {key} as a client or admin; run quorate keys allow LIST NAME --role "
            f"client --key {shlex.quote(key)} on every node, and kill -HUP each",
        )

    @classmethod
    def no_keys(cls, node: str) -> NotAdmitted:
        """Return the error for a client without keys whose node requires them."""
        why = "it accepts only clients with keys; give --key-file and --server-key (in Python: keys, server_keys)"
        token = "in Python: token=, because a client with endpoints does not read QUORATE_TOKEN"
        return cls(node, "", f"{why}, or a token with --token-file or QUORATE_TOKEN ({token})")

    @classmethod
    def account(cls, node: str, file: object) -> NotAdmitted:
        """Return the error for a client without credentials, whose node does not have this account's secret."""
        why = (
            f"it does not have this account's secret, {file}; a member without a secret admits only its own account, "
            "so run this as that account, or with a token that it prints with quorate token create NAME. Give a token "
            "with --token-file or QUORATE_TOKEN (in Python: token=, because a client with endpoints does not read "
            "QUORATE_TOKEN), and keys with --key-file and --server-key. If this is its account, use the member's HOME "
            "and XDG_STATE_HOME, and check that the endpoint is its client port"
        )
        return cls(node, "", why)

    @classmethod
    def token(cls, node: str, key: str) -> NotAdmitted:
        """Return the error for a node that does not accept the client's token."""
        why = "its token was revoked, or comes from a retired secret; get a new one from quorate token create"
        others = "a port other than the client port rejects it too"
        return cls(node, key, f"{why} ({others})")

    @classmethod
    def secret(cls, node: str) -> NotAdmitted:
        """Return the error for a node that does not have the key that the client's token expects."""
        why = (
            "it does not use the secret that this client's token comes from; check that the endpoints are client "
            "ports (client-listen), and get a new token from quorate token create if the secret was rotated; if the "
            "cluster has no secret, pass no token, and unset QUORATE_TOKEN, QUORATE_SECRET and QUORATE_SECRET_FILE"
        )
        return cls(node, "", why)

    @classmethod
    def replica_secret(cls, node: str, *, has_secret: bool) -> NotAdmitted:
        """Return the error for a replica that hangs up when a command knocks at its peer port."""
        cause = "has another secret" if has_secret else "needs a secret"
        remedy = "set QUORATE_SECRET to the replicas' secret" + ("" if has_secret else ", or run this as their account")
        return cls(node, "", f"it has hung up, probably because it {cause}; {remedy}")

    @classmethod
    def replica_service(cls, node: str, wanted: str, found: str) -> NotAdmitted:
        """Return the error for a replica that a stale DNS record may have led to."""
        whose = f"it is a replica of {found}" if found else "it has no QUORATE_DISCOVER, so it is a member elsewhere"
        remedy = f"if you do mean this member, set QUORATE_DISCOVER={node}"
        return cls(node, "", f"{whose}, not of {wanted}, whose DNS record may be stale; {remedy}")

    @classmethod
    def plain(cls, node: str) -> NotAdmitted:
        """Return the error for a client with keys whose node has none."""
        why = (
            "it has no keys, and this client requires them; start the node with --key-file and --allow-list, or the "
            "client without keys"
        )
        return cls(node, "", why)

    @classmethod
    def server_key(cls, node: str) -> NotAdmitted:
        """Return the error for a node that aborted the handshake: it probably has no keys, or an unexpected key."""
        why = (
            "it aborted the handshake, so it probably has no keys, or not the key that this client expects; compare "
            "--server-key with the output of quorate keys show for the node's key file"
        )
        return cls(node, "", why)


def _alias(name: str) -> Any:
    """Return a property that aliases an attribute."""
    return property(attrgetter(name), lambda error, value: setattr(error, name, value))


class PortOverloaded(Overloaded):
    """The client port of one node has too many pending requests; nothing was done.

    Attributes:
        pending: number of pending requests, or of bytes in them; also as `pending_bytes`.
        limit: the maximum; also as `limit_bytes`.
    """

    pending = _alias("pending_bytes")
    limit = _alias("limit_bytes")

    def __init__(self, what: str, pending: int, limit: int) -> None:
        super().__init__(pending, limit, f"{pending} {what} are pending at this node")


class AnotherCluster(ProposalRefused):
    """The node belongs to a different cluster than the client; nothing was done."""

    def __init__(self) -> None:
        super().__init__(
            "this node belongs to a different cluster than the one this client has used; check the endpoints, then "
            "create a new client (a cluster restored from a backup counts as a different one)"
        )


class NotUnderstood(ProposalRefused):
    """The node runs an older release than the client and does not know the request type; nothing was done.

    Attributes:
        kind: the number of the request type.
    """

    def __init__(self, node: str, kind: int) -> None:
        super().__init__(
            f"{node} does not understand requests of kind {kind}, because it runs an older release than this client; "
            "upgrade the nodes first"
        )
        self.kind = kind


class BackupCutOff(NoEffect):
    """The node failed before it had sent the whole backup. No file was written; a stream may hold a part.

    Attributes:
        node: the id of the node that failed.
    """

    def __init__(self, node: str, problem: object) -> None:
        super().__init__(f"{node} did not send the whole backup: {problem}")
        self.node = node


class NotAnswerable(NoEffect):
    """The state machine failed to answer a query, or its answer cannot be encoded; nothing was changed."""

    def __init__(self, problem: str) -> None:
        super().__init__(f"the query cannot be answered: {problem}")


class NotConnected(NodeStopped):
    """A node cannot be reached, so the request was not sent.

    Attributes:
        node: the node's id, or its endpoint while the id is unknown.
        state: "not reached", followed by the reason.
    """

    advice = "check that they run, and that endpoints and keys are right"

    def __init__(self, node: str, why: str) -> None:
        super().__init__(node)
        self.state = f"not reached: {why}"
        self.args = (f"{node} is {self.state}; {self.advice}",)


class WrongMachine(UsageError):
    """The cluster runs a different state machine than the client expects; nothing was done.

    Attributes:
        machine: name of the class that the cluster uses.
    """

    def __init__(self, machine: str, wanted: str) -> None:
        super().__init__(
            f"the cluster replicates {machine}, but this client was made for {wanted}; "
            "pass the state machine class that the nodes run: Client(..., machine=...)"
        )
        self.machine = machine


class WrongLoop(UsageError):
    """An asyncio client was used outside its event loop; nothing was done."""

    def __init__(self, how: str) -> None:
        super().__init__(
            f"an AsyncClient belongs to the event loop in which it is created, and this client was {how}; create it "
            "in a coroutine, and use it in coroutines of the same loop"
        )


class ClientClosed(UsageError):
    """The client has been closed."""

    def __init__(self) -> None:
        super().__init__("the client is closed; create a new one")


def _looks_like_key(path: object) -> bool:
    """Return whether a secret key was passed instead of its file's path. Errors must not echo it."""
    text = str(path)
    return bool(_KEY.fullmatch(text)) and not _PLAIN_PATH.fullmatch(text) and not os.path.lexists(text)


@contextmanager
def in_doubt_when_closed() -> Iterator[None]:
    """Turn `ClientClosed` into `OutcomeUnknown`, since the command may already have been sent (contract C2)."""
    try:
        yield
    except ClientClosed:
        raise doubt_when_closed() from None


def doubt_when_closed() -> OutcomeUnknown:
    """Return the error of a pending command when the client is closed."""
    return OutcomeUnknown("the client was closed meanwhile")
