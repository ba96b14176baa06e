"""What the end of a pipeline's block raises."""

import gc
import pickle
import weakref
from concurrent.futures import ThreadPoolExecutor
from functools import partial

import gevent
import pytest

from quorate import (
    Client,
    Machine,
    NoEffect,
    OutcomeUnknown,
    OutOfBounds,
    PipelineFailed,
    Refused,
    StoreFull,
    Unavailable,
    command,
)
from quorate.actors.runtime import background
from quorate.actors.runtime.loop import TimedOut
from quorate.actors.runtime.native_threads import NativeEvent
from tests.member.members import T, create, running
from tests.support.daemons import free_ports

pytestmark = pytest.mark.contract("C13")

LONG_KEY = "k" * 2000


class Seats(Machine):
    @command
    def book(self, is_free: bool) -> None:
        if not is_free:
            raise Refused("the seat is taken")


@pytest.fixture(scope="module")
def served(tmp_path_factory):
    """A member whose store is nearly full, and its client address."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    with running(create(tmp_path_factory.mktemp("pipeline"), 1, Seats, client_listen=address)) as (member,):
        member.cluster.set_quota(2**20, timeout=T)
        member.put("ballast", bytes(900_000), timeout=T)
        yield member, address


@pytest.fixture(params=["member", "client", "client of another thread"])
def caller(request, served):
    member, address = served
    connect = partial(Client, address, machine=Seats)
    if request.param == "member":
        yield member
    elif request.param == "client":
        with connect() as client:
            yield client
    else:
        with ThreadPoolExecutor(1) as thread, thread.submit(connect).result() as client:
            yield client


def overfill(pipeline, **options):
    """Start a write that only the cluster can refuse."""
    return pipeline.put("large", bytes(200_000), timeout=T, **options)


def throw(error):
    raise error


def test_each_kind_of_failed_write_is_raised(caller):
    writes = [
        (StoreFull, overfill),
        (StoreFull, partial(overfill, ttl=60)),
        (OutOfBounds, lambda pipeline: pipeline.delete(LONG_KEY)),
        (Refused, lambda pipeline: pipeline.call(Seats.on(caller).book, False, timeout=T)),
    ]
    for kind, write in writes:
        with pytest.raises(kind) as raised, caller.pipeline() as pipeline:
            write(pipeline)
            write(pipeline)
        assert raised.value.__notes__ == [f"writes of the pipeline have failed: 2 with {kind.__name__}"]


def test_partial_effect_is_never_reported_as_no_effect(caller):
    with pytest.raises(PipelineFailed, match="1 with StoreFull") as raised, caller.pipeline() as pipeline:
        stored, refused = pipeline.put("small", "v", timeout=T), overfill(pipeline)

    assert not isinstance(raised.value, NoEffect)
    assert type(raised.value.__cause__) is StoreFull
    assert str(pickle.loads(pickle.dumps(raised.value))) == str(raised.value)
    assert stored.get() is None
    with pytest.raises(StoreFull):
        refused.get()


def test_unknown_outcome_rules_out_no_effect_even_if_it_was_seen(served):
    with pytest.raises(PipelineFailed, match="failed: 1 with OutOfBounds "), served[0].pipeline() as pipeline:
        pipeline.put(LONG_KEY, "v")
        with pytest.raises(OutcomeUnknown):
            pipeline.call(throw, OutcomeUnknown("the leader has changed")).get()


def test_seen_failures_and_failed_reads_are_not_raised(caller):
    errors = []
    with caller.pipeline() as pipeline:
        refused = overfill(pipeline)
        for _ in range(2):
            with pytest.raises(StoreFull):
                refused.get()
        overfill(pipeline).when_done(errors.append)
        pipeline.put(LONG_KEY, "v").when_done(errors.append)  # which has failed already
        pipeline.get(LONG_KEY)
        unmet = pipeline.cas("absent", "old", "new", T)

    assert sorted(type(error).__name__ for error in errors) == ["OutOfBounds", "StoreFull"]
    assert unmet.get() is False


def test_seeing_one_failure_twice_does_not_hide_another(served):
    with pytest.raises(OutOfBounds), served[0].pipeline() as pipeline:
        seen, _ = pipeline.put(LONG_KEY, "v"), pipeline.put(LONG_KEY, "v")
        seen.when_done(lambda error: None)
        seen.when_done(lambda error: None)


def test_waiting_is_not_seeing(served):
    released = NativeEvent()

    def fail_later():
        while not released.wait(0):
            gevent.sleep(0.001)
        raise Refused("too late")

    with pytest.raises(Refused), served[0].pipeline() as pipeline:
        future = pipeline.call(fail_later)
        with pytest.raises(TimedOut):
            future.get(timeout=0)
        released.set()
        pipeline.wait()
        assert future.is_done


def test_exception_from_the_block_stays_and_names_the_failures(served):
    with pytest.raises(KeyError) as raised, served[0].pipeline() as pipeline:
        pipeline.put("small", "v", timeout=T)
        overfill(pipeline)
        raise KeyError("mine")

    assert raised.value.__notes__ == ["writes of the pipeline have failed: 1 with StoreFull"]


def test_no_effect_from_the_block_stays_only_if_it_holds_for_every_write(served):
    with pytest.raises(StoreFull), served[0].pipeline() as pipeline:
        overfill(pipeline).get()

    with pytest.raises(PipelineFailed) as raised, served[0].pipeline() as pipeline:
        pipeline.put("small", "v", timeout=T)
        overfill(pipeline).get()
    assert type(raised.value.__cause__) is StoreFull


def test_write_that_is_given_up_is_raised(served):
    entered, released = NativeEvent(), NativeEvent()
    background.spawn(lambda: (entered.set(), released.wait(T)))
    assert entered.wait(T)
    try:
        with pytest.raises(Unavailable, match="is blocked"), served[0].pipeline() as pipeline:
            pipeline.put("small", "v", timeout=0)
    finally:
        released.set()


def test_failure_is_raised_once_and_does_not_offset_a_later_one(served):
    pipeline = served[0].pipeline()
    with pytest.raises(OutOfBounds), pipeline:
        first = pipeline.put(LONG_KEY, "v")
    with pipeline:
        pass
    with pytest.raises(OutOfBounds), pipeline:
        pipeline.put(LONG_KEY, "v")
        first.when_done(lambda error: None)


def test_pipeline_keeps_one_error_of_each_class(served):
    with pytest.raises(OutOfBounds), served[0].pipeline() as pipeline:
        errors = [weakref.ref(pipeline.put(LONG_KEY, "v")._error) for _ in range(1000)]
        gc.collect()
        assert sum(error() is not None for error in errors) == 1
