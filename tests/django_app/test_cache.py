"""What the cache promises beyond Django's own tests, which `tests/upstream` runs."""

import asyncio
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, suppress
from http import HTTPStatus

import pytest
from django.core.exceptions import ImproperlyConfigured

from quorate import Member, MemberClosed, OutOfBounds, ReadFailed, TransferRefused, Unavailable
from quorate.actors.runtime import background
from quorate.actors.storage import marks
from quorate.client.store import updates
from quorate.django.cache import Cache, backend
from quorate.raft.driver.log_timer import LogTimer
from tests.member.members import QUICK, create, free_peers, running, runtime_of
from tests.member.workers import Worker
from tests.support.threads import started_threads
from tests.support.waiting import T, until

pytestmark = [pytest.mark.system, pytest.mark.contract("J3"), pytest.mark.filterwarnings("ignore:Cache key")]

SESSION = "django.contrib.sessions.cache" + "a" * 32
MIB = 1 << 20
YEAR_S = 365 * 24 * 3600


def new_cache(location="", prefix="", **options):
    return Cache(location, {"KEY_PREFIX": prefix, "OPTIONS": {"CALL_TIMEOUT": T, **options}})


def entries_of(member):
    return background.call(lambda: runtime_of(member).actor.applied_index)


def ttls_of(member):
    return [lease.ttl for lease in member.leases(T)]


@pytest.fixture(scope="module")
def shared_member(tmp_path_factory):
    with Member(dev=True, data_dir=tmp_path_factory.mktemp("cache")) as member:
        yield member


@pytest.fixture
def member(shared_member, monkeypatch):
    monkeypatch.setattr(backend, "get_member", lambda: shared_member)
    shared_member.delete_prefix("", T, allow_empty=True)
    shared_member.cluster.set_eviction_budget(None, timeout=T)
    return shared_member


@pytest.fixture
def cache(member):
    return new_cache()


def test_clear_removes_only_its_own_keys(member):
    member.put("own", "kept", timeout=T)
    long = "p" * 2000
    names = [("", ""), ("", "a"), ("", "a/b"), ("", "ab"), ("a", ""), ("ab", ""), ("", long), ("", long + "q")]
    caches = [new_cache(*name) for name in names]
    for number, cache in enumerate(caches):
        cache.set_many({"key": number, SESSION: number})

    for number, cache in enumerate(caches):
        assert cache.get_many(["key", SESSION]) == {"key": number, SESSION: number}
        cache.clear()
        assert cache.get_many(["key", SESSION]) == {}
    assert [item.key for item in member.scan("", timeout=T)] == [b"own"]


def test_flood_of_pages_evicts_no_session_and_no_other_cache(member, cache):
    member.cluster.set_eviction_budget(2 * MIB, timeout=T)
    cache.set(SESSION, {"user": 1})
    new_cache("other").set("key", "kept")

    cache.set_many({number: bytes(100_000) for number in range(50)})

    assert list(cache.get_many([0, 49])) == [49]
    assert cache.get(SESSION) == {"user": 1}
    assert new_cache("other").get("key") == "kept"


def test_session_that_is_read_outlasts_crawlers_for_one_entry(member, cache):
    member.cluster.set_eviction_budget(50_000, timeout=T)
    cache.set_many({SESSION: {"user": "ann"}, SESSION + "async": {"user": "bob"}})
    before = entries_of(member)

    for batch in range(10):
        assert cache.get(SESSION) and asyncio.run(cache.aget(SESSION + "async"))
        cache.set_many({f"{SESSION}{batch}.{crawler}": {} for crawler in range(20)})

    assert member.usage(T).evictions > 100
    assert entries_of(member) - before < 20  # the ten batches, two uses, and whatever the leader logs by itself


def test_increments_from_many_loops_are_atomic_and_keep_the_ttl(member, cache):
    async def increment():
        return [cache.incr("count"), *await asyncio.gather(*(cache.aincr("count") for _ in range(24)))]

    cache.set("count", 0, 1234)
    with ThreadPoolExecutor(4) as pool:
        totals = pool.map(asyncio.run, [increment() for _ in range(4)])

    assert sorted(total for each in totals for total in each) == list(range(1, 101))
    assert ttls_of(member) == [1234]


@pytest.mark.parametrize("value", [True, HTTPStatus.OK, -(1 << 63), 1 << 63, b"12", "12", 1.0])
def test_values_that_resemble_counters_keep_their_type(cache, value):
    cache.set("key", value)

    assert repr(cache.get("key")) == repr(value)


def test_many_keys_take_few_entries(member, cache):
    values = {number: str(number) for number in range(300)} | {f"large{n}": bytes(MIB - 100) for n in range(3)}
    before = entries_of(member)

    assert cache.set_many(values) == []
    assert cache.get_many(iter([*values, "missing"])) == values
    assert asyncio.run(cache.aget_many(iter([*values, "missing"]))) == values
    cache.delete_many(iter(values))

    assert entries_of(member) - before < 30
    assert member.usage(T).keys == 0


def test_any_key_works(member):
    cache = new_cache("l" * 64, "p" * 2000)
    values = {"é" * 5000 + "a": 1, "é" * 5000 + "b": 2, "\ud800": 3, "": 4, SESSION * 50: 5}

    cache.set_many(values)

    assert cache.get_many(values) == values


def test_value_that_is_too_large_is_dropped_with_its_predecessor(cache, caplog):
    large = bytes(MIB)
    cache.set_many({"a": "old", "b": "old"})

    cache.set("a", large)
    assert cache.set_many({"b": large, "c": "new"}) == ["b"]
    assert cache.add("d", large) is False
    assert cache.get_or_set("e", large) == large

    assert cache.get_many("abcde") == {"c": "new"}
    assert "was not cached, because the limit is 1048576" in caplog.text


def test_session_that_is_too_large_raises_and_keeps_its_data(cache):
    cache.set(SESSION, {"user": 1})

    with pytest.raises(OutOfBounds):
        cache.set(SESSION, {"user": 1, "upload": bytes(MIB)})

    assert cache.get(SESSION) == {"user": 1}


@pytest.mark.parametrize(("timeout", "ttls"), [(None, []), (10 * YEAR_S, [YEAR_S]), (float("inf"), [YEAR_S])])
def test_long_timeouts(member, cache, timeout, ttls):
    cache.set("key", "value", timeout)

    assert ttls_of(member) == ttls
    assert "key" in cache


@pytest.mark.parametrize("timeout", [0, -1, 0.001])
def test_short_timeouts_replace_the_old_value(cache, timeout):
    cache.set("key", "old", None)
    assert cache.add("key", "new", timeout) is False
    assert cache.get("key") == "old"

    cache.set("key", "new", timeout)

    until(lambda: "key" not in new_cache(LOCAL_READS=True), "does the key expire")


def test_waiting_calls_block_neither_the_loop_nor_a_thread(member):
    cache = new_cache(LOCAL_READS=False)

    async def call_while_stalled():
        threads = started_threads()
        calls = [cache.aget("a"), cache.aget_many("ab"), cache.aset("b", 1), cache.aadd("c", 1), cache.aincr("a")]
        calls += [cache.atouch("a"), cache.adelete("d"), cache.ahas_key("a"), cache.aget_or_set("e", 1)]
        tasks = [asyncio.create_task(call) for call in calls]
        await asyncio.sleep(0)  # each task runs until it waits
        assert not any(task.done() for task in tasks)
        assert started_threads() <= threads
        resumed.set()
        await asyncio.gather(*tasks)

    cache.set("a", 1)
    resumed = threading.Event()
    background.call_soon(lambda: resumed.wait(T))
    try:
        asyncio.run(call_while_stalled())
    finally:
        resumed.set()


def test_expired_key_is_gone_before_the_leader_has_logged_that(member, monkeypatch):
    cache = new_cache(LOCAL_READS=False)
    monkeypatch.setattr(LogTimer, "_due_ms", lambda *_: None)  # as with a busy leader, or a slow disk
    for read in (cache.get, lambda key: cache.get_many([key]).get(key), lambda key: asyncio.run(cache.aget(key))):
        cache.set("key", "value", 0.1)
        time.sleep(0.11)

        assert read("key") is None


def test_keys_that_are_about_to_expire_share_one_entry(member, monkeypatch):
    cache = new_cache(LOCAL_READS=False)
    values = {str(number): number for number in range(100)}
    cache.set_many(values, 3600)
    monkeypatch.setattr(updates, "EXPIRY_DOUBT_MS", 1000 * YEAR_S)
    before = entries_of(member)

    assert cache.get_many(values) == values

    assert entries_of(member) - before < 5


def is_local(cache, key):
    with suppress(ReadFailed):
        cache._read_here(cache._copy(), key, None)
        return True
    return False


@pytest.mark.contract("L6")
def test_lease_moves_to_a_new_file_if_its_own_is_deleted(tmp_path, monkeypatch):
    with Member(dev=True, data_dir=tmp_path) as member:
        monkeypatch.setattr(backend, "get_member", lambda: member)
        cache = new_cache()
        until(lambda: is_local(cache, "key"))
        old = marks.find(tmp_path)
        assert old.epoch

        (tmp_path / "processes" / "marks").unlink()

        until(lambda: not old.epoch)
        until(lambda: is_local(cache, "key"))
        marks.erase_epoch(tmp_path)  # as the member's next run would
        assert not is_local(cache, "key")
    assert not (tmp_path / "processes").exists()


def test_reads_ask_the_cluster_while_the_directory_cannot_share_memory(tmp_path, monkeypatch, caplog):
    with Member(dev=True, data_dir=tmp_path) as member:
        monkeypatch.setattr(backend, "get_member", lambda: member)
        obstacle = tmp_path / "processes" / "marks"
        obstacle.mkdir()
        cache = new_cache()
        cache.set("key", "value")

        until(lambda: cache.get("key") == "value" and "free some space" in caplog.text)
        assert not is_local(cache, "key")

        obstacle.rmdir()
        until(lambda: is_local(cache, "key"))


@pytest.mark.parametrize(
    "read",
    [lambda cache: cache.get("key"), lambda cache: cache.get_many(["key"])["key"]],
    ids=["get", "get_many"],
)
def test_read_that_may_lag_does_not_wait_for_a_write_that_cannot_commit(tmp_path, monkeypatch, read):
    peers = free_peers(2)
    settings = {**QUICK, "name": "n2", "peers": peers, "data_dir": str(tmp_path / "n2")}
    with (
        Member(name="n1", peers=peers, data_dir=tmp_path / "n1", wait_ready=False, **QUICK) as member,
        closing(Worker(tmp_path / "n2.log", "Tally = None", settings)) as other,
        ThreadPoolExecutor(1) as writer,
    ):
        monkeypatch.setattr(backend, "get_member", lambda: member)
        monkeypatch.setattr(backend, "MAX_STALENESS_S", YEAR_S)
        other("member.start()")
        new_cache().set("key", "old")
        with suppress(TransferRefused):  # if it leads already
            member.cluster.transfer_leadership("n1", timeout=T)
        until(lambda: is_local(new_cache(), "key"))

        other.freeze()
        writer.submit(new_cache(CALL_TIMEOUT=0.1).set, "key", "new")
        until(lambda: not is_local(new_cache(), "key"))
        assert read(new_cache(LOCAL_READS=True)) == "old"


def test_member_that_is_cut_off_reads_locally_for_a_while_and_never_sessions(tmp_path, monkeypatch):
    with running(create(tmp_path, 2)) as (member, other):
        monkeypatch.setattr(backend, "get_member", lambda: member)
        new_cache().set_many({"key": "value", SESSION: {"user": 1}})
        cache = new_cache(LOCAL_READS=True, CALL_TIMEOUT=0.1)
        until(lambda: is_local(cache, "key"))
        member.put("other", "value", timeout=T)  # the copy must follow entries that do not concern it, too
        other.close()
        until(lambda: not is_local(new_cache(), "key"))

        monkeypatch.setattr(backend, "MAX_STALENESS_S", YEAR_S)
        assert cache.get("key") == asyncio.run(cache.aget("key")) == cache.get_many(["key"])["key"] == "value"
        with pytest.raises(Unavailable):
            cache.has_key(SESSION)
        with pytest.raises(Unavailable):
            new_cache(CALL_TIMEOUT=0.1).get("key")

        monkeypatch.setattr(backend, "MAX_STALENESS_S", 0.5)
        until(lambda: member.staleness_s > 0.5)
        with pytest.raises(Unavailable):
            cache.get("key")

        member.close()
        member.start()  # it has not caught up, so the read waits for the cluster
        other.start()
        assert new_cache(LOCAL_READS=True).get("key") == "value"


@pytest.mark.parametrize(
    ("settings", "message"),
    [
        ({"location": "redis://:hunter2@localhost"}, "a name, not an address"),
        ({"location": ["localhost"]}, "a name, not an address"),
        ({"PASSWORD": "hunter2"}, "are LOCAL_READS, CALL_TIMEOUT, IGNORE_EXCEPTIONS; correct or remove PASSWORD"),
        ({"MAX_ENTRIES": 10}, "eviction budget"),
        ({"LOCAL_READS": "false"}, "True or False"),
        ({"IGNORE_EXCEPTIONS": "false"}, "IGNORE_EXCEPTIONS must be True or False"),
        ({"CALL_TIMEOUT": None}, "positive number"),
    ],
)
def test_wrong_settings_are_explained(member, settings, message):
    with pytest.raises(ImproperlyConfigured, match=message) as raised:
        new_cache(**settings).get("key")

    assert "hunter2" not in str(raised.value)


def test_failed_read_does_not_let_a_save_undo_a_logout(member, cache):
    member.close()
    found = cache.get(SESSION)  # as the engine does before it saves
    member.start()

    assert found is not None
    with pytest.raises(MemberClosed):
        cache.set(SESSION, {"user": 1})
    with pytest.raises(MemberClosed):
        cache.set("copy", found)
    assert cache.get(SESSION) is None
    assert cache.add(SESSION, {})


def test_option_outside_options_is_refused():
    with pytest.raises(ImproperlyConfigured, match="move it into the cache's OPTIONS"):
        Cache("", {"IGNORE_EXCEPTIONS": True}).get("key")
