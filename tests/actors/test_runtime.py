import math
import queue
import time

import gevent
import pykka
import pytest

from quorate.actors.runtime import gevent_actor
from quorate.actors.runtime.gevent_actor import (
    MAX_TURN_MESSAGES,
    MAX_TURN_S,
    GeventActor,
    GeventFuture,
    GeventInbox,
    describe,
)
from tests.support.work import Work

pytestmark = pytest.mark.real_time  # some of its actors block the thread


class Recorder(GeventActor):
    """Writes down what happens to it; a message that is an exception is raised, a callable is called."""

    def __init__(self):
        super().__init__()
        self.happened = []

    def on_receive(self, message):
        self.happened.append(message)
        if isinstance(message, BaseException):
            raise message
        return message() if callable(message) else message

    def on_drained(self):
        self.happened.append("drained")

    def on_stop(self):
        self.happened.append("stopped")

    def on_failure(self, exception_type, exception_value, traceback):
        self.happened.append(f"failed: {exception_value}")

    def on_undelivered(self, message):
        self.happened.append(f"undelivered: {message}")


@pytest.fixture(autouse=True)
def no_time_budget(monkeypatch):
    """Keep a busy machine from splitting a batch."""
    monkeypatch.setattr(gevent_actor, "MAX_TURN_S", math.inf)


@pytest.fixture
def actor():
    recorder = Recorder.spawn()
    yield recorder
    recorder.crash()


def end(actor):
    actor.join(10)
    assert not actor.actor_ref.is_alive()


# Futures


def test_future_returns_its_value_repeatedly():
    future = GeventFuture()
    future.set(7)

    assert (future.get(), future.get(timeout=0)) == (7, 7)


def test_future_wakes_all_waiters():
    future = GeventFuture()
    waiting = [gevent.spawn(future.get, timeout=10) for _ in range(3)]
    gevent.sleep(0)

    future.set("now")

    assert [greenlet.get() for greenlet in waiting] == ["now"] * 3


@pytest.mark.parametrize("timeout", [0, 0.01])
def test_unresolved_future_times_out(timeout):
    with pytest.raises(pykka.Timeout, match=f"{timeout} seconds"):
        GeventFuture().get(timeout=timeout)


def test_outer_timeout_is_not_mistaken_for_a_future_timeout():
    with pytest.raises(gevent.Timeout), gevent.Timeout(0.01):
        GeventFuture().get(timeout=10)


def test_a_future_raises_the_exception_it_was_given():
    future = GeventFuture()
    try:
        raise KeyError("lost")
    except KeyError:
        future.set_exception()

    with pytest.raises(KeyError, match="lost"):
        future.get()


def test_future_accepts_an_exception_type_without_an_instance():
    future = GeventFuture()
    future.set_exception((KeyError, None, None))

    with pytest.raises(KeyError):
        future.get()


def test_future_can_be_set_only_once():
    future = GeventFuture()
    future.set(1)

    with pytest.raises(queue.Full):
        future.set(2)
    with pytest.raises(queue.Full):
        future.set_exception((KeyError, KeyError(), None))
    with pytest.raises(queue.Full):
        future.set_get_hook(lambda timeout: 3)
    assert future.get() == 1


def test_future_hook_is_evaluated_once():
    future = GeventFuture()
    timeouts = []
    future.set_get_hook(lambda timeout: timeouts.append(timeout) or "made")

    assert (future.get(timeout=3), future.get()) == ("made", "made")
    assert timeouts == [3]
    with pytest.raises(queue.Full):
        future.set(1)


def test_futures_can_be_combined_as_pykka_documents():
    first, second = GeventFuture(), GeventFuture()
    first.set(1)
    second.set(2)

    assert pykka.get_all([first, second]) == [1, 2]
    assert first.join(second).map(sum).get() == 3


# The inbox


def test_inbox_preserves_message_order():
    inbox = GeventInbox()
    for number in range(3):
        inbox.put(number)

    assert len(inbox) == 3
    assert [inbox.get() for _ in range(3)] == [0, 1, 2]
    assert inbox.empty()


def test_inbox_blocks_until_a_message_arrives():
    inbox = GeventInbox()
    got = gevent.spawn(inbox.get)
    gevent.sleep(0)
    assert not got.ready()

    inbox.put("late")

    assert got.get(timeout=10) == "late"


# Turns


def test_all_queued_messages_form_one_batch(actor):
    for number in range(3):
        actor.actor_ref.tell(number)

    assert actor.actor_ref.ask("last", timeout=10) == "last"
    assert actor.happened == [0, 1, 2, "last", "drained"]


def test_idle_actor_runs_no_batch(actor):
    gevent.sleep(0.02)

    assert actor.happened == []


def test_batch_is_bounded_and_then_yields(actor):
    seen = []
    actor.actor_ref.tell(lambda: gevent.spawn(lambda: seen.extend(actor.happened)))
    for number in range(MAX_TURN_MESSAGES):
        actor.actor_ref.tell(number)

    actor.actor_ref.ask("last", timeout=10)

    assert actor.happened.index("drained") == MAX_TURN_MESSAGES
    assert seen == actor.happened[: MAX_TURN_MESSAGES + 1]


def test_busy_actors_do_not_starve_others():
    def again(actor):
        actor.actor_ref.tell(lambda: again(actor))

    actors = [Recorder.spawn() for _ in range(2)]
    for flooded in actors:
        again(flooded)

    gevent.sleep(0.02)  # a timer fires between the turns

    turns = [len(flooded.happened) for flooded in actors]
    assert min(turns) > 2
    assert max(turns) - min(turns) <= 2
    for flooded in actors:
        flooded.crash()


# Asking


def test_error_in_an_ask_handler_reaches_the_caller_and_the_actor_continues(actor):
    with pytest.raises(KeyError, match="asked"):
        actor.actor_ref.ask(KeyError("asked"), timeout=10)

    assert actor.actor_ref.ask("still here", timeout=10) == "still here"


def test_actor_proxies_work(actor):
    proxy = actor.actor_ref.proxy()

    assert proxy.happened.get(timeout=10) is actor.happened
    proxy.happened = ["set"]
    assert proxy.happened.get(timeout=10)[0] == "set"


# The end


def test_stop_handles_only_previously_queued_messages(actor):
    actor.actor_ref.tell("before")
    stopping = actor.actor_ref.stop(block=False)
    after = actor.actor_ref.ask("after", block=False)
    actor.actor_ref.tell("told after")

    assert stopping.get(timeout=10) is True
    with pytest.raises(pykka.ActorDeadError):
        after.get(timeout=10)
    end(actor)
    assert actor.happened == ["before", "drained", "stopped", "undelivered: told after"]
    assert actor.actor_ref.stop(timeout=10) is False


def test_exception_while_handling_a_tell_is_fatal(actor, logged):
    actor.actor_ref.tell(KeyError("told"))
    question = actor.actor_ref.ask("after", block=False)
    stopping = actor.actor_ref.stop(block=False)

    with pytest.raises(pykka.ActorDeadError):
        question.get(timeout=10)
    assert stopping.get(timeout=10) is True
    end(actor)
    assert actor.happened[1:] == ["failed: 'told'"]
    with pytest.raises(pykka.ActorDeadError):
        actor.actor_ref.tell("too late")
    assert logged == []


@pytest.mark.parametrize("hook", ["on_drained", "on_start", "on_stop"])
def test_exception_in_a_hook_is_fatal(hook, monkeypatch):
    def broken(self):
        raise KeyError(hook)

    monkeypatch.setattr(Recorder, hook, broken)
    actor = Recorder.spawn()
    actor.actor_ref.tell("something")
    stopping = actor.actor_ref.stop(block=False)

    stopping.get(timeout=10)
    end(actor)
    assert [event for event in actor.happened if event.startswith("failed")] == [f"failed: '{hook}'"]


def test_unhandled_failure_is_logged_in_one_line(logged):
    class Plain(GeventActor):
        def on_receive(self, message):
            raise message

    actor = Plain.spawn()
    actor.actor_ref.tell(ValueError("broken"))

    end(actor)
    assert len(logged) == 1
    assert logged[0].startswith("ERROR Plain (urn:uuid:")
    assert "ValueError: broken" in logged[0]
    assert "test_runtime.py" in logged[0]
    assert logged[0].count("\n") == 1


def test_exception_in_the_failure_hook_is_logged(monkeypatch, logged):
    def broken(self, *exc_info):
        raise KeyError("hook")

    monkeypatch.setattr(Recorder, "on_failure", broken)
    actor = Recorder.spawn()
    actor.actor_ref.tell(ValueError("first"))

    end(actor)
    assert len(logged) == 1
    assert "KeyError: 'hook'" in logged[0]


def test_interrupt_stops_the_actor_as_a_failure(actor):
    actor.actor_ref.tell(gevent.GreenletExit("interrupt"))

    end(actor)
    assert actor.happened[-1] == "failed: interrupt"


def test_crashed_actor_handles_no_more_messages(actor):
    actor.actor_ref.tell("never handled")
    question = actor.actor_ref.ask("nor this", block=False)

    actor.crash()

    with pytest.raises(pykka.ActorDeadError):
        question.get(timeout=0)
    actor.join(10)
    actor.crash()
    assert actor.happened == ["undelivered: never handled"]


def test_an_actor_can_crash_itself(actor):
    actor.actor_ref.tell(actor.crash)
    actor.actor_ref.tell("never handled")

    end(actor)
    assert actor.happened == [actor.crash, "undelivered: never handled"]


def test_actor_that_crashes_itself_in_its_last_message_does_not_finish_the_batch(actor):
    actor.actor_ref.tell(actor.crash)

    end(actor)
    assert actor.happened == [actor.crash]


def test_error_description_includes_the_source_location():
    try:
        raise ValueError("broken")
    except ValueError as error:
        text = describe(error)

    assert text.startswith("ValueError: broken (")
    assert text.endswith("in test_error_description_includes_the_source_location)")
    assert describe(ValueError("not raised")) == "ValueError: not raised"


def test_waiting_actor_does_no_work(actor):
    gevent.sleep(0.05)

    with Work() as work:
        gevent.sleep(0.5)

    assert work.python_calls < 20, "an idle actor neither spins nor polls"


def test_batch_respects_its_time_budget_under_any_backlog(actor, monkeypatch):
    monkeypatch.setattr(gevent_actor, "MAX_TURN_S", MAX_TURN_S)
    for _ in range(20):
        actor.actor_ref.tell(lambda: time.sleep(0.01))
    ran = []
    gevent.spawn(lambda: ran.append(actor.happened.count("drained")))

    actor.actor_ref.stop(block=False)
    end(actor)

    assert actor.happened.count("drained") > 3
    assert ran[0] < 3, "others had to wait for all of them"


def test_batch_over_its_time_budget_still_handles_one_message(actor, monkeypatch):
    monkeypatch.setattr(gevent_actor, "MAX_TURN_S", -1.0)
    for number in range(3):
        actor.actor_ref.tell(number)

    actor.actor_ref.stop()

    assert actor.happened == [0, "drained", 1, "drained", 2, "drained", "drained", "stopped"]


def test_tell_is_handled_with_or_without_an_envelope(actor):
    actor.actor_ref.proxy().on_receive.defer("for pykka")
    actor.actor_ref.tell("bare")

    assert actor.actor_ref.ask("asked") == "asked"
    assert actor.happened == ["for pykka", "bare", "asked", "drained"]
    actor.actor_ref.stop()
    with pytest.raises(pykka.ActorDeadError):
        actor.actor_ref.tell("too late")
