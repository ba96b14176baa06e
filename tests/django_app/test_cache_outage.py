"""The cache, sessions and rate limits while the cluster has no majority."""

import asyncio

import pytest
from limits import parse
from limits.aio.strategies import STRATEGIES as ASYNC_STRATEGIES
from limits.strategies import STRATEGIES

from quorate import Member, Unavailable
from quorate.actors.runtime import background
from quorate.django.cache import Cache, backend, outages
from quorate.django.tasks import stored
from quorate.django.tasks.options import Options
from quorate.django.tasks.record import Record
from quorate.limits import AsyncStorage, Storage
from tests.member.members import QUICK, create, peers_of, running
from tests.support.waiting import T, until

pytestmark = [pytest.mark.system, pytest.mark.contract("J3")]

SESSION = "django.contrib.sessions.cache" + "a" * 32
DB_SESSION = "django.contrib.sessions.cached_db" + "a" * 32
HOUR_S = 3600  # a call that waited for this timeout would fail its test

# The arguments of each method, and what it returns with IGNORE_EXCEPTIONS.
CALLS = {
    "get": (["key", "default"], "default"),
    "get_many": ([["key"]], {}),
    "get_or_set": (["key", "default"], "default"),
    "has_key": (["key"], False),
    "set": (["key", 2], None),
    "set_many": ([{"key": 2}], ["key"]),
    "add": (["new", 2], False),
    "touch": (["key"], False),
    "incr": (["key"], None),
    "decr": (["key"], None),
    "delete": (["key"], False),
    "delete_many": ([["key"]], None),
    "clear": ([], None),
}


def new_cache(timeout=HOUR_S, **options):
    return Cache("", {"OPTIONS": {"CALL_TIMEOUT": timeout, **options}})


def links_of(member):
    return member._lifecycle.started().core.links


def prolong_outage(member):
    """Wait until a member has lost its leader, and then make that more than an hour ago."""
    links = links_of(member)
    until(lambda: links.leader() is None)
    background.call(lambda: setattr(links, "_leader_lost_s", links._leader_lost_s - HOUR_S))


@pytest.fixture(scope="module")
def survivor(tmp_path_factory):
    with running(create(tmp_path_factory.mktemp("outage"), 2)) as (member, other):
        other.close()
        prolong_outage(member)
        yield member


@pytest.fixture
def outage(survivor, monkeypatch):
    monkeypatch.setattr(backend, "get_member", lambda: survivor)
    for name in ("misses", "lost_writes"):
        monkeypatch.setattr(outages, name, outages.Ignored(getattr(outages, name).consequence))


@pytest.fixture(params=["blocking", "async"])
def call(request):
    if request.param == "async":
        return lambda cache, method, *arguments: asyncio.run(getattr(cache, f"a{method}")(*arguments))
    return lambda cache, method, *arguments: getattr(cache, method)(*arguments)


@pytest.mark.parametrize("method", CALLS)
def test_call_fails_at_once_unless_its_alias_ignores_that(outage, call, method):
    arguments, result = CALLS[method]

    with pytest.raises(Unavailable, match=r"no leader was found within 3600 s.*is a majority of the members up"):
        call(new_cache(), method, *arguments)
    assert call(new_cache(IGNORE_EXCEPTIONS=True), method, *arguments) == result


@pytest.mark.contract("J5")
@pytest.mark.parametrize("strategy", STRATEGIES)
def test_rate_limit_fails_at_once(survivor, strategy):
    # This message shows that it has not waited for an answer.
    with pytest.raises(Unavailable, match="no member was tried"):
        STRATEGIES[strategy](Storage(client=survivor, timeout=60)).hit(parse("1/hour"))
    with pytest.raises(Unavailable, match="no member was tried"):
        asyncio.run(ASYNC_STRATEGIES[strategy](AsyncStorage(client=survivor, timeout=60)).hit(parse("1/hour")))


def test_ignored_outage_neither_ends_a_session_nor_undoes_a_logout(outage, call):
    cache = new_cache(IGNORE_EXCEPTIONS=True)

    for method, *arguments in [
        ("has_key", SESSION),
        ("get_many", ["key", SESSION]),
        ("add", SESSION, {}),
        ("set", SESSION, {}),
        ("delete", SESSION),
        ("delete", DB_SESSION),
        ("delete_many", iter(["key", DB_SESSION])),
    ]:
        with pytest.raises(Unavailable):
            call(cache, method, *arguments)
    with pytest.raises(Unavailable):
        call(cache, "get", SESSION)["user"]

    # What `cached_db` does to load a session from the database.
    assert call(cache, "get", DB_SESSION) is None
    call(cache, "set", DB_SESSION, {})


def test_only_an_outage_is_ignored(outage):
    with pytest.raises(TypeError):
        new_cache(IGNORE_EXCEPTIONS=True).set("key", (each for each in "unpicklable"))
    with pytest.raises(ValueError, match="never"):
        new_cache(IGNORE_EXCEPTIONS=True).touch("key", "never")


def test_ignored_calls_are_logged_at_intervals_without_their_keys(outage, caplog, monkeypatch):
    monkeypatch.setattr(outages, "WARNING_INTERVAL_S", HOUR_S)
    for _ in range(100):
        new_cache(IGNORE_EXCEPTIONS=True).get("hunter2")  # Django makes a cache for each thread or task
        new_cache(IGNORE_EXCEPTIONS=True).delete("hunter2")
    monkeypatch.setattr(outages, "WARNING_INTERVAL_S", 0)
    new_cache(IGNORE_EXCEPTIONS=True).set("hunter2", 1)

    miss, first_write, later_write = [each.message for each in caplog.records if each.name == "quorate.django"]
    assert "read into a miss (1 so far in this process): no leader was found" in miss
    assert "may have its old value until it expires (1 so far" in first_write
    assert "(101 so far" in later_write
    assert "hunter2" not in caplog.text


def test_call_waits_for_an_election_and_works_again_after_an_outage(tmp_path, monkeypatch):
    with running(create(tmp_path, 2)) as (member, other):
        monkeypatch.setattr(backend, "get_member", lambda: member)
        other.close()
        prolong_outage(member)
        other.start()
        until(lambda: links_of(member).leader())
        new_cache(T).set("key", 1)

        async def increment_during_election():
            waiting = asyncio.create_task(new_cache(T).aincr("key"))
            await asyncio.to_thread(other.start)
            return await waiting

        other.close()
        until(lambda: links_of(member).leader() is None)
        assert asyncio.run(increment_during_election()) == 2


def test_guest_fails_at_once_and_finds_the_cluster_again_by_itself(tmp_path, monkeypatch):
    with (
        running(create(tmp_path, 2)) as (member, other),
        Member(guest=True, peers=peers_of(member), data_dir=tmp_path / "guest", **QUICK) as guest,
    ):
        monkeypatch.setattr(backend, "get_member", lambda: guest)
        new_cache(T).set("key", 1)
        other.close()
        until(lambda: not links_of(guest).is_attached)
        prolong_outage(guest)
        with pytest.raises(Unavailable, match=r"this guest has reached no member.*check that the replicas run"):
            new_cache().get("key")

        other.start()
        until(lambda: guest.ready)
        assert new_cache(T).get("key") == 1


@pytest.mark.contract("J4")
def test_enqueue_fails_at_once(survivor, monkeypatch):
    monkeypatch.setattr(stored, "get_member", lambda: survivor)
    monkeypatch.setattr(stored, "call_timeout_s", lambda _: HOUR_S)
    record = Record("shop.tasks.echo", [], {}, "default", 0, None, "abcdefghijkl", "2027-01-01T00:00:00+00:00")

    with pytest.raises(Unavailable, match="no leader was found within 3600 s"):
        stored.StoredTasks("default", "default", Options()).put(record, delay_s=0)
