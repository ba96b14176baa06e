"""Django's tests of caches and sessions, on `quorate.django.Cache`.

The classes that are left out test another back end or engine, or functions that store nothing.
"""

import pytest
from asgiref.sync import async_to_sync
from cache import tests as cache_tests
from django.test import TestCase, override_settings
from sessions_tests import tests as session_tests

from quorate import Member
from quorate.django.cache import Cache, backend

BACKEND = "quorate.django.Cache"


@pytest.fixture(scope="module", autouse=True)
def one_member():
    """Share a member, as Django's tests share a Redis server. Starting one for each test would take far longer."""
    # Some of the tests allow a second for their writes, which a busy disk could take to sync.
    with Member(dev=True, data_dir="data", sync="never") as member, pytest.MonkeyPatch.context() as patch:
        patch.setattr(backend, "get_member", lambda: member)
        yield


def through(coroutine_function):
    return lambda *arguments, **keywords: async_to_sync(coroutine_function)(*arguments, **keywords)


class AwaitingCache(Cache):
    """Sends the blocking calls through the asynchronous ones, which Django tests only on its dummy cache."""

    add = through(Cache.aadd)
    clear = through(Cache.aclear)
    decr = through(Cache.adecr)
    delete = through(Cache.adelete)
    delete_many = through(Cache.adelete_many)
    get = through(Cache.aget)
    get_many = through(Cache.aget_many)
    has_key = through(Cache.ahas_key)
    incr = through(Cache.aincr)
    set = through(Cache.aset)
    set_many = through(Cache.aset_many)
    touch = through(Cache.atouch)


class CommonTests(cache_tests.BaseCacheTests):
    def tearDown(self):  # noqa: N802
        # Django's expects one cache's `clear` to empty the others too.
        for each in cache_tests.caches.all():
            each.clear()


def with_caches(**params):
    return override_settings(CACHES=cache_tests.caches_setting_for_tests(exclude={"cull", "zero_cull"}, **params))


def on_quorate(tests):
    """Return a subclass of tests that name their own caches, with our back end for each of those."""
    caches = {alias: params | {"BACKEND": BACKEND} for alias, params in tests._overridden_settings["CACHES"].items()}
    # Closing a response checks the database connection, which pytest-django allows only to tests that declare it.
    return override_settings(CACHES=caches)(type(tests.__name__, (tests,), {"databases": {"default"}}))


@with_caches(BACKEND=BACKEND)
class TestCache(CommonTests, TestCase):
    pass


@with_caches(BACKEND=BACKEND, OPTIONS={"LOCAL_READS": True})
class TestLocalReads(CommonTests, TestCase):
    pass


@with_caches(BACKEND=f"{__name__}.AwaitingCache")
class TestAwaited(CommonTests, TestCase):
    pass


TestUtils = on_quorate(cache_tests.CacheUtils)
TestPrefixedUtils = on_quorate(cache_tests.PrefixedCacheUtils)
TestHead = on_quorate(cache_tests.CacheHEADTest)
TestI18n = on_quorate(cache_tests.CacheI18nTest)
TestPrefixedI18n = on_quorate(cache_tests.PrefixedCacheI18nTest)
TestMiddleware = on_quorate(cache_tests.CacheMiddlewareTest)
TestTemplateResponse = on_quorate(cache_tests.TestWithTemplateResponse)

TestSessions = session_tests.CacheSessionTests
TestCachedDbSessions = session_tests.CacheDBSessionTests
TestCachedDbSessionsWithTimeZone = session_tests.CacheDBSessionWithTimeZoneTests


@override_settings(SESSION_ENGINE="django.contrib.sessions.backends.cache")
class TestSessionMiddleware(session_tests.SessionMiddlewareTests):
    pass
