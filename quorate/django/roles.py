"""Decides whether this process is a server, a guest or a test run (contract J1).

The decision rests on which program sets Django up, as the call stack shows. Imported modules and inherited variables
prove nothing: a shell may import `wsgi.py`, and a server may start a command. If in doubt, a process is a guest. That
is the safe choice, since a guest cannot deploy its code by accident.
"""

from __future__ import annotations

import os
import sys
import traceback
from enum import Enum
from functools import cache
from pathlib import Path

from django.conf import settings

SERVERS = ("gunicorn", "uvicorn", "daphne", "granian", "hypercorn")
SERVER_COMMANDS = ("runserver", "runserver_plus")
TEST_RUNNERS = ("_pytest", "unittest.main", "django.test", "daphne.testing")
TEST_COMMANDS = ("test", "testserver")
# These run for as long as a server, and do not precede one. None is a script, or a web server that we do not know.
_WAIT_FOR_SERVERS = (None, "quorate_worker", *SERVER_COMMANDS)


class Role(Enum):
    """What a process does with the member."""

    SERVER = "server"  # runs it, along with its schedules and workers
    GUEST = "guest"  # connects at its first use
    TEST = "test"  # has a temporary one of its own


def current() -> Role:
    """Return this process's role. It changes only when a script goes on to run Django's test runner."""
    role = _at_setup()
    return Role.TEST if _has_test_environment() else role


def chosen() -> Role | None:
    """Return the role that the user has chosen, if any."""
    configured = getattr(settings, "QUORATE", None)
    if isinstance(configured, dict) and configured.get("GUEST") is True:
        return Role.GUEST
    text = os.environ.get("QUORATE_GUEST", "").strip()
    if not text:
        return None
    from quorate.runtime.options import Unreadable, flag

    try:
        return Role.GUEST if flag(text) else Role.SERVER
    except Unreadable:
        return None  # reported with the other settings


@cache
def is_production_server() -> bool:
    """Whether this process serves requests, as a member or as a guest, and not for `runserver` or a test."""
    if _at_setup() is Role.TEST or _management_command() is not None:
        return False
    return _is_known_server() or chosen() is Role.SERVER


def may_stand_in() -> bool:
    """Whether this is a command that may run its host's member while no server is up (contract J1)."""
    return _at_setup() is Role.GUEST and chosen() is not Role.GUEST and _management_command() not in _WAIT_FOR_SERVERS


def is_called_by(*packages: str) -> bool:
    """Whether one of these packages or modules is on the call stack."""
    prefixes = tuple(f"{package}." for package in packages)
    frames = traceback.walk_stack(sys._getframe())
    return any(f"{frame.f_globals.get('__name__')}.".startswith(prefixes) for frame, _ in frames)


@cache
def _at_setup() -> Role:
    command = _management_command()
    if command in TEST_COMMANDS or is_called_by(*TEST_RUNNERS):
        return Role.TEST
    if command is not None:  # it ignores QUORATE_GUEST=0, which `migrate` inherits in a server's container
        is_serving = command in SERVER_COMMANDS and _runserver_serves_here()
        return Role.SERVER if is_serving and chosen() is not Role.GUEST else Role.GUEST
    if role := chosen():
        return role
    return Role.SERVER if _is_known_server() else Role.GUEST


@cache  # the first call is at the setup, whose call stack it needs
def _management_command() -> str | None:
    # Some projects' manage.py sets Django up by itself.
    program, *arguments = sys.argv or [""]
    if is_called_by("django.core.management") or Path(program).name == "manage.py":
        return arguments[0] if arguments else "help"
    return None


def _runserver_serves_here() -> bool:
    """Whether `runserver` serves in this process, and not in a child. A reloader's parent keeps the old code."""
    from quorate.member.sharing.roster import is_child_of_reloader

    return "--noreload" in sys.argv or is_child_of_reloader()


def _is_known_server() -> bool:
    """Look for a server's frames, or for the module that uWSGI provides: it calls the application from C."""
    return is_called_by(*SERVERS) or hasattr(sys.modules.get("uwsgi"), "masterpid")


def _has_test_environment() -> bool:
    """Whether `setup_test_environment` has been called, as every test runner for Django must."""
    utils = sys.modules.get("django.test.utils")
    return hasattr(getattr(utils, "_TestState", None), "saved_data")
