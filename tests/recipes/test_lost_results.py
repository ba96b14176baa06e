"""A step that is committed without a result must not pass for the success of a whole recipe."""

import pytest

from quorate import Barrier, Counter, Lock, NotAppliedHere, OutcomeUnknown, Queue
from tests.support.waiting import T


@pytest.fixture
def lag(cluster, monkeypatch):
    """Return a function that makes a later command end as it does at a member whose replica lags."""
    errors = []
    cluster.txn().commit(T)
    monkeypatch.setattr(cluster._links, "is_behind", lambda: bool(errors))
    monkeypatch.setattr(cluster._links, "when_applied", lambda deadline, done: done(errors.pop(0)))
    return lambda step=0: errors.extend([None] * step + [NotAppliedHere("n1", "in time")])


@pytest.mark.contract("Q1")
def test_put_into_a_full_queue_does_not_claim_to_have_added_the_job(cluster, lag):
    queue = Queue(cluster, "q", int, limit=1)
    queue.put(1, timeout=T)
    lag()

    with pytest.raises(OutcomeUnknown):
        queue.put(2, timeout=T)
    assert queue.length(T) == 1


def test_worker_does_not_claim_to_have_finished_its_job(cluster, lag):
    queue = Queue(cluster, "q", int, ttl=3600)
    queue.put(1, timeout=T)

    with pytest.raises(OutcomeUnknown), queue.take():
        lag()


@pytest.mark.parametrize(("amount", "step", "stored"), [(1, 0, 1), (2**64, 0, 0), (2**64, 1, 2**64)])
def test_counter_does_not_claim_to_have_added(cluster, lag, amount, step, stored):
    lag(step)

    with pytest.raises(OutcomeUnknown):
        Counter(cluster, "n").add(amount, timeout=T)
    assert Counter(cluster, "n").value(T) == stored


@pytest.mark.parametrize("step", [0, 1])
def test_barrier_does_not_claim_to_have_been_entered(cluster, lag, step):
    lag(step)

    with pytest.raises(OutcomeUnknown):
        Barrier(cluster, "b", 1).enter(T)


@pytest.mark.parametrize("step", [0, 1])
def test_lock_without_a_timeout_keeps_waiting(cluster, lag, step):
    lag(step)

    with Lock(cluster, "l") as lock:
        assert lock.held


@pytest.mark.contract("H3")
def test_store_calls_of_several_steps_do_not_claim_to_be_complete(cluster, lag):
    cluster.put("k", "1", timeout=T)
    for call in (lambda: cluster.cas("k", "1", "2", T, keep_lease=True), lambda: cluster.delete_prefix("k", timeout=T)):
        lag()
        with pytest.raises(OutcomeUnknown):
            call()


def test_listing_leases_does_not_fail_like_a_write(cluster, lag):
    lag()

    assert cluster.leases(T) == []
