"""Views for liveness, readiness and metrics. Anyone may reach the first two, so those name no address and no data."""

from __future__ import annotations

import logging
from functools import lru_cache
from http import HTTPStatus

from django.http import HttpRequest, HttpResponse
from django.views.decorators.cache import never_cache
from django.views.decorators.http import require_safe

from .needs import outlasts_outage
from .process import get_member

TEXT = "text/plain; charset=utf-8"
PROMETHEUS_TEXT = "text/plain; version=0.0.4; charset=utf-8"

_FAILED = "the member has failed; see its log"
_NOT_READY = "the member is not ready; see its log"


@never_cache
@require_safe
def livez(request: HttpRequest) -> HttpResponse:
    """Answer 200 unless the member has failed, and needs a restart."""
    return _verdict(None if get_member().failure is None else _FAILED)


@never_cache
@require_safe
def readyz(request: HttpRequest) -> HttpResponse:
    """Answer 200 if the member is ready, or the site can do without it; otherwise 503, and log the reason."""
    member = get_member()
    reason = member.why_not_ready  # first, or it could describe a failure that the next line has missed
    if member.failure is not None:
        return _verdict(_FAILED)
    if why_no_work := member._lifecycle.why_no_work:
        return _verdict(why_no_work)
    if reason is not None and outlasts_outage(member):
        reason = None
    _log_change(reason)
    return _verdict(None if reason is None else _NOT_READY)


@never_cache
@require_safe
def metrics(request: HttpRequest) -> HttpResponse:
    """Answer with the member's metrics for Prometheus, whichever of the host's workers gets the request.

    They name the members and the queues, so a project that routes to this view must keep the public from it.
    """
    from quorate.member.metrics import scrape

    text = scrape(get_member()._lifecycle.current())
    if text is None:
        return _verdict("the process that runs the member did not answer")
    return HttpResponse(text, content_type=PROMETHEUS_TEXT)


@lru_cache(maxsize=1)  # so a reason is not logged again until it has changed
def _log_change(reason: str | None) -> None:
    if reason is not None:
        logging.getLogger("quorate.django").warning("this server is not ready: %s", reason)


def _verdict(problem: str | None) -> HttpResponse:
    if problem is None:
        return HttpResponse("ok\n", content_type=TEXT)
    response = HttpResponse(f"{problem}\n", content_type=TEXT, status=HTTPStatus.SERVICE_UNAVAILABLE)
    response._has_been_logged = True  # type: ignore[attr-defined]  # or Django mails the admins at every probe
    return response
