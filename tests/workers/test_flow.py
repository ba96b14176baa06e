"""The check of what an owner sends tells a needless report from a coincidence."""

import pytest

from quorate.transport_sim.world.checker_state import InvariantError
from tests.service.flow import Flow


def test_only_a_time_may_be_repeated_and_only_after_a_guest_has_sent_its_clock():
    flow = Flow()
    flow.note(("hello",))
    flow.note(("view", {"at_ms": 5, "term": 1}))
    flow.note(("clock", 4))

    flow.check_sent([("view", {"at_ms": 5})], has_backlog=False)
    for repeated in ({"at_ms": 5}, {"term": 1}):
        with pytest.raises(InvariantError, match="a field that has not changed"):
            flow.check_sent([("view", repeated)], has_backlog=False)
