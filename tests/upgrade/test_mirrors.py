"""A mirror works against release 0.1, whose store counts no revisions at first."""

from quorate import Client
from quorate.raft.machines import kv_ranges
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import until

WAIT_S = 30


def test_mirror_of_an_old_member_without_revisions(previous, tmp_path, closing):
    ports = free_ports(3)
    member = closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}")).start(**previous.launch)
    until(lambda: member.is_ready, "the member is ready")
    client = closing(Client(member.client_address))
    for key in ("p/a", "p/b"):
        client.put(key, "1", timeout=WAIT_S)
    assert client.read(kv_ranges.between(b"", None, 1), WAIT_S).value[0] == 0

    with client.mirror("p/", page_size=1, timeout=WAIT_S) as mirror:
        client.delete("p/a", WAIT_S)
        events = [mirror.next(WAIT_S) for _ in range(3)]

    assert [(event.key, event.value) for event in events] == [(b"p/a", b"1"), (b"p/b", b"1"), (b"p/a", None)]
    assert mirror.data == {b"p/b": b"1"}
