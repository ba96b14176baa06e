"""A malicious client cannot disrupt other clients or the node that it talks to (contract A2, A3)."""

import time
from typing import ClassVar

import gevent
import pytest

from quorate import Client
from quorate.actors.runtime.gevent_actor import MAX_TURN_S
from quorate.raft.driver.requests import Propose
from quorate.raft.machines.session_commands import FIRST_CHOSEN, close, in_session
from quorate.raft.machines.session_table import EXPIRED
from tests.support.front_ends import FRONT_ENDS
from tests.support.machines import Sums
from tests.support.served import cluster, endpoints_of, leading
from tests.support.waiting import until


def asked(client, command):
    """What a client's own request comes to."""
    told = []
    client._core.links.start([Propose(command, lambda error, reply: told.append((error, reply)))])
    until(lambda: told)
    error, reply = told[0]
    assert error is None
    return reply


@pytest.mark.contract("A2", "C1")
@pytest.mark.parametrize("front_end", FRONT_ENDS)
def test_client_cannot_exhaust_or_close_another_clients_session(tmp_path, closing, front_end):
    nodes = cluster(closing, tmp_path)
    until(lambda: all(node.actor.feature_level >= 2 for node in nodes))
    owner = closing(FRONT_ENDS[front_end](endpoints_of(nodes)))
    owner.put("k", "0")
    stranger = closing(Client(endpoints_of(nodes)))
    stranger.put("other", "0")

    for guessed in range(1, leading(nodes).status.last_index + 1):
        assert asked(stranger, in_session(guessed, 2, 2, b"")).outcome == EXPIRED
        asked(stranger, close(guessed))

    owner.put("k", "1")
    assert owner.get("k") == b"1"


@pytest.mark.contract("A2")
def test_session_ids_are_random(tmp_path, closing):
    nodes = cluster(closing, tmp_path)
    until(lambda: all(node.actor.feature_level >= 2 for node in nodes))
    for _ in range(3):
        closing(Client(endpoints_of(nodes))).put("k", "0")

    ids = sorted(leading(nodes).actor._sessions._table._sessions)
    assert len(ids) == 3 and ids[0] >= FIRST_CHOSEN
    assert min(ids[1] - ids[0], ids[2] - ids[1]) > 1 << 32


class SlowSums(Sums):
    """Each of its queries takes as long as a turn may; it notes which turn of the loop it was."""

    turns = 0
    seen: ClassVar[list[int]] = []

    def read(self, query):
        self.seen.append(SlowSums.turns)
        until_s = time.monotonic() + MAX_TURN_S
        while time.monotonic() <= until_s:
            pass
        return super().read(query)


@pytest.mark.contract("A3")
def test_expensive_frame_does_not_starve_other_greenlets(tmp_path, closing):
    nodes = cluster(closing, tmp_path, ids=("n1",), machine=SlowSums)
    client = closing(Client(endpoints_of(nodes), machine=SlowSums))
    client.read(("add", 0))
    SlowSums.seen.clear()

    asked = [gevent.spawn(client.read, ("add", number)) for number in range(20)]
    while not all(each.ready() for each in asked):
        gevent.sleep(0)
        SlowSums.turns += 1

    assert [each.value for each in asked] == list(range(20))
    assert len(set(SlowSums.seen)) == 20, "nobody else ran between two answers"
