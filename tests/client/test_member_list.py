"""The member list, fed with reports that are late, reordered, incomplete or from another cluster."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.client.connections.member_list import Contact, Discovery
from quorate.client.connections.node import About
from quorate.raft.membership import MAX_MEMBERS

pytestmark = pytest.mark.contract("C9")

OURS, THEIRS = 1, 2
IDS = st.sampled_from([f"n{number}" for number in range(1, 7)])
HISTORIES = st.lists(st.frozensets(IDS, min_size=1, max_size=4), min_size=1, max_size=6)  # members by commit index


def report(addresses, members=(), commit_index=0, leader=None):
    keys = {id: [f"key of {address}"] for id, address in addresses.items()}
    return About("n1", "KeyValue", 1, 1, 1, leader, addresses, keys, True, members=members, commit_index=commit_index)


def addresses_of(ids):
    return {id: f"{id}:7201" for id in ids}


@given(HISTORIES, st.data())
def test_list_follows_the_newest_report_of_the_clients_own_cluster(history, data):
    discovery = Discovery()
    discovery.cluster = OURS
    newest, heard = -1, set()
    for index in data.draw(st.lists(st.integers(0, len(history) - 1), min_size=1, max_size=12)):
        members = sorted(history[index])
        leader = data.draw(st.none() | st.sampled_from(members))
        addresses = addresses_of(data.draw(st.frozensets(IDS)))  # may lack members, and contain removed ones
        discovery.learn(OURS, report(addresses, members, index, leader))
        discovery.learn(data.draw(st.sampled_from([0, THEIRS])), report({"n1": "other:1"}, ["n1"], 99, "n1"))

        contacts = discovery.members.contacts
        if index >= newest:
            assert set(contacts) == history[index]
        newest = max(newest, index)
        assert history[newest] <= set(contacts)
        assert leader in (None, *contacts)
        heard = (heard | set(addresses)) & set(contacts)
        for id, contact in contacts.items():
            assert contact == (Contact(f"{id}:7201", [f"key of {id}:7201"]) if id in heard else Contact("", []))


def test_lagging_member_does_not_undo_a_move():
    discovery = Discovery()
    for address, commit_index in (("old:1", 5), ("new:1", 7), ("old:1", 6)):
        discovery.learn(OURS, report({"n2": address}, ["n2"], commit_index))

    assert discovery.members.contacts["n2"].address == "new:1"


def test_report_without_a_configuration_only_adds_its_leader():
    discovery = Discovery()
    discovery.learn(OURS, report(addresses_of(["n1", "n2"]), ["n1", "n2"], 9))
    discovery.learn(OURS, report(addresses_of(["n1"])))
    assert set(discovery.members.contacts) == {"n1", "n2"}

    discovery.learn(OURS, report(addresses_of(["n2", "n3"]), leader="n3"))
    assert set(discovery.members.contacts) == {"n1", "n2", "n3"}


def test_lists_of_two_clusters_are_never_mixed():
    discovery = Discovery()
    discovery.learn(THEIRS, report({"n1": "other:1", "n2": "other:2"}, ["n1", "n2"], 99))
    discovery.learn(OURS, report(addresses_of(["n1"]), ["n1", "n2"], 1))

    assert [contact.address for contact in discovery.members.contacts.values()] == ["n1:7201", ""]


def test_list_is_bounded_and_keeps_the_leader():
    discovery = Discovery()
    discovery.learn(OURS, report(addresses_of(f"n{number}" for number in range(1000)), leader="n999"))

    assert len(discovery.members.contacts) == MAX_MEMBERS
    assert "n999" in discovery.members.contacts
