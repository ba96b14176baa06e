"""Turns the `QUORATE` setting and the `QUORATE_` variables into a member's settings."""

from __future__ import annotations

import difflib
import os
import sys
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from typing import Any

from django.conf import settings
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string
from django.views.decorators.debug import sensitive_variables

from quorate.actors.text import without_secrets
from quorate.member import dev
from quorate.member.settings import KEYWORDS, misspelt_variables, settings_from
from quorate.raft.errors import QuorateError
from quorate.runtime.settings import Settings

from .roles import is_production_server, may_stand_in

KEYS = ["MACHINE", *(keyword.upper() for keyword in KEYWORDS)]
# Any of these shows that a real cluster was meant, even if the others are missing.
CLUSTER_KEYS = [
    *(name.upper().replace("-", "_") for name in dev.OF_REAL_CLUSTERS),
    *("SECRET", "SECRET_FILE", "KEY_FILE", "ALLOW_LIST", "JOIN", "CONFIG"),
]
CLUSTER_REMEDY = (
    "set QUORATE_DISCOVER, QUORATE_REPLICAS and QUORATE_SECRET, "
    "or QUORATE_NAME, QUORATE_PEERS, QUORATE_DATA_DIR and QUORATE_SECRET"
)


class NoCluster(ImproperlyConfigured):
    """There are no cluster settings, which is fine for a command that does not use Quorate."""


@sensitive_variables()
def member_settings(*, is_guest: bool) -> Settings:
    """Return a server's or a guest's settings, without the machine; raise `ImproperlyConfigured` if there are none."""
    if not any(app.startswith("quorate.django") for app in settings.INSTALLED_APPS):
        raise ImproperlyConfigured('nothing starts Quorate\'s member; add "quorate.django" to INSTALLED_APPS')
    _check_keys()
    keywords = {key.lower(): value for key, value in _configured().items() if key not in ("MACHINE", "GUEST")}
    environment = dict(os.environ)
    environment.pop("QUORATE_MACHINE", None)
    if is_guest or not environment.get("QUORATE_GUEST", "").strip():  # a server must not ignore an unreadable value
        keywords["guest"] = is_guest

    cluster_keys = [key for key in CLUSTER_KEYS if _value(key)]
    if not cluster_keys and _value("DEV") is None:
        _check_may_use_dev_mode()
        keywords["dev"] = True
    try:
        resolved = settings_from(None, keywords, environment)
        if resolved.is_dev and "data-dir" in resolved.defaulted:
            resolved = settings_from(None, keywords | {"data_dir": _dev_directory()}, environment)
    except QuorateError as error:
        problem = without_secrets(str(error))
        if cluster_keys and not any(map(_value, ("PEERS", "DISCOVER", "CONFIG"))):
            problem = f"{problem}. {cluster_keys[0]} is for a real cluster, so {CLUSTER_REMEDY}"
    else:
        return resolved
    # Outside the handler, or Django's error page would show the original's frames, with the secret.
    raise ImproperlyConfigured(f"Quorate's settings are wrong: {problem}")


def guest_settings() -> Settings:
    """Like `member_settings`, for a guest. A command that has all of a server's settings may stand in for it."""
    guest = member_settings(is_guest=True)
    if guest.is_dev or not may_stand_in():
        return guest
    try:
        server = member_settings(is_guest=False)
    except ImproperlyConfigured:
        return guest
    # Probes and clients must not take it for the server, and only a deploy may accept a loss.
    closed = replace(server, http=None, client_listen=None, statsd=None, accept_changes=(), bucket_accept_loss=False)
    return replace(closed, is_guest=True, is_stand_in=True)


def machine_class() -> Callable[[], Any] | None:
    """Import the class that `MACHINE` names, if any."""
    path = _value("MACHINE")
    if path is None:
        return None
    remedy = 'give the dotted path of a class, such as "shop.state.Shop"'
    if not isinstance(path, str):
        raise ImproperlyConfigured(f"Quorate's MACHINE is {path!r}; {remedy}")
    try:
        machine: object = import_string(path.strip().replace(":", "."))  # daemons may share it, and use a colon
    except ImportError as error:
        raise ImproperlyConfigured(f"Quorate's MACHINE {path!r} cannot be imported: {error}; {remedy}") from error
    if not callable(machine):
        raise ImproperlyConfigured(f"Quorate's MACHINE {path!r} is not a class; {remedy}")
    return machine


def _configured() -> dict[str, Any]:
    configured = getattr(settings, "QUORATE", {})
    if not isinstance(configured, dict):
        raise ImproperlyConfigured(f"the setting QUORATE must be a dict, not a {type(configured).__name__}")
    # `os.environ.get` gives these for what is unset. An empty secret stays, since it must not turn encryption off.
    return {key: value for key, value in configured.items() if value is not None and (value != "" or key == "SECRET")}


def _value(key: str) -> object:
    return _configured().get(key, os.environ.get(f"QUORATE_{key}", "").strip() or None)


def _check_keys() -> None:
    for key in _configured():
        if key not in KEYS:
            near = difflib.get_close_matches(str(key).upper(), KEYS, n=1)
            hint = f"did you mean {near[0]!r}?" if near else f"its keys are {', '.join(KEYS)}"
            raise ImproperlyConfigured(f"the setting QUORATE has an unknown key {key!r}; {hint}")
    for key in KEYS:
        if getattr(settings, f"QUORATE_{key}", None) and _value(key) is None:
            raise ImproperlyConfigured(f'the setting QUORATE_{key} has no effect; write QUORATE = {{"{key}": ...}}')
    if _configured().get("GUEST", True) is not True:
        raise ImproperlyConfigured(
            'QUORATE["GUEST"] can only be True, or every command would run a member; remove it, and set '
            "QUORATE_GUEST=0 for the server alone"
        )


def _check_may_use_dev_mode() -> None:
    if problems := misspelt_variables():
        raise ImproperlyConfigured(problems[0])
    if not settings.DEBUG:
        raise NoCluster(f"Quorate has no cluster settings, and DEBUG is off, so there is no dev mode; {CLUSTER_REMEDY}")
    if is_production_server():
        raise NoCluster(
            "Quorate has no cluster settings, and only under runserver does DEBUG give a server dev mode, in which "
            f"each host has a separate state; {CLUSTER_REMEDY}. To develop with this server, set QUORATE_DEV=1"
        )


def _dev_directory() -> Path:
    """Return a directory in the project, so that commands find it from any working directory."""
    base = getattr(settings, "BASE_DIR", None)
    if base is None:
        module = sys.modules.get(os.environ.get("DJANGO_SETTINGS_MODULE", ""))
        base = Path(getattr(module, "__file__", "")).parent
    return Path(str(base), dev.FOLDER, "django")
