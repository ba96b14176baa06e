"""Successive releases of a machine, built from source text."""

SOURCE = """
import os, time
from dataclasses import dataclass, field
from datetime import date, datetime
from enum import CONFORM, EJECT, KEEP, STRICT, Enum, Flag, IntFlag
from typing import Literal
from uuid import UUID, uuid4
from quorate import Machine, command

{types}

class Box(Machine):
    items: list[Item]

    @command
    def add(self, item: Item) -> Item:
        self.items.append(item)
        return item
"""


def release(types, after=None, name="Box"):
    """Return a machine and its module's names. It has the first schema, or continues from an earlier machine."""
    names = {"__name__": "box"}
    exec(SOURCE.format(types=types), names)
    machine = names[name]()
    hooks = machine.__quorate__
    if after is None:
        hooks.change_schema(hooks.schema.decide([], is_complete=True, may_wait=False)[0])
    else:
        machine.restore(after.snapshot())
    return machine, names


def request(machine, name, *args):
    return machine._typed.calls[name].encode(args, {})
