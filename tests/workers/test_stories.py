"""Scripted runs of workers, for what the random ones rarely or never reach."""

import weakref
from unittest.mock import Mock

import pytest

from quorate.actors.client.deadline import Deadline
from quorate.member.sharing import copies
from quorate.runtime.options import AUTO
from quorate.transport_sim.service.worker import Worker
from quorate.transport_sim.world.checker_state import InvariantError
from tests.workers.releases import Breaking, First, Second, Third
from tests.workers.scripts import result, scripted, start, until_ready

COMPACTING = {
    "election_timeout_ms": 400,
    "heartbeat_interval_ms": 100,
    "snapshot_entries": 5,
    "snapshot_tail_entries": 2,
}


@pytest.mark.contract("H4", "H10")
@pytest.mark.parametrize("is_frozen", [False, True], ids=["takes over", "attaches"])
def test_worker_fails_instead_of_mixing_the_states_of_two_clusters(is_frozen):
    with scripted(1, join=AUTO, may_split=True) as service:
        site = service.sites["n1"]
        owner, old = site.start(), site.start()
        until_ready(service)
        result(old, old.calls.propose(b"old"))
        result(old, old.process.find_replica(Deadline(5)))
        site.loses_disk = old.may_fail = True
        if is_frozen:
            old.freeze()

        owner.kill()
        service.run(0.05)
        new = site.start()
        service.run(5)

        assert "another cluster" in str(old.process.failure)
        assert result(new, new.calls.propose(b"new")) == 1


@pytest.mark.contract("H11")
def test_refused_rollback_spares_the_old_workers_with_that_code():
    with scripted(1, machine=First) as service:
        site = service.sites["n1"]
        old = start(site, First)
        until_ready(service)
        old.is_master = True
        new = start(site, Breaking)
        service.expect("H11", lambda: site.holder is not new)
        until_ready(service)
        service.expect("M15", lambda: site.host.machine.in_force != 2 and "the version has not risen")

        new.is_master = True
        service.run(1)
        start(site, First).may_fail = True
        service.run(5)
        until_ready(service)

        assert site.workers == [old, new]
        assert result(old, old.calls.propose(b"x")) == 1


@pytest.mark.contract("H10")
def test_watch_that_another_member_serves_survives_a_takeover_there():
    with scripted(3) as service:
        for site in [*service.sites.values()] * 2:
            site.start()
        until_ready(service)
        leader = service.sites[service.cluster.leader().id]
        home, other = (site for site in service.sites.values() if site is not leader)
        worker, events = home.workers[1], []
        watch = result(worker, worker.calls.watch("key"))

        async def wait():
            events.append(await anext(watch))

        worker.loop.spawn(wait)
        service.network.cut.add((leader.host.id, home.host.id))  # without a leader, its member refuses the watch
        service.run(1.5)
        service.network.heal()
        leader.holder.kill()
        other.holder.kill()
        result(worker, worker.calls.put("key", "value"))
        service.run(1)

        assert events


@pytest.mark.contract("H11")
def test_outdated_worker_takes_over_after_a_second_and_accepts_no_changes():
    with scripted(1, machine=First) as service:
        site = service.sites["n1"]
        site.accept_changes = ("results",)
        old = start(site, First)
        new = start(site, Second, reloader=old)
        until_ready(service)
        assert (site.holder, site.runtime.settings.accept_changes) == (new, ("results",))

        new.kill()
        service.run(0.99)
        assert site.holder is None
        service.run(0.3)

        assert (site.holder, site.runtime.settings.accept_changes) == (old, ())


@pytest.mark.parametrize("error", [InvariantError("D1", "planted"), TypeError("planted")], ids=["violation", "bug"])
def test_error_in_the_launch_of_an_outdated_worker_fails_the_run(error):
    def load(first):
        raise error

    with scripted(1, machine=First) as service:
        site = service.sites["n1"]
        new = start(site, Second, reloader=start(site, First))
        until_ready(service)
        site.host.load = load
        new.kill()

        with pytest.raises(type(error), match="planted"):
            service.run(5)


@pytest.mark.contract("H10")
@pytest.mark.parametrize("caller", [0, 1], ids=["owner", "attached"])
def test_member_that_leaves_closes_in_all_its_workers(caller):
    with scripted(3, join=AUTO) as service:
        service.buffer_bytes = 1 << 17
        for site in [*service.sites.values()] * 3:
            site.start()
        until_ready(service)
        for worker in site.workers:
            worker.is_closing = True

        result(site.workers[caller], site.workers[caller].process.leave(Deadline(5)))
        service.run(2)

        assert (site.workers, site.launches) == ([], 1)
        assert service.cluster.leader().node.configuration.members == ("n1", "n2")


@pytest.mark.contract("H11")
def test_other_settings_take_over_once_the_old_process_exits():
    with scripted(1) as service:
        site = service.sites["n1"]
        server = site.start()
        until_ready(service)
        own_ms = site.runtime.settings.stop_timeout_ms

        site.options = 1000
        command = site.start()
        until_ready(service)
        assert (site.holder, site.runtime.settings.stop_timeout_ms) == (server, own_ms)

        server.close()
        service.expect("H11", lambda: site.holder is not command and "the other process has not taken over")
        until_ready(service)
        assert site.runtime.settings.stop_timeout_ms == own_ms + 1000


@pytest.mark.contract("H11")
def test_guest_holds_no_deploy_up_and_never_takes_over():
    with scripted(1, machine=First) as service:
        site = service.sites["n1"]
        old, guest, new = start(site, First), start(site, First, is_guest=True), start(site, Second)
        until_ready(service)

        old.close()
        service.run(0.9)
        assert site.holder is new
        assert result(guest, guest.calls.propose(b"x")) == 1

        new.close()
        service.run(5)
        assert site.holder is None


@pytest.mark.contract("H11")
def test_latest_code_goes_before_that_of_a_forgotten_shell():
    with scripted(1, machine=Second) as service:
        site = service.sites["n1"]
        old, _, new = start(site, Second), start(site, First), start(site, Third)
        until_ready(service)

        new.is_frozen = True
        old.kill()
        service.run(0.5)
        new._thaw()
        service.run(3)

        assert (site.holder, site.launches) == (new, 2)


@pytest.mark.contract("H11")
def test_older_shell_that_is_refused_during_a_restart_attaches_again():
    with scripted(1, machine=Breaking) as service:
        site = service.sites["n1"]
        server, shell = start(site, Breaking), start(site, First)
        until_ready(service)
        result(server, server.calls.propose(b"x"))

        server.close()
        service.expect("T4", lambda: shell.process.failure is None and "the older class has not been refused")
        start(site, Breaking)
        until_ready(service)

        assert result(shell, shell.calls.propose(b"y")) == 2


@pytest.mark.contract("H11")
def test_old_code_holds_whatever_its_settings():
    with scripted(1, machine=First) as service:
        site = service.sites["n1"]
        old = start(site, First)
        site.options = 1
        recycled, _ = start(site, First), start(site, Second)
        until_ready(service)

        old.close()
        service.run(3)

        assert (site.holder, site.launches) == (recycled, 2)


@pytest.mark.contract("H11")
def test_master_has_time_to_replace_its_only_worker():
    with scripted(1, machine=First) as service:
        site = service.sites["n1"]
        master, worker, _ = start(site, First), start(site, First), start(site, Second)
        master.is_master = True
        until_ready(service)

        worker.kill()
        service.run(0.9)
        start(site, First)
        service.run(3)

        assert (site.holder, site.launches) == (master, 1)


def freeze_until_thawed(worker):
    worker.is_frozen = True


def writing(service):
    """Return the owner of a member that writes and compacts all the time, and a worker that asks for a copy."""
    site = service.sites["n1"]
    owner, reader = site.start(), site.start()
    until_ready(service)

    async def write():
        while True:
            await owner.calls.propose(b"x" * 100)
            await owner.loop.sleep(0.01)

    owner.loop.spawn(write)
    service.run(0.1)
    reader.loop.call_soon(reader.process.attachment.ask_for_copy)
    return owner, reader


@pytest.mark.contract("H9")
@pytest.mark.parametrize("step", ["chunk", "restore"])
def test_copy_needs_one_snapshot_although_the_log_is_compacted_meanwhile(step, monkeypatch):
    monkeypatch.setattr(copies, "MESSAGE_BYTES", 200)
    with scripted(1, config=COMPACTING) as service:
        service.buffer_bytes = 300
        _, reader = writing(service)
        reader.site.traps[step] = Worker.freeze
        service.expect("H9", lambda: reader.site.traps and "no snapshot has come")
        snapshots = Mock(wraps=copies._snapshot)
        monkeypatch.setattr(copies, "_snapshot", snapshots)

        service.expect("H9", lambda: reader.process.attachment.readable is None and "there is no current copy", 5)

        snapshots.assert_not_called()


@pytest.mark.contract("H9")
def test_owner_holds_a_limited_number_of_entries_for_a_paused_restore(monkeypatch):
    monkeypatch.setattr(copies, "MAX_HELD_BYTES", 5000)
    with scripted(1, config=COMPACTING) as service:
        owner, reader = writing(service)
        reader.site.traps["restore"] = freeze_until_thawed
        service.run(3)
        [attached] = owner.process.owner.attached

        assert 0 < len(attached._feed._held) <= 5000 // copies.ROW_BYTES

        reader._thaw()
        service.expect("H9", lambda: reader.process.attachment.readable is None and "there is no current copy")


@pytest.mark.contract("H9")
def test_owner_releases_the_entries_of_a_worker_that_dies_while_it_restores():
    with scripted(1, config=COMPACTING) as service:
        owner, reader = writing(service)
        reader.site.traps["restore"] = freeze_until_thawed
        service.run(1)
        [attached] = owner.process.owner.attached
        feed = weakref.ref(attached._feed)

        reader.kill()
        service.run(0.1)

        assert feed() is None
