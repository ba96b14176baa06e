"""The writes of `cache_reads.py`, and the rule that judges each read.

A *track* is one key with one writer, whose writes are numbered *steps*. A step stores its own number, or removes the
key. The writer publishes in shared memory which step it has begun and which has returned. So a read must show a step
between the last that had returned before it, and the last that had begun after it.

A write that fails may yet take effect, at any time. So the writer then begins a new *epoch*, with a new key.
"""

import os
import random
import time
from functools import cache

from django.contrib.sessions.backends.cache import SessionStore

from quorate import Client
from quorate.django import Cache
from tests.support.daemons import quorate

EPOCH = 1_000_000  # steps
KEY = "key"
MANY_KEYS = ("first", KEY, "last")


class Track:
    """Sets its key again and again. Subclasses write in other ways."""

    max_pause_s = 0.6

    def __init__(self, number):
        self.number = number

    def cache(self, step, call_timeout_s=None):
        return _cache(f"{self.number}-{step // EPOCH}", call_timeout_s)

    def write(self, cache, step):
        cache.set(KEY, step, None)

    def read(self, cache):
        return cache.get(KEY)

    def removes(self, step):
        return False

    def allows(self, value, returned, begun):
        """Whether a read may show a value, given the steps that had returned before it and begun after it."""
        steps = range(returned, begun + 1)
        if value is None:
            return any(step % EPOCH == 0 or self.removes(step) for step in steps)
        return value in steps and not self.removes(value)


class Incr(Track):
    def write(self, cache, step):
        if step % EPOCH == 1:
            assert cache.add(KEY, step, None)
        else:
            assert cache.incr(KEY) == step


class SetMany(Track):
    def write(self, cache, step):
        assert not cache.set_many(dict.fromkeys(MANY_KEYS, step), None)

    def read(self, cache):
        key = random.choice(MANY_KEYS)
        return cache.get_many([key]).get(key)


class Delete(Track):
    def removes(self, step):
        return step % 2 == 0

    def write(self, cache, step):
        if self.removes(step):
            self.remove(cache)
        else:
            self.store(cache, step)

    def store(self, cache, step):
        cache.set(KEY, step, None)

    def remove(self, cache):
        assert cache.delete(KEY)


class Clear(Delete):
    max_pause_s = 2.0

    def remove(self, cache):
        cache.clear()


class Timeout(Delete):
    """Its removal only waits until the timeout has passed, counted from when the `set` returned."""

    max_pause_s = 0.0

    def store(self, cache, step):
        self._timeout_s = random.choice((0.1, 0.5, 2.0))
        self.store_for(cache, step, self._timeout_s)
        self._expires_s = time.monotonic() + self._timeout_s

    def store_for(self, cache, step, timeout_s):
        cache.set(KEY, step, timeout_s)

    def remove(self, cache):
        time.sleep(max(0, self._expires_s - time.monotonic()))

    def write(self, cache, step):
        if not self.removes(step):
            time.sleep(0.2)  # so that the last value, if it is still there, is not overwritten at once
        super().write(cache, step)

    def allows(self, value, returned, begun):
        return value is None or super().allows(value, returned, begun)


class Session(Track):
    """A login, a change and a logout."""

    def removes(self, step):
        return step % EPOCH % 3 == 0

    def write(self, cache, step):
        session = self._session(cache)
        if self.removes(step):
            session.delete()
        else:
            session._session_cache = {"step": step}
            session.save(must_create=self.removes(step - 1))

    def read(self, cache):
        return self._session(cache).get("step")

    def _session(self, cache):
        session = SessionStore("session-key")
        session._cache = cache
        return session


class ByClient(Delete):
    def store(self, cache, step):
        _client().put(_name(cache), str(step))

    def remove(self, cache):
        _client().delete(_name(cache))


class TimeoutByClient(Timeout):
    def store_for(self, cache, step, timeout_s):
        _client().put(_name(cache), str(step), ttl=timeout_s)


class ByCommand(Track):
    max_pause_s = 6.0  # each takes half a second of CPU time

    def write(self, cache, step):
        if quorate("put", _name(cache), step, environment=_client_variables()).wait():
            raise TimeoutError


SERVERS = 6
OUTSIDER = SERVERS  # the number of the process that is on none of the hosts
_KINDS = [(Track, Incr, SetMany, Delete, Clear, Timeout, Session)] * SERVERS + [
    (Track, ByClient, TimeoutByClient, ByCommand)
]
_WRITERS, _CLASSES = zip(*((process, kind) for process, kinds in enumerate(_KINDS) for kind in kinds), strict=True)
TRACKS = [kind(number) for number, kind in enumerate(_CLASSES)]


def tracks_of(process):
    return [track for track in TRACKS if _WRITERS[track.number] == process]


@cache
def _cache(prefix, call_timeout_s):
    options = {} if call_timeout_s is None else {"CALL_TIMEOUT": call_timeout_s}
    return Cache("", {"KEY_PREFIX": prefix, "OPTIONS": options})


@cache
def _client():
    return Client()


def _client_variables():
    return {name: os.environ[name] for name in ("QUORATE_ENDPOINTS", "QUORATE_SECRET")}


def _name(cache):
    return cache._key(KEY, None).decode()
