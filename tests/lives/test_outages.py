"""Scripted outages of replicas behind one DNS name, what the replicas say, and the commands that end them."""

import pytest

from quorate.runtime.membership.outage import DOUBT_TIMEOUTS
from tests.lives.commands import INIT, RECOVER, START_OVER
from tests.lives.scripts import finish, run, scripted, start, use_auto
from tests.support.logs import unmuted_log

pytestmark = pytest.mark.contract("M23", "M24", "M25")


@pytest.fixture
def platform():
    with scripted() as platform:
        yield platform


def lose(platform, ids):
    platform.may_need_operator = True
    for id in ids:
        platform.kill(id)
    platform.wait_stopped()


def check_all_say(platform, words):
    deployed = platform.service.deployed
    reasons = platform.unready(deployed)
    assert all(words in reasons.get(id, "") for id in deployed), reasons


def meet_cluster_and_lose_it(platform):
    """Return an empty replica that has heard of a cluster, all of whose replicas are gone."""
    *lost, last = start(platform, 3)
    lose(platform, lost)
    run(platform, 3)
    witness = platform.create()
    run(platform, 2)
    lose(platform, [last])
    return witness


def test_replicas_do_not_log_that_the_cluster_is_gone_while_init_creates_it(platform):
    ids = [platform.create() for _ in range(3)]
    with unmuted_log() as logged:
        run(platform, 3)
        assert not finish(platform, INIT)
        platform.wait_ready(*ids)

    warnings = [line for line in logged if "cannot join the cluster yet" in line]
    assert len(warnings) == 3
    assert all("run `quorate init` once" in line for line in warnings)


def test_replicas_that_replace_all_others_wait_for_a_command(platform):
    lose(platform, start(platform, 3))
    for _ in range(3):
        platform.create()

    run(platform, 10)

    check_all_say(platform, "run `quorate init` once")
    assert len(platform.accounts.clusters) == 1


def test_init_finds_a_dozen_replicas_in_answers_of_eight(platform):
    platform.dns.is_truncating = True
    for _ in range(12):
        platform.create()

    command = platform.command(INIT)
    platform.wait_over(command)

    assert (command.error, len(command.survivors)) == (None, 12)


def test_init_learns_from_the_replicas_what_its_own_lookups_lack(platform):
    first, *_ = [platform.create() for _ in range(3)]
    run(platform, 2)
    platform.dns.publish([platform.addresses[first]])

    assert not finish(platform, INIT)


def test_one_off_process_at_the_address_of_a_former_replica_gets_no_seat(platform):
    gone, *_ = start(platform, 3)
    platform.delete(gone)
    platform.wait_stopped()

    shell = platform.create(is_listed=False)
    platform.addresses[shell] = platform.addresses[gone]
    run(platform, 10)

    assert shell in platform.committed.learners


def test_recovery_passes_over_no_survivor_for_a_lost_answer(platform):
    start(platform, 5)
    lose(platform, platform.committed.voters[:2])
    platform.stale = ["10.0.0.99"]  # the command waits six timeouts for this one
    platform.publish()
    run(platform, 3)
    command = platform.command(RECOVER)
    run(platform, 4)

    survivor = platform.service.deployed[0]
    address = platform.addresses[survivor]
    platform.addresses[survivor] = "10.0.0.98"
    run(platform, 4)
    platform.addresses[survivor] = address
    platform.wait(lambda: not command.is_confirmed and "it has made no plan")

    assert len(command.survivors) == 3


def test_replica_remembers_across_a_restart_that_it_has_met_a_cluster(platform):
    site = platform.service.sites[meet_cluster_and_lose_it(platform)]
    site.lose_power()
    site.deploy()
    platform.create()
    platform.create()

    assert "has heard of a cluster" in finish(platform, INIT)


@pytest.mark.parametrize("is_auto", [False, True])
def test_all_replicas_name_the_same_command_if_only_one_has_met_the_lost_cluster(platform, is_auto):
    if is_auto:
        use_auto(platform)
    meet_cluster_and_lose_it(platform)
    platform.create()
    platform.create()
    run(platform, 5)

    check_all_say(platform, "`quorate init --start-over`")
    assert not finish(platform, START_OVER)
    platform.service.settle()


def test_advice_outlasts_an_answer_that_leaves_the_survivor_out(platform):
    lose(platform, start(platform, 3)[1:])
    newcomer = platform.create()
    run(platform, 5)

    platform.dns.publish([platform.addresses[newcomer]])
    run(platform, 5)

    check_all_say(platform, "run `quorate recover`")


def test_recovery_ends_the_wait_for_the_replica_that_stayed(platform):
    *leaving, last = start(platform, 3)
    for id in leaving:
        platform.delete(id)
        platform.wait_stopped()
    assert platform.committed.voters == (last,)
    lose(platform, [last])
    for id in leaving:
        platform.create(id)
    platform.create()
    run(platform, DOUBT_TIMEOUTS + 2)  # they have left with different voters

    check_all_say(platform, "run `quorate recover`")
    assert not finish(platform, RECOVER)
    platform.service.settle()


def test_majority_of_old_voters_returns_and_joins_the_recovered_cluster(platform):
    lost = start(platform, 3)[1:]
    lose(platform, lost)
    run(platform, 5)
    assert not finish(platform, RECOVER)
    start(platform, 2)
    recovered = platform.committed

    for id in lost:
        platform.create(id)
    platform.service.settle()

    assert (platform.committed.cluster, platform.committed.voters) == (recovered.cluster, recovered.voters)
