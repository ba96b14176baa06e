"""A watch on a three-process cluster whose leader is killed repeatedly sees every change once, in order."""

import gevent
import pytest

from quorate.raft.errors import OutcomeUnknown
from tests.client.processes import connect, leader_of, members
from tests.client.watching import Collector
from tests.support.waiting import until

__all__ = ["connect", "members"]

LONG_TIMEOUT_S = 20


class Writer:
    """Changes a few keys, one after the other, and notes the values that were acknowledged, and those in doubt."""

    def __init__(self, client):
        self.acknowledged = []
        self.in_doubt = []
        self._client = client
        self._greenlet = gevent.spawn(self._run)

    def _run(self):
        for number in range(10_000):
            value = b"%d" % number
            try:
                self._client.put(f"k{number % 3}", value, timeout=LONG_TIMEOUT_S)
                self.acknowledged.append(value)
            except OutcomeUnknown:
                self.in_doubt.append(value)
            gevent.sleep(0.002)

    def close(self):
        self._greenlet.kill()


@pytest.mark.contract("C1")
def test_watch_survives_kills_of_leaders_and_of_the_serving_node(members, connect, closing):
    client = connect()
    client.put("k0", "before", timeout=LONG_TIMEOUT_S)
    collector = closing(Collector(client.watch(prefix="k", timeout=LONG_TIMEOUT_S)))
    begin = client.txn().get("k0").commit(LONG_TIMEOUT_S).revision + 1
    writer = closing(Writer(connect()))
    for _ in range(2):
        gevent.sleep(0.3)
        killed = leader_of(client, members)
        killed.kill()
        reached = len(writer.acknowledged) + 20
        until(lambda reached=reached: len(writer.acknowledged) > reached, timeout=LONG_TIMEOUT_S)  # another one leads
        killed.run()
    writer.close()
    lease = client.grant(0.5, LONG_TIMEOUT_S)
    client.put("k9", "last", timeout=LONG_TIMEOUT_S, lease=lease)  # it vanishes by itself

    until(lambda: collector.events and collector.events[-1].key == b"k9", timeout=LONG_TIMEOUT_S)
    until(lambda: collector.events[-1].value is None, timeout=LONG_TIMEOUT_S)
    revisions = [event.revision for event in collector.events]
    values = [event.value for event in collector.events[:-2]]
    assert revisions == list(range(begin, begin + len(revisions))), "none is lost, none told twice"
    assert [value for value in values if value in set(writer.acknowledged)] == writer.acknowledged
    assert len(set(values)) == len(values)
    # The one that the writer was killed in is neither acknowledged nor in doubt.
    assert len(set(values) - set(writer.acknowledged) - set(writer.in_doubt)) <= 1
    again = closing(Collector(connect().watch(prefix="k", from_revision=begin, timeout=LONG_TIMEOUT_S)))
    until(lambda: len(again.events) >= len(collector.events), timeout=LONG_TIMEOUT_S)
    assert again.events == collector.events, "whoever comes later is told the same"
