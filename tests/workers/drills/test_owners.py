"""Drills for the choice of the process that runs a member, and for its absence (H9 to H11)."""

from functools import partial
from unittest.mock import patch

import pytest

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import Unavailable
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.member import metrics
from quorate.member.errors import MemberFailed, MemberNotReady
from quorate.member.sharing import owner
from quorate.raft.errors import OutcomeUnknown, ReadFailed, UsageError
from quorate.transport_zmq.errors import CannotListen
from quorate.typed.errors import NeedsVersion
from tests.support.drills import SEEDS
from tests.workers.drills.steps import (
    HELD_UP,
    attached,
    calm_service,
    kill_others,
    outsider,
    paused,
    stalled,
    until_copied,
)
from tests.workers.program import NEWS
from tests.workers.releases import First, Second, Third

pytestmark = [pytest.mark.contract("H9", "H10", "H11"), pytest.mark.long, pytest.mark.parametrize("seed", SEEDS)]


def test_attached_process_takes_over_at_once_and_keeps_reading(seed):
    with calm_service(seed) as (apps, site):
        app = attached(site)
        old = site.holder
        until_copied(site)
        old.kill()
        with app.within("H4", 0, "a local read during a takeover"):
            app.call(app.member.local_store.get, NEWS)
        site.service.expect("H10", lambda: site.holder in (None, old) and "no process has taken over", 0.04)
        app.require("H9", app.member.staleness_s is not None, "forgets its staleness in a takeover")
        with app.within("H10", site.service.timeout_s, "a write during a takeover"):
            app.call(app.member.incr, NEWS, 1)


def test_process_that_cannot_share_the_member_is_refused_at_once(seed):
    with calm_service(seed) as (apps, site):
        refusals = {
            "cannot share": patch.object(owner, "VERSION", owner.VERSION + 1),
            "the limit": patch.object(owner, "MAX_ATTACHED", len(site.workers) - 1),
            "of its own": patch.dict(site.keywords, name="other", peers={"other": site.host.address}),
        }
        for words, cause in refusals.items():
            with cause, outsider(site) as app:
                with app.within("H9", 0.1, "a refusal"), app.raising("H9", DirectoryInUse, words):
                    app.call(app.open)
                app.check_released()


def test_successor_waits_for_the_ports_of_a_dying_owner(seed):
    """A dying owner keeps its ports for a while. The successor's socket then fails for a while."""
    with calm_service(seed) as (apps, site):
        service = site.service
        app = attached(site)
        kill_others(app)
        busy = CannotListen(site.host.address, "in use", "wait")
        with patch.object(app.process.launcher, "launch", side_effect=busy) as launch:
            service.run(0.05)
            with app.raising("H10", Unavailable, "no process ran"):
                app.call(app.lifecycle.leave, Deadline(1.5))
            app.require("H1", not (app.member.ready or app.member.is_leader), "is ready without an owner")
        app.require("H10", launch.call_count < 100, f"tries {launch.call_count} launches")
        service.expect("H10", lambda: site.holder is None and "no process has taken over", 0.3)
        with outsider(site, start_timeout=5) as late:
            cause = f"(pid {app.pid}): no files"
            with (
                patch.object(late.rendezvous, "connect", side_effect=OSError("no files")),
                apps.log.expecting("H11", cause),
            ):
                late.spawn(late.open)
                service.run(2.5)
                late.require("H11", cause in late.member.why_not_ready, f"says that {late.member.why_not_ready}")
            service.expect("H9", lambda: late.is_starting and f"{late} has not started", 3)
            late.call(late.close_member)


def test_errors_name_a_stalled_owner(seed):
    with calm_service(seed) as (apps, site):
        app = attached(site)
        holder = site.holder
        pid = f"(pid {holder.pid})"
        until_copied(site)
        app.require("H9", app.call(metrics.scrape, app.process) is not None, "gets no metrics from its owner")
        with outsider(site, start_timeout=5, is_bare=True) as reader:
            reader.call(reader.open)
            with (
                apps.log.expecting("H11", f"{pid} does not answer", len(site.workers) - 1, 9),
                stalled(holder),
                paused(site, 6.2),
            ):
                reader.spawn(partial(_read_in_vain, reader, pid))
                with app.raising("H11", OutcomeUnknown | Unavailable, pid):
                    app.call(app.member.get, NEWS, 1)
                app.require("H11", apps.log.count(pid), "does not log why its call has failed")
                app.require("H9", app.call(metrics.scrape, app.process) is None, "gets metrics from a stalled owner")
                app.require("H9", not app.process.attachment._scrapes, "keeps a scrape that has timed out")
                with (
                    outsider(site, start_timeout=3) as late,
                    late.within("H1", 3.5, "a start that fails", at_least=3),
                    late.raising("H11", MemberNotReady, pid),
                ):
                    late.call(late.open)
                with app.within("H4", 0, "a local read"):
                    app.call(app.member.local_store.get, NEWS)
                app.require("H11", pid in (app.member.why_not_ready or ""), f"says that {app.member.why_not_ready}")
                for each in site.workers:
                    member = each.member
                    each.require(
                        "H1", not (member.ready or member.is_leader), "is ready or leads beside a stalled owner"
                    )
                    each.require("H9", member.staleness_s > 5, f"reports a staleness of {member.staleness_s} s")
            site.service.run(0.5)
            reader.call(reader.member.local_store.get, NEWS)
            reader.call(reader.close_member)


def _read_in_vain(app, words):
    for seconds in (6.1, 0):  # only the first read waits
        with app.within("H4", seconds, "a local read that fails"), app.raising("H4", ReadFailed, words):
            app.member.local_store.get(NEWS)


def test_new_query_waits_for_the_old_processes_and_names_them(seed):
    with calm_service(seed) as (apps, site):
        service = site.service
        old = site.workers
        site.release = Third
        new = site.start()
        pids = ", ".join(f"pid {each.pid}" for each in old)
        apps.recover(2)
        with apps.log.expecting("H11", pids), new.raising("H11", NeedsVersion, pids):
            new.call(new.member.local.is_even)
        for app in old:
            app.host_loop.call_after(0.2, app.close)
        new.call(new.member.local.is_even)
        apps.recover(6)

        site.release = First
        child = site.start(reloader=new)
        service.expect("H11", lambda: site.holder is not child and "a reloader keeps the member from its child", 2.5)
        apps.recover(4)
        site.start()
        new.close()
        child.close()
        apps.log.discard(HELD_UP)


def test_latest_release_takes_over_from_a_master_without_workers(seed):
    """A master has time to replace its last worker. The latest release then takes over, and the master goes last."""
    with calm_service(seed) as (apps, site):
        service = site.service
        master = site.holder
        master.is_master = True
        old = [each for each in site.workers if each is not master]
        site.release = Third
        shell = site.start()
        site.release = Second
        new = site.start()
        site.release = First
        service.run(1.2)
        shell.kill()
        for app in old:
            app.kill()
        with new.within("H11", 4, "a takeover from a master", at_least=0.9):
            service.expect("H11", lambda: site.holder is not new and f"{new} has not taken over", 5)
        apps.recover(4)

        launches = site.launches
        new.is_master = True
        service.run(1.3)
        new.require("H11", site.launches == launches, "passes the member on to another master without workers")
        new.kill()
        with master.within("H11", 1.5, "a takeover with code that has been replaced", at_least=0.9):
            service.expect("H11", lambda: site.holder is not master and f"{master} has not taken over", 2)
        site.start()
        master.close()
        apps.log.discard(HELD_UP)


def test_process_with_replaced_settings_outlives_a_failed_takeover(seed):
    """A process whose edition has been replaced outlives a failed takeover, and recovers with the next owner."""
    with calm_service(seed) as (apps, site):
        service = site.service
        old = site.holder
        kill_others(old)
        site.options = 1
        new = site.start(reloader=old)
        service.expect("H11", lambda: site.holder is not new and f"{new} has not taken over", 1)
        service.run(0.3)
        with (
            patch.object(old.process.launcher, "launch", side_effect=UsageError("refused")),
            apps.log.expecting("H11", "waits for a process with its latest code"),
        ):
            new.kill()
            service.run(1.6)
        old.call(old.check_is_down, MemberFailed)
        new = site.start()
        apps.recover(4)
        old.require("H11", old not in site.roster, "would take over again")
        site.options = 0
        site.start()
        new.close()
        apps.recover(4)
        apps.log.discard(HELD_UP)
