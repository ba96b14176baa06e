"""Where a member's calls go, and when they end (H1, H3, H10, T5)."""

from contextlib import contextmanager, suppress
from functools import partial
from unittest.mock import patch

import pytest

from quorate.actors.client.deadline import MAX_BACK_OFF_S
from quorate.actors.errors import NotAppliedHere, Unavailable, UnknownNode
from quorate.member.errors import MemberClosed
from quorate.raft.errors import OutcomeUnknown, QuorateError
from quorate.raft.messages import Message
from quorate.runtime.forwarding import MemberConnection
from quorate.transport_zmq.errors import NotAnswerable
from tests.support.drills import SEEDS
from tests.workers.drills.stage import KEY, PROMPT_S, app_stage, failing
from tests.workers.drills.steps import encoded
from tests.workers.releases import First, Second, Third

pytestmark = [pytest.mark.contract("H2", "H3"), pytest.mark.parametrize("seed", SEEDS)]
CHECK_S = 0.3  # by which a call that polls may notice a timeout or a close late


@contextmanager
def _asking_only(app, *owners):
    """Require that a block uses the client protocol with exactly these owners' members."""
    ask = MemberConnection._ask
    asked = set()

    def record(connection, *request):
        if connection._forwarding is app.site.runtime.forwarding:
            asked.add(connection.member)
        ask(connection, *request)

    with patch.object(MemberConnection, "_ask", record):
        yield
    app.require("H3", asked == {each.member.name for each in owners}, f"asks {sorted(asked)} instead of {owners}")


@contextmanager
def _lagging(app):
    """Hold Raft's messages to a member back. Its calls and their answers still travel."""
    network = app.service.network
    hold = network.hold([(id, app.member.name) for id in app.service.deployed], Message.__subclasses__())
    yield
    network.release(hold)


def test_writes_go_to_the_leader_and_reads_stay_local(seed):
    """Writes go straight to the leader, and reads stay local. A member may also ask for its own removal."""
    with app_stage(seed, members=3) as stage:
        owners = stage.start_cluster()
        for leader in owners[1:]:
            leader.call(leader.member.cluster.transfer_leadership, leader.member.name)
            stage.run(PROMPT_S)
            for app in owners:
                with _asking_only(app, *{leader} - {app}), app.within("H3", PROMPT_S, "a write"):
                    app.call(app.member.incr, KEY)
                with _asking_only(app):
                    app.call(app.member.get, KEY)
                    app.call(app.member.read, None)
        app, other, leader = owners
        with _asking_only(app, app):
            app.call(app.member.status)
        with _asking_only(app, leader):
            app.call(partial(app.member.incr, KEY, timeout=1))  # such a call begins with the last member that took one
        with _asking_only(app, other):
            app.call(partial(app.member.read, None, node=other.member.name))
        stage.join("H3", 0.001, failing(app, "H3", UnknownNode, "n9", app.member.read, None, node="n9"))
        for _ in range(2):
            app.call(app.member.cluster.remove_member, app.member.name)
            stage.run(PROMPT_S)
        with app.raising("H1", QuorateError):
            app.call(app.member.cluster.remove_member, other.member.name, 0.2)


def test_committed_write_waits_for_the_local_replica(seed):
    """A committed write waits for this replica until it is applied, its time is up, or the member closes."""
    with app_stage(seed, members=3) as stage:
        _, owner, _ = stage.start_cluster()
        app = stage.start_app(owner.site)
        app.call(app.member.incr, KEY)
        with _lagging(owner):
            writer = app.spawn(partial(app.member.put, KEY, b"", timeout=10))
            closed = failing(owner, "H3", NotAppliedHere, "before it was closed", owner.member.put, KEY, b"")
            with app.within("H3", 0.6 + CHECK_S, "a write that is not applied", at_least=0.6):
                late = failing(app, "H3", NotAppliedHere, "within 0.6 s", app.member.put, KEY, b"", timeout=0.6)
                stage.join("H3", 2, late)
            owner.spawn(owner.close_member)
            stage.join("H1", 0.001, closed)
            stage.within("H10", 3, lambda: owner.site.holder is app, "no process has taken over")
            app.require("H3", not writer.dead, "returns from a write that it has not applied")
        stage.join("H3", 1.5, writer)


def test_query_is_passed_on_unless_only_this_release_has_it(seed):
    """A member that cannot answer passes a query on, unless only its own release has that query."""
    with app_stage(seed, members=3) as stage:
        for site in stage.deployed_sites:
            site.release = Second
        leader, old, _ = stage.start_cluster()
        old.call(old.close_member)
        old.site.release = Third
        app = stage.start_app(old.site)
        new_query = encoded("is_even", release=Third)
        app.call(app.member.read, new_query)
        with _lagging(app):
            readers = [app.spawn(partial(app.member.read, query, 2)) for query in (None, encoded("share", 1))]
            readers.append(failing(app, "T5", Unavailable, "", app.member.read, new_query, 2))
            stage.join("T5", 2 + CHECK_S, *readers)
        with _asking_only(app, leader), suppress(NotAnswerable):
            app.call(partial(app.member.read, new_query, node=leader.member.name))


def test_witness_passes_every_call_on(seed):
    """A witness learns the machine from the others, and passes every call on."""
    with app_stage(seed, members=3, witnesses=["n3"]) as stage:
        leader, _, witness = stage.start_cluster()
        with _asking_only(witness, leader):
            witness.call(witness.member.get, KEY)
        with _lagging(witness), witness.within("H3", PROMPT_S, "a write"):
            witness.call(witness.member.incr, KEY)
        with leader.raising("H3", UnknownNode):
            leader.call(partial(leader.member.read, None, node=2))
        app = stage.start_app(witness.site)
        stage.network.partition(["n1", "n2"], ["n3"])
        with app.raising("H3", Unavailable, "no member with a state machine"):
            app.call(app.member.get, KEY, 0.3)
        witness.is_frozen = True
        witness.site.host.pause(2_000_000)
        with stage.warnings.expecting("H11", "does not answer"), app.raising("H11", Unavailable, f"pid {witness.pid}"):
            app.call(app.member.get, KEY, 0.5)
        reader = failing(app, "H1", MemberClosed, "", app.member.get, KEY)
        stage.run(0.01)
        app.spawn(app.close_member)
        stage.join("H1", CHECK_S, reader)


def test_calls_to_a_stalled_node_end_on_time(seed):
    """Calls in the mailbox of a stalled node end on time, and a patient read runs only once."""
    with app_stage(seed) as stage:
        app = stage.start_app()
        member = app.member
        host = stage.site.host
        app.call(member.incr, KEY)
        # The client port checks large queries, and copies mutable ones. An error looks the same either way.
        for query, asked in ((encoded("share", 1), []), (bytes(5000), [app]), (["mutable"], [app])):
            with (
                _asking_only(app, *asked),
                patch.object(First, "read", side_effect=KeyError),
                app.raising("H9", NotAnswerable),
            ):
                app.call(member.read, query)
        stage.run(CHECK_S)
        host.pause(4_000_000)
        patient = app.spawn(partial(member.read, encoded("share", 1), 20))
        patient_writer = app.spawn(partial(member.incr, KEY, timeout=20))
        with patch.object(First, "read", wraps=host.machine.inner.read) as read:
            reader = failing(app, "H3", Unavailable, "no node served", member.get, KEY, 3)
            writer = failing(app, "H3", OutcomeUnknown, "did not answer", member.incr, KEY, timeout=3)
            with _asking_only(app):
                stage.run(2.9)
            stage.join("H3", 0.1 + CHECK_S, reader, writer)
            stage.join("H3", 1 + MAX_BACK_OFF_S + PROMPT_S, patient, patient_writer)
            stage.run(PROMPT_S)
        app.require("H3", read.call_count == 1, f"runs a slow query {read.call_count} times")
        host.pause(500_000)
        calls = [failing(app, "H1", OutcomeUnknown, "", member.incr, KEY, timeout=seconds) for seconds in (2, 5)]
        calls += [failing(app, "H1", MemberClosed, "", member.get, KEY, seconds) for seconds in (2, 5)]
        stage.run(0.01)
        app.spawn(app.close_member)
        stage.join("H1", 0.001, *calls)
