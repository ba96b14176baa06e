"""A snapshot of a typed machine, in both encodings."""

from tests.fuzz.typed_machine import Everything, requests


def samples():
    machine = Everything()
    for request in requests():
        machine.apply(request)
    second = b"".join(machine.snapshot())
    machine.__quorate__.use_level(4)
    return [second, b"".join(machine.snapshot())]


def parse(data):
    try:
        Everything().restore([data[:50], data[50:]])
    except ValueError:
        return False
    return True
