"""Scripted lives of a service."""

import copy
import json

import pytest

from quorate.actors.storage.ownership import ORIGIN
from quorate.raft.changes import REMOVED, VOTER, Change
from quorate.raft.errors import InvalidChange, LastVoter, OutcomeUnknown
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.messages import VoteRequest
from quorate.runtime.membership.yielding import HOLD_TIMEOUTS
from quorate.transport_sim.world.rng import RandomSource
from tests.lives.life import E, Life
from tests.lives.lives import YIELD_TIMEOUTS
from tests.service.service import Service, draw_plan
from tests.support.logs import unmuted_log
from tests.workers.scripts import result

THREE = ("n1", "n2", "n3")
FIVE = (*THREE, "n4", "n5")


@pytest.fixture
def life(request):
    plan = draw_plan(RandomSource(0), 1, [Life])
    plan.remove_absent_after_ms = getattr(request, "param", 0)
    with Service(RandomSource(0), plan) as service:
        yield service.workloads[0]


@pytest.fixture
def logged(life):
    with unmuted_log() as lines:
        yield lines


removing = pytest.mark.parametrize("life", [3 * E], indirect=True, ids=[""])


def start(life, ids, peers=None, join="auto"):
    for id in ids:
        life.start_member(id, peers or ids, join)
    life.expect("M18", "all are ready", lambda: life.are_ready(*ids))
    life.run(2 * E)


def voters(life, id):
    return life.committed(life.cluster_of(id)).voters


def yielding(life):
    return [id for id in life.running if life.node(id).yield_reason]


def remove(life, id, at):
    life.host(life.leader(life.cluster_of(at)).id).change([Change(id, REMOVED)], lambda *_: None)


def put(life, id, value):
    worker = life.sites[id].holder
    result(worker, worker.calls.put("key", value))


def get(life, id):
    worker = life.sites[id].holder
    return result(worker, worker.calls.get("key"))


def close(life, *ids):
    """Stop members gracefully."""
    for id in ids:
        life.sites[id].holder.close()
    life.expect("H1", "they have closed", lambda: not any(life.sites[id].holder for id in ids))


def expect_voters(life, id, ids):
    """Run until a member knows that exactly these are the voters, each with a disk."""

    def are_bound():
        log = life.node(id).log
        known = log.configurations.at(log.commit_index)
        return {*known.voters} == {*known.incarnations} == {*ids} and not known.outgoing

    life.expect("M18", f"the voters are {ids}", are_bound)


# Bootstrapping and joining


@pytest.mark.contract("M18")
def test_members_never_bootstrap_on_silence(life):
    life.start_member("n1", THREE)
    life.start_member("n2", THREE)
    life.run(30 * E)

    assert not life.born_us
    assert "only when all peers answer that they are empty: n3 " in life.why_not_ready("n1")
    start(life, ["n3"], THREE)
    assert (len(life.born_us), voters(life, "n1")) == (1, THREE)


@pytest.mark.contract("M18")
def test_members_with_overlapping_lists_bootstrap_nothing(life):
    for id, peers in {"n1": THREE, "n2": THREE, "n3": FIVE, "n4": FIVE[2:], "n5": FIVE[2:]}.items():
        life.start_member(id, peers)
    life.run(10 * E)

    assert not life.born_us
    assert "n3 lists other peers or witnesses; start them all" in life.why_not_ready("n1")


@pytest.mark.contract("M18")
def test_members_that_restart_before_the_first_commit_finish_the_bootstrap(life):
    for id in THREE:
        life.start_member(id, THREE)
    life.network.filter = lambda sender, receiver, message: not message.from_leader
    life.expect("M18", "the first leader has stored its configuration", lambda: any(map(life.has_data, THREE)))
    life.stop(*THREE)
    life.network.filter = None
    assert not life.born_us

    start(life, THREE)


@pytest.mark.contract("M18")
@pytest.mark.parametrize("stop", [Life.stop, close], ids=["power loss", "closed"])
def test_new_replicas_wait_for_the_old_one_and_join_it(life, stop):
    start(life, ["n1"])
    put(life, "n1", "value")
    stop(life, "n1")
    life.start_member("n2", THREE)
    life.start_member("n3", THREE)
    life.run(10 * E)
    assert all("empty: n1 " in life.why_not_ready(id) for id in ("n2", "n3"))

    start(life, ["n1"], THREE)

    life.expect("M18", "three voters", lambda: voters(life, "n1") == THREE and life.are_ready(*THREE))
    assert len(life.born_us) == 1
    assert [get(life, id) for id in ("n2", "n3")] == [b"value", b"value"]
    expect_voters(life, "n2", THREE)


@pytest.mark.contract("M18")
def test_majority_that_loses_its_disks_does_not_start_again(life):
    start(life, THREE)
    life.wipe("n1", "n2")
    life.restart("n1", "n2")
    life.run(20 * E)

    assert len(life.born_us) == 1
    assert all(map(life.why_not_ready, THREE))


@pytest.mark.contract("M18")
def test_member_that_an_operator_removes_stays_out_until_it_restarts(life):
    start(life, THREE)
    remove(life, "n3", at="n1")
    life.run(15 * E)
    assert voters(life, "n1") == ("n1", "n2")
    assert life.node("n3").identity.removal.is_removed

    life.restart("n3")

    life.expect("M18", "n3 votes again", lambda: voters(life, "n1") == THREE and life.are_ready("n3"))


@pytest.mark.contract("M12", "M18")
def test_member_that_lists_only_itself_does_not_bootstrap_once_it_is_refused(life):
    start(life, ["n1"])
    start(life, ["n2", "n3"], THREE)
    life.wipe("n1")
    life.stop("n3")
    life.run(5 * E)

    life.restart("n1")
    life.run(15 * E)

    assert len(life.born_us) == 1


@pytest.mark.contract("M18")
def test_members_that_have_heard_of_a_cluster_bootstrap_only_after_a_restart(life):
    start(life, THREE)
    life.wipe("n1", "n2")
    life.restart("n1", "n2")
    life.run(5 * E)

    life.wipe("n3")
    life.restart("n3")
    life.run(10 * E)

    assert len(life.born_us) == 1
    assert "if all their data is gone, restart this one" in life.why_not_ready("n1")
    start(life, THREE)


@pytest.mark.contract("M12")
def test_late_members_that_are_not_refused_bootstrap_nothing_beside_a_cluster(life):
    start(life, ["n2", "n4", "n5"], FIVE, join=False)
    life.stop("n4", "n5")
    life.run(3 * E)

    for id in ("n1", "n3"):
        life.start_member(id, THREE, False)
    life.run(15 * E)

    assert len(life.born_us) == 1
    life.restart("n4", "n5")
    expect_voters(life, "n1", FIVE)


@pytest.mark.contract("M19")
def test_origin_is_stored_although_the_member_closes_at_once(life, monkeypatch):
    monkeypatch.setattr("quorate.transport_sim.workloads.member_ports.WRITE_S", 0.3)
    life.start_member("n1", ["n1"], False)
    life.scheduler.run_until(10_000 * E, lambda: life.cluster_of("n1"))

    close(life, "n1")

    assert life.origin("n1")["voted_s"] is not None


@pytest.mark.contract("M18")
def test_answers_from_before_a_restart_do_not_count_unless_an_election_has_begun(life):
    for id in THREE:
        life.start_member(id, THREE)
    life.run(0.4 * E)
    assert all(life.node(id).configuration.members and not life.node(id).term for id in THREE)
    life.stop(*THREE)
    start(life, ["n1"])
    life.stop("n1")

    life.restart("n2", "n3")
    life.run(10 * E)

    assert len(life.born_us) == 1


@pytest.mark.contract("M10")
@pytest.mark.parametrize("join", [False, "auto"])
def test_no_member_of_a_new_cluster_is_ready_below_the_highest_level(life, join):
    for id in THREE:
        life.start_member(id, THREE, join)
    levels = {}

    def note():
        for id in THREE:
            if life.are_ready(id):
                levels.setdefault(id, life.node(id).features.level)
        return len(levels) == 3

    life.scheduler.run_until(10_000 * E, note)

    assert levels == dict.fromkeys(THREE, FEATURE_LEVEL)


# Yielding


def grow_beside_the_first(life, wait_ms=0):
    """Edit `peers` from one replica to three, and start the old one last."""
    start(life, ["n1"], join=False)
    life.stop("n1")
    start(life, ["n2", "n3"], THREE, join=False)
    life.run(wait_ms)
    life.start_member("n1", THREE, False)
    life.run(YIELD_TIMEOUTS * E)


@pytest.mark.contract("M19")
def test_young_cluster_yields_for_as_long_as_its_initial_member_has_other_data(life):
    grow_beside_the_first(life)
    assert (yielding(life), life.are_ready("n1")) == (["n2", "n3"], True)

    life.stop("n1")
    life.restart("n2", "n3")
    assert yielding(life) == ["n2", "n3"]
    life.run(3 * HOLD_TIMEOUTS * E)
    assert yielding(life) == ["n2", "n3"]

    remove(life, "n1", at="n2")
    life.expect("M19", "it serves again", lambda: life.are_ready("n2", "n3"), HOLD_TIMEOUTS + 3)


@pytest.mark.contract("M12")
def test_first_entries_of_an_accidental_cluster_do_not_stop_the_member_with_the_data(life):
    start(life, ["n2", "n4", "n5"], FIVE, join=False)
    life.stop("n4", "n5")
    life.run(3 * E)
    commands = list(life.host("n2").machine.commands)
    life.network.filter = lambda sender, receiver, message: sender != "n2"

    for id in ("n1", "n3"):
        life.start_member(id, THREE, False)
    life.expect("M18", "they have a cluster", lambda: life.cluster_of("n1") and life.cluster_of("n3"))
    life.run(2 * E)

    assert life.cluster_of("n1") != life.cluster_of("n2")
    assert life.host("n2").machine.commands == commands
    life.network.filter = None
    life.restart("n4", "n5")
    life.expect("M19", "only the accident yields", lambda: life.are_ready("n2") and yielding(life) == ["n1", "n3"])


@pytest.mark.contract("M12")
def test_restarted_member_without_a_leader_keeps_removed_members_from_bootstrapping(life):
    start(life, THREE, join=False)
    start(life, ["n4", "n5"], FIVE)
    for id in ("n2", "n3"):
        life.leave(id)
        life.run(5 * E)
        life.wipe(id)
    life.stop("n4", "n5")

    life.restart(*THREE)
    life.run(12 * E)

    assert (life.node("n1").log.commit_index, voters(life, "n1")) == (0, ("n1", "n4", "n5"))
    assert len(life.born_us) == 1


@pytest.mark.contract("M19")
def test_voter_that_learns_the_cluster_id_from_a_peer_can_decide_to_yield(life):
    start(life, ["n1"], join=False)
    life.stop("n1")

    def arrives(sender, receiver, message):  # n2 neither leads, nor hears of a commit
        return not (
            type(message) is VoteRequest if sender == "n2" else receiver == "n2" and getattr(message, "commit", 0)
        )

    life.network.filter = arrives
    for id in ("n3", "n4", "n2"):
        life.start_member(id, FIVE, False)
        life.run(E)
    life.expect("M12", "n2 knows its cluster", lambda: life.cluster_of("n2"))
    assert life.node("n2").log.commit_index == 0

    life.stop("n3", "n4")
    life.start_member("n1", FIVE, False)
    life.run(YIELD_TIMEOUTS * E)

    assert yielding(life) == ["n2"]


@pytest.mark.contract("M19")
def test_cluster_that_is_no_longer_young_does_not_yield(life, monkeypatch):
    monkeypatch.setattr("quorate.runtime.membership.yielding.YOUNG_S", 20)

    grow_beside_the_first(life, wait_ms=20_000)

    assert life.are_ready(*THREE)


@pytest.mark.contract("M19")
def test_cluster_that_is_no_longer_young_keeps_its_data_and_logs_an_error(life, logged, monkeypatch):
    monkeypatch.setattr("quorate.runtime.membership.yielding.YOUNG_S", 0)
    start(life, ["n1"], join=False)
    put(life, "n1", "real")
    close(life, "n1")
    start(life, ["n2", "n3"], THREE, join=False)
    put(life, "n2", "accident")

    start(life, ["n1"], THREE, join=False)
    life.run(YIELD_TIMEOUTS * E)

    error = next(line for line in logged if f"n1 at {life.host('n1').address} belongs to another cluster" in line)
    assert error.startswith("ERROR") and "Both keep serving" in error
    assert life.are_ready(*THREE)
    assert (get(life, "n1"), get(life, "n2")) == (b"real", b"accident")
    assert not any("bootstrapped by accident, and has stopped serving" in line for line in logged)


@pytest.mark.contract("M19")
def test_displaced_member_replaces_its_lost_disk_by_the_printed_remedy(life):
    start(life, ["n1"], join=False)
    start(life, ["n2", "n3"], THREE, join=True)
    put(life, "n1", "real")
    for id in ("n3", "n2", "n1"):
        close(life, id)
    life.wipe("n1")
    start(life, ["n1"], join=False)
    life.restart("n2", "n3")
    remedy = "start them with QUORATE_JOIN=auto and peers that include its members"
    life.expect("M19", "n1 gives the remedy", lambda: remedy in (life.why_not_ready("n1") or ""))

    life.wipe("n1")
    start(life, ["n1"], THREE)

    assert get(life, "n1") == b"real"
    expect_voters(life, "n1", THREE)


@pytest.mark.contract("M19")
def test_member_that_joined_an_accidental_cluster_later_yields_too(life):
    start(life, ["n1"], join=False)
    life.stop("n1")
    start(life, ["n2", "n3"], THREE, join=False)
    life.start_member("n4", ["n2", "n3", "n4"])
    life.run(3 * E)
    # While it waits for n1, it asks the others, and would learn of the yield from their answers.
    life.host(life.leader(life.cluster_of("n2")).id).change([Change("n4", VOTER)], lambda *_: None)
    life.expect("M20", "n4 is ready", lambda: life.are_ready("n4"))

    life.start_member("n1", THREE, False)
    life.run(YIELD_TIMEOUTS * E)

    assert yielding(life) == ["n2", "n3", "n4"]


@pytest.mark.contract("M19")
def test_first_replica_that_lost_its_disk_yields_while_the_real_cluster_lives(life):
    start(life, ["n1"], join=False)
    start(life, ["n2", "n3"], THREE, join=True)
    life.stop("n2", "n3")
    life.wipe("n1")
    start(life, ["n1"], join=False)

    life.restart("n2", "n3")
    life.expect("M19", "a leader", lambda: life.are_ready("n2", "n3"))
    life.run(YIELD_TIMEOUTS * E)
    assert yielding(life) == ["n1"]
    life.run(2 * HOLD_TIMEOUTS * E)
    assert yielding(life) == ["n1"]

    life.stop("n2", "n3")
    life.expect("M19", "it serves again", lambda: life.are_ready("n1"), HOLD_TIMEOUTS + 2)


@pytest.mark.contract("M19")
def test_new_member_joins_the_real_cluster_and_not_the_one_that_yields(life):
    start(life, ["n1"])
    start(life, ["n2", "n3"], THREE)
    life.stop("n2", "n3")
    life.wipe("n1")
    start(life, ["n1"])
    life.restart("n2", "n3")
    life.expect("M19", "n1 yields", lambda: yielding(life))

    life.start_member("n4", FIVE[:4])
    life.run(10 * E)

    assert life.cluster_of("n4") == life.cluster_of("n2")


@pytest.mark.contract("M19")
@pytest.mark.parametrize("is_removed", [False, True], ids=["still a member", "removed"])
def test_member_that_missed_the_remedy_does_not_stop_the_cluster_again(life, is_removed):
    start(life, ["n1"], join=False)
    life.stop("n1")
    start(life, FIVE[1:], FIVE, join=False)
    life.start_member("n1", FIVE, False)
    life.run(YIELD_TIMEOUTS * E)
    away = next(id for id in FIVE[1:] if life.origin(id)["reason"] and life.node(id).leading is None)
    others = [id for id in FIVE[1:] if id != away]
    life.stop(away, "n1")
    for id in ("n1", away)[: 1 + is_removed]:
        remove(life, id, at=others[0])
        life.run(E)
    life.expect("M19", "it serves again", lambda: life.are_ready(*others))

    life.restart(away)
    life.run(3 * E)

    assert life.are_ready(*others)


def saved(life, id):
    """Return a function that puts back a stopped host's directory as it is now."""
    disk, machines = life.host(id).disk, life.service.machines
    checker = life.service.cluster.checks.of(life.host(id)).checker
    record = checker._states[id]
    told = checker._statements._record(life.host(id))
    parts = [(disk, name) for name in ("term", "vote", "cluster", "base", "entries", "snapshots", "incarnation")]
    parts += [(record, f"disk_{name}") for name in ("term", "vote", "chain", "memberships")]
    parts += [(record, name) for name in ("synced_index", "installed_index")]
    parts += [(told, name) for name in told.__slots__]  # assumption 8: a copy cannot know what was said after it
    content = copy.deepcopy([getattr(*part) for part in parts])
    directory = machines.directory(life.host(id))
    files = dict(directory.files)

    def put_back():
        life.stop(id)
        record.lost_chain = record.disk_chain
        for part, value in zip(parts, copy.deepcopy(content), strict=True):
            setattr(*part, value)
        directory.files = dict(files)
        machines._directories[id] = directory

    return put_back


@pytest.mark.contract("M19")
@pytest.mark.parametrize("trouble", ["none", "a crash in the younger one", "a clock that was set back"])
def test_cluster_with_the_history_does_not_yield_to_a_younger_one_that_took_its_name(life, trouble):
    start(life, ["n1"], join=False)
    life.stop("n1")
    if "clock" in trouble:
        life.sites["n1"].files[ORIGIN] = json.dumps(life.origin("n1") | {"voted_s": 1e10})
    mount_volume = saved(life, "n1")
    life.wipe("n1")
    for id in THREE:
        life.start_member(id, THREE, False)
    life.scheduler.run_until(life.scheduler.now_us + 10_000 * E, lambda: life.host("n2").disk.cluster)
    if "crash" in trouble:
        assert not life.origin("n2")["cluster"]
        life.restart("n2")
    life.run(10 * E)

    mount_volume()
    life.restart("n1")
    life.run(10 * E)

    assert life.are_ready(*THREE)
    assert life.cluster_of("n1") != life.cluster_of("n2")


# Leaving


@pytest.mark.contract("M20")
@pytest.mark.parametrize("is_leader", [True, False], ids=["leader", "follower"])
def test_member_leaves_within_an_election_timeout(life, is_leader):
    start(life, THREE)
    id = next(id for id in THREE if (life.node(id).leading is not None) == is_leader)

    outcome = life.leave(id)
    life.run(E)

    assert outcome == [None]
    assert {*voters(life, id)} == {*THREE} - {id}


@pytest.mark.contract("M20")
@pytest.mark.parametrize("is_leader", [False, True], ids=["follower", "leader"])
@pytest.mark.parametrize("returns", [False, True], ids=["stays away", "returns"])
def test_leaving_member_waits_for_a_voter_that_the_rest_would_need(life, is_leader, returns):
    start(life, THREE)
    absent, follower, leader = sorted(THREE, key=lambda id: life.node(id).leading is not None)
    life.stop(absent)

    outcome = life.leave(leader if is_leader else follower)
    life.run(4 * E)
    assert not outcome
    if returns:
        life.restart(absent)
    life.run(6 * E)

    (error,) = outcome
    assert error is None if returns else isinstance(error, InvalidChange) and error.member == absent


@pytest.mark.contract("M20")
@pytest.mark.parametrize(("ids", "error"), [(["n1"], LastVoter), (THREE, OutcomeUnknown)], ids=["last", "no majority"])
def test_member_that_cannot_leave_says_so(life, ids, error):
    start(life, ids)
    life.stop(*ids[1:])
    life.run(3 * E)

    outcome = life.leave("n1")
    life.run(10 * E + 1)  # its timeout

    assert [type(each) for each in outcome] == [error]


@removing
@pytest.mark.contract("M20")
@pytest.mark.parametrize("is_stopped_first", [False, True], ids=["new one first", "old one first"])
def test_replicas_that_are_replaced_under_new_names_leave_three_voters(life, is_stopped_first):
    start(life, THREE)
    running = list(THREE)

    for new in ("n4", "n5", "n6"):
        old = running.pop(0)
        if is_stopped_first:
            life.stop(old)
            life.run(10 * E)
            assert old in voters(life, old)
        running.append(new)
        start(life, [new], running)
        life.stop(old)
        life.expect("M20", f"the removal of {old}", lambda: list(voters(life, "n1")) == running, 10)


@removing
@pytest.mark.contract("M20")
def test_absent_voter_stays_until_it_is_replaced_and_joins_again_when_it_returns(life):
    start(life, FIVE)
    life.network.partition(["n5"], [*FIVE[:4], "n6"])
    life.run(15 * E)
    assert voters(life, "n1") == FIVE

    start(life, ["n6"], ["n1", "n2", "n6"])
    life.expect("M20", "the removal", lambda: "n5" not in voters(life, "n1"), 5)
    life.network.heal()

    life.expect("M20", "the return", lambda: voters(life, "n1") == (*FIVE, "n6") and life.are_ready("n5"))


@removing
@pytest.mark.contract("M20")
def test_growth_long_ago_is_no_replacement(life, monkeypatch):
    monkeypatch.setattr("quorate.runtime.membership.absence.REPLACEMENT_S", 10)
    start(life, THREE)
    start(life, FIVE[3:], FIVE)
    life.run(20 * E)

    life.stop("n5")
    life.run(15 * E)

    assert voters(life, "n1") == FIVE


@removing
@pytest.mark.contract("M20")
def test_brief_dip_in_the_number_of_voters_is_not_the_new_size(life, monkeypatch):
    monkeypatch.setattr("quorate.runtime.membership.absence.REPLACEMENT_S", 10)
    start(life, FIVE)
    absent, leaving = [id for id in FIVE if life.node(id).leading is None][:2]
    life.leave(leaving)
    life.run(3 * E)

    start(life, ["n6"], [id for id in (*FIVE, "n6") if id != leaving])
    life.stop(absent)
    life.run(25 * E)

    assert absent in voters(life, "n6")


@removing
@pytest.mark.contract("M20")
def test_initial_member_that_adds_itself_is_no_replacement(life):
    life.start_member("n5", FIVE, True)
    start(life, FIVE[:4], FIVE, join=False)
    life.expect("M20", "n5 votes", lambda: life.are_ready("n5"))
    life.host(life.leader(life.cluster_of("n1")).id).transfer("n5", lambda *_: None)
    life.expect("M20", "n5 leads", lambda: life.node("n5").leading)

    life.stop("n1")
    life.run(10 * E)

    assert voters(life, "n5") == FIVE


@pytest.mark.contract("M20")
def test_member_without_its_disk_cannot_leave_in_its_name(life):
    start(life, THREE)
    life.stop("n1", "n2")
    life.wipe("n3")
    life.restart("n3")

    outcome = life.leave("n3")
    life.run(E)

    assert [type(each) for each in outcome] == [InvalidChange]


@pytest.mark.contract("M20")
@pytest.mark.parametrize("remedy", ["start", "remove"])
def test_joiner_waits_while_a_voter_is_absent(life, remedy):
    start(life, THREE)
    close(life, "n3")

    life.start_member("n4", FIVE[:4])
    life.run(10 * E)

    assert voters(life, "n1") == THREE
    assert "while a voter is absent: n3. Start that member again or" in life.why_not_ready("n4")
    if remedy == "start":
        life.restart("n3")
    else:
        remove(life, "n3", at="n1")
    life.expect("M20", "n4 votes", lambda: life.are_ready("n4") and "n4" in voters(life, "n1"))


@pytest.mark.contract("M20")
@pytest.mark.parametrize("join", [True, "auto"])
def test_joiner_that_stops_while_it_waits_leaves_nothing_behind_and_may_try_again(life, join):
    start(life, THREE)
    close(life, "n3")
    life.start_member("n4", FIVE[:4], join)
    life.run(5 * E)

    close(life, "n4")

    assert life.committed(life.cluster_of("n1")).members == THREE
    life.restart("n3", "n4")
    expect_voters(life, "n1", FIVE[:4])


@pytest.mark.contract("M18")
@pytest.mark.parametrize("life", [0, 5 * E], indirect=True, ids=["", "absent voters are removed"])
@pytest.mark.parametrize("is_leader", [False, True], ids=["follower", "leader"])
def test_member_that_an_operator_removes_stays_out_across_a_takeover(life, is_leader):
    start(life, THREE)
    id = next(id for id in THREE if (life.node(id).leading is not None) == is_leader)
    life.sites[id].start()

    remove(life, id, at=id)
    life.run(15 * E)
    life.sites[id].holder.kill()
    life.run(15 * E)

    assert id not in life.committed(life.cluster_of(id)).members
    assert "restart it" in life.why_not_ready(id)
    start(life, [id], THREE)


@pytest.mark.contract("M18")
def test_waiting_joiner_that_an_operator_removes_stays_out(life):
    start(life, THREE)
    close(life, "n3")
    life.start_member("n4", FIVE[:4])
    life.run(5 * E)

    remove(life, "n4", at="n1")
    life.restart("n3")
    life.run(20 * E)

    assert life.committed(life.cluster_of("n1")).members == THREE
    assert "it was removed" in life.why_not_ready("n4")


@pytest.mark.contract("M22")
def test_member_that_its_peers_do_not_list_gets_no_seat(life):
    for site in life.sites.values():
        site.keywords["replicas"] = 1
    start(life, ["n1"])
    start(life, ["n2"], ["n1"])

    close(life, "n1")

    assert voters(life, "n1") == ("n1",)


# Copies


@pytest.mark.contract("M21", "D6")
@pytest.mark.parametrize("join", [False, "auto"])
@pytest.mark.parametrize("has_moved", [False, True], ids=["same address", "the leader sends to the copy's address"])
def test_original_counts_again_after_an_older_copy_has_run_in_its_place(life, join, has_moved):
    start(life, THREE, join=join)
    id = next(id for id in THREE if life.node(id).leading is None)
    life.stop(id)
    use_copy = saved(life, id)
    start(life, [id], THREE, join)
    life.stop(id)
    use_original = saved(life, id)

    def counts():
        return life.committed(life.cluster_of(id)).has(id, life.host(id).disk.incarnation) and id in voters(life, id)

    use_copy()
    life.restart(id)
    life.run(20 * E)
    assert not counts()
    assert "refused" in life.why_not_ready(id)

    def arrives(sender, receiver, message):
        bound = life.node(sender).configuration.incarnations.get(id)
        return not (receiver == id and message.from_leader and bound != life.host(id).disk.incarnation)

    life.network.filter = arrives if has_moved else None
    use_original()
    life.restart(id)
    life.expect("M21", "the original counts", lambda: counts() and life.are_ready(id), 10)
