"""A new client discovers members that run the previous release."""

import pytest

from quorate import Client
from tests.support.daemon_cluster import trio
from tests.support.daemons import leader_of
from tests.support.waiting import T, until


@pytest.mark.contract("C9")
def test_client_survives_its_only_endpoint_in_a_cluster_of_the_previous_release(previous, tmp_path, closing):
    members = [closing(member).start(**previous.launch) for member in trio(tmp_path)]
    leader = until(lambda: leader_of(members))
    client = closing(Client(leader.client_address))
    client.put("key", "1", timeout=T)
    until(lambda: sum(bool(contact.address) for contact in client._core.links.discovery.members.contacts.values()) == 3)

    leader.kill()

    assert client.cas("key", "1", "2", T)
