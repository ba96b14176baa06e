"""Jobs between two releases of their value's class, in simulated processes (contract Q3)."""

from dataclasses import dataclass, field, make_dataclass
from types import new_class
from typing import Annotated, Any, NamedTuple, NotRequired, TypedDict

import pydantic
import pytest

from quorate import AsyncQueue, Since, Was
from quorate.queues import queue as queue_module
from quorate.typed.encoding import VALUE_2
from quorate.typed.packing import unpack
from tests.workers.queues import seed_queues
from tests.workers.scripts import result, scripted, until_ready

pytestmark = pytest.mark.contract("Q3")


class Deploy:
    """One queue, whose users each have their own class for its values."""

    def __init__(self, service):
        self.service = service

    def start(self, value_type):
        process = self.service.sites["n1"].start()
        until_ready(self.service)
        return process, AsyncQueue(process.calls, "refunds", value_type, attempts=4, backoff=0.2)

    def put(self, value_type, value):
        process, queue = self.start(value_type)
        result(process, queue.put(value))

    def work(self, value_type, seconds=0.5):
        """Run a worker for a while, and return the values that it has got."""
        values = []

        async def handle(job):
            values.append(job.value)

        process, queue = self.start(value_type)
        queue.worker()(handle)
        self.service.run(seconds)
        process.close()
        self.service.run(0.1)
        return values


@pytest.fixture
def deploy():
    with scripted(1) as service:
        service.buffer_bytes = 1 << 17
        service.pipe_us = 100
        seed_queues(service)
        deploy = Deploy(service)
        deploy.start(int)  # owns the member throughout
        yield deploy


# Each of these returns a class whose fields are optional integers.


def data_class(*names, annotation=int):
    return make_dataclass("Refund", [(name, annotation, 0) for name in names], frozen=True)


def versioned_class(*names):
    return data_class(*names, annotation=Annotated[int, Since(2)])


def named_tuple(*names):
    namespace = {"__annotations__": dict.fromkeys(names, int), "__module__": __name__, **dict.fromkeys(names, 0)}
    return new_class("Refund", (NamedTuple,), exec_body=lambda body: body.update(namespace))


def model(*names):
    return pydantic.create_model("Refund", **dict.fromkeys(names, (int, 0)))


def typed_dict(*names):
    return TypedDict("Refund", dict.fromkeys(names, NotRequired[int]))


CLASSES = [data_class, versioned_class, named_tuple, model, typed_dict]


def in_record(cls, value):
    outer = make_dataclass("Order", [("refund", cls)])
    return outer, outer(value)


NESTINGS = {
    "record": in_record,
    "list": lambda cls, value: (list[cls], [value] * 100),
    "tuple": lambda cls, value: (tuple[int, cls], (1, value)),
    "set": lambda cls, value: (frozenset[cls], frozenset([value])),
    "key": lambda cls, value: (dict[cls, int], {value: 1}),
    "union": lambda cls, value: (cls | int | None, value),
    "deep": lambda cls, value: in_record(dict[str, list[cls | None]], {"a": [None, value]}),
}


def check_left_to_others(deploy, value_type, value, other_type):
    deploy.put(value_type, value)

    assert deploy.work(other_type) == []
    assert deploy.work(value_type, 1) == [value]


@pytest.mark.parametrize("make", CLASSES)
def test_job_with_a_renamed_field_is_left_to_its_own_release(deploy, make):
    own = make("to", "cents")
    check_left_to_others(deploy, own, own(to=1, cents=500), make("to", "amount"))


@pytest.mark.parametrize("nesting", NESTINGS)
def test_rename_is_noticed_at_any_depth(deploy, nesting):
    own = data_class("cents")
    other_type, _ = NESTINGS[nesting](data_class("amount"), None)
    check_left_to_others(deploy, *NESTINGS[nesting](own, own(500)), other_type)


def test_rename_is_noticed_in_a_recursive_class(deploy):
    @dataclass
    class Before:
        parts: list[Before]
        cents: int = 0

    @dataclass
    class After:
        parts: list[After]
        amount: int = 0

    check_left_to_others(deploy, Before, Before([Before([], 500)]), After)


def test_field_that_moves_to_another_class_counts_as_renamed(deploy):
    plain = data_class("to")
    flat = make_dataclass("Order", [("refund", plain), ("cents", int, 0)])
    richer = data_class("to", "cents")
    nested = make_dataclass("Order", [("refund", richer)])

    check_left_to_others(deploy, flat, flat(plain(1), 500), nested)
    check_left_to_others(deploy, nested, nested(richer(1, 500)), flat)


@pytest.mark.parametrize("make", CLASSES)
def test_field_with_a_default_may_be_added_or_removed(deploy, make):
    """The field `tip` is never given, and must not look like one that the producer lacks."""
    fewer = make("to", "tip")
    more = make("to", "tip", "cents")

    deploy.put(fewer, fewer(to=1))
    assert deploy.work(more) == [more(to=1)]
    deploy.put(more, more(to=1, cents=500))
    assert deploy.work(fewer) == [fewer(to=1)]


def test_typed_dict_gains_no_key_for_an_untyped_worker(deploy):
    deploy.put(list[typed_dict("to", "tip")], [{"to": 1}])

    assert deploy.work(Any) == [[{"to": 1}]]


def test_model_may_become_a_dataclass_with_a_new_field(deploy):
    before = model("to", "tip")
    after = data_class("to", "tip", "cents")

    deploy.put(before, before(to=1))

    assert deploy.work(after) == [after(to=1)]


def test_field_that_is_renamed_with_was_keeps_its_value(deploy):
    before = data_class("cents")
    after = data_class("amount", annotation=Annotated[int, Was("cents")])

    deploy.put(before, before(500))
    assert deploy.work(after) == [after(500)]
    deploy.put(after, after(700))
    assert deploy.work(before) == [before(700)]


@pytest.mark.parametrize("default", [0, field()], ids=["optional", "required"])
@pytest.mark.parametrize(
    "remedied", [data_class("amount", annotation=Annotated[int, Was("cents")]), data_class("cents", "amount")]
)
def test_dead_letter_names_the_field_and_keeps_its_value(deploy, default, remedied):
    before = data_class("cents")
    after = make_dataclass("Refund", [("amount", int, default)])
    deploy.put(before, before(500))

    assert deploy.work(after, 3) == []

    process, queue = deploy.start(after)
    (letter,) = result(process, queue.dead_letters())
    assert letter.value is None
    assert all(words in letter.error for words in ("'cents'", "Refund.amount", "Was"))

    assert result(process, queue.requeue()) == 1
    assert deploy.work(remedied) == [remedied(500)]


@pytest.mark.parametrize("make", CLASSES)
def test_jobs_pass_to_and_from_release_0_4(deploy, monkeypatch, make):
    """That release writes and reads values as `VALUE_2`."""
    own = make("to", "tip")
    more = make("to", "tip", "cents")
    with monkeypatch.context() as patch:
        patch.setattr(queue_module, "PAYLOAD", VALUE_2)
        deploy.put(own, own(to=1))
    assert deploy.work(more) == [more(to=1)]

    deploy.put(own, own(to=1))
    monkeypatch.setattr("quorate.queues.worker.read_payload", lambda kind, data: kind.read(unpack(data), VALUE_2))
    assert deploy.work(own) == [own(to=1)]
