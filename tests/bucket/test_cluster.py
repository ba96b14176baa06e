"""All replicas of a service stop, or are killed, and others take their place."""

import re
import shlex
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate import Lock, Queue, Unavailable
from tests.bucket.shops import NEW, NEWER, OLD, shops
from tests.support.waiting import T

__all__ = ["shops"]

pytestmark = [pytest.mark.linux, pytest.mark.system]

LONG_S = 600


@pytest.mark.contract("M27", "M28")
def test_programs_carry_on_when_empty_replicas_with_edited_code_replace_all(shops):
    shops.create(SHOP_TICKS="1")
    guest, client = shops.guest(), shops.client()
    assert guest.calls.pay(timeout=T) == [10]
    Queue(guest, "mail", int).put(0, timeout=T)
    for number in (1, 2):
        Queue(guest, "parcels", int).put(number, timeout=T)  # only the next replicas work on these
    lock = Lock(client, "printer", ttl=LONG_S)
    assert lock.acquire(timeout=T)
    token = lock.token
    watch = client.watch(prefix="orders", timeout=T)
    assert client.incr("orders", timeout=T) == 1
    session = client._core.session._session
    shops.until(lambda: guest.calls.noted("jobs", timeout=T) and guest.calls.noted("ticks", timeout=T))

    shops.stop(*OLD)
    shops.edit("FEE = 10", "FEE = 12")
    with ThreadPoolExecutor() as threads:
        waiting = threads.submit(client.incr, "orders", timeout=3 * T)
        shops.start(*NEW, SHOP_TICKS="1", SHOP_QUEUE="parcels")
        shops.ready(*NEW)
        assert waiting.result() == 2

    assert client._core.session._session is session
    assert guest.calls.pay(timeout=T) == [10, 12]
    assert [event.value for event in (watch.next(T), watch.next(T))] == [b"1", b"2"]
    assert lock.txn().put("report", "printed").commit(T).succeeded
    lock.release()
    with Lock(guest, "printer") as successor:
        assert token < successor.token < token + 1000  # a restore would skip millions
    now = time.time()
    shops.until(lambda: guest.calls.noted("ticks", timeout=T)[-1] > now)
    ticks = guest.calls.noted("ticks", timeout=T)
    assert ticks == list(range(ticks[0], ticks[-1] + 1))
    shops.until(lambda: Queue(guest, "parcels", int).length(timeout=T) == 0)
    assert sorted(guest.calls.noted("jobs", timeout=T)) == [0, 1, 2]


def kill_after_an_unsaved_write(shops):
    """Return a guest. The bucket has its first payment, and lacks its second."""
    shops.create()
    guest = shops.guest()
    guest.calls.pay(timeout=T)
    shops.stop(*OLD)
    shops.start(*NEW)
    shops.seated(*NEW)
    shops.bucket.cut_off()
    guest.calls.pay(timeout=T)
    shops.kill(*NEW)
    shops.bucket.fault = None
    return guest


@pytest.mark.extended
@pytest.mark.contract("M28")
def test_after_a_kill_replicas_give_the_age_of_the_backup_and_the_command_that_accepts_the_loss(shops):
    guest = kill_after_an_unsaved_write(shops)

    shops.start(*NEWER)

    shops.wait_until_refusing("`quorate restore", *NEWER)
    reason = shops.pages("g").status["why_not_ready"]
    assert re.search(r"\d+ s(econds)? (old|ago)", reason), reason
    with pytest.raises(Unavailable):
        guest.calls.pay(timeout=8)  # outlasts the wait of `bucket-accept-loss`
    assert shops.run("init", "--timeout=10").code == 5
    command = shlex.split(re.search(r"`quorate (restore[^`]*)`", reason)[1])
    assert shops.run(*command).code == 2  # without a terminal, nobody confirms
    shops.confirmed(*command)
    shops.seated(*NEWER)
    guest.wait_until_ready(T)  # a call from before it learns of a restore fails
    assert guest.calls.pay(timeout=T) == [10, 10]


@pytest.mark.extended
@pytest.mark.contract("M28")
def test_setting_accepts_the_loss_in_advance_and_the_killed_disks_do_not_undo_that(shops):
    guest = kill_after_an_unsaved_write(shops)

    shops.start(*NEWER, QUORATE_BUCKET_ACCEPT_LOSS="1")

    shops.seated(*NEWER)
    guest.wait_until_ready(T)
    guest.calls.note("after", 1, timeout=T)
    assert guest.calls.pay(timeout=T) == [10, 10]
    shops.stop(*NEWER)
    shops.start(*NEW)
    shops.seated(*NEW)
    assert guest.calls.noted("after", timeout=T) == [1]
    assert guest.calls.pay(timeout=T) == [10, 10, 10]


@pytest.mark.extended
@pytest.mark.contract("M28")
@pytest.mark.parametrize("successors", ["stopped", "running", "hidden"])
def test_old_disks_do_not_bring_an_older_state_back(shops, successors):
    shops.create()
    guest = shops.guest()
    guest.calls.pay(timeout=T)
    shops.stop(*OLD)
    shops.start(*NEW)
    shops.seated(*NEW)
    guest.calls.pay(timeout=T)

    if successors == "stopped":
        shops.stop(*NEW)
    elif successors == "hidden":
        hidden = shops.records.pop("web.test")
    shops.start(*OLD)
    if successors == "hidden":
        shops.wait_until_refusing("`quorate restore", *OLD)
        shops.records["web.test"] += hidden
        shops.publish()

    shops.ready(*OLD)
    assert len({shops.pages(name).status["cluster"] for name in shops.processes}) == 1
    assert shops.guest().calls.pay(timeout=T) == [10, 10, 10]


@pytest.mark.extended
@pytest.mark.contract("M27", "M28")
@pytest.mark.parametrize("with_disks", [False, True], ids=["empty", "with disks"])
def test_refused_release_leaves_the_mark_for_the_rollback(shops, with_disks):
    refused, rollback = (OLD, OLD) if with_disks else (NEW, NEWER)
    shops.create()
    guest = shops.guest()
    guest.calls.pay(timeout=T)
    shops.stop(*OLD)

    shops.edit("fees: list[int]", "fees: list[str]")
    shops.start(*refused)
    shops.until(lambda: any("SchemaDiffers" in shops.log(name) for name in refused))
    shops.terminate(*refused)
    shops.wait_for_exit(*refused)

    assert shops.head()["is_complete"]
    for name in refused:
        (shops.folder / f"{name}.log").unlink()  # it may have the traceback of the refusal
    shops.edit()
    shops.start(*rollback)
    shops.seated(*rollback)
    assert guest.calls.pay(timeout=T) == [10, 10]
