"""`error_response` for a Django project."""

from __future__ import annotations

import sys

from django.core.signals import got_request_exception
from django.dispatch import receiver
from django.http import HttpRequest, HttpResponse, HttpResponseBase
from django.utils.deprecation import MiddlewareMixin

from quorate.raft.errors import NoEffect, OutcomeUnknown, QuorateError
from quorate.web import error_response

# Keys in `request.META`.
_UNHANDLED = "quorate.unhandled_error"
_IS_RENDERING = "quorate.is_rendering"


class ErrorMiddleware(MiddlewareMixin):
    """Answers Quorate's errors with `error_response`, in place of a 500. It must be the first in `MIDDLEWARE`."""

    def process_exception(self, request: HttpRequest, error: Exception) -> HttpResponse | None:
        """Answer an error from the view, or from its template."""
        if isinstance(error, NoEffect) and _IS_RENDERING in request.META:
            error = OutcomeUnknown(f"the view had run before its template raised {type(error).__name__}: {error}")
        elif isinstance(error, NoEffect) and hasattr(error, "follows_commit"):
            error = OutcomeUnknown(f"the view had committed before its task raised {type(error).__name__}: {error}")
        return _response(error) if isinstance(error, QuorateError) else None

    def process_template_response(self, request: HttpRequest, response: HttpResponseBase) -> HttpResponseBase:
        """Note that the view has returned."""
        request.META[_IS_RENDERING] = True
        return response

    def process_response(self, request: HttpRequest, response: HttpResponseBase) -> HttpResponseBase:
        """Answer an error from other middleware, such as a failure to save the session."""
        error = request.META.pop(_UNHANDLED, None)
        if error is None:
            return response
        if isinstance(error, NoEffect) and request.resolver_match is not None:
            error = OutcomeUnknown(f"the view may have run before a middleware raised {type(error).__name__}: {error}")
        return _response(error)


@receiver(got_request_exception)
def _remember(request: HttpRequest | None = None, **_: object) -> None:
    """Django turns a middleware's exception into a 500 at once, and only this signal shows it to the others."""
    error = sys.exception()
    if request is not None and isinstance(error, QuorateError):
        request.META[_UNHANDLED] = error


def _response(error: QuorateError) -> HttpResponse:
    body, status, headers = error_response(error)
    return HttpResponse(body, status=status, headers=headers)
