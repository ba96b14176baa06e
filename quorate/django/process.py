"""This process's member, and what the process does with it in its role."""

from __future__ import annotations

import logging
import threading
from collections.abc import Callable
from functools import cache
from typing import TYPE_CHECKING, cast

from django.core.signals import request_started

from .isolation import isolation
from .roles import Role, chosen, current, is_production_server
from .servers import before_serving

if TYPE_CHECKING:
    from django.core.checks import CheckMessage

    from quorate.member.guests.stand_in import StandInProcess
    from quorate.member.member import Member

RESTART_S = 60.0

_member: Member | None = None
_creating = threading.Lock()


def get_member() -> Member:
    """Return this process's member. It is always the same object, and asking for it starts nothing."""
    member = _member or _create_member()
    if current() is Role.TEST:
        isolation.adopt(member)
    return member


def call_timeout_s(usual_s: float) -> float:
    """Return the timeout for a call of the cache or of `enqueue`.

    After a full stop, a command must wait until a majority of the hosts runs a command or a server. It must wait again
    whenever one of them passes from the one to the other.
    """
    lifecycle = get_member()._lifecycle
    if not lifecycle.settings.is_stand_in:
        return usual_s
    process = cast("StandInProcess", lifecycle.started())
    return max(usual_s, RESTART_S) if process.lacks_server else usual_s


def _create_member() -> Member:
    from .project_member import ProjectMember

    global _member
    with _creating:
        if _member is None:
            _member = ProjectMember()
        return _member


@cache  # Django makes the apps ready again whenever a test overrides INSTALLED_APPS
def assume_role(declare_work: Callable[[Member], None]) -> None:
    """Prepare this process for its role. A server declares its work once all apps are ready, and then starts."""
    role = current()
    is_production_server()  # it remembers the answer, which only the present call stack gives
    if role is Role.SERVER:
        before_serving(lambda: _serve(declare_work))
    elif role is Role.TEST:
        isolation.wrap_unittest()
    elif chosen() is not Role.GUEST:
        request_started.connect(_warn_of_unknown_server)


def leave_real_state(**_: object) -> list[CheckMessage]:
    """Move a member that a script has already used to a temporary state, if the script is about to run tests.

    This checks nothing. It is registered as a system check because Django's test runner calls no other code of an app
    before the first test.
    """
    if _member is not None and current() is Role.TEST:
        isolation.adopt(_member)
    return []


def _serve(declare_work: Callable[[Member], None]) -> None:
    member = get_member()
    declare_work(member)
    member._lifecycle.why_no_work = ""
    member.start()


def _warn_of_unknown_server(sender: type | None, **_: object) -> None:
    if sender is None or sender.__module__.startswith("django.test.") or current() is not Role.GUEST:
        return
    request_started.disconnect(_warn_of_unknown_server)
    logging.getLogger("quorate").warning(
        "this process serves requests, but Quorate does not recognize its web server, so it runs no member, tasks or "
        "schedules. To run them here, start it with QUORATE_GUEST=0 and without manage.py. If other processes run "
        "them, set QUORATE_GUEST=1 to silence this warning"
    )
