"""The one test of `make test` with real daemons, sockets and disks."""

from contextlib import ExitStack, closing

from quorate import Client
from tests.support.daemon_cluster import trio
from tests.support.daemons import leader_of
from tests.support.waiting import T, until


def test_three_daemons_keep_a_write_when_the_leader_is_killed(tmp_path):
    with ExitStack() as stack:
        daemons = [stack.enter_context(closing(daemon)).start() for daemon in trio(tmp_path)]
        until(lambda: all(daemon.is_ready for daemon in daemons), "are all daemons ready")
        client = stack.enter_context(Client([daemon.client_address for daemon in daemons]))
        client.put("before", "1", timeout=T)

        until(lambda: leader_of(daemons), "is there a leader").kill()
        client.put("after", "2", timeout=T)

        assert (client.get("before", T), client.get("after", T)) == (b"1", b"2")
        assert [daemon.stop() for daemon in daemons if daemon.runs] == [0, 0]
