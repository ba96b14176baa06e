"""Where a worker's copy of the state comes from, and what it costs the member."""

from unittest.mock import patch

import pytest

from quorate.actors.client.deadline import Deadline
from quorate.member.sharing import attachment, copies
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from quorate.raft.machines.sessions import SnapshotSessionMachine
from tests.workers.releases import First
from tests.workers.scripts import result, scripted, until_ready

pytestmark = pytest.mark.contract("N12")


@pytest.fixture
def snapshots(monkeypatch):
    """Records the snapshots of all replicas. None is taken because of a pause in the writes."""
    monkeypatch.setattr(IdleSnapshots, "is_enabled", False)
    real = SnapshotSessionMachine.snapshot
    with patch.object(SnapshotSessionMachine, "snapshot", autospec=True, side_effect=real) as recorded:
        yield recorded


@pytest.fixture
def site(snapshots):
    """The host of a member that has applied a command, and has no snapshot."""
    with scripted(1, machine=First, sliced_work=1.0, compare_ms=500) as service:
        service.buffer_bytes = 300
        site = service.sites["n1"]
        site.start()
        until_ready(service)
        write(site)
        assert site.host.node.snapshots.newest is None
        snapshots.reset_mock()
        yield site


def write(site, command=b"x"):
    result(site.holder, site.holder.calls.propose(command))


def start_readers(site, count):
    readers = [site.start() for _ in range(count)]
    until_ready(site.service)
    for reader in readers:
        reader.loop.call_soon(reader.process.attachment.ask_for_copy)
    return readers


def until_copied(readers):
    def is_behind(reader):
        copy = reader.process.attachment.readable
        return copy is None or copy.machine.commands != reader.site.host.machine.commands

    readers[0].service.expect("N12", lambda: list(filter(is_behind, readers)))


def test_starting_and_recycled_workers_share_one_snapshot(site, snapshots):
    until_copied(start_readers(site, 8))
    write(site)
    until_copied(start_readers(site, 1))

    assert snapshots.call_count == 1


def test_workers_share_a_capture_on_a_full_disk(site, snapshots):
    site.host.disk.space.fill()
    site.host.node.disk_space.is_full = True
    site.host.snapshot_us = 200_000

    until_copied(start_readers(site, 3))

    assert (snapshots.call_count, site.host.disk.snapshots_begun) == (1, 0)


def test_local_reads_ask_the_owner_if_the_state_cannot_be_saved(site):
    site.host.failing_snapshots = 1.0
    [reader] = start_readers(site, 1)

    site.service.expect("N12", reader.process.attachment.ask_for_copy)

    assert result(reader, reader.process.read_at_owner(None, Deadline(5))) == 1


def test_copy_computes_no_digest_for_an_earlier_comparison(site):
    [early] = start_readers(site, 1)
    until_copied([early])
    write(site)
    site.service.run(2)

    [late] = start_readers(site, 1)
    until_copied([late])

    assert early.process.attachment.copy._sessions.state.index > site.host.node.snapshots.newest.index
    assert late.process.attachment.copy._sessions.state.index == 0


def test_end_of_an_earlier_restore_does_not_cut_the_next_snapshot_off(site, monkeypatch):
    monkeypatch.setattr(copies, "MESSAGE_BYTES", 200)
    write(site, bytes(5000))
    [reader] = start_readers(site, 1)
    until_copied([reader])
    site.traps["begin"] = lambda _: reader.process.attachment.tell("restored", 1)

    reader.process.attachment._follow_afresh(0)

    until_copied([reader])


def test_slow_restore_holds_few_chunks_and_delays_no_call(site, monkeypatch):
    monkeypatch.setattr(copies, "MESSAGE_BYTES", 200)
    monkeypatch.setattr(attachment, "MAX_QUEUED_BYTES", 1000)
    monkeypatch.setattr(attachment, "REST_S", 5.0)
    write(site, bytes(30_000))
    [reader] = start_readers(site, 1)
    site.service.run(2)

    assert result(reader, reader.calls.propose(b"y"), 1) == 3
    assert 1000 < reader.process.attachment._download.queued_bytes < 5000

    monkeypatch.setattr(attachment, "REST_S", 0.001)
    site.service.run(5)
    until_copied([reader])
