"""The checks of `CACHES`: a system check, and one at the start of a server, which runs no system checks."""

from __future__ import annotations

from importlib import import_module

from django.conf import settings
from django.core import checks
from django.core.cache import caches
from django.core.exceptions import ImproperlyConfigured
from django.utils.module_loading import import_string

from . import sessions
from .backend import Cache


def our_caches() -> dict[str, Cache]:
    """Return those caches in `CACHES` that are Quorate's, by alias. It creates no others."""
    found = {alias: caches[alias] for alias, entry in settings.CACHES.items() if _is_ours(entry.get("BACKEND", ""))}
    return {alias: cache for alias, cache in found.items() if isinstance(cache, Cache)}


def _is_ours(path: str) -> bool:
    if path.startswith("quorate."):
        return True  # even if it is misspelt, so that Django says so
    try:
        backend = import_string(path)
    except ImportError:
        return False
    return isinstance(backend, type) and issubclass(backend, Cache)


def session_prefix() -> str | None:
    """Return the prefix of the sessions' cache keys, or None if their engine uses no cache."""
    return getattr(import_module(settings.SESSION_ENGINE).SessionStore, "cache_key_prefix", None)


def require_valid_caches() -> None:
    """Raise `ImproperlyConfigured` if a cache has an invalid option, with which each of its calls would fail."""
    for alias, cache in our_caches().items():
        try:
            _ = cache.options
        except ImproperlyConfigured as error:
            raise ImproperlyConfigured(f"CACHES[{alias!r}] is wrong: {error}") from None


def check_caches(**_: object) -> list[checks.CheckMessage]:
    """Report invalid options, and settings that would put sessions at risk."""
    messages: list[checks.CheckMessage] = []
    namespaces: dict[str, tuple[str, str]] = {}
    for alias, cache in our_caches().items():
        try:
            namespaces[alias] = (cache.options.location, cache.key_prefix)
        except ImproperlyConfigured as error:
            messages.append(checks.Error(str(error), obj=f"CACHES[{alias!r}]", id="quorate.E101"))
    if settings.SESSION_CACHE_ALIAS in namespaces:
        messages += _check_sessions(settings.SESSION_CACHE_ALIAS, namespaces)
    return messages


def _check_sessions(alias: str, namespaces: dict[str, tuple[str, str]]) -> list[checks.CheckMessage]:
    prefix = session_prefix()
    if prefix is None:
        return []
    messages: list[checks.CheckMessage] = []
    if not sessions.is_session(prefix):
        problem = "the cache cannot recognize this engine's sessions, so it may evict them to make room for pages"
        hint = "Make the engine's cache_key_prefix begin with that of the Django session class that it extends."
        messages.append(checks.Warning(problem, hint, obj="SESSION_ENGINE", id="quorate.W101"))
    for other, namespace in namespaces.items():
        if other != alias and namespace == namespaces[alias]:
            problem = f"this cache shares its keys with {alias!r}, so clearing it would delete the sessions"
            hint = "Give it a LOCATION of its own."
            messages.append(checks.Warning(problem, hint, obj=f"CACHES[{other!r}]", id="quorate.W102"))
    return messages
