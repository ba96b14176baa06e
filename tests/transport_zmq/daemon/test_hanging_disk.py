"""A daemon whose disk completes nothing any more."""

from tests.faults.conftest import in_namespaces
from tests.faults.disks import Disk, build
from tests.transport_zmq.daemon.daemons import Daemon, T, free_ports, quorate, until

__all__ = ["in_namespaces"]


def test_it_says_so_and_sigterm_ends_it(tmp_path, closing, in_namespaces):
    ports = free_ports(3)
    daemon = closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}", ("--stop-timeout-ms", "100")))
    daemon.data.mkdir()
    disk = Disk(build(tmp_path), tmp_path / "disk", daemon.data)
    daemon.start(environment=disk.environment, program="tests.transport_zmq.daemon.impatient_program")
    until(lambda: daemon.is_ready, daemon.told)
    with disk.hanging(), quorate("put", "a", "b", "--endpoints", daemon.client_address) as put:
        until(lambda: f"check the disk of {daemon.data}" in daemon.told, daemon.told)

        assert daemon.stop() == 1
        put.kill()

    assert "ERROR   n1: the disk stalled on the last writes, exiting" in daemon.told.splitlines()[-1]
    assert put.wait(T)
