"""Rolling upgrades under the simulator's checks: mixed feature levels, joins, crashes and snapshots (M10)."""

from contextlib import closing

import pytest

from quorate.actors.storage.policy import NEVER
from quorate.raft.changes import REMOVED, VOTER
from quorate.raft.entries import CONFIGURATION, Entry
from quorate.raft.errors import MemberTooOld, NotCaughtUp
from quorate.raft.features import Upgrade
from quorate.raft.messages import HeartbeatEcho
from quorate.raft.snapshot import Snapshot
from quorate.transport_sim.checks.leader_rules import LeaderRules
from quorate.transport_sim.simulation import Simulation
from quorate.transport_sim.world.checker_state import InvariantError
from quorate.transport_sim.world.programs import LATEST
from tests.support.drills import SEEDS
from tests.support.scenario import Scenario
from tests.support.seeds import reach_all
from tests.transport_sim.drills.drill import NOTICED_MS, PROMPT_MS, Drill

pytestmark = pytest.mark.contract("M10")


def levels(cluster, *ids):
    return [cluster.node(id).features.level for id in ids]


def all_of(level, *ids):
    return dict.fromkeys(ids, level)


THREE = ("n1", "n2", "n3")


@pytest.mark.parametrize("seed", range(3))
def test_feature_level_rises_only_after_the_last_member_is_upgraded(seed):
    with Scenario(3, seed=seed, programs=all_of(1, *THREE)) as cluster:
        cluster.elect()
        for id in THREE:
            assert levels(cluster, *THREE) == [1, 1, 1]
            cluster.upgrade(id)
            cluster.elect()
            cluster.expect_success(cluster.propose())
            if id != "n3":
                cluster.run(3 * cluster.election_timeout_ms)

        cluster.run_until(
            lambda: levels(cluster, *THREE) == [2, 2, 2], 3 * cluster.election_timeout_ms, what="level 2 everywhere"
        )


def test_lagging_member_learns_the_feature_level_from_a_snapshot():
    with Scenario(3, programs=all_of(2, *THREE), snapshot_entries=10, snapshot_tail_entries=0) as cluster:
        cluster.elect("n1")
        cluster.run_until(lambda: levels(cluster, *THREE) == [2, 2, 2])
        cluster.lose_disk("n3")
        cluster.expect_success(cluster.remove("n3"))
        for _ in range(30):
            cluster.expect_success(cluster.propose())
        cluster.upgrade("n3", level=2)
        cluster.expect_success(cluster.add("n3"))

        cluster.run_until(lambda: levels(cluster, *THREE) == [2, 2, 2])

        assert cluster.node("n3").log.base_index > 0


def test_new_incarnation_does_not_inherit_the_reported_level():
    # n3 tells that it supports level 2, and is lost; a new machine with an older program takes its place and its id.
    with Scenario(3, programs={"n1": 2, "n2": 1, "n3": 1}) as cluster:
        cluster.elect("n1")
        lost = cluster.host("n3").disk.incarnation
        late = cluster.hold(HeartbeatEcho, sender="n3", matches=lambda echo: echo.incarnation == lost)
        cluster.upgrade("n3")
        cluster.run_until(lambda: any(message.feature_level == 2 for *_, message in late.taken))
        cluster.lose_disk("n3")
        cluster.expect_success(cluster.remove("n3"))
        cluster.drop(HeartbeatEcho, sender="n3", matches=lambda echo: echo.incarnation != lost)
        cluster.expect_success(cluster.add("n3"))
        cluster.upgrade("n2")
        cluster.run(200)

        cluster.release(late)
        cluster.run(cluster.election_timeout_ms)

        assert cluster.leader() == "n1"
        assert cluster.node("n1").dropped["wrong incarnation"] >= 1
        assert levels(cluster, *THREE) == [1, 1, 1]


def test_next_leader_finishes_an_upgrade_after_a_leader_crash():
    with Scenario(3, programs=all_of(2, *THREE)) as cluster:
        leader = cluster.elect()
        cluster.run_until(lambda: any(cluster.node(id).configuration.feature_level == 2 for id in THREE))
        cluster.crash(leader)
        others = [id for id in THREE if id != leader]

        cluster.run_until(lambda: levels(cluster, *others) == [2, 2] or cluster.leader() is not None)
        cluster.restart(leader)

        cluster.run_until(lambda: levels(cluster, *THREE) == [2, 2, 2])


def test_adding_a_member_fails_without_a_level_report():
    with Scenario(3, spares=1, programs={**all_of(2, *THREE), "n4": 2}) as cluster:
        cluster.elect("n1")
        cluster.run_until(lambda: levels(cluster, *THREE) == [2, 2, 2])
        silent = cluster.drop(HeartbeatEcho, sender="n4")

        asked = cluster.add("n4")
        cluster.run_until(lambda: asked.settled, 15 * cluster.election_timeout_ms)

        assert isinstance(asked.error, NotCaughtUp)
        cluster.release(silent)
        cluster.expect_success(cluster.promote("n4"))


@pytest.mark.long
@pytest.mark.recorded_seed
def test_random_runs_upgrade_their_members():
    """Some runs reach each level, some meet a program too old, and some open old directories whose tails differ."""
    levels = {f"level {level}" for level in range(1, LATEST + 1)}

    def events_of(seed):
        run = Simulation(seed, 5, seconds=5)
        if not run.cluster.programs.differ:
            run.close()
            return set()
        faults = run.run().check().faults
        reached = {f"level {membership.feature_level}" for membership in run.checker.memberships.all}
        assert reached <= levels
        return reached | {kind for kind, count in faults.items() if count}

    reach_all(
        {*levels, "old-program", "differing-tails", "late-directory"}, events_of, range(400), record="every upgrade"
    )


@pytest.mark.extended
def test_mixed_version_runs_never_disable_syncs():
    # Whose program is too old stops. Seed 81005: with its disk it would lose the incarnation that it was added by.
    for seed in range(2_000):
        with closing(Simulation(seed, 3, seconds=1, faults=("rolling-restart",))) as run:
            assert not (run.cluster.programs.differ and run.cluster.setting.policy is NEVER)


@pytest.mark.parametrize("place", ["log", "snapshot"])
def test_checker_detects_a_node_that_stored_an_unsupported_level(place):
    with Scenario(3, feature_level=1) as cluster:
        cluster.elect()
        host = cluster.host("n2")
        cluster._cluster.levels.stopped(host, 2)
        above = host.node.configuration.replaced(feature_level=2)
        if place == "log":
            host.disk.entries.append(Entry(host.node.log.last_index + 1, 1, CONFIGURATION, above.encode()))
        else:
            host.disk.snapshots.append((Snapshot(1, 1, 0, above), b""))
        with pytest.raises(
            InvariantError,
            match="M10: n2 stops on unsupported feature level 2, but has already stored data of that level",
        ):
            cluster._cluster.levels.stopped(host, 2)
        del host.disk.entries[host.node.log.last_index :], host.disk.snapshots[:]


def test_checker_detects_a_feature_level_that_does_not_rise(monkeypatch):
    monkeypatch.setattr(Upgrade, "advance", lambda upgrade, now: None)

    with (
        pytest.raises(InvariantError, match="M10: the feature level does not rise"),
        Scenario(3, programs=all_of(2, *THREE)) as cluster,
    ):
        cluster.elect()


def test_sole_voter_may_remove_a_member_and_raise_the_level_in_one_step(monkeypatch):
    step_ended = LeaderRules.step_ended
    raised_without = set()

    def watched(rules):
        before, after = rules._configuration, rules._node.configuration
        if after.feature_level > before.feature_level:
            raised_without.update(set(before.members) - set(after.members))
        step_ended(rules)

    monkeypatch.setattr(LeaderRules, "step_ended", watched)
    with Scenario(2, programs={"n1": LATEST, "n2": LATEST - 1}) as cluster:
        cluster.elect("n1")
        cluster.expect_success(cluster.demote("n2"))
        cluster.run(cluster.election_timeout_ms)
        cluster.host("n1").disk.speed.at_once = 1.0

        cluster.expect_success(cluster.remove("n2"))

    assert raised_without == {"n2"}


@pytest.mark.contract("M10", "O2")
@pytest.mark.parametrize("seed", SEEDS)
def test_newcomer_with_an_old_release_is_told_both_levels_and_promoted_after_its_upgrade(seed):
    """A new member with an old release stays a learner, and can be promoted once it is upgraded."""
    with Drill(seed, nodes=2) as drill:
        drill.start()
        (newcomer,) = drill.followers
        host = newcomer.host
        drill.succeeded([drill.change(newcomer, REMOVED)], "M1", "a removal")
        host.crash()
        host.lose_disk()
        drill.run(PROMPT_MS)
        level = drill.config.feature_level
        supported = drill.rng.between(1, level - 1)
        newcomer.config = drill.config.replaced(feature_level=supported)
        host.start()
        addition = drill.change(newcomer, VOTER)
        drill.refused([addition], MemberTooOld, "M10", "a voter with an old release")
        facts = {"member": host.id, "level": level, "supported": supported}
        drill.require(vars(addition.error) == facts, "O2", f"{addition.error!r} does not report {facts}")
        drill.expect(lambda: host.actor is None, "M10", "stopping an old release")
        drill.run(PROMPT_MS)
        promotion = drill.change(newcomer, VOTER)  # the leader must not go by the last report
        newcomer.config = drill.config
        host.start()
        drill.succeeded([promotion], "M10", "a promotion after an upgrade", 2 * NOTICED_MS)
