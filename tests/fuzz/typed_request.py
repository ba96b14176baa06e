"""A command of a typed machine. No request may raise, and whatever is accepted must survive a restore."""

from tests.fuzz.typed_machine import Everything, requests

samples = requests


def parse(data):
    machine = Everything()
    hooks = machine.__quorate__
    machine.apply(data)
    machine.describe(data)
    assert not hooks.failures, hooks.last_failure
    is_accepted = bool(machine.scalars or machine.tables or machine.trees)
    if is_accepted:
        assert hooks.lost_by_restore() == ""
    return is_accepted
