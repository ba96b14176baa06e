"""Whether a site can serve without the cluster, as far as its settings and its declarations show."""

from __future__ import annotations

from typing import TYPE_CHECKING

from django.conf import settings

from . import work
from .cache import sessions
from .cache.checks import our_caches, session_prefix

if TYPE_CHECKING:
    from quorate.member.member import Member


def outlasts_outage(member: Member) -> bool:
    """Whether the member has been ready, now lacks a leader, and serves nothing but caches that can do without it.

    A member that has never been ready must hold a rolling deploy up, or the deploy would stop the others too.
    """
    process = member._lifecycle.current()
    if process is None or process.core.closed:
        return False
    links = process.core.links
    if not links.was_ready or links.leader() is not None:
        return False
    if process.node.is_removed or process.node.yield_reason:  # the others serve, so the traffic belongs there
        return False
    return _are_caches_optional() and not _has_other_uses(member)


def _are_caches_optional() -> bool:
    caches = our_caches()
    if settings.SESSION_CACHE_ALIAS in caches and sessions.is_only_copy(session_prefix()):
        return False
    return bool(caches) and all(cache.options.ignores_outages for cache in caches.values())


def _has_other_uses(member: Member) -> bool:
    has_queues = member._dispatcher.workforce is not None
    return member._machine is not None or has_queues or member._jobs.has_declarations or _has_task_backend()


def _has_task_backend() -> bool:
    if not work._uses_tasks():
        return False
    from .tasks.runner import our_backends

    return bool(our_backends())
