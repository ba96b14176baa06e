"""`scan` and `mirror` on a local cluster, with writes and failures placed between their requests."""

import gevent
import pytest

from quorate import Event, LocalCluster, OutOfBounds
from quorate.actors.errors import ClusterClosed, Compacted, Unavailable
from quorate.client.store import mirrors
from quorate.raft.machines import kv_commands, kv_history
from quorate.raft.machines.kv import INVALID, Result
from quorate.raft.machines.kv_watchers import Watcher
from tests.support.waiting import T

pytestmark = pytest.mark.contract("C8")

HISTORY = 16


@pytest.fixture
def cluster(monkeypatch):
    monkeypatch.setattr(kv_history, "MAX_CHANGES", HISTORY)
    monkeypatch.setattr(kv_history, "_LEFT_CHANGES", HISTORY - 4)
    with LocalCluster(1) as cluster:
        yield cluster


@pytest.fixture
def before_pages(cluster, monkeypatch):
    """A list of functions; one is removed and called before each page is read."""
    steps = []
    read = cluster._async._page

    async def page(*arguments, **options):
        if steps:
            steps.pop(0)()
        return await read(*arguments, **options)

    monkeypatch.setattr(cluster._async, "_page", page)
    return steps


def write(cluster, **changes):
    """Put or delete keys under "p/" in one transaction, and return the store's revision."""
    transaction = cluster.txn()
    for name, value in changes.items():
        transaction = transaction.delete(f"p/{name}") if value is None else transaction.put(f"p/{name}", value)
    return transaction.commit(T).revision


def write_elsewhere(cluster, count=HISTORY + 1):
    with cluster.batch(T) as batch:
        for number in range(count):
            batch.put(f"other/{number}", "")


def nothing():
    pass


def fail():
    raise Unavailable("no member served the read", 0, {})


def take(mirror, count):
    return [(event.key, event.value) for event in (mirror.next(T) for _ in range(count))]


def test_scan_reads_all_pages_of_a_prefix_or_range(cluster):
    write(cluster, a="1", b="2", c="3")
    for key in (b"p", b"p0", b"\xff\xff"):
        cluster.put(key, "", timeout=T)

    def keys(*prefix, **bounds):
        return [item.key for item in cluster.scan(*prefix, **bounds, page_size=2, timeout=T)]

    assert keys("p/") == [b"p/a", b"p/b", b"p/c"]
    assert keys(start="p/b", end="p0") == [b"p/b", b"p/c"]
    assert keys(end="p/b") == [b"p", b"p/a"]
    assert keys(b"\xff") == [b"\xff\xff"]
    assert len(keys()) == len(keys("")) == 6
    assert keys("none") == []


def test_watch_from_the_revision_of_a_scan_reports_what_the_scan_missed(cluster):
    write(cluster, a="1", b="1")
    scan = cluster.scan("p/", page_size=1, timeout=T)
    changed = write(cluster, a="2")

    assert [item.value for item in scan] == [b"1", b"1"]
    with cluster.watch(prefix="p/", from_revision=scan.revision + 1, timeout=T) as watch:
        assert watch.next(T) == Event(changed, b"p/a", b"2")


def test_scan_resumes_after_a_failed_page(cluster, before_pages):
    write(cluster, a="1", b="2")
    before_pages += [nothing, fail]
    scan = cluster.scan("p/", page_size=1, timeout=T)

    assert next(scan).key == b"p/a"
    with pytest.raises(Unavailable):
        next(scan)
    assert [item.key for item in scan] == [b"p/b"]


def test_invalid_arguments_are_rejected(cluster):
    with pytest.raises(OutOfBounds, match="given with start or end"):
        cluster.scan("p/", start="p/a")
    for call in (cluster.scan, cluster.mirror):
        with pytest.raises(OutOfBounds, match="page_size"):
            call("p/", page_size=0)
        with pytest.raises(OutOfBounds, match="key"):
            call("p" * 1025)


def test_mirror_yields_existing_keys_oldest_first_and_then_changes(cluster):
    cluster.put("p/b", "1", timeout=T)
    listed = write(cluster, a="2")
    with cluster.mirror("p/", timeout=T) as mirror:
        data = mirror.data
        assert (data, mirror.revision, mirror.get("p/a")) == ({b"p/a": b"2", b"p/b": b"1"}, listed, b"2")
        assert (take(mirror, 1), mirror.synced) == ([(b"p/b", b"1")], False)
        assert (take(mirror, 1), mirror.synced) == ([(b"p/a", b"2")], True)
        assert mirror.next(0) is None

        changed = write(cluster, b=None, c="3")
        assert take(mirror, 2) == [(b"p/b", None), (b"p/c", b"3")]
        assert (data, mirror.revision) == ({b"p/a": b"2", b"p/c": b"3"}, changed)
    assert list(mirror) == []


def test_events_carry_the_previous_value_and_mark_the_end_of_a_listing(cluster):
    def details(count):
        return [(event.previous, event.last) for event in (mirror.next(T) for _ in range(count))]

    write(cluster, a="1", b="1")
    with cluster.mirror("p/", timeout=T) as mirror:
        assert details(2) == [(None, False), (None, True)]
        write(cluster, a="2")
        assert mirror.next(T).previous == b"1"
        write(cluster, a="3", b=None)
        write_elsewhere(cluster)
        assert details(2) == [(b"2", False), (b"1", True)]


def test_mirror_of_an_empty_store_is_synced_at_once(cluster):
    with cluster.mirror("p/", timeout=T) as mirror:
        assert (mirror.synced, mirror.data) == (True, {})
        cluster.put("p/a", "1", timeout=T)
        assert take(mirror, 1) == [(b"p/a", b"1")]


@pytest.mark.parametrize("is_last_release", [False, True])
def test_listing_is_a_snapshot_although_keys_change_between_pages(cluster, before_pages, monkeypatch, is_last_release):
    if is_last_release:
        monkeypatch.setattr(Watcher, "report", lambda _: Result(INVALID, None, "there is no such query"))
    write(cluster, a="1", b="1", c="1", d="1")
    before_pages += [nothing, lambda: write(cluster, a=None, b="2", c="2", d=None, aa="2")]
    before_pages += [lambda: write_elsewhere(cluster, 1)]

    with cluster.mirror("p/", page_size=2, timeout=T) as mirror:
        assert take(mirror, 3) == [(b"p/b", b"2"), (b"p/c", b"2"), (b"p/aa", b"2")]
        assert (len(mirror.data), mirror.synced) == (3, True)
        write(cluster, e="3")
        assert take(mirror, 1) == [(b"p/e", b"3")]


def test_listing_leaves_changes_after_its_last_page_to_the_watch(cluster, before_pages, monkeypatch):
    query = cluster._async._query

    async def after_a_write(data, *arguments):
        if data[0] == kv_commands.CHANGES:
            write(cluster, a="2", b="2")
        return await query(data, *arguments)

    write(cluster, a="1", b="1")
    before_pages += [nothing, lambda: write_elsewhere(cluster, 1)]
    monkeypatch.setattr(cluster._async, "_query", after_a_write)

    with cluster.mirror("p/", page_size=1, timeout=T) as mirror:
        assert take(mirror, 4) == [(b"p/a", b"1"), (b"p/b", b"1"), (b"p/a", b"2"), (b"p/b", b"2")]


def test_listing_outlasts_any_cache_traffic_between_its_pages(cluster, before_pages):
    def flood():
        for number in range(10 * HISTORY):
            cluster.put(kv_commands.EVICTABLE_ROOT + b"cache/%d" % number, "page", timeout=T)

    write(cluster, a="1", b="1")
    before_pages += [flood] * 2 * mirrors.MAX_OPEN_ATTEMPTS

    with cluster.mirror("p/", page_size=1, timeout=T) as mirror:
        assert len(mirror.data) == 2
    assert len(before_pages) == 2 * mirrors.MAX_OPEN_ATTEMPTS - 2


def test_listing_may_take_longer_than_the_history_lasts(cluster, before_pages):
    write(cluster, **dict.fromkeys("abcdefgh", "1"))
    before_pages += [lambda: write_elsewhere(cluster, HISTORY // 2)] * 9

    with cluster.mirror("p/", page_size=1, timeout=T) as mirror:
        assert (len(mirror.data), len(before_pages)) == (8, 1)


def test_opening_fails_if_the_history_never_covers_one_page(cluster, before_pages):
    write(cluster, a="1", b="1")
    before_pages += [lambda: write(cluster, **{f"x{number}": "" for number in range(HISTORY + 1)})] * 100

    with pytest.raises(Compacted):
        cluster.mirror("p/", page_size=1, timeout=T)
    assert len(before_pages) == 100 - 2 * mirrors.MAX_OPEN_ATTEMPTS


def test_mirror_yields_only_the_differences_after_compaction(cluster, before_pages):
    write(cluster, same="1", changed="1", rewritten="1", deleted="1")
    with cluster.mirror("p/", page_size=2, timeout=T) as mirror:
        take(mirror, 4)
        write(cluster, changed="2", rewritten="1", deleted=None, new="2")
        write_elsewhere(cluster)
        before_pages += [fail, nothing, fail, fail]

        assert (take(mirror, 1), mirror.synced) == ([(b"p/changed", b"2")], False)
        assert take(mirror, 3) == [(b"p/rewritten", b"1"), (b"p/new", b"2"), (b"p/deleted", None)]
        assert mirror.synced
        assert mirror.data == {item.key: item.value for item in cluster.scan("p/", timeout=T)}


def test_mirror_keeps_its_copy_while_the_cluster_is_down_and_then_catches_up(cluster, before_pages):
    write(cluster, a="1")
    with cluster.mirror("p/", timeout=T) as mirror:
        take(mirror, 1)
        write(cluster, a="2")
        write_elsewhere(cluster)
        before_pages.append(lambda: cluster.kill(0))
        while before_pages:
            assert mirror.next(0.01) is None
        assert (mirror.data, mirror.synced) == ({b"p/a": b"1"}, False)

        cluster.restart(0)
        assert take(mirror, 1) == [(b"p/a", b"2")]


@pytest.mark.parametrize("while_listing", [False, True])
def test_close_ends_a_waiting_iteration(cluster, before_pages, while_listing):
    mirror = cluster.mirror("p/", timeout=T)
    if while_listing:
        write(cluster, a="1")
        write_elsewhere(cluster)
        before_pages.append(mirror.close)
    else:
        gevent.spawn_later(0.01, mirror.close)

    assert list(mirror) == []
    assert mirror.data == {}


def test_mirror_does_not_outlast_its_client(cluster):
    mirror = cluster.mirror("p/", timeout=T)
    cluster.close()

    with pytest.raises(ClusterClosed):
        mirror.next(T)
