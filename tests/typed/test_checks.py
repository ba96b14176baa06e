"""Declared checks run once for every caller, before the call is sent."""

import asyncio
import time
from collections import Counter, defaultdict, deque
from contextlib import suppress
from copy import deepcopy
from dataclasses import InitVar, dataclass, field
from datetime import date
from decimal import Decimal
from enum import Enum
from typing import Annotated, Any, Literal, NamedTuple, NewType, NotRequired
from uuid import UUID

import pydantic
import pytest
from annotated_types import Gt, Lt, Predicate
from pydantic import (
    UUID4,
    AfterValidator,
    AliasPath,
    Base64Bytes,
    BaseModel,
    BeforeValidator,
    ConfigDict,
    EmailStr,
    Field,
    Json,
    PastDate,
    PositiveInt,
    RootModel,
    StrictInt,
    StringConstraints,
    field_validator,
    model_validator,
)
from typing_extensions import TypedDict

from quorate import LocalCluster, Machine, Member, Refused, Unavailable, UnknownCommand, WrongArgument, command
from quorate.typed.checks.on_member import CHECK, check_query
from quorate.typed.packing import pack
from quorate.typed.requests import MAX_COMMAND_VALUES, MAX_QUERY_VALUES, head_of
from tests.support.waiting import T
from tests.typed.calls import copy, do
from tests.typed.json_calls import Cat, call, described, echo_machine
from tests.typed.lockstep import Rollout
from tests.typed.tills import Doubled, Payment, Till, double

pytestmark = pytest.mark.contract("T7")


@dataclass(frozen=True, slots=True)
class Plain:
    cents: Doubled


class Pair(NamedTuple):
    cents: Doubled


class Keys(TypedDict):
    cents: Doubled
    other: NotRequired[Doubled]


class ByAnnotation(BaseModel):
    cents: Annotated[int, Field(le=3), AfterValidator(double)]


class ByMethod(BaseModel):
    cents: int = Field(le=3, alias="Cents")

    @field_validator("cents")
    @classmethod
    def doubled(cls, cents):
        return double(cents)


class ByPath(BaseModel):
    cents: Doubled = Field(validation_alias=AliasPath("sums", 0))


class AsAWhole(BaseModel):
    cents: int = Field(le=3)

    @model_validator(mode="after")
    def doubled(self):
        self.cents = double(self.cents)
        return self


class Chain(AsAWhole):
    next: "Chain | None" = None


class ByInit(BaseModel):
    cents: int

    def __init__(self, cents):
        super().__init__(cents=double(cents))


class Revalidated(BaseModel, revalidate_instances="always"):
    cents: Doubled


@pydantic.dataclasses.dataclass(config=ConfigDict(strict=True))
class Strict:
    cents: Doubled


@pydantic.dataclasses.dataclass
class WholeDataclass:
    cents: int

    @model_validator(mode="after")
    def doubled(self):
        self.cents = double(self.cents)
        return self


RECORDS = {
    Payment: lambda: Payment(3),
    Plain: lambda: Plain(3),
    Pair: lambda: Pair(3),
    Keys: lambda: {"cents": 3},
    ByAnnotation: lambda: ByAnnotation(cents=3),
    ByMethod: lambda: ByMethod(Cents=3),
    ByPath: lambda: ByPath(sums=[3]),
    AsAWhole: lambda: AsAWhole(cents=3),
    Chain: lambda: Chain(cents=3),
    ByInit: lambda: ByInit(3),
    Revalidated: lambda: Revalidated(cents=3),
    Strict: lambda: Strict(3),
    WholeDataclass: lambda: WholeDataclass(3),
}


@pytest.mark.parametrize("cls", RECORDS)
def test_a_record_is_validated_once_for_either_caller(cls):
    machine, received = echo_machine(cls)
    value = RECORDS[cls]()
    before = deepcopy(value)

    do(machine, "echo", value)
    assert call(machine, "echo", {"value": {"cents": 3}})["cents"] == 6
    with pytest.raises(WrongArgument, match=r"Echo.echo: value(\.[cC]ents)? is invalid: too small$"):
        call(machine, "echo", {"value": {"cents": -1}})

    assert value == before
    assert len(received) == 2
    assert received[0] == received[1]


@pytest.mark.parametrize("cls", [cls for cls in RECORDS if cls is not Chain])  # pydantic itself validates that twice
def test_a_record_inside_a_model_is_validated_once(cls):
    machine, _ = echo_machine(pydantic.create_model("Outer", inner=(list[cls | None], ...)))

    assert call(machine, "echo", {"value": {"inner": [{"cents": 3}]}})["inner"][0]["cents"] == 6
    with pytest.raises(WrongArgument, match=r"value\.inner\[1\].* is invalid: too small$"):
        call(machine, "echo", {"value": {"inner": [None, {"cents": -1}]}})


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_a_deprecated_field_is_checked_like_any_other():
    class Tips(BaseModel):
        cents: list[PositiveInt] = Field(deprecated=True)

    machine, _ = echo_machine(Tips)
    tips = Tips(cents=[1])

    assert do(machine, "echo", tips) == tips
    tips.cents.append(-1)
    with pytest.raises(WrongArgument, match="cents"):
        do(machine, "echo", tips)


def test_each_level_of_a_recursive_model_is_validated_once():
    result = call(echo_machine(Chain)[0], "echo", {"value": {"cents": 1, "next": {"cents": 2, "next": {"cents": 3}}}})
    assert result == {"cents": 2, "next": {"cents": 4, "next": {"cents": 6, "next": None}}}


@pytest.mark.parametrize(
    ("annotation", "wrap", "as_json", "path"),
    [
        (Doubled, lambda n: n, lambda n: n, ""),
        (NewType("Cents", Doubled) | None, lambda n: n, lambda n: n, ""),
        (str | Doubled, lambda n: n, lambda n: n, ""),
        (list[deque[Doubled]], lambda n: [deque([0, n])], lambda n: [[0, n]], "[0][1]"),
        (frozenset[Doubled], lambda n: frozenset([n]), lambda n: [n], "[…]"),
        (tuple[int, Doubled], lambda n: (1, n), lambda n: [1, n], "[1]"),
        (Counter[Doubled], lambda n: Counter({n: 1}), lambda n: {str(n): 1}, "[…]"),
        (defaultdict[str, Doubled], lambda n: defaultdict(int, a=n), lambda n: {"a": n}, "[…]"),
        (Cat | Plain, Plain, lambda n: {"Plain": {"cents": n}}, ".cents"),
        (Annotated[list[int], AfterValidator(lambda items: [double(*items)])], lambda n: [n], lambda n: [n], ""),
    ],
)
def test_a_validator_runs_once_at_any_depth(annotation, wrap, as_json, path):
    machine, received = echo_machine(annotation)
    value = wrap(3)

    assert do(machine, "echo", value) == do(machine, "echo", value=value) == wrap(6)
    assert call(machine, "echo", {"value": as_json(3)}) == as_json(6)
    for send in (lambda: do(machine, "echo", wrap(-1)), lambda: call(machine, "echo", {"value": as_json(-1)})):
        with pytest.raises(WrongArgument) as raised:
            send()
        assert str(raised.value) == f"Echo.echo: value{path} is invalid: too small"
    assert len(received) == 3


ID = "12345678-1234-{}234-9234-123456789012"


@pytest.mark.parametrize(
    ("annotation", "parse", "given", "expected", "bad"),
    [
        (Annotated[str, Field(pattern="^[a-z]+$")], str, "ann", "ann", "Ann"),
        (Annotated[str | None, Field(pattern="^a")], lambda text: text, None, None, "b"),
        (Annotated[str, Field(pattern="^(?!root)")], str, "ann", "ann", "root"),
        (Annotated[str, StringConstraints(strip_whitespace=True, min_length=1)], str, " a ", "a", " "),
        (EmailStr, str, "ann@example.com", "ann@example.com", "ann"),
        (Annotated[EmailStr | None, BeforeValidator(lambda text: text or None)], str, "", None, "ann"),
        (Annotated[Decimal, Field(decimal_places=0)], Decimal, "1", "1", "1.5"),
        (Annotated[int, Predicate(lambda number: number % 2)], int, 1, 1, 2),
        (Annotated[int, Lt(0)] | Annotated[int, Gt(9)], int, 10, 10, 5),
        (Annotated[Any, Field(max_length=1)], str, "a", "a", "ab"),
        (Annotated[Literal[1, 2] | None, Gt(1)], int, 2, 2, 1),
        (PastDate, date.fromisoformat, "2000-01-01", "2000-01-01", "9000-01-01"),
        (UUID4, UUID, ID.format(4), ID.format(4), ID.format(1)),
    ],
)
def test_constraints_hold_for_either_caller(annotation, parse, given, expected, bad):
    machine, received = echo_machine(annotation)

    do(machine, "echo", parse(given))
    assert call(machine, "echo", {"value": given}) == expected
    with pytest.raises(WrongArgument, match="Echo.echo: value "):
        do(machine, "echo", parse(bad))
    with pytest.raises(WrongArgument, match="Echo.echo: value "):
        call(machine, "echo", {"value": bad})
    assert received == [received[0]] * 2


def test_a_validator_of_a_whole_record_does_not_construct_it_again():
    machine, _ = echo_machine(Annotated[Payment, Predicate(lambda payment: payment.cents == 6)])

    assert do(machine, "echo", Payment(3)).cents == 6
    assert call(machine, "echo", {"value": {"cents": 3}}) == {"cents": 6}
    with pytest.raises(WrongArgument):
        do(machine, "echo", Payment(6))


def test_options_and_root_models_are_checks_too():
    class Name(BaseModel, str_to_lower=True):
        text: str

    assert call(echo_machine(Name)[0], "echo", {"value": {"text": "ANN"}}) == {"text": "ann"}
    assert call(echo_machine(RootModel[Doubled])[0], "echo", {"value": {"root": 3}}) == {"root": 6}


class Order(BaseModel):
    count: PositiveInt = 0
    share: float = Field(0.1, multiple_of=0.1)


def test_bounds_hold_in_an_object_that_was_changed_after_its_construction():
    machine, _ = echo_machine(Order)
    order = Order(count=1, share=0.1 + 0.2)
    assert do(machine, "echo", order) == order

    order.count = -1
    with pytest.raises(WrongArgument, match="value.count is invalid: .*greater than 0"):
        do(machine, "echo", order)


@dataclass
class Contact:
    email: EmailStr = ""
    tags: Annotated[list[str], Field(min_length=1)] = field(default_factory=list)


class Defaults(Machine):
    @command
    def add(self, contact: Contact, order: Order, *, cents: Doubled = -1) -> int:
        return cents


def test_defaults_are_not_checked():
    assert do(Defaults(), "add", Contact(), Order()) == -1
    assert call(Defaults(), "add", {"contact": {}, "order": {}}) == -1
    assert call(Defaults(), "add", {"contact": {}, "order": {}, "cents": 3}) == 6


def test_post_init_gets_the_defaults_of_init_variables():
    @dataclass
    class Scaled:
        cents: int
        factor: InitVar[int] = 2

        def __post_init__(self, factor):
            self.cents *= factor

    @dataclass
    class Unscaled(Scaled):
        factor: InitVar[int] = field()

    assert call(echo_machine(Scaled)[0], "echo", {"value": {"cents": 3}}) == {"cents": 6}
    with pytest.raises(WrongArgument, match="needs the InitVar factor.*give it a default"):
        call(echo_machine(Unscaled)[0], "echo", {"value": {"cents": 3}})


def test_a_wrong_type_is_reported_before_and_after_a_validator():
    machine, received = echo_machine(Annotated[int, AfterValidator(str)])
    for send in (
        lambda: do(machine, "echo", "1"),
        lambda: do(machine, "echo", 1),
        lambda: call(machine, "echo", {"value": 1}),
    ):
        with pytest.raises(WrongArgument, match="value must be int, not str"):
            send()
    assert not received


def test_a_pattern_takes_linear_time():
    machine, _ = echo_machine(Annotated[str, Field(pattern="^(a+)+$")])
    started_s = time.process_time()
    with pytest.raises(WrongArgument):
        call(machine, "echo", {"value": "a" * 32 + "!"})  # backtracking takes minutes
    assert time.process_time() - started_s < 1


def test_a_checked_command_may_be_as_large_as_any_other():
    machine, _ = echo_machine(Annotated[list[int], AfterValidator(lambda items: [len(items)])])

    assert call(machine, "echo", {"value": [1] * MAX_QUERY_VALUES}) == [MAX_QUERY_VALUES]
    query = check_query(["value"], head_of(1, "echo", ["value"]) + pack([[1] * MAX_COMMAND_VALUES]))
    with pytest.raises(Refused, match="has more than .* values; split it"):
        described(machine).checked("echo", query, machine.read(query))


def test_a_pattern_with_a_typo_is_reported():
    machine, _ = echo_machine(Annotated[str, Field(pattern="(")])
    for send in (lambda: do(machine, "echo", "a"), lambda: call(machine, "echo", {"value": "a"})):
        with pytest.raises(WrongArgument, match="(?s)value is invalid: .*unterminated subpattern"):
            send()


def test_an_error_of_the_environment_is_not_blamed_on_the_argument(tmp_path):
    machine, received = echo_machine(Annotated[str, AfterValidator(lambda name: (tmp_path / name).read_text())])
    for send in (lambda: do(machine, "echo", "absent"), lambda: call(machine, "echo", {"value": "absent"})):
        with pytest.raises(FileNotFoundError):
            send()
    assert not received


class Upload(BaseModel):
    data: Base64Bytes
    sums: Json[list[Doubled]] = []


@pytest.mark.parametrize(
    ("annotation", "value", "as_json"),
    [
        (Base64Bytes, b"text", "dGV4dA=="),
        (Json[list[int]], [1], [1]),
        (Upload, Upload(data=b"dGV4dA==", sums="[3]"), {"data": "dGV4dA==", "sums": [3]}),
    ],
)
def test_a_decoded_value_is_not_decoded_again(annotation, value, as_json):
    machine, received = echo_machine(annotation)

    do(machine, "echo", value)
    call(machine, "echo", {"value": as_json})
    assert received == [value, value]


@pytest.mark.parametrize("rest", [b"", b"value\n", b"value\n01 echo(value)\xc1", b"\xff\n01 echo(other)\x91\x01"])
def test_a_malformed_check_is_rejected(rest):
    machine, _ = echo_machine(Doubled)
    with pytest.raises(UnknownCommand):
        described(machine).checked("echo", CHECK + rest, machine.read(CHECK + rest))


@dataclass
class Tree:
    children: list["Tree"]


class Bare(BaseModel):
    name: str = Field(description="no check")


class Fee(Payment, Enum):
    LOW = 1


@pytest.mark.parametrize("annotation", [int, StrictInt, Fee, Tree, Bare, dict[str, Cat | Tree]])
def test_a_call_without_checks_has_nothing_to_run(annotation):
    assert not echo_machine(annotation)[0]._typed.calls["echo"].checks


@pytest.mark.parametrize(("annotation", "value"), [(list[PositiveInt], [1]), (Order, {"count": 1})])
def test_bounds_alone_need_no_member(annotation, value):
    assert not described(echo_machine(annotation)[0]).request("echo", {"value": value}).startswith(CHECK)


def test_applying_and_restoring_run_no_check():
    machine = Till()
    call(machine, "pay", {"payment": {"cents": 1}, "tip": 10})
    machine.apply(Till._typed.calls["pay"].encode((Payment(0), -2), {}))  # as release 0.4 may have logged it

    restored = copy(machine)
    assert ([each.cents for each in restored.payments], restored.total) == ([2, 0], 20)


def test_a_member_checks_its_own_calls_and_local_reads(tmp_path):
    with Member(Till, dev=True, data_dir=tmp_path) as member:
        for send in (lambda: member.calls.pay(Payment(1), -1), lambda: member.calls.plus.wait(-1)):
            with pytest.raises(WrongArgument, match="(tip|cents) is invalid: too small"):
                send()
        with pytest.raises(WrongArgument, match="Till.plus: cents is invalid"):
            member.local.plus(-1)
        with pytest.raises(WrongArgument, match="Till.plus: cents is invalid"):
            member.on_change(Till.plus, -1)(print)

        assert member.calls.pay(Payment(1), tip=10) == 22
        assert member.local.plus(100) == member.calls.plus(100) == 222


def test_clients_check_once_although_the_leader_fails():
    async def pay(tip):
        async with Till.async_client(cluster.endpoints) as till:
            return await till.pay(Payment(1), tip, timeout=T)

    with LocalCluster(3, listen=True, machine=Till) as cluster, Till.client(cluster.endpoints) as till:
        with pytest.raises(WrongArgument):
            asyncio.run(pay(-1))
        assert asyncio.run(pay(10)) == 22
        cluster.kill(cluster.wait_for_leader(T))
        assert till.pay(Payment(1), 10, timeout=T) == 44


@pytest.mark.simulation(seeds=1, nodes=3, seconds=2)
def test_a_simulated_client_checks_its_calls(simulation):
    answers = []

    def ask(client):
        with pytest.raises(WrongArgument):
            yield Till.on(client).pay(Payment(1), -1)
        while not answers:
            with suppress(Unavailable):
                answers.append((yield Till.on(client).plus(100)))

    simulation(machine=Till, clients=[ask])
    assert answers == [200]


FIRST = """
@dataclass
class Order:
    cents: int

class Shop(Machine):
    @command
    def pay(self, order: Order, tip: int) -> list[int]:
        return [order.cents, tip]
"""
SECOND = """
from tests.typed.tills import Doubled, double

@dataclass
class Order:
    amount: Annotated[int, Was("cents")]
    note: str = ""

    def __post_init__(self):
        self.amount = double(self.amount)
        self.note = "checked"

class Shop(Machine):
    @command(was="pay")
    def settle(self, order: Order, extra: Annotated[Doubled | str, Was("tip")], fee: Doubled = -1) -> list[int]:
        return [order.amount, extra]
"""


def test_during_a_deploy_a_checked_request_suits_both_classes():
    rollout = Rollout(FIRST)
    new = rollout.start(SECOND)
    description = described(new)
    query = description.request("pay", {"order": {"cents": 1}, "tip": 10})

    assert rollout.send(description.checked("pay", query, new.read(query)), new) == [2, 20]
