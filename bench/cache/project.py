"""The benchmark's Django project. The environment says whether it has a member, a Redis server, or both."""

from __future__ import annotations

import ctypes
import os
import sys
import time
from typing import Any

from django.conf import settings
from django.core.asgi import get_asgi_application
from django.core.cache import cache
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path

from quorate.django.process import get_member

VALUE = {"name": "tea", "description": "x" * 100}
TTL_S = 3600
KEYS = 1000
NAP_US = 50
READY_S = 60

_usleep = ctypes.PyDLL(None).usleep  # unlike CDLL, this keeps the GIL


def configure() -> None:
    caches: dict[str, dict[str, Any]] = {}
    if url := os.environ.get("REDIS_URL"):
        caches["default"] = caches["redis"] = {
            "BACKEND": "django.core.cache.backends.redis.RedisCache",
            "LOCATION": url,
        }
    has_member = "QUORATE_NAME" in os.environ
    if has_member:
        caches["default"] = {"BACKEND": "quorate.django.Cache"}
        caches["linearizable"] = {"BACKEND": "quorate.django.Cache", "OPTIONS": {"LOCAL_READS": False}}
    settings.configure(
        INSTALLED_APPS=["quorate.django"] if has_member else [],
        CACHES=caches,
        ROOT_URLCONF=__name__,
        ALLOWED_HOSTS=["*"],
    )


def wsgi() -> object:
    configure()
    return get_wsgi_application()


def asgi() -> object:
    configure()
    return get_asgi_application()


def nap() -> None:
    """Hold the GIL for a moment without using a core. Between two naps, Python may hand the GIL to another thread."""
    _usleep(NAP_US)


def compute(steps: int) -> None:
    total = 0
    for number in range(steps):
        total += number * number


def fill(request: HttpRequest) -> JsonResponse:
    if settings.INSTALLED_APPS:
        get_member().wait_until_ready(READY_S)
    assert not cache.set_many({f"item{number}": VALUE for number in range(KEYS)}, TTL_S)
    return JsonResponse({})


def page(request: HttpRequest) -> JsonResponse:
    """Read some keys, "render" the page, and perhaps write a key. Answer with the times in the cache."""
    keys = request.GET["get"].split(",")
    began_s = time.perf_counter()
    values = [cache.get(key) for key in keys]
    times_s = {"get": time.perf_counter() - began_s}
    assert all(values)

    for _ in range(int(request.GET["naps"])):
        nap()

    if key := request.GET.get("set"):
        began_s = time.perf_counter()
        cache.set(key, VALUE, TTL_S)
        times_s["set"] = time.perf_counter() - began_s
    return JsonResponse(times_s)


def work(request: HttpRequest) -> JsonResponse:
    cache.get("item0")  # so that the member renews its lease, as on a real site
    compute(int(request.GET["steps"]))
    return JsonResponse({})


def switch(request: HttpRequest) -> JsonResponse:
    """Set the switch interval, and answer with the CPU time so far."""
    sys.setswitchinterval(int(request.GET["us"]) / 1e6)
    return JsonResponse({"cpu": time.process_time()})


urlpatterns = [path(view.__name__, view) for view in (fill, page, work, switch)]
