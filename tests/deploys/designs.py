"""Random typed machines, as data that can be edited, compiled and interpreted.

Each part has an `id` that stands for its meaning. An edit that keeps the meaning keeps the id, whatever the name.
"""

from dataclasses import dataclass, replace
from textwrap import indent

ALARM_MS = 700

TEMPLATE = """
from dataclasses import dataclass
from enum import Enum
from typing import Annotated
from quorate import Was, command
from quorate.transport_sim.workloads.vault import Vault

Colour = Enum("Colour", {colours!r})

@dataclass(kw_only=True)
class {row}:
{columns}

class Ledger(Vault, drops={drops!r}):
    version, oldest = {version}, {oldest}
    rows: list[{row}]
    colours: list[Colour]
    alarms: int
    rung: int
{fields}

    @command
    def insert(self, row: {row}) -> {row}:
        self.rows.append(row)
        return row

    @command
    def paint(self, colour: Colour) -> int:
        self.colours.append(colour)
        return len(self.colours)

    @command
    def remind(self, row: {row}) -> None:
        self.alarms += 1
        self.alarm({alarm_ms}, self.{alarm}, self.alarms, row)

    def {alarm}(self, number: int, row: {row}) -> None:
        self.rung += row.{first_column}

    @command
    def roll(self) -> int:
        {roll}

    def _overreach(self):
        self.rung += 1
        self.colours.reverse()
        for row in self.rows[-2:]:
            row.{first_column} += 1
        del self.rows[:1]
{commands}
"""


@dataclass(frozen=True)
class Part:
    """A field, a column of the record, or an argument.

    Attributes:
        stored: the name that the log knows.
        zero: the value with which an argument has no effect, which was its first default.
    """

    id: int
    name: str
    stored: str
    default: int | None
    type: str = "int"
    zero: int = 0

    @property
    def source(self):
        annotation = self.type if self.name == self.stored else f"Annotated[{self.type}, Was({self.stored!r})]"
        return f"{self.name}: {annotation}" + ("" if self.default is None else f" = {self.default!r}")


@dataclass(frozen=True)
class Step:
    """Adds a multiple of an argument, less its zero, to a field or to a column of the last row."""

    target: int
    argument: int
    factor: int


@dataclass(frozen=True)
class Command:
    """A command that takes some steps and returns a field."""

    id: int
    name: str
    stored: str
    arguments: tuple[Part, ...]
    steps: tuple[Step, ...]
    result: int


@dataclass(frozen=True)
class Design:
    """One release of a machine."""

    fields: tuple[Part, ...]
    columns: tuple[Part, ...]
    commands: tuple[Command, ...]
    colours: tuple[str, ...] = ("red", "green")
    row: str = "Row"
    alarm: str = "ring"
    roll: str = "return 0"
    is_verbose: bool = False
    version: int = 1
    oldest: int = 1
    drops: tuple[str, ...] = ()

    @property
    def stored(self):
        """The parts that hold data, by id."""
        return {part.id: part for part in (*self.fields, *self.columns)}

    @property
    def ids(self):
        arguments = [part.id for command in self.commands for part in command.arguments]
        return {*self.stored, *arguments, *[command.id for command in self.commands], *self.colours}

    @property
    def first_column(self):
        return min(self.columns, key=lambda part: part.id)

    def with_command(self, command, **changes):
        return replace(self, commands=swapped(self.commands, command, replace(command, **changes)))

    def compiled(self, **constants):
        """Return the names in the machine's module."""
        names = {"__name__": "ledger", **constants}
        exec(self.source, names)
        return names

    @property
    def source(self):
        return TEMPLATE.format_map(
            vars(self)
            | {
                "columns": indent("\n".join(part.source for part in self.columns), "    "),
                "fields": indent("\n".join(part.source for part in self.fields), "    "),
                "commands": indent("".join(map(self._method, self.commands)), "    "),
                "first_column": self.first_column.name,
                "alarm_ms": ALARM_MS,
            }
        )

    def _method(self, command):
        arguments = {part.id: part for part in command.arguments}
        lines = []
        for step in command.steps:
            part, argument = self.stored[step.target], arguments[step.argument]
            target = f"self.{part.name}" if part in self.fields else f"self.rows[-1].{part.name}"
            amount = f"{step.factor} * ({argument.name} - {argument.zero})"
            line = f"{target} = {amount} + {target}" if self.is_verbose else f"{target} += {amount}"
            lines.append(line if part in self.fields else f"if self.rows: {line}")
        lines.append(f"return self.{self.stored[command.result].name}")
        mark = "" if command.name == command.stored else f"(was={command.stored!r})"
        signature = ", ".join(part.source for part in command.arguments)
        body = indent("\n".join(lines), "    ")
        return f"\n@command{mark}\ndef {command.name}(self, *, {signature}) -> int:\n{body}\n"


def swapped(items, old, new):
    return tuple(new if each == old else each for each in items)
