"""Scripted deploys that must take effect."""

from dataclasses import replace
from operator import attrgetter

import pytest

from quorate import Simulation
from quorate.raft.entries import COMMAND
from quorate.raft.machines.session_commands import SCHEMA
from quorate.raft.machines.state_digest import EVERY_MS
from quorate.raft.members.schema_changes import SchemaNote
from quorate.raft.messages import Append, TimeoutNow
from quorate.transport_sim.recovery import Recovery
from quorate.transport_sim.workloads.bank import Extended, First, Migrated
from quorate.transport_sim.world.application import Application
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.typed.releases.entries import Mark, Seal, backwards
from tests.deploys.bank import BANK, compiled
from tests.deploys.designs import Design, Part
from tests.deploys.releases import Releases
from tests.support.scenario import Scenario

IDS = ("n1", "n2", "n3")


def schema_of(cluster, id):
    return cluster.host(id).replay.typed.schema


def is_settled(cluster):
    return all(schema_of(cluster, id).is_settled for id in IDS)


@pytest.mark.contract("T4", "M15")
def test_member_that_skipped_a_call_reports_its_class_once_the_first_schema_arrives(early_commands):
    releases = Releases(First)
    with Scenario(3, machine=releases) as cluster:
        polls = cluster.drop(SchemaNote)
        cluster.elect("n1")
        cluster.run(2_000)  # the feature level rises
        cluster.expect_success(cluster.propose(payload=Extended._typed.calls["gift"].encode((1,), {})))
        cluster.elect()
        report = cluster.hold(SchemaNote, sender="n3", matches=lambda note: bool(note.wish))
        cluster.release(polls)
        cluster.run_until(lambda: bool(report.taken))

        cluster.crash("n3")
        cluster.host("n3").notes.replace(b"")  # they are never synced
        cluster.host("n3").accepted = ()
        cluster.restart("n3")
        cluster.run_until(cluster.host("n3").replay.is_verified)
        assert not cluster.host("n3").replay.may_report_class()
        cluster.release(report)
        cluster.run_until(lambda: is_settled(cluster))

        for release in (Extended, First):  # a deploy that is rolled back before it reaches n3
            releases.classes["n2"] = release
            cluster.kill("n2")
            cluster.restart("n2")
            cluster.run_until(lambda: not cluster.host("n2").replay.why_not_ready())
        cluster.run_until(lambda: is_settled(cluster), what="the schema that all members have")
        assert cluster.host("n3").take_last_snapshot()
        cluster.host("n3").cancel_stop()


@pytest.mark.contract("T4", "T5")
def test_addition_is_accepted_after_a_crash_right_behind_the_first_schema():
    key = Part(1, "key", "key", None)
    before = Design((), (key,), ())
    names = before.compiled()
    releases = Releases(names["Ledger"])
    with Scenario(1, machine=releases, programs={"n1": 5}) as cluster:
        host = cluster.host("n1")
        host.failing_snapshots = 1.0
        cluster.elect("n1")
        cluster.run(2_000)  # the feature level rises
        insert = names["Ledger"]._typed.calls["insert"].encode((names["Row"](key=1),), {})
        cluster.expect_success(cluster.propose(payload=insert))
        cluster.run(2_000)
        cluster.upgrade("n1")
        cluster.run_until(lambda: schema_of(cluster, "n1").is_settled)
        host.replay.recorder.flush()

        cluster.kill("n1")
        releases.classes["n1"] = replace(before, columns=(key, Part(2, "added", "added", 3))).compiled()["Ledger"]
        host.failing_snapshots, host.accepted = 0.0, ()
        cluster.restart("n1")

        cluster.run_until(host.replay.is_verified)


@pytest.mark.contract("T4", "T5")
@pytest.mark.parametrize("last", ["schema.schema", "release.code"], ids=["schema", "switch"])
def test_new_default_changes_no_value_after_a_crash_during_an_upgrade(last):
    field = Part(2, "total", "total", 5)
    before = Design((field,), (Part(1, "key", "key", None),), ())
    names = before.compiled()
    releases = Releases(names["Ledger"])
    with Scenario(1, machine=releases, programs={"n1": 5}) as cluster:
        host = cluster.host("n1")
        host.failing_snapshots = 1.0
        cluster.elect("n1")
        cluster.run(2_000)  # the feature level rises
        insert = names["Ledger"]._typed.calls["insert"].encode((names["Row"](key=1),), {})
        cluster.expect_success(cluster.propose(payload=insert))
        cluster.upgrade("n1", level=7)
        cluster.run_until(lambda: attrgetter(last)(host.replay.typed))

        cluster.crash("n1")
        releases.classes["n1"] = replace(before, fields=(replace(field, default=6),)).compiled()["Ledger"]
        host.failing_snapshots = 0.0
        host.accepted = ()
        cluster.restart("n1")
        cluster.run_until(lambda: cluster.leader() is not None and not host.replay.why_not_ready())

        assert host.machine.inner.total == 5


def has_schema(entries):
    return any(each.kind == COMMAND and each.data[0] == SCHEMA for each in entries)


@pytest.mark.contract("T4", "S5")
@pytest.mark.parametrize("is_used_at_once", [False, True], ids=["idle", "used"])
def test_first_schema_that_is_truncated_leaves_no_trace(is_used_at_once):
    field = Part(2, "total", "total", 5)
    before = Design((field,), (Part(1, "key", "key", None),), ())
    names = replace(before, fields=(replace(field, default=6),)).compiled()
    releases = Releases(before.compiled()["Ledger"])
    with Scenario(3, machine=releases) as cluster:
        lost = cluster.drop(Append, matches=lambda append: has_schema(append.entries))
        cluster.elect("n1")
        log = cluster.node("n1").log
        cluster.run_until(lambda: has_schema([log.entry(log.durable_index)]))
        cluster.crash(*IDS)
        cluster.release(lost)
        for id in IDS:
            releases.classes[id] = names["Ledger"]
            cluster.host(id).accepted = ()
        cluster.restart("n2", "n3")
        cluster.elect("n2")
        if is_used_at_once:
            insert = names["Ledger"]._typed.calls["insert"].encode((names["Row"](key=1),), {})
            cluster.expect_success(cluster.propose(payload=insert))

        cluster.restart("n1")
        cluster.run_until(lambda: not cluster.host("n1").replay.why_not_ready())

        assert [cluster.host(id).machine.inner.total for id in IDS] == [6, 6, 6]


@pytest.mark.contract("T4", "M16")
def test_replica_that_replays_from_another_default_before_the_first_schema_is_healed(early_commands):
    field = Part(2, "total", "total", 5)
    before = Design((field,), (Part(1, "key", "key", None),), ())
    names = before.compiled()
    releases = Releases(names["Ledger"])
    with Scenario(3, machine=releases, compare_ms=EVERY_MS) as cluster:
        lost = cluster.drop(Append, matches=lambda append: has_schema(append.entries))
        cluster.elect("n1")
        insert = names["Ledger"]._typed.calls["insert"].encode((names["Row"](key=1),), {})
        cluster.expect_success(cluster.propose(payload=insert))
        log = cluster.node("n1").log
        cluster.run_until(lambda: has_schema([log.entry(log.durable_index)]))
        cluster.crash(*IDS)
        cluster.release(lost)
        edited = replace(before, fields=(replace(field, default=6),)).compiled()["Ledger"]
        for id in IDS:
            releases.classes[id] = edited
            cluster.host(id).accepted = ()
        cluster.restart("n1", "n2")  # only n1 has stored the schema, and only n1 can win
        cluster.elect("n1")
        cluster.restart("n3")

        cluster.run(6_000)

        assert [cluster.host(id).replay.healing.count for id in IDS] == [0, 1, 0]
        assert [cluster.host(id).machine.inner.total for id in IDS] == [5, 5, 5]


@pytest.mark.contract("T5")
@pytest.mark.parametrize("second_factor", [2, 3], ids=["same edit", "another edit"])
def test_rollback_works_after_two_failed_switches_to_an_adopted_replay(no_idle_snapshots, second_factor):
    def edited(factor):
        return compiled(BANK.replace("Payment(amount)", f"Payment({factor} * amount)"))  # no result shows it

    first = compiled(BANK)
    releases = Releases(first)
    deposit = first._typed.calls["deposit"].encode((100,), {})

    def deploy(release, snapshot_ms):
        cluster.kill(*IDS)
        for id in IDS:
            cluster.host(id).notes.replace(b"")  # as a power failure may
            releases.classes[id] = release
            cluster.slow_snapshots(id, snapshot_ms)
        cluster.restart(*IDS)

    def is_ready():
        return not any(cluster.host(id).replay.why_not_ready() for id in IDS)

    def committed(kind):
        log = cluster.node("n1").log
        return sum(isinstance(entry, kind) and index <= log.commit_index for index, entry in backwards(log))

    with Scenario(3, machine=releases, compare_ms=600_000) as cluster:
        cluster.elect("n1")
        cluster.run(10_000)  # the comparisons that follow a start are over
        cluster.expect_success(cluster.propose(payload=deposit))
        cluster.run(100)
        deploy(edited(2), snapshot_ms=600_000)
        cluster.run_until(lambda: committed(Mark) == 2, 60_000, "the second attempt")
        deploy(edited(second_factor), snapshot_ms=600_000)  # applying waits for the snapshot, which this abandons
        cluster.run_until(lambda: committed(Seal) == 2)

        deploy(first, snapshot_ms=0)
        cluster.run_until(is_ready)
        cluster.expect_success(cluster.propose(payload=deposit))

        assert cluster.host(cluster.leader()).machine.inner.balance() == (200, 200)


@pytest.mark.contract("T5")
def test_leader_that_cannot_hand_over_keeps_its_own_code_for_sixty_election_timeouts():
    first = compiled(BANK)
    releases = Releases(first)

    def has_code_in_force(id):
        release = cluster.host(id).replay.typed.release
        return release.code == release.own_code

    with Scenario(3, machine=releases) as cluster:
        cluster.elect("n2")
        cluster.run(2_000)  # the feature level rises
        releases.classes["n1"] = compiled(BANK.replace("Payment(amount)", "Payment(2 * amount)"))
        cluster.kill("n1")
        cluster.restart("n1")
        cluster.run(2_000)
        transfers = cluster.drop(TimeoutNow, sender="n1")
        cluster.elect("n1")
        cluster.run_until(lambda: has_code_in_force("n1"), 30_000)
        cluster.release(transfers)

        timeout_ms = cluster.node("n1").config.election_timeout_ms
        cluster.run(55 * timeout_ms)
        assert has_code_in_force("n1")
        cluster.run(10 * timeout_ms)
        assert has_code_in_force("n2")


@pytest.mark.contract("T5")
def test_snapshot_that_is_due_waits_until_the_stored_log_is_replayed():
    with Scenario(1, machine=Releases(First), snapshot_entries=5) as cluster:
        host = cluster.host("n1")
        host.failing_snapshots = 1.0  # so that the log grows
        cluster.elect("n1")
        for _ in range(20):
            cluster.expect_success(cluster.propose(payload=First._typed.calls["add"].encode((1,), {})))
        stored_index = host.node.log.last_index

        cluster.crash("n1")
        host.failing_snapshots, host.is_overloaded = 0.0, True  # one command a batch
        cluster.restart("n1")
        cluster.run_until(lambda: host.snapshot_index > 0)

        assert host.snapshot_index >= stored_index


@pytest.mark.contract("T4", "T5")
def test_member_whose_stored_log_was_truncated_stays_verified_while_entries_are_in_flight():
    with Scenario(3, machine=Releases(First)) as cluster:
        cluster.elect("n1")
        cluster.run_until(lambda: is_settled(cluster))
        cluster.isolate("n1")
        for _ in range(50):
            cluster.propose(at="n1")
        cluster.run(50)
        cluster.kill("n1")
        cluster.elect()
        cluster.heal()
        cluster.restart("n1")
        cluster.elect()

        cluster.propose()
        log = cluster.node("n1").log
        cluster.run_until(lambda: log.last_index > log.applied_index)
        assert cluster.host("n1").replay.may_report_class()
        assert cluster.host("n1").take_last_snapshot()
        cluster.host("n1").cancel_stop()


@pytest.mark.contract("T5")
def test_replay_lasts_until_noted_entries_that_the_log_has_lost_are_back(no_idle_snapshots):
    with Scenario(3, machine=Releases(First), sync="interval(60000)") as cluster:
        cluster.elect("n1")
        cluster.run_until(lambda: is_settled(cluster))
        for _ in range(20):
            cluster.expect_success(cluster.propose(payload=First._typed.calls["add"].encode((1,), {})))
        noted_index, host = cluster.node("n1").log.applied_index, cluster.host("n2")
        cluster.run(200)
        notes = host.notes.read()

        cluster.crash("n2")
        host.notes.replace(notes)
        host.is_overloaded = True  # one command a batch
        cluster.restart("n2")
        assert host.node.log.last_index < noted_index
        cluster.run_until(host.replay.is_verified)

        assert host.machine.inner.payments == 20


@pytest.mark.contract("T5")
def test_replay_lasts_until_a_noted_digest_that_the_log_has_lost_is_back(no_idle_snapshots):
    with Scenario(3, machine=Releases(First), sync="interval(60000)", compare_ms=1000) as cluster:
        cluster.elect("n1")
        cluster.run_until(lambda: is_settled(cluster))
        cluster.run(1_000)
        cluster.expect_success(cluster.propose(payload=First._typed.calls["add"].encode((1,), {})))
        cluster.run(200)
        host = cluster.host("n2")
        results = host.notes.read()
        cluster.run_until(lambda: host.notes.read() != results, what="the next comparison of states")
        digest_index, notes = host.replay.sessions.state.index, host.notes.read()

        cluster.crash("n2")
        host.notes.replace(notes)
        host.is_overloaded = True  # one command a batch
        cluster.restart("n2")
        assert host.node.log.last_index < digest_index
        cluster.run_until(host.replay.is_verified)

        assert host.node.log.applied_index >= digest_index


def test_stalled_upgrade_names_the_member_that_it_waits_for():
    with Scenario(3, machine=Releases(First)) as cluster:
        polls = cluster.drop(SchemaNote)
        cluster.elect("n1")
        cluster.run_until(lambda: cluster.node("n1").features.level > 1)
        cluster.kill("n3")
        cluster.release(polls)
        with pytest.raises(InvariantError, match=r"waits for n3 \(First, down\); n1 leads"):
            Recovery(cluster._cluster).raise_level(has_versions=True)
        cluster.restart("n3")


def test_outdated_member_gets_a_release_that_has_the_version_in_force():
    assert Application([First, Extended, Migrated]).release_with(Migrated.version) == 3


def test_several_of_the_first_seeds_deploy_a_typed_machine():
    runs = [Simulation(seed, 3) for seed in range(40)]
    for run in runs:
        run.close()
    assert 4 <= sum(run.deploys is not None for run in runs) <= 14
