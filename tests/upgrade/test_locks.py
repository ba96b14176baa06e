"""Clients of both versions compete for the same locks during an upgrade."""

from contextlib import ExitStack
from pathlib import Path

from quorate import Client, Lock
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import until
from tests.upgrade.lock_users import GREENLETS, TURNS, T
from tests.upgrade.programs import PIPES, TODAYS

USERS = Path(__file__).with_name("lock_users.py")


def test_clients_of_both_versions_never_hold_a_lock_at_the_same_time(released, tmp_path, closing):
    ports = free_ports(3)
    member = closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}")).start()
    until(lambda: member.is_ready, "does it lead")
    with ExitStack() as ending:
        processes = []
        for program in (released, TODAYS) * 2:
            processes.append(ending.enter_context(program.start_file(USERS, member.client_address, **PIPES)))
            ending.callback(processes[-1].kill)
        for process in processes:
            until(lambda process=process: process.poll() is not None, "has each had its turns")
            assert process.returncode == 0, process.communicate()

    client = closing(Client(member.client_address))
    assert client.get("sum") == b"%d" % (len(processes) * GREENLETS * TURNS)
    assert client.prefix("shared/").items == client.prefix("permits/").items == []


def test_lock_works_against_a_member_of_the_previous_release(previous, tmp_path, closing):
    ports = free_ports(3)
    member = closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}"))
    member.start(**previous.launch)
    until(lambda: member.is_ready, "does it lead")
    client = closing(Client(member.client_address))
    lock = Lock(client, "printer", ttl=15)
    assert lock.acquire(T)
    granted_s = lock._queue.keepalive._until_s
    assert not Lock(client, "printer").acquire(0)
    until(lambda: lock._queue.keepalive._until_s > granted_s, "is the lease renewed")
    assert lock.held
    client.delete(client.prefix("printer/").items[0].key, T)
    assert lock.wait_lost(T)
    lock.release()
