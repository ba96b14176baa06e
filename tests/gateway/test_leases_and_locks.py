"""Leases and locks over HTTP."""

import asyncio
import json
import socket
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from threading import Event

import pytest

from quorate import Lock, TooManyReads, Unavailable
from quorate.client.store.watches import AsyncWatch
from quorate.gateway import locks
from quorate.recipes import timeouts
from tests.gateway.served import T, connect, problem, served
from tests.support.waiting import until

LONG_S = 36000  # an expiry would change the revision of the shared cluster during another test
NO_LEASE = (404, "lease-not-found", "none")
HELD = (423, "lock-held", "none")
NOT_HELD = (404, "lock-not-held", "none")


@pytest.fixture
def pool():
    with ThreadPoolExecutor() as pool:
        yield pool


def grant(http, ttl=LONG_S):
    return http.post("/v1/leases", json={"ttl": ttl}).json()["id"]


def acquire(http, name, lease, **fields):
    return http.post(f"/v1/locks/{name}", json={"lease": lease, **fields})


def release(http, name, lease, **parameters):
    return http.delete(f"/v1/locks/{name}", params={"lease": lease, **parameters})


def queue(http, name):
    """Return the leases in a lock's queue, the holder first."""
    items = http.get("/v1/kv", params={"prefix": f"{name}/"}).json()["items"]
    return [item["lease"] for item in sorted(items, key=lambda item: item["revision"])]


def start_waiting(pool, http, name, lease):
    waiting = pool.submit(acquire, http, name, lease, wait=T)
    until(lambda: lease in queue(http, name), "the lease is queued")
    return waiting


@contextmanager
def waiting_connection(http, name, lease):
    """Wait for a lock, and disconnect at the end of the block."""
    body = json.dumps({"lease": lease, "wait": locks.MAX_WAIT_S})
    head = f"Host: {http.base_url.netloc.decode()}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}"
    with socket.create_connection((http.base_url.host, http.base_url.port)) as connection:
        connection.sendall(f"POST /v1/locks/{name} HTTP/1.1\r\n{head}\r\n\r\n{body}".encode())
        until(lambda: lease in queue(http, name), "the lease is queued")
        yield


def test_lease_from_grant_to_revocation(http, name):
    granted = http.post("/v1/leases", json={"ttl": LONG_S})
    id, url = granted.json()["id"], granted.headers["location"]
    http.put(f"/v1/kv/{name}?lease={id}", content="v")

    details = http.get(url).json()
    assert (granted.status_code, granted.json()["ttl"]) == (201, LONG_S)
    assert 0 < details.pop("remaining") <= LONG_S
    assert details == {"id": id, "ttl": LONG_S, "keys": [{"key": name}], "more_keys": False}

    assert http.delete(url).status_code == 204
    assert http.get(f"/v1/kv/{name}").status_code == 404
    late = [http.get(url), http.delete(url), http.post(f"{url}/keep-alive"), http.put(f"/v1/kv/{name}?lease={id}")]
    assert {problem(response) for response in (*late, acquire(http, name, id))} == {NO_LEASE}


def test_keep_alive_renews_a_lease(http):
    renewed = grant(http)
    time.sleep(0.01)
    younger = grant(http)
    time.sleep(0.01)

    assert http.post(f"/v1/leases/{renewed}/keep-alive").status_code == 204

    leases = http.get("/v1/leases", params={"cursor": renewed}).json()["leases"]
    remaining = {lease["id"]: lease["remaining"] for lease in leases}
    assert remaining[renewed] > remaining[younger]


def test_lease_with_many_keys_ends_a_page(http, client, name):
    large, small = grant(http), grant(http)
    for start in range(0, 300, 100):
        with client.batch(T) as batch:
            for number in range(start, start + 100):
                batch.put(f"{name}/{number}".ljust(1000), "v", lease=large)

    first = http.get("/v1/leases", params={"cursor": large}).json()
    second = http.get("/v1/leases", params={"cursor": first["next_cursor"]}).json()

    assert [[lease["id"] for lease in page["leases"]] for page in (first, second)] == [[large], [small]]
    assert second["next_cursor"] is None
    assert http.get(f"/v1/leases/{large}").json()["more_keys"]
    assert len(client.lease_info(large, T).keys) == 300


@pytest.mark.contract("G4")
def test_lock_excludes_python_holders_in_both_directions(http, client, name, pool, monkeypatch):
    monkeypatch.setattr(timeouts, "TRY_S", T)
    lease, lock = grant(http), Lock(client, name, ttl=LONG_S, owner="python")
    first = acquire(http, name, lease, owner="curl").json()
    assert http.get(f"/v1/locks/{name}").json() == first
    assert first["owner"] == "curl"
    assert not lock.acquire(0)

    def release_when_python_waits():
        until(lambda: len(queue(http, name)) == 2, "the Python client is queued")
        return release(http, name, lease)

    releasing = pool.submit(release_when_python_waits)
    assert lock.acquire(T)
    token = lock.token
    assert releasing.result(T).status_code == 204
    assert http.get(f"/v1/locks/{name}").json()["owner"] == "python"
    assert problem(acquire(http, name, lease)) == HELD

    waiting = start_waiting(pool, http, name, lease)
    lock.release(T)
    assert first["token"] < token < waiting.result(T).json()["token"]


@pytest.mark.contract("G4")
def test_waiters_are_served_in_order_of_arrival(http, name, pool):
    last, middle, first = grant(http), grant(http), grant(http)
    acquire(http, name, first)
    second, third = (start_waiting(pool, http, name, lease) for lease in (middle, last))

    http.delete(f"/v1/leases/{first}")
    assert second.result(T).status_code == 200
    assert not third.done()
    release(http, name, middle)

    assert third.result(T).json()["token"] > second.result().json()["token"]


def test_holder_is_the_first_to_arrive_whatever_its_lease(http, name):
    waiter, holder = sorted([grant(http), grant(http)], key=lambda lease: locks.place_of(b"", lease))
    acquire(http, name, holder)

    with waiting_connection(http, name, waiter):
        assert http.get(f"/v1/locks/{name}").json()["lease"] == holder
    until(lambda: queue(http, name) == [holder], "the waiter has left")


def test_repeated_request_at_another_gateway_returns_the_same_token(http, endpoints, name):
    lease = grant(http)
    holder = acquire(http, name, lease).json()

    with served(endpoints) as url, connect(url) as other:
        assert acquire(other, name, lease).json() == holder
        assert release(other, name, lease).status_code == 204

    assert problem(http.get(f"/v1/locks/{name}")) == problem(release(http, name, lease)) == NOT_HELD


def test_lock_passes_on_when_the_holder_stops_renewing(http, name):
    while acquire(http, name, grant(http, ttl=0.5)).status_code != 200:
        pass  # the machine stalled, and the lease expired first

    assert acquire(http, name, grant(http), wait=T).status_code == 200


@pytest.mark.parametrize("wait", [0, 0.2])
def test_caller_leaves_the_queue_when_its_wait_runs_out(http, name, wait):
    holder = grant(http)
    acquire(http, name, holder)

    assert problem(acquire(http, name, grant(http), wait=wait)) == HELD
    assert queue(http, name) == [holder]


@pytest.mark.contract("G4")
def test_caller_leaves_the_queue_when_it_disconnects(http, name):
    holder = grant(http)
    acquire(http, name, holder)

    with waiting_connection(http, name, grant(http)):
        pass

    until(lambda: queue(http, name) == [holder], "the waiter has left the queue")


@pytest.mark.contract("G4")
def test_late_cleanup_does_not_take_the_lock_from_a_repeated_request(http, name, pool, monkeypatch):
    holder, waiter = grant(http), grant(http)
    acquire(http, name, holder)
    is_leaving, may_leave = Event(), Event()
    leave_behind = locks._Waiter._leave_behind

    async def leave_late(self, predecessor):
        is_leaving.set()
        await asyncio.to_thread(may_leave.wait, T)
        return await leave_behind(self, predecessor)

    monkeypatch.setattr(locks._Waiter, "_leave_behind", leave_late)
    abandoned = pool.submit(acquire, http, name, waiter)
    assert is_leaving.wait(T)
    release(http, name, holder)
    repeated = acquire(http, name, waiter)
    may_leave.set()

    assert abandoned.result(T).json() == repeated.json() == http.get(f"/v1/locks/{name}").json()


def test_waiter_is_told_when_its_lease_ends(http, name, pool, monkeypatch):
    monkeypatch.setattr(locks, "CHECK_S", 0.01)
    acquire(http, name, grant(http))
    lease = grant(http)
    waiting = start_waiting(pool, http, name, lease)

    http.delete(f"/v1/leases/{lease}")

    assert problem(waiting.result(T / 2)) == (409, "left-queue", "none")


def test_waiter_polls_when_members_refuse_its_watch(http, name, pool, monkeypatch):
    refused = Event()

    async def refuse(watch, timeout):
        refused.set()
        raise TooManyReads(128, 128)

    monkeypatch.setattr(AsyncWatch, "next", refuse)
    monkeypatch.setattr(locks, "FALLBACK_POLL_S", 0.01)
    holder = grant(http)
    acquire(http, name, holder)
    waiting = start_waiting(pool, http, name, grant(http))
    assert refused.wait(T)

    release(http, name, holder)

    assert waiting.result(T / 2).status_code == 200


@pytest.mark.contract("G3")
def test_failure_after_joining_the_queue_is_an_unknown_outcome(http, name, monkeypatch):
    async def fail(*arguments):
        raise Unavailable("no member served the read", 5.0, {})

    monkeypatch.setattr(locks.StoredQueue, "read", fail)
    lease = grant(http)

    assert problem(acquire(http, name, lease)) == (504, "outcome-unknown", "unknown")
    assert queue(http, name) == [lease]


def test_release_with_an_old_token_keeps_the_lock(http, name):
    lease = grant(http)
    old = acquire(http, name, lease).json()["token"]
    assert release(http, name, lease, token=old).status_code == 204
    acquire(http, name, lease)

    assert problem(release(http, name, lease, token=old)) == NOT_HELD
    assert queue(http, name) == [lease]


def test_other_keys_under_the_name_are_not_holders(http, client, name):
    lease, blocked = grant(http), grant(http)
    client.put(f"{name}/{blocked:016x}", "a user's key", timeout=T)
    acquire(http, f"{name}/inner", grant(http))

    assert problem(acquire(http, name, blocked)) == (409, "refused", "none")
    assert acquire(http, name, lease).status_code == 200
    assert client.get(f"{name}/{blocked:016x}", T) == b"a user's key"


@pytest.mark.parametrize("lock", ["", "n" * 1001, "é" * 501], ids=["empty", "long", "long in bytes"])
def test_invalid_lock_name_is_rejected(http, lock):
    assert problem(acquire(http, lock, grant(http))) == (422, "invalid-request", "none")


def test_owner_with_an_unpaired_surrogate_is_rejected(http, name):
    body = json.dumps({"lease": grant(http), "owner": "\ud800"})

    assert http.post(f"/v1/locks/{name}", content=body, headers={"Content-Type": "application/json"}).status_code == 422
