"""Replicas with different releases of a machine, which apply the same entries without a cluster around them."""

from quorate.raft.features import RELEASE_LEVEL
from tests.typed.releases import request

IMPORTS = """
from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from datetime import date
from decimal import Decimal
from enum import Enum
from typing import Annotated, Literal, NamedTuple, Optional, TypedDict
from pydantic import BaseModel
from quorate import Machine, Since, Was, command
"""


def started(source):
    """Return the machine `Shop` of a module, and the module's names."""
    names = {"__name__": "shop"}
    exec(IMPORTS + source, names)
    machine = names["Shop"]()
    machine.__quorate__.use_level(RELEASE_LEVEL)
    return machine, names


class Rollout:
    """The replicas of a cluster after its first switch, of which `holder` has the code in force."""

    def __init__(self, source):
        self.holder, names = started(source)
        self.replicas = {self.holder: names}
        self.log = []
        self.poll()
        self.switch(self.holder)

    def start(self, source):
        """Add a replica, which restores the holder's snapshot."""
        machine, names = started(source)
        machine.__quorate__.check_schema(self.holder.__quorate__.saved_schema())
        machine.restore(self.holder.snapshot())
        self.replicas[machine] = names
        self.poll()
        return machine

    def poll(self):
        """Apply the schema entry that the replicas' classes call for."""
        wishes = [each.__quorate__.schema.wish() for each in self.replicas if each is not self.holder]
        if decision := self.holder.__quorate__.schema.decide(wishes, is_complete=True, may_wait=False):
            self._apply(lambda machine: machine.__quorate__.change_schema(decision[0]))

    def fence(self):
        """Give every replica the holder's state."""
        for each in self.replicas.keys() - {self.holder}:
            each.restore(self.holder.snapshot())

    def switch(self, machine):
        """Put a replica's code in force. All that can hold the state must then have the same."""
        self.fence()
        assert machine.__quorate__.objection() == ""
        self._apply(lambda each: each.__quorate__.switch(machine.__quorate__.offer()))
        self.holder = machine
        assert not (machine.__quorate__.schema.is_lacking or machine.__quorate__.has_extra_state)
        for each in self.replicas:
            if each.__quorate__.schema.is_lacking:
                assert each.__quorate__.layout != machine.__quorate__.layout
            else:
                assert each.__quorate__.layout == machine.__quorate__.layout
                assert each.__quorate__.by_field() == machine.__quorate__.by_field()
                assert list(each.snapshot()) == list(machine.snapshot())
        return machine

    def deploy(self, source):
        """Give all replicas a release."""
        machine = self.switch(self.start(source))
        self.replicas = {machine: self.replicas[machine]}
        self.poll()
        assert machine.__quorate__.schema.is_settled
        return machine

    def call(self, name, *args, caller=None):
        """Apply a command everywhere, and return the holder's result or error."""
        caller = caller or self.holder
        return self.send(request(caller, name, *args), caller)

    def send(self, command, caller):
        """Like `call`, for an encoded command."""
        return caller.decode_answer(command, self._apply(lambda machine: machine.apply(command)))

    def value(self, expression):
        """Evaluate an expression in the holder's module."""
        return eval(expression, self.replicas[self.holder])

    def _apply(self, entry):
        self.log.append(entry)
        return {each: entry(each) for each in self.replicas}[self.holder]
