"""A service whose bucket is unreachable, wrong, or not needed."""

import time

import pytest

from quorate import Queue, Unavailable
from quorate.runtime.bucket.backups import INTERVAL_S
from tests.bucket.shops import NEW, OLD, shops
from tests.support.waiting import T

__all__ = ["shops"]

pytestmark = [pytest.mark.linux, pytest.mark.extended]


def bucket_status(shops, name):
    return shops.pages(name).status["bucket"]


def wait_until_saved(shops):
    shops.until(lambda: bucket_status(shops, shops.leader())["unsaved_s"] == 0 and shops.head()["backup"])


@pytest.mark.contract("M26")
@pytest.mark.parametrize("fault", ["cut_off", "hang"])
def test_serves_through_an_outage_with_a_new_leader_and_restarts_and_then_catches_up(shops, fault):
    shops.create()
    guest = shops.guest()
    getattr(shops.bucket, fault)()
    guest.calls.pay(timeout=T)

    killed = shops.leader()
    shops.kill(killed)
    guest.calls.pay(timeout=T)
    shops.start(killed)
    shops.seated(*OLD)
    stopped = shops.leader()
    shops.start("d")
    shops.ready("d")
    shops.stop(stopped)
    guest.calls.pay(timeout=T)

    shops.until(lambda: bucket_status(shops, shops.leader())["problem"])
    shops.until(lambda: all(bucket_status(shops, name)["unsaved_s"] > 0 for name in shops.processes))
    shops.bucket.fault = None
    wait_until_saved(shops)
    shops.until(lambda: not any(bucket_status(shops, name)["problem"] for name in shops.processes))
    shops.kill(*shops.processes)
    shops.start(*"xyz", QUORATE_BUCKET_ACCEPT_LOSS="1")
    shops.ready(*"xyz")
    guest.wait_until_ready(T)  # a call from before it learns of a restore fails
    assert guest.calls.pay(timeout=T) == 4 * [10]


@pytest.mark.contract("M28")
@pytest.mark.parametrize(
    ("end", "names"),
    [("stop", NEW), ("stop", OLD), ("kill", OLD)],
    ids=["empty", "with disks", "with disks after a kill"],
)
def test_start_of_all_replicas_waits_for_the_bucket_and_says_so(shops, end, names):
    shops.create()
    guest = shops.guest()
    guest.calls.pay(timeout=T)
    getattr(shops, end)(*OLD)
    shops.bucket.cut_off()

    shops.start(*names)

    shops.wait_until_refusing(shops.bucket.url, *names)
    with pytest.raises(Unavailable):
        guest.calls.noted("anything", timeout=5)
    assert shops.run("init", "--timeout=5").code != 0
    shops.bucket.fault = None
    shops.ready(*names)
    assert guest.calls.pay(timeout=T) == [10, 10]


@pytest.mark.contract("M26")
@pytest.mark.parametrize(
    ("mistake", "reason"), [("bucket", "does not exist"), ("permission", "denied"), ("secret", "signature")]
)
def test_rolling_deploy_that_adds_a_wrong_bucket_stalls_at_its_first_replica(shops, mistake, reason):
    del shops.variables["QUORATE_BUCKET"]
    shops.create()
    shops.variables["QUORATE_BUCKET"] = shops.bucket.url
    guest = shops.guest()
    wrong = {
        "bucket": {"QUORATE_BUCKET": "s3://missing/tickets"},
        "permission": shops.bucket.environment("reader"),
        "secret": {"AWS_SECRET_ACCESS_KEY": "mistyped"},
    }

    shops.start("x", **wrong[mistake])

    shops.wait_until_refusing(reason, "x")
    assert guest.calls.pay(timeout=T) == [10]
    shops.stop("x")
    assert shops.bucket.names() == []
    roll(shops, OLD, NEW)
    shops.stop(*NEW)
    shops.start(*"ghi")
    assert guest.calls.pay(timeout=T) == [10, 10]


def roll(shops, old_names, new_names, **variables):
    for old, new in zip(old_names, new_names, strict=True):
        shops.start(new, **variables)
        shops.ready(new)
        shops.stop(old)
    shops.seated(*new_names)


@pytest.mark.contract("M28")
def test_typo_in_the_prefix_creates_no_empty_cluster_and_loses_nothing(shops):
    typo = {"QUORATE_BUCKET": f"{shops.bucket.url}s"}
    shops.create()
    guest = shops.guest()
    guest.calls.pay(timeout=T)
    shops.stop(*OLD)

    shops.start(*NEW, **typo, QUORATE_JOIN="auto")
    shops.wait_until_refusing("`quorate init`", *NEW)
    with pytest.raises(Unavailable):
        guest.calls.pay(timeout=8)
    shops.stop(*NEW)
    shops.start(*NEW)
    shops.seated(*NEW)
    assert guest.calls.pay(timeout=T) == [10, 10]

    roll(shops, NEW, "ghi", **typo)  # a running cluster claims the prefix
    guest.calls.pay(timeout=T)
    shops.stop(*"ghi")
    shops.start(*"jkl")
    shops.wait_until_refusing("`quorate restore", *"jkl")  # the copy under the first prefix lacks a write
    shops.stop(*"jkl")
    shops.start(*"mno", **typo)
    assert guest.calls.pay(timeout=T) == 4 * [10]


@pytest.mark.contract("M26")
def test_idle_cluster_makes_no_requests(shops):
    shops.create()
    guest = shops.guest()
    Queue(guest, "mail", int).put(1, timeout=T)
    shops.until(lambda: Queue(guest, "mail", int).length(timeout=T) == 0)
    wait_until_saved(shops)
    time.sleep(5)  # the thinning follows the backup
    shops.bucket.requests.clear()

    time.sleep(2.5 * INTERVAL_S)  # the members also compare their states meanwhile

    assert guest.calls.noted("jobs", timeout=T) == [1]
    assert shops.bucket.requests == []
    for name in OLD:
        status = bucket_status(shops, name)
        assert status["unsaved_s"] == 0 and status["backup_age_s"] > 2 * INTERVAL_S
