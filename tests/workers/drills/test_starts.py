"""The ways in which a member starts and stops, and what it does to its process (H1, H2, H9, H14)."""

from contextlib import nullcontext
from functools import partial
from unittest.mock import DEFAULT, Mock, patch

import pytest

from quorate.actors.errors import AlreadyRunning
from quorate.actors.supervision.node import NodeActor
from quorate.member import lifecycle, uwsgi
from quorate.member.errors import MemberNotReady, MemberNotStarted
from quorate.member.guests import sockets
from quorate.member.sharing.process import Process
from quorate.member.sharing.protocol import Role
from quorate.transport_sim.world.machine import failing_snapshot
from tests.support.drills import SEEDS
from tests.workers.drills.stage import KEY, PROMPT_S, app_stage, failing
from tests.workers.threads import sleep

pytestmark = [pytest.mark.contract("H1", "H2"), pytest.mark.parametrize("seed", SEEDS)]


def test_forked_child_is_a_helper_while_its_parent_lives(seed):
    """A forked child is a helper while its parent lives, unless that is a master, or it calls `start` itself."""
    with app_stage(seed) as stage:
        owner = stage.start_app()
        for ending in stage.step_rng.shuffle(["start", "master", "orphan"]):
            parent = stage.start_app()
            child = stage.fork(parent)
            leaves_work = partial(child.call, child.member._dispatcher.leaves_work_to_others)
            staleness_s = child.call(getattr, child.member, "staleness_s")
            child.require("H9", staleness_s is not None, "has not attached at its first use")
            child.require("H13", leaves_work(), "takes work from its parent")
            if ending == "start":
                child.call(child.open)
            elif ending == "master":
                parent.is_master = True
            else:
                parent.call(parent.close_member)
            child.require("H13", not leaves_work(), f"leaves work to others in the case {ending!r}")

        child = owner.fork()
        child.rendezvous.roster.enter(owner.process.edition, Role.WORKER)  # as the hook of a master does
        child.call(child.lifecycle._exit)
        child.call(child.member.close)
        child.require("H11", not child.pipes and child not in stage.site.roster, "takes part without a use")


def test_first_use_waits_for_a_start_in_another_thread(seed):
    """A first use waits for a start in another thread, and a local read for an owner that is slow to answer."""
    with app_stage(seed) as stage:
        owner = stage.start_app()
        child = stage.fork(owner)
        with patch.object(child.rendezvous, "lock", lambda: sleep(0.1)):  # and fails to get it
            threads = [child.spawn(child.open)]
            stage.run(0.05)
        threads.append(failing(child, "H1", AlreadyRunning, "", child.member.start))
        threads.append(child.spawn(partial(child.member.incr, KEY)))
        stage.join("H9", 1, *threads)
        child.require("H9", len(child.pipes) == 1, f"attaches {len(child.pipes)} times")

        for app in (stage.fork(child), stage.create_app(is_guest=True)):
            with patch.object(app.rendezvous, "connect", return_value=None):
                reader = app.spawn(partial(app.member.local_store.get, KEY))
                stage.run(1.2)
            stage.join("H4", 2, reader)


def test_start_is_deferred_under_uwsgi_and_in_a_guest(seed):
    """Under uWSGI a member starts after the fork. A guest starts when it is used, which a subscription does."""
    with app_stage(seed) as stage:
        app = stage.create_app()
        member = app.member
        hook = app.lifecycle.before_first_use = Mock()
        for _ in range(2):
            with patch.multiple(uwsgi, is_before_fork=lambda: True, after_fork=DEFAULT) as server:
                app.call(member.start)
                app.call(app.check_is_down, MemberNotStarted)
            hook.reset_mock()
            app.call(*server["after_fork"].call_args.args)
            app.require("H9", hook.called and member.ready, "serves before it has started")
            app.call(app.close_member)

        owner = stage.start_app()
        owner.call(owner.member.put, KEY, b"value")
        guest = stage.start_app(is_guest=True)
        heard = []
        guest.call(guest.member.on_change(guest.member.local_store.get, KEY), heard.append)
        stage.within("H14", 2, lambda: heard == [b"value"], "the callback of a guest has not been called")
        guest.require("H14", not guest.member.is_leader, "leads as a guest")


def test_work_on_the_state_extends_the_start_timeout_up_to_a_limit(seed):
    """Work on the state extends `start_timeout`, but not forever. A close cancels only the start that it meets."""
    with app_stage(seed) as stage:
        stage.start_app()
        for is_working, min_s, max_s in ((False, 0.2, 0.4), (True, 1, 1.5)):
            app = stage.create_app(start_timeout=0.2)
            with (
                patch.object(Process, "why_not_ready", return_value="it is busy"),
                patch.object(NodeActor, "is_working", is_working),
                app.within("H1", max_s, "a start that fails", at_least=min_s - 0.001),
                app.raising("H1", MemberNotReady, "it is busy"),
            ):
                app.call(app.open)
        with (
            patch.object(lifecycle, "resolve", side_effect=[False, True]),
            stage.warnings.expecting("H1", "waits for its name"),
            app.lifecycle.starting(),
        ):
            app.call(app.lifecycle.wait_for_name, 1)


def test_member_takes_only_the_resources_that_it_was_offered(seed):
    """A member takes only what it was offered: a registry, the switch interval, and a port once a guest knocks."""
    with app_stage(seed) as stage:
        stage.site.keywords["switch_interval_us"] = 500
        registry = Mock()
        with patch.object(lifecycle, "sys") as interpreter:
            apps = [stage.start_app(registry=registry), stage.start_app()]
        first = apps[0]
        first.require("H2", interpreter.setswitchinterval.called, "ignores switch_interval_us")
        first.require("H2", registry.register.called and first.lifecycle.runtime.metrics, "publishes no metrics")
        for app in apps:
            stage.add(app)
            app.require("H2", not app.threads, "has threads without jobs or callbacks")
            with patch.object(sockets, "Guests") as port:
                for _ in range(2):
                    stage.site.runtime.forwarding.guest_port.on_guest(b"guest", sockets.KNOCK)
            app.require("H14", (port.call_count, port.return_value.receive.call_count) == (1, 2), "drops a guest")
            warning = nullcontext()
            if app is not first:
                stage.site.host.machine.trouble = partial(failing_snapshot, after=0)
                warning = stage.warnings.expecting("H2", "stops without a snapshot")
            with warning:
                app.call(app.run_exit_handlers)
            stage.run(PROMPT_S)
        first.require("H2", registry.unregister.called, "publishes metrics after its end")
