"""A snapshot of a typed machine, in both encodings, and with a schema."""

from quorate.actors.errors import SchemaDiffers
from tests.fuzz.typed_machine import Everything, requests


def samples():
    machine = Everything()
    for request in requests():
        machine.apply(request)
    second = b"".join(machine.snapshot())
    hooks = machine.__quorate__
    hooks.set_clock((bytes(range(22)), 0))
    hooks.change_schema(hooks.schema.decide([], is_complete=True, may_wait=False)[0])
    with_schema = b"".join(machine.snapshot())
    machine = Everything()
    for request in requests():
        machine.apply(request)
    machine.__quorate__.use_level(4)
    return [second, with_schema, b"".join(machine.snapshot())]


def parse(data):
    try:
        Everything().restore([data[:50], data[50:]])
    except ValueError, SchemaDiffers:
        return False
    return True
