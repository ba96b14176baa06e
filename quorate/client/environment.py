"""The environment variables that configure both the command line and `Client()`. An empty variable counts as unset."""

from __future__ import annotations

import os

ENDPOINTS = "QUORATE_ENDPOINTS"
KEY_FILE = "QUORATE_CLIENT_KEY_FILE"
SERVER_KEY = "QUORATE_SERVER_KEY"
VARIABLES = (ENDPOINTS, KEY_FILE, SERVER_KEY)

DEFAULT_ENDPOINTS = "127.0.0.1:7201"


def endpoints() -> str:
    """Return the members' client addresses, separated by commas."""
    return os.environ.get(ENDPOINTS) or DEFAULT_ENDPOINTS


def names_endpoints() -> bool:
    """Whether `endpoints` comes from the environment rather than from the default."""
    return bool(os.environ.get(ENDPOINTS))


def key_file() -> str | None:
    """Return the path of the client's secret key."""
    return os.environ.get(KEY_FILE) or None


def server_keys() -> list[str]:
    """Return the members' public keys."""
    return os.environ.get(SERVER_KEY, "").split()
