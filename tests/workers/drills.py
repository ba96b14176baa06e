"""Disturbances of a calm site with at least two apps, and what the user must see meanwhile. See `apps.py`."""

from contextlib import contextmanager
from functools import partial
from itertools import pairwise
from unittest.mock import patch

from quorate.actors.client.deadline import Deadline
from quorate.actors.errors import AlreadyRunning, Unavailable
from quorate.actors.storage.real_disk import DirectoryInUse
from quorate.member import launcher, lifecycle, metrics
from quorate.member.errors import MemberClosed, MemberFailed, MemberNotReady, MemberNotStarted
from quorate.member.sharing import attachment, copies, owner
from quorate.raft.errors import LastVoter, OutcomeUnknown, QuorateError, ReadFailed, UsageError
from quorate.transport_sim.service.workload import Step
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.machine import addressed
from quorate.transport_zmq.errors import CannotListen
from quorate.typed.errors import NeedsVersion
from tests.workers.program import NEWS
from tests.workers.releases import First, Second, Third

DRILLS = []
HELD_UP = "other code or settings stay in force"
WAITING = "schedules wait"


def drill(kind, drills=DRILLS):
    """Return a decorator that lists a drill, for the runs with this kind of fault."""

    def add(function):
        drills.append(Step(kind, function))
        return function

    return add


def pick(site, options):
    return site.service.step_rng.pick(options)


def attached(site):
    return pick(site, [each for each in site.workers if each is not site.holder])


def add(app):
    command = addressed(f"drill-{app.service.scheduler.events}", First._typed.calls["add"].encode((), {}))
    app.call(app.member.propose, command)


@contextmanager
def outsider(site, app=None, **how):
    """Yield an app that has not started, and that exits after the block."""
    app = app or site.worker_type(site, **how)
    site.started.append(app)
    yield app
    site.service.run(0)
    app.vanish()


@contextmanager
def stalled(app):
    """Block an app's background thread during a block. The node of an owner must be `paused` too."""
    app.log("is stalled")
    app.is_frozen = True
    yield
    app._thaw()


@contextmanager
def paused(site, seconds):
    """Pause a node, and let the rest of that time pass after a block."""
    service = site.service
    until_s = service.now_s() + seconds
    site.host.pause(int(seconds * 1e6))
    yield
    service.run(until_s - service.now_s())


def kill_others(app):
    for other in app.site.workers:
        if other is not app:
            other.kill()
    app.service.run(0)


def until_copied(site):
    site.service.expect("H9", lambda: [f"{each} has no copy" for each in site.workers if not each.process.replica()], 3)


def job_holder(service):
    (app,) = [each for each in service.workers if each.program.lead is not None]
    return app


@contextmanager
def releasing_everything(app):
    """Require that a block leaves nothing of an app's member behind."""
    site = app.site
    app.call(app.member.incr, NEWS)
    session = app.process.core.session._session.id
    yield
    app.check_released()
    app.require("H7", app.program.lead is None, "has not waited for its job")
    site.service.run(0.3)
    app.require("H11", app not in site.roster, "is still in the roster")
    site.service.expect("H1", lambda: session in site.host.sessions._table._sessions and f"{app} has a session", 2)


# The lifecycle


@drill("rolling-restart")
def restart(apps, site):
    service = site.service
    for app in (attached(site), site.holder):
        with releasing_everything(app), app.within("H1", 2.5, "its close"):
            app.call(app.close_member)
        app.require("H2", len(app.threads) <= 1, f"keeps the threads {[each.name for each in app.threads]}")
        with outsider(site, app.fork()) as child:
            child.process = child.lifecycle.process  # for its exit
            child.call(child.check_is_down, MemberNotStarted)
        service.run(1)
        with patch.object(app.loop, "call_after", wraps=app.loop.call_after) as timers:
            service.run(1.1)
        app.require("H2", not timers.called, "sets timers after its close")
        app.call(app.reopen)
        apps.recover(3)


@drill("rolling-restart")
def exit_interpreter(apps, site):
    site.start()
    for app in (attached(site), site.holder):
        apps.recover(2.5)
        with releasing_everything(app), app.within("H2", 3, "its exit"):
            app.call(app.run_exit_handlers)
        app.vanish()


@drill("crash")
def take_over(apps, site):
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


@drill("rolling-restart")
def fork(apps, site):
    parent = pick(site, site.workers)
    unused = parent.fork()
    unused.call(unused.member.close)
    unused.call(unused.check_is_down, MemberNotStarted)

    child = parent.fork()
    site.started.append(child)
    child.spawn(partial(child.member.local_store.get, NEWS))  # two threads race for the first use
    with child.within("H9", 1, "its first use"):
        child.require("H9", child.call(lambda: child.member.ready), "is not ready at its first use")
    child.require("H9", child.call(child.program.publish), "cannot write")
    site.service.run(2)
    apps.recover(1)
    if pick(site, (True, False)):
        child.call(child.open)
        child.forked_from = None  # it is no mere helper any more
        apps.recover(3)
    parent.close()


@drill("rolling-restart")
def visit_as_guest(apps, site):
    with outsider(site, is_guest=True) as guest:
        member = guest.member
        guest.require("H14", guest.call(lambda: member.failure) is None, "fails before its first use")
        guest.require("H14", not guest.pipes, "connects before its first use")
        guest.require("H14", guest.call(lambda: member.ready), "is not ready at its first use")
        for _ in range(2):
            guest.require("H14", guest.call(guest.program.publish), "cannot write")
            with guest.raising("H14", UsageError, "guest"):
                guest.call(member.leave)
            apps.recover(2)
            guest.call(guest.close_member)
            guest.call(guest.reopen)
    with outsider(site, is_guest=True, is_bare=True) as guest:
        guest.call(guest.open)
        guest.call(guest.close_member)
        guest.call(guest.program.declare)
        guest.require("H14", not guest.pipes, "connects without a use")


@drill("rolling-restart")
def make_typos(apps, site):
    app = pick(site, site.workers)
    member = app.member
    stranger = next(each for each in site.workers if each is not app).member

    async def on_loop(_):
        pass

    mistakes = {
        "use member.calls.add": lambda: member.local.add,
        "use member.local_store.get": lambda: member.local.get,
        "no query 'shar'": lambda: member.local.shar,
        "add is not one of": lambda: member.on_change(First.add),
        "this member's queries": lambda: member.on_change(stranger.local_store.get, NEWS),
        "decorates a function": lambda: member.on_change(First.share, 1)(None),
        "has no event loop": lambda: member.on_change(First.share, 1)(on_loop),
        "while_leader": lambda: member.while_leader(on_loop),
        "no other schedule": lambda: member.every(1)(app.program.report),
    }
    for words, mistake in mistakes.items():
        with app.raising("H2", UsageError | AttributeError, words):
            app.call(mistake)


@drill("rolling-restart")
def refuse_a_process(apps, site):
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


@drill("partition")
def delay_a_name(apps, site):
    service = site.service
    for ending in ("resolves", "times out", "is cancelled"):
        resolves_s = service.now_s() + (0.3 if ending == "resolves" else 9)
        with (
            patch.object(lifecycle, "resolve", lambda _, at_s=resolves_s: service.now_s() > at_s),
            apps.log.expecting("H1", "waits for its name"),
            outsider(site) as app,
            app.within("H1", 0.8, f"a name that {ending}", at_least=0.2),
        ):
            wait = partial(app.call, app.lifecycle.wait_for_name)
            if ending == "resolves":
                wait(None)
                wait(0)
                continue
            if ending == "is cancelled":
                app.host_loop.call_after(0.2, partial(app.spawn, app.member.close))
            with app.raising("H1", CannotListen if ending == "times out" else MemberClosed):
                wait(0.8)


@drill("crash")
def keep_the_ports(apps, site):
    """A dying owner keeps its ports for a while. The successor's socket then fails for a while."""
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


@drill("rolling-restart")
def outlast_the_close(apps, site):
    """A job and a callback ignore a close, and still run when the member starts again."""
    app = job_holder(site.service)
    kill_others(app)
    apps.recover(2)
    app.program.lingers_s = 8.5
    app.call(app.member.incr, NEWS)
    site.service.expect("H5", lambda: not app.program.is_in_callback and "the callback is not called", 1)
    site.service.run(0.1)
    with (
        apps.log.expecting("H6", "Program.job is still running", 1, 2),
        apps.log.expecting("H5", "Program.on_news is still running"),
        app.within("H1", 10, "its close", at_least=6),
    ):
        app.call(app.close_member)
    app.program.lingers_s = 0
    app.call(app.reopen)
    apps.log.discard("no process that declares it has claimed it")


@drill("crash")
def fail_a_job(apps, site):
    service = site.service
    for app in service.workers:
        app.program.failures_s = []
        app.program.wanted_failures = 4
    old = job_holder(service)
    old.call(old.close_member)
    old.call(old.reopen)
    apps.recover(4)
    for app in service.workers:
        app.program.wanted_failures = 0
        pauses = [later - earlier for earlier, later in pairwise(app.program.failures_s)]
        is_backing_off = all(later > 1.5 * earlier > 0.05 for earlier, later in pairwise(pauses))
        app.require("H6", is_backing_off, f"restarts its job after {pauses} s")


@drill("rolling-restart")
def move_a_job(apps, site):
    """A reloader's child gets the job, and gives it back. Each waits for the other's, unless that one is silent."""
    service = site.service
    parent = job_holder(service)

    def wait_for_job(app, at_least):
        with app.within("H12", at_least + 2, "the start of its job", at_least=at_least):
            service.expect("H12", lambda: not app.program.has_tenure and f"no job starts in {app}", 6)

    parent.program.lingers_s = 2.3
    with apps.log.expecting("H6", "Program.job is still running"):
        child = parent.site.start(reloader=parent)
        wait_for_job(child, 2.3)
    parent.program.lingers_s = 0
    with stalled(child):
        wait_for_job(parent, service.timeout_s / 2)
    wait_for_job(child, 0)
    child.program.lingers_s = 0.8
    child.close()
    wait_for_job(parent, 0.8)


# Stalls


@drill("pause")
def stall_a_restart(apps, site):
    """Local reads fail at once in a member that has not caught up since it started."""
    for old in site.workers:
        old.kill()
    site.service.run(0)
    with outsider(site, start_timeout=10) as app:
        with (
            patch.object(launcher, "assemble", side_effect=DirectoryInUse(site.host.id)),
            app.raising("H1", DirectoryInUse),
        ):
            app.call(app.open)
        app.require("H11", app not in site.roster and site.holder is None, "keeps the directory after a failed start")
    app = site.start()
    with paused(site, 1):
        with app.within("H4", 0, "a local read"), app.raising("H4", ReadFailed, "has not caught up"):
            app.call(app.member.local_store.get, NEWS)
        with app.within("H1", 0.7, "a timeout of 0.5 s", at_least=0.5), app.raising("H1", MemberNotReady):
            app.call(app.member.wait_until_ready, 0.5)
        app.require("H9", app.member.staleness_s is None, "has a staleness before it has caught up")


@drill("pause")
def stall_the_owner(apps, site):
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
                each.require("H1", not (member.ready or member.is_leader), "is ready or leads beside a stalled owner")
                each.require("H9", member.staleness_s > 5, f"reports a staleness of {member.staleness_s} s")
        site.service.run(0.5)
        reader.call(reader.member.local_store.get, NEWS)
        reader.call(reader.close_member)


def _read_in_vain(app, words):
    for seconds in (6.1, 0):  # only the first read waits
        with app.within("H4", seconds, "a local read that fails"), app.raising("H4", ReadFailed, words):
            app.member.local_store.get(NEWS)


@drill("pause")
def stall_a_close(apps, site):
    """A close gives up on a blocked thread. The member still stops once that thread runs again."""
    app = attached(site)
    with stalled(app):
        with apps.log.expecting("H1", "did not stop within"):
            app.call(app.close_member)
        with app.raising("H1", AlreadyRunning):
            app.call(app.member.start)
    site.service.run(0.5)
    app.call(app.reopen)
    for words in ("is still running", "does not answer"):
        apps.log.discard(words)


@drill("pause")
def stall_the_node(apps, site):
    """Calls time out while the node does not run, and patient ones succeed afterwards."""
    app = site.holder
    member = app.member
    app.call(member.incr, NEWS)
    with paused(site, 4.5):
        patient = [app.spawn(partial(call, NEWS, timeout=20)) for call in (member.get, member.incr)]
        with app.within("H3", 3.9, "a call with a timeout of 3 s"), app.raising("H3", Exception):
            app.call(partial(member.incr, NEWS, timeout=3))
    site.service.expect("H3", lambda: any(each.is_alive() for each in patient) and "a call has not returned", 8)


# Code and copies


@drill("rolling-restart")
def deploy_a_query(apps, site):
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


@drill("rolling-restart")
def deploy_under_a_master(apps, site):
    """A master has time to replace its last worker. The latest release then takes over, and the master goes last."""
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


@drill("crash")
def refuse_replaced_settings(apps, site):
    """A process whose edition has been replaced outlives a failed takeover, and recovers with the next owner."""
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


@drill("rolling-restart")
def forget_a_shell(apps, site):
    """Of two new releases, the later one takes over, even if it is slower."""
    service = site.service
    old = site.workers
    site.options = 1
    shell = site.start()
    site.options = 2
    new = site.start()
    site.options = 0
    service.run(0.5)
    with stalled(new):
        for app in old:
            app.kill()
        service.run(0.5)
    service.expect("H11", lambda: site.holder is not new and f"{site.holder} runs the member instead of {new}", 0.3)
    shell.kill()
    site.start()
    new.close()
    apps.recover(6)
    apps.log.discard(HELD_UP)


@drill("pause")
def slow_a_restore(apps, site):
    """A slow restore queues few chunks, and needs one snapshot however the log is compacted."""
    service = site.service
    holder = site.holder
    holder.call(holder.member.put, "large", bytes(8000))
    with (
        patch.object(copies, "MESSAGE_BYTES", 200),
        patch.object(attachment, "MAX_QUEUED_BYTES", 400),
    ):
        for _ in range(25):
            add(holder)
        app = site.start()
        with patch.object(app.loop, "in_thread", partial(_slowly, app)):
            service.expect("H9", lambda: not app.process.attachment._download and f"{app} gets no snapshot", 1)
            service.run(0.1)
        queued = len(app.process.attachment._download._chunks)
        app.require("H9", queued < 15, f"queues {queued} chunks")
        for _ in range(25):
            add(holder)
        service.expect("H9", lambda: not app.process.attachment.readable and f"the copy of {app} lags", 2)
    served = _served(app)
    app.require("H9", served._feed._number == 1, f"needs {served._feed._number} snapshots")
    app.kill()
    service.run(0.05)
    holder.require("H9", served._feed is None, f"keeps entries for {app}, which is gone")
    holder.call(holder.member.delete, "large")


def _served(app):
    """Return an attached app as its owner sees it."""
    (served,) = [each for each in app.site.holder.process.owner.attached if each._pipe.peer_pid == app.pid]
    return served


async def _slowly(app, function):
    await app.loop.sleep(1)
    return function()


@drill("disk-error")
def corrupt_a_copy(apps, site):
    app = attached(site)
    until_copied(site)
    with apps.log.expecting("H9", "has diverged"):
        app.process.attachment.copy.machine.inner.count += 100
        add(site.holder)
        site.service.run(1)
    _check_has_no_copy(app)
    old = site.holder
    old.close()
    site.service.expect("H10", lambda: old.is_alive and f"{old} has not closed", 4)
    apps.recover(3)
    until_copied(site)  # it tries again with the next owner


@drill("disk-error")
def fail_restores(apps, site):
    """A process tries a second snapshot, but no third."""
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


@drill("disk-error")
def fail_a_snapshot(apps, site):
    until_copied(site)

    def damaged():
        yield b"x"
        raise OSError("bad sector")

    snapshot = site.host.node.snapshots.newest
    answer = pick(site, [(MemoryError(), None), *[(None, (snapshot, damaged()))] * bool(snapshot)])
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
    app.require("H9", app.call(app.member._state.recent_store, 5) is None, "has a store without a copy")
    app.require("H9", _served(app)._feed is None, "gets entries without a copy")


def leave(apps, site):
    """End the run: the member leaves its cluster, and closes in all processes, unless it is the last one."""
    service = site.service
    service.buffer_bytes = 1 << 17
    service.run(0.1)  # for the pipes to drain
    service.expect("H9", apps.why_not_calm)
    app = pick(site, site.workers)
    if service.plan.members == 1:
        with app.raising("H10", LastVoter):
            app.call(app.member.leave)
        runs = len(apps.runs)
        service.expect("H13", lambda: len(apps.runs) == runs and "no tick runs after a refused leave", 6)
        return
    for each in site.workers:
        each.is_closing = True
    try:
        app.call(app.member.leave)
    except QuorateError as error:
        raise InvariantError("H10", f"{app} cannot leave a calm cluster: {error}") from error
    service.expect("H10", lambda: [f"{each} is open" for each in site.workers if not each.process.is_over], 5)
    for each in site.workers:
        each.call(each.check_is_down, MemberClosed)
    service.run(0)
