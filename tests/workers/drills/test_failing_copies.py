"""Drills for the copies of the state in attached processes (H9)."""

from unittest.mock import patch

import pytest

from quorate.member.sharing import copies
from tests.support.drills import SEEDS
from tests.workers.drills.steps import add_command, attached, calm_service, pick, until_copied

pytestmark = [pytest.mark.contract("H9"), pytest.mark.long, pytest.mark.parametrize("seed", SEEDS)]


def _served(app):
    """Return an attached app as its owner sees it."""
    (served,) = [each for each in app.site.holder.process.owner.attached if each._pipe.peer_pid == app.pid]
    return served


def test_copy_that_diverges_is_dropped_until_the_next_owner(seed):
    with calm_service(seed) as (apps, site):
        app = attached(site)
        until_copied(site)
        with apps.log.expecting("H9", "has diverged"):
            app.process.attachment.copy.machine.inner.count += 100
            site.holder.call(site.holder.member.propose, add_command(site.service.scheduler.events))
            site.service.run(1)
        _check_has_no_copy(app)
        old = site.holder
        old.close()
        site.service.expect("H10", lambda: old.is_alive and f"{old} has not closed", 4)
        apps.recover(3)
        until_copied(site)  # it tries again with the next owner


def test_failed_restore_is_retried_once(seed):
    """A process tries a second snapshot, but no third."""
    with calm_service(seed) as (apps, site):
        restore = copies.Copy.restore
        until_copied(site)
        for times in (1, 2):
            errors = [MemoryError()] * times

            def fail(copy, chunks, errors=errors):
                if errors:
                    raise errors.pop()
                restore(copy, chunks)

            logged = times - 1
            with patch.object(copies.Copy, "restore", fail), apps.log.expecting("H9", "be restored", logged, logged):
                app = site.start()
                site.service.run(2)
            if logged:
                _check_has_no_copy(app)
            else:
                app.require("H9", app.process.attachment.readable, "has no copy after one failed restore")
            app.close()


def test_process_reads_at_the_owner_if_no_snapshot_arrives(seed):
    with calm_service(seed) as (apps, site):
        until_copied(site)

        def damaged():
            yield b"x"
            raise OSError("bad sector")

        snapshot = site.host.node.snapshots.newest
        answers = [(MemoryError(), None)]
        if snapshot:
            answers.append((None, (snapshot, damaged())))
        answer = pick(site, answers)
        with (
            patch.object(site.runtime.node, "request_snapshot", lambda _, reply: reply(*answer)),
            apps.log.expecting("H9", "cannot be saved"),
        ):
            app = site.start()
            site.service.run(1)
        _check_has_no_copy(app)
        app.close()


def _check_has_no_copy(app):
    site = app.site
    with app.within("H9", 0.1, "a local read at the owner"):
        total = app.call(app.member.local.share, 1)
    app.require("H9", total == site.host.machine.inner.count, f"reads a total of {total}")
    app.require("H9", app.process.attachment.copy is None, "keeps a copy that has failed")
    app.require("H9", _served(app)._feed is None, "gets entries without a copy")
