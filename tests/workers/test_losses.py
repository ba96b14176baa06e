"""What a member says about the groups of evictable keys, in its status and its log."""

from contextlib import suppress
from contextvars import ContextVar
from itertools import count

import pytest

from quorate import StoreFull
from quorate.actors.client.deadline import Deadline
from quorate.actors.metrics.replicated import replicated_samples
from quorate.actors.quota_warnings import REPEAT_S
from quorate.client.admin import AsyncClusterAdmin
from quorate.client.store import updates
from tests.support.evictions import BUDGET_BYTES, RESULT
from tests.support.logs import captured_log
from tests.workers.scripts import result, scripted, until_ready

SLOW = {"election_timeout_ms": 20_000, "heartbeat_interval_ms": 4000}  # so that minutes pass quickly


class Store:
    """A sole member with a small eviction budget."""

    def __init__(self, service, lines):
        self.service = service
        self.site = service.sites["n1"]
        self._lines = lines
        self._numbers = count()
        self.worker = self.site.start()
        until_ready(service)
        self.set_budget(BUDGET_BYTES)

    def set_budget(self, size):
        result(self.worker, AsyncClusterAdmin(self.worker.calls._dispatcher).set_eviction_budget(size))

    def write(self, group, times, value=RESULT):
        for _ in range(times):
            result(self.worker, self.worker.calls.put(b"quorate/evictable/%s/%d" % (group, next(self._numbers)), value))

    def status(self):
        (answer,) = result(self.worker, self.worker.process.core.status(Deadline(10), all_members=False))
        return answer.node

    def warnings_after(self, seconds):
        self.service.run(seconds)
        return [line for line in self._lines if "eviction budget" in line]


class Unwrapped:
    def __new__(cls, machine, store):
        return store


@pytest.fixture
def store(monkeypatch):
    # The simulator would wrap the store, and a member reports only on a plain one.
    monkeypatch.setattr("tests.service.releases._UnrecordedStore", Unwrapped)
    monkeypatch.setattr("quorate.actors.log.MUTED", ContextVar("never muted", default=False))
    with scripted(1, config=SLOW) as service, captured_log() as lines:
        yield Store(service, lines)


def test_losses_warn_at_most_every_ten_minutes_and_none_goes_unreported(store):
    store.write(b"cache", 5)
    assert store.warnings_after(30) == []
    assert store.status()["groups"][0]["evictions"] == 3

    store.write(b"tasks", 2)
    (first,) = store.warnings_after(30)
    assert first.startswith("WARNING") and "too small for the group tasks (task results evicted: 1)" in first

    store.write(b"tasks", 4)
    assert store.warnings_after(REPEAT_S - 60) == [first]
    assert store.warnings_after(60) == [first, first.replace("evicted: 1", "evicted: 4")]
    assert len(store.warnings_after(REPEAT_S + 60)) == 2


def test_sessions_in_use_and_refused_hits_warn_until_the_budget_is_raised(store):
    calls = store.worker.calls
    value = "x" * 2400  # five of these fit

    async def log_in_and_hit(users):
        for user in users:
            session = f"quorate/evictable/sessions:shop/{user}"
            await calls.put(session, value)
            await updates.read_cached(calls, session.encode(), 10, store.worker.site.host.wall.wall_ms)
            with suppress(StoreFull):
                await calls.put(f"quorate/evictable/limits/{user}", value)

    result(store.worker, log_in_and_hit("abcdef"))
    limits, sessions = sorted(store.warnings_after(30))
    assert "the group limits (hits refused: 1)" in limits
    assert "the group sessions:shop (sessions evicted while in use: 1)" in sessions

    store.set_budget(10 * BUDGET_BYTES)
    result(store.worker, log_in_and_hit("ghijkl"))
    assert len(store.warnings_after(REPEAT_S + 60)) == 2


def test_restart_makes_no_old_loss_look_new(store):
    store.write(b"tasks", 5)
    assert len(store.warnings_after(30)) == 1

    store.worker.kill()
    store.service.run(1)
    store.worker = store.site.start()
    until_ready(store.service)

    assert len(store.warnings_after(30)) == 1
    assert ("group_losses_total", 3, ("tasks",)) in replicated_samples(store.status())
    store.write(b"tasks", 1)
    assert "task results evicted: 1" in store.warnings_after(30)[1]


def test_groups_whose_names_cannot_be_shown_are_added_up(store):
    for group in b"\xff", b"a\nb", b"x" * 201, b"", 'ä"<b>'.encode():
        store.write(group, 1, "v" * 1000)

    named, others = store.status()["groups"]

    assert (named["name"], others["name"]) == ('ä"<b>', "/others")
    assert 4 * 1000 < others["bytes"] < 5 * named["bytes"]
    assert others["budget"] == BUDGET_BYTES
