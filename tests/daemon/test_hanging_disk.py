"""A daemon whose disk has stalled."""

from tests.faults.conftest import in_namespaces
from tests.faults.disks import Disk, build
from tests.support.daemons import Daemon, free_ports, quorate
from tests.support.waiting import T, until

__all__ = ["in_namespaces"]


def test_daemon_reports_a_hung_disk_and_exits_on_sigterm(tmp_path, closing, in_namespaces):
    ports = free_ports(3)
    daemon = closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}", ("--stop-timeout-ms", "100")))
    daemon.data.mkdir()
    disk = Disk(build(tmp_path), tmp_path / "disk", daemon.data)
    daemon.start(environment=disk.environment, program="tests.daemon.impatient_program")
    until(lambda: daemon.is_ready, daemon.logged)
    with disk.hanging(), quorate("put", "a", "b", "--endpoints", daemon.client_address) as put:
        until(lambda: f"check the disk of {daemon.data}" in daemon.logged, daemon.logged)

        assert daemon.stop() == 1
        put.kill()

    assert "ERROR   n1: the disk stalled on the last writes, exiting" in daemon.logged.splitlines()[-1]
    assert put.wait(T)
