"""Replicas behind one DNS name: random lives, the bugs that they must find, and scripted ones."""

import pytest

from quorate.raft.changes import LEARNER, REMOVED, Change
from quorate.raft.messages import PreVoteRequest
from quorate.runtime.membership.attendance import Attendance
from quorate.runtime.membership.discovery import Discovery
from quorate.runtime.settings import ABSENCE_TIMEOUTS, HANDOVER_TIMEOUTS
from tests.lives.commands import GOALS, INIT, RECOVER
from tests.lives.replicas import Replicas
from tests.lives.scripts import cut_off, follower, run, scripted, start, use_auto
from tests.support.seeds import first_find, reach_all
from tests.workers.programs import Calls
from tests.workloads import seen_in

pytestmark = pytest.mark.contract("M22", "M23", "M24", "M25")


@pytest.mark.parametrize("seed", range(100))
def test_life(seed):
    assert seen_in([seed], Replicas)["acknowledged writes"]


@pytest.mark.extended
@pytest.mark.parametrize("seed", range(20))
def test_life_beside_other_calls(seed):
    assert seen_in([seed], Replicas, Calls)["acknowledged writes"]


@pytest.mark.extended
@pytest.mark.recorded_seed
def test_lives_reach_every_kind_of_event():
    wanted = {
        *(f"rollouts with a surge of {surge}" for surge in (1, 2, 3)),
        "services with 20 replicas",
        "scale-downs that stop all voters",
        "addresses that a gone voter gives up",
        "one-off processes",
        "vacant seats beside one-off processes",
        "restarts of all replicas",
        "restarts without a disk that is needed",
        *(f"rollouts that kill, with a surge of {surge}" for surge in (1, 2, 3)),
        "scale-downs to one replica",
        "replacements of all replicas at once",
        "lost majorities that only learners survive",
        "old voters that return",
        "services that see a stale record of another",
        "starts with truncated answers",
        "commands that run twice at once",
        "first clusters by join=auto",
        *(f"later clusters by {words}" for words in GOALS),
        *(f"{words} dies" for words in (INIT, RECOVER)),
    }

    reach_all(wanted, lambda seed: seen_in([seed], Replicas), range(600), record="every platform step")


def without_agreement(discovery):
    names = sorted(heard.header.sender for heard in discovery._answers().values())
    is_first = len(names) >= discovery._settings.replicas and names[0] == discovery._settings.name
    return "" if is_first else "it waits"


BUGS = {
    "a voter stops without a handover": (Attendance, "_may_be_needed", False),
    "a replica bootstraps on the answers so far": (Discovery, "why_not_bootstrap", without_agreement),
}


@pytest.mark.recorded_seed
@pytest.mark.parametrize("bug", BUGS)
def test_lives_find_planted_bug(bug):
    error = first_find(lambda patch: patch.setattr(*BUGS[bug]), lambda seed: seen_in([seed], Replicas), range(600), bug)

    assert ("second cluster" if "bootstraps" in bug else "cost the majority") in str(error)


# Scripts


@pytest.fixture
def platform():
    with scripted() as platform:
        yield platform


def test_too_few_replicas_wait_for_more(platform):
    use_auto(platform)
    ids = [platform.create() for _ in range(2)]
    run(platform, 10)

    assert {*platform.unready(ids).values()} == {"it waits for 3 replicas to bootstrap a cluster, and web lists 2"}
    start(platform, 1)


def test_replicas_do_not_bootstrap_while_a_listed_address_is_silent(platform):
    use_auto(platform)
    silent, *others = [platform.create() for _ in range(4)]
    cut_off(platform, silent)
    run(platform, 10)

    assert all(f"but {platform.addresses[silent]}:7000 did not" in platform.unready([id])[id] for id in others)
    platform.service.settle()


@pytest.mark.parametrize("delay", [0.8, 1.2, 1.4, 1.6, 1.8, 2.2])
def test_replica_that_is_in_two_lists_in_turn_lets_only_one_bootstrap(platform, delay):
    use_auto(platform)
    first = ["n1", "n2", "n9"]
    second = ["n3", "n4", "n9"]
    lists = dict.fromkeys(second, second) | dict.fromkeys(first, first)

    def look_up(id):
        holders = filter(platform.has_data, platform.pods)
        return [platform.addresses[each] for each in {*lists[id], *holders} if each in platform.pods]

    platform.service.machines.look_up = look_up
    for id in lists:
        platform.create(id)
    run(platform, delay)
    lists["n9"] = second
    platform.service.settle()

    assert len(platform.committed.members) == 5


def test_replicas_that_may_only_join_bootstrap_nothing(platform):
    for site in platform.service.sites.values():
        site.join = True
    ids = [platform.create() for _ in range(3)]
    run(platform, 10)

    assert all("run `quorate init` once" in platform.unready([id])[id] for id in ids)


def test_absent_voter_loses_its_seat_is_forgotten_and_returns_as_a_learner(platform):
    start(platform, 4)
    absent = follower(platform)

    cut_off(platform, absent)
    run(platform, ABSENCE_TIMEOUTS - 1)
    assert absent in platform.committed.voters
    run(platform, 4)
    assert absent not in platform.committed.members

    platform.service.settle()
    assert platform.committed.learners == (absent,)


def test_replica_returns_after_all_members_that_it_knew_have_been_replaced(platform):
    old = start(platform, 3)
    (away,) = start(platform, 1)
    cut_off(platform, away)
    run(platform, ABSENCE_TIMEOUTS + 2)
    for id in old:
        platform.wait_ready(platform.create())
        platform.delete(id)
    platform.wait_stopped()

    platform.service.settle()

    assert platform.committed.learners == (away,)


def test_newcomer_is_ready_only_once_it_has_the_seat_of_an_absent_voter(platform):
    start(platform, 3)
    cut_off(platform, follower(platform))

    new = platform.create()
    platform.wait_ready(new)

    assert new in platform.committed.voters


def test_stopping_learner_refuses_a_seat(platform):
    voters = start(platform, 3)
    (learner,) = start(platform, 1)
    given = platform.service.seen["seats that are given"]

    platform.delete(learner)
    run(platform, 0.02)
    platform.delete(follower(platform))
    platform.wait_stopped()

    assert ({*platform.committed.voters}, platform.service.seen["seats that are given"]) == ({*voters}, given)


def test_handover_ends_at_its_time_limit(platform):
    start(platform, 4)
    id = follower(platform)
    cut_off(platform, id)

    platform.delete(id)

    run(platform, HANDOVER_TIMEOUTS - 0.5)
    assert platform.service.sites[id].workers
    run(platform, 1)
    assert not platform.service.sites[id].workers


@pytest.mark.parametrize("part", ["voters", "learners"])
def test_replica_that_an_operator_removes_stays_out(platform, part):
    start(platform, 4)
    id = getattr(platform.committed, part)[0]

    platform.service.cluster.leader().change([Change(id, REMOVED)], lambda *_: None)
    run(platform, 20)

    assert id not in platform.committed.members
    assert len(platform.committed.voters) == 3


def test_replica_that_an_operator_has_added_again_returns_after_a_later_absence(platform):
    start(platform, 3)
    (id,) = start(platform, 1)
    site = platform.service.sites[id]
    site.start()
    for change in (Change(id, REMOVED), Change(id, LEARNER, None, site.host.disk.incarnation)):
        platform.service.cluster.leader().change([change], lambda *_: None)
        run(platform, 5)
    site.holder.kill()
    cut_off(platform, id)
    run(platform, 2 * ABSENCE_TIMEOUTS)
    assert id not in platform.committed.members

    platform.service.settle()


def test_one_off_container_gets_no_vacant_seat(platform):
    start(platform, 3)
    one_off = platform.create(is_listed=False)
    platform.wait(lambda: one_off not in platform.committed.members)

    platform.delete(follower(platform))
    run(platform, 10)

    assert one_off in platform.committed.learners
    assert "does not list its address" in platform.unready([one_off])[one_off]


@pytest.mark.parametrize(("before", "after"), [(3, 5), (5, 3)])
def test_rollout_changes_the_number_of_voters(platform, before, after):
    platform.seats = before
    old = start(platform, 5)

    platform.seats = after
    for id in old:
        platform.wait_ready(platform.create())
        platform.delete(id)
    platform.service.settle()

    assert len(platform.committed.voters) == after


def test_learner_that_has_just_died_does_not_hold_up_a_handover(platform):
    voters = start(platform, 3)
    (first_in_line,) = start(platform, 1)
    successors = start(platform, 3)
    platform.service.sites[first_in_line].lose_power()

    for id in (first_in_line, *voters):
        platform.delete(id)
    platform.wait_stopped()

    assert {*platform.committed.voters} == {*successors}


def test_newcomer_gets_the_old_address_of_a_leader_that_has_that_of_a_gone_voter(platform):
    moved, other, gone = start(platform, 3)
    service = platform.service
    for site in service.deployed_sites:
        site.lose_power()
    platform.delete(gone)
    platform.addresses[moved] = platform.addresses[gone]
    platform.wait_stopped()
    service.network.filter = lambda sender, receiver, message: sender != other or type(message) is not PreVoteRequest
    for id in (moved, other):
        service.sites[id].deploy()
    platform.wait_ready(moved, other)
    assert service.cluster.leader().id == moved

    new = platform.create()

    assert platform.committed.addresses[moved] == f"{platform.addresses[new]}:7000"
    platform.wait_ready(new)
