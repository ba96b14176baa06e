"""Calls typed machines with JSON arguments, through their descriptions."""

import json
from dataclasses import dataclass

from jsonschema import Draft202012Validator
from pydantic import BaseModel

from quorate import Machine, command
from quorate.typed.checks.on_member import CHECK
from quorate.typed.description import DESCRIBE
from quorate.typed.json_calls import DescribedMachine
from quorate.typed.packing import unpack


@dataclass(frozen=True)
class Cat:
    name: str


class Patch(BaseModel):
    name: str = ""
    age: int = 0


def described(machine):
    return DescribedMachine(unpack(machine.read(DESCRIBE)))


def call(machine, name, arguments, description=None):
    description = description or described(machine)
    request = description.request(name, json.loads(json.dumps(arguments)))
    if request.startswith(CHECK):
        request = description.checked(name, request, machine.read(request))
    answer = machine.apply(request) if description.calls[name]["is_command"] else machine.read(request)
    return json.loads(json.dumps(description.result(name, answer), allow_nan=False))


def echo_machine(annotation):
    """Return a machine whose command `echo` returns its argument, and a list of the arguments it receives."""
    received = []

    def echo(self, value):
        received.append(value)
        return value

    echo.__annotations__ = {"value": annotation, "return": annotation}
    return type("Echo", (Machine,), {"echo": command(echo)})(), received


def validator(description):
    types = description.types
    schema = types.schema(description.calls["echo"]["result"], "#/$defs/") | {"$defs": types.record_schemas("#/$defs/")}
    Draft202012Validator.check_schema(schema)
    return Draft202012Validator(schema)
