"""This process's member, and what the process does with it in its role."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING

from django.core.signals import request_started

from .isolation import isolation
from .roles import Role, chosen, current
from .servers import after_serving, before_serving

if TYPE_CHECKING:
    from quorate.member.member import Member

_member: Member | None = None
_creating = threading.Lock()
_on_serve: list[Callable[[Member], object]] = []


def get_member() -> Member:
    """Return this process's member. It is always the same object, and asking for it starts nothing."""
    member = _member or _create_member()
    if current() is Role.TEST:
        isolation.adopt(member)
    return member


def _create_member() -> Member:
    from .project_member import ProjectMember

    global _member
    with _creating:
        if _member is None:
            _member = ProjectMember()
        return _member


def on_serve(function: Callable[[Member], object]) -> None:
    """Have a server call a function once all apps are ready, just before it starts its member."""
    _on_serve.append(function)


@cache  # Django makes the apps ready again whenever a test overrides INSTALLED_APPS
def assume_role() -> None:
    """Prepare this process for its role."""
    role = current()
    if role is Role.SERVER:
        before_serving(_serve)
    elif role is Role.TEST:
        isolation.wrap_unittest()
    elif chosen() is None:
        request_started.connect(_warn_of_unknown_server)


def _serve() -> None:
    member = get_member()
    for function in _on_serve:
        function(member)
    member.start()
    after_serving(member.close)


def _warn_of_unknown_server(sender: type | None, **_: object) -> None:
    if sender is None or sender.__module__.startswith("django.test.") or current() is not Role.GUEST:
        return
    request_started.disconnect(_warn_of_unknown_server)
    logging.getLogger("quorate").warning(
        "this process serves requests, but Quorate does not know its server, so it runs no member, tasks or "
        "schedules; start it with QUORATE_GUEST=0, or with QUORATE_GUEST=1 if other processes run them"
    )
