"""A witness has no state machine, so its callers depend on the other members."""

from quorate.actors.client.deadline import Deadline
from tests.workers.scripts import result, scripted, until_ready


def test_silent_member_does_not_keep_a_witness_from_learning_the_machine():
    with scripted(3, witnesses=["n3"]) as service:
        *_, witness = [site.start() for site in service.sites.values()]
        until_ready(service)
        service.network.cut = {("n1", "n3")}

        about = result(witness, witness.process.core.links.about(Deadline(1)))

        assert about.machine is not None


def test_witness_asks_the_next_member_as_soon_as_a_connection_is_lost():
    with scripted(3, witnesses=["n3"]) as service:
        first, _, witness = [site.start() for site in service.sites.values()]
        until_ready(service)
        service.network.cut = {("n1", "n3")}
        witness.loop.call_later(0.1, first.kill)

        about = result(witness, witness.process.core.links.about(Deadline(60)), seconds=1)

        assert about.machine is not None
