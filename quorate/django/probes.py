"""Answers `livez` and `readyz` ahead of the project's middleware.

A probe has no session, speaks plain HTTP, and names the host by its address. Middleware would redirect or refuse it, or
fail along with the cache or the database, and the platform would then restart every replica.

Django offers an app no hook before the middleware, so this module wraps the two methods that enter it. Adding to
`MIDDLEWARE` would not do: with Dynaconf, the handler reads another copy of the settings.
"""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from functools import cache, wraps

from asgiref.sync import sync_to_async
from django.conf import settings
from django.core.handlers.base import BaseHandler
from django.http import HttpRequest, HttpResponseBase
from django.urls import Resolver404, resolve
from django.utils import translation


@cache  # Django makes the apps ready again whenever a test overrides INSTALLED_APPS
def bypass_middleware() -> None:
    """Have Django's handlers call the probes' views directly, wherever the project has included their URLs."""
    get_response = BaseHandler.get_response
    get_response_async = BaseHandler.get_response_async

    @wraps(get_response)
    def respond(handler: BaseHandler, request: HttpRequest) -> HttpResponseBase:
        view = _probe_at(request.path_info)
        return get_response(handler, request) if view is None else view(request)

    @wraps(get_response_async)
    async def respond_async(handler: BaseHandler, request: HttpRequest) -> HttpResponseBase:
        view = _probe_at(request.path_info)
        return await (get_response_async(handler, request) if view is None else sync_to_async(view)(request))

    BaseHandler.get_response = respond  # type: ignore[method-assign, assignment]
    BaseHandler.get_response_async = respond_async  # type: ignore[method-assign, assignment]


def _probe_at(path: str) -> Callable[[HttpRequest], HttpResponseBase] | None:
    if not path.endswith(("/livez", "/readyz")):
        return None  # spares all other requests a second resolution
    from .views import livez, readyz  # which a management command need not load

    language = translation.get_language_from_path(path) or settings.LANGUAGE_CODE
    with translation.override(language):
        for candidate in (path, f"/{language}{path}"):  # the second is in `i18n_patterns`
            with suppress(Resolver404):
                view = resolve(candidate, settings.ROOT_URLCONF).func
                if view in (livez, readyz):
                    return view
    return None
