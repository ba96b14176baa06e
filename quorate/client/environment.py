"""The environment variables that configure both the command line and `Client()`.

White space around a value is ignored. An empty variable counts as unset, except for a token or secret: there it is an
error, and never turns encryption off.
"""

from __future__ import annotations

import os
from collections.abc import Iterable, Iterator
from pathlib import Path

from quorate.actors.paths import trimmed
from quorate.transport_zmq.errors import InvalidSecret
from quorate.transport_zmq.security.secret import Secrets
from quorate.transport_zmq.security.tokens import Token

PREFIX = "QUORATE_"
ENDPOINTS = "QUORATE_ENDPOINTS"
KEY_FILE = "QUORATE_CLIENT_KEY_FILE"
SERVER_KEY = "QUORATE_SERVER_KEY"
TOKEN = "QUORATE_TOKEN"
SECRET = "QUORATE_SECRET"
SECRET_FILE = "QUORATE_SECRET_FILE"
MESH = "QUORATE_MESH"  # only for the command line
DISCOVER = "QUORATE_DISCOVER"  # likewise
VARIABLES = (ENDPOINTS, KEY_FILE, SERVER_KEY, TOKEN, SECRET, SECRET_FILE, MESH, DISCOVER)

DEFAULT_ENDPOINTS = "127.0.0.1:7201"
MIN_SIMILARITY = 0.8  # minimum similarity for a name to count as a misspelling


def endpoints() -> str:
    """Return the members' client addresses, separated by commas."""
    return os.environ.get(ENDPOINTS, "").strip() or DEFAULT_ENDPOINTS


def names_endpoints() -> bool:
    """Whether `endpoints` comes from the environment rather than from the default."""
    return bool(os.environ.get(ENDPOINTS, "").strip())


def mesh_file() -> str | None:
    """Return the path of a client's file for a mesh of boards."""
    return trimmed(os.environ.get(MESH, "")) or None


def key_file() -> str | None:
    """Return the path of the client's secret key."""
    return trimmed(os.environ.get(KEY_FILE, "")) or None


def server_keys() -> list[str]:
    """Return the members' public keys."""
    return os.environ.get(SERVER_KEY, "").split()


def token() -> Token | None:
    """Return the client's token, or else an admin token derived from the members' secret; None if neither is set."""
    if TOKEN in os.environ:
        return Token.parse(os.environ[TOKEN], TOKEN)
    shared = secrets()
    return None if shared is None else Token.of_secret_holder(shared)


def secrets() -> Secrets | None:
    """Return the members' secrets; None if no variable has them."""
    if SECRET in os.environ and SECRET_FILE in os.environ:
        raise InvalidSecret(SECRET, f"{SECRET_FILE} is set too; unset one of them")
    if SECRET in os.environ:
        return Secrets(os.environ[SECRET], SECRET)
    if SECRET_FILE not in os.environ:
        return None
    file = trimmed(os.environ[SECRET_FILE])
    if not file:
        raise InvalidSecret(SECRET_FILE, "the path is empty; set it, or unset the variable")
    return Secrets.load(Path(os.path.expanduser(file)))


def misspelt(known: Iterable[str]) -> Iterator[str]:
    """Yield a warning for each environment variable that looks like a misspelling of a Quorate variable.

    Only similar names count: other variables may belong to another program, or to Kubernetes, which sets QUORATE_*
    variables for a service of that name.
    """
    known = set(known)
    for name in sorted(os.environ):
        if name.startswith(PREFIX) and name not in known:
            from difflib import get_close_matches

            ours = [each.removeprefix(PREFIX) for each in known]
            for near in get_close_matches(name.removeprefix(PREFIX), ours, n=1, cutoff=MIN_SIMILARITY):
                yield f"unknown environment variable {name}; did you mean {PREFIX}{near}?"
