"""A typed machine with every kind of value, for the fuzzers of its requests and its snapshots."""

from collections import Counter, defaultdict, deque
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from datetime import date, datetime, timedelta
from decimal import Decimal
from enum import Enum, Flag
from typing import Annotated, Any, Literal, NamedTuple, NotRequired, TypedDict
from uuid import UUID
from zoneinfo import ZoneInfo

from quorate import Machine, Since, command

Color = Enum("Color", "RED GREEN")
Right = Flag("Right", "READ WRITE")


class Point(NamedTuple):
    x: int
    y: float = 0.0


class Row(TypedDict):
    id: UUID
    rows: NotRequired["list[Row]"]


@dataclass
class Tree:
    color: Color
    children: "list[Tree]" = field(default_factory=list)
    rights: Annotated[Right, Since(2)] = Right.READ


Scalar = datetime | date | timedelta | Decimal | Literal["a", 1] | None
Table = Mapping[str, set[Point]] | defaultdict[int, list[bytes]] | Counter[str]


class Everything(Machine):
    version = 2
    scalars: deque[Scalar]
    tables: list[Table]
    trees: dict[int, Tree]
    rows: Sequence[Row]
    free: list[Any]

    @command
    def scalar(self, value: Scalar, pair: tuple[int, str] = (1, "a")) -> Scalar:
        self.scalars.append(value)
        return value

    @command
    def table(self, value: Table) -> Table:
        self.tables += [value, value]
        return value

    @command
    def tree(self, value: Tree, row: Row, free: Any) -> Tree:
        self.trees[len(self.trees)] = value
        self.rows.append(row)
        self.free += [free, {"again": free}]
        self.alarm(5, self.scalar, None)
        return value


def requests():
    calls = Everything._typed.calls
    scalars = datetime(2026, 1, 1, tzinfo=ZoneInfo("Asia/Tokyo")), date.max, timedelta(1), Decimal("1.5"), "a", None
    tables = {"a": {Point(1 << 70), Point(2, 0.5)}}, defaultdict(list, {1: [b"x"]}), Counter("abb")
    tree = Tree(Color.RED, [Tree(Color.GREEN, [], Right.WRITE)])
    row = {"id": UUID(int=1), "rows": [{"id": UUID(int=2)}]}
    return [
        *[calls["scalar"].encode((value,), {}) for value in scalars],
        *[calls["table"].encode((value,), {}) for value in tables],
        calls["tree"].encode((tree, row, {"a": [1, b"b", None]}), {}),
    ]
