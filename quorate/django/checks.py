"""System checks of Quorate's settings. They open no connection, and create no file."""

from __future__ import annotations

import os

from django.conf import settings
from django.core import checks
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import autodiscover_modules

from .roles import Role, chosen, current

TAG = "quorate"


def check_settings(**_: object) -> list[checks.CheckMessage]:
    """Report invalid settings. Missing ones are no error here, since an image is usually built without them."""
    if not any(name.startswith("QUORATE") for name in (*dir(settings), *os.environ)):
        return []  # nearly every command runs this check, so spare it the import
    from quorate.member.settings import misspelt_variables

    from .conf import NoCluster, machine_class, member_settings

    found: list[checks.CheckMessage] = []
    try:
        if current() is not Role.TEST:  # which uses only the machine
            member_settings(is_guest=True)
    except NoCluster:
        pass
    except ImproperlyConfigured as error:
        return [checks.Error(str(error), id="quorate.E001")]
    try:
        machine_class()
    except ImproperlyConfigured as error:
        found.append(checks.Error(str(error), id="quorate.E002"))
    found.extend(checks.Warning(problem, id="quorate.W001") for problem in misspelt_variables())
    return found


def check_deployment(**_: object) -> list[checks.CheckMessage]:
    """Report, for `check --deploy`, what would keep a server from being part of a real cluster."""
    from .conf import CLUSTER_REMEDY, member_settings

    try:
        resolved = member_settings(is_guest=chosen() is Role.GUEST)
    except ImproperlyConfigured as error:
        return [checks.Error(f"a server would not start: {error}", id="quorate.E003")]
    if resolved.is_dev:
        message = "Quorate is in dev mode, where each host has a separate state"
        return [checks.Warning(message, hint=CLUSTER_REMEDY, id="quorate.W002")]
    return []


def check_schedules(**_: object) -> list[checks.CheckMessage]:
    """Import the apps' schedules, for `check --deploy`. Otherwise a server would be the first to find a mistake."""
    from quorate.raft.errors import QuorateError

    try:
        autodiscover_modules("schedules")
    except QuorateError as error:
        return [checks.Error(f"a server would not start: {error}", obj="schedules.py", id="quorate.E004")]
    return []
