"""A site with sessions in the cache, for a `Worker` to import. Importing it configures Django."""

import django
from django.conf import settings
from django.core.cache import cache
from django.http import HttpResponse
from django.test import Client, override_settings
from django.urls import path

from quorate.django.cache.checks import check_caches
from tests.support.waiting import T

__all__ = ["cache", "copied_keys", "problems", "visit", "with_timeout"]

BACKEND = {"BACKEND": "quorate.django.Cache"}

settings.configure(
    SECRET_KEY="only for tests",
    ALLOWED_HOSTS=["testserver"],
    ROOT_URLCONF=__name__,
    MIDDLEWARE=["django.contrib.sessions.middleware.SessionMiddleware"],
    SESSION_ENGINE="django.contrib.sessions.backends.cache",
)
django.setup()
browser = Client(raise_request_exception=False)


def login(request):
    request.session["user"] = "ann"
    return HttpResponse()


def who(request):
    return HttpResponse(request.session.get("user", "nobody"))


async def async_who(request):
    return HttpResponse(await request.session.aget("user", "nobody"))


urlpatterns = [path(view.__name__, view) for view in (login, who, async_who)]


def with_timeout(seconds):
    options = {"LOCAL_READS": True, "CALL_TIMEOUT": seconds}
    override_settings(CACHES={"default": BACKEND | {"OPTIONS": options}}).enable()


def visit(view):
    """Return the text of a page, or the name of its exception."""
    response = browser.get(f"/{view}")
    return response.exc_info[0].__name__ if response.exc_info else response.text


def copied_keys(member):
    local = member._lifecycle.process.attachment.cache
    return 0 if local is None else len(local._copy.rows)


def problems(**caches):
    with override_settings(CACHES={alias: BACKEND | params for alias, params in caches.items()}):
        return [message.id for message in check_caches()]


with_timeout(T)
