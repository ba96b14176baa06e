"""Drills for a process that has been told to stop, and keeps running (H15)."""

import pytest

from quorate.member import departure
from quorate.member.departure import Notice
from tests.support.drills import SEEDS
from tests.workers.drills.stage import worker_stage
from tests.workers.releases import Second

pytestmark = [pytest.mark.contract("H15"), pytest.mark.parametrize("seed", SEEDS)]


def tell_to_stop(*workers):
    for worker in workers:
        worker.loop.call_soon(lambda worker=worker: worker.lifecycle.depart(Notice.TOLD))


@pytest.mark.parametrize("release", [None, Second], ids=["same code", "new code"])
def test_member_moves_to_a_worker_that_stays_and_the_old_one_is_still_served(seed, release):
    with worker_stage(seed, "H15") as stage:
        stage.site.accept_changes = ("results",)
        old, new = stage.ready(stage.start(), stage.start(release))
        stage.write(old)

        tell_to_stop(old)

        stage.until("the takeover", lambda: stage.site.holder is new, departure.SPREAD_S + 0.5)
        stage.ready(old, new)
        stage.write(old, at_most=2)
        stage.never("the member moves back", lambda: stage.site.holder is not new, 3)


def test_member_stays_with_its_owner_if_all_workers_are_told_within_a_moment(seed):
    with worker_stage(seed, "H15") as stage:
        owner, other = stage.ready(stage.start(), stage.start())
        launches = stage.site.launches

        tell_to_stop(owner)
        stage.run(departure.SPREAD_S / 2)
        tell_to_stop(other)

        stage.never("the member moves", lambda: stage.site.launches > launches, departure.REQUESTS_S + 2)
        stage.write(other, at_most=2)


def test_owner_takes_the_member_back_from_a_paused_worker_and_keeps_it(seed):
    with worker_stage(seed, "H15") as stage:
        owner, paused = stage.ready(stage.start(), stage.start())
        launches = stage.site.launches
        paused.is_frozen = True

        tell_to_stop(owner)

        stage.until("the second launch", lambda: stage.site.launches > launches, 3)
        stage.never("the member moves again", lambda: stage.site.launches > launches + 1, 5)
        stage.write(owner, at_most=2)


def test_voter_steps_aside_at_once_and_takes_a_seat_again_if_it_lives_on(seed):
    with worker_stage(seed, "H15", members=4, join="auto") as stage:
        stage.change(departure, LIVES_ON_S=8)
        for site in stage.deployed_sites:
            site.keywords["replicas"] = 3
        workers = stage.ready(*[stage.start(site=site) for site in stage.deployed_sites])
        stage.run(1)
        (told,) = [each for each in workers if each.jobs.is_leader]
        name = told.site.host.id
        node = told.site.runtime.node

        tell_to_stop(told)

        stage.until("the handover", lambda: node.leader not in (None, name) and not node.configuration.votes(name), 2)
        stage.write(told, at_most=2)
        successor = next(each for each in workers if node.configuration.votes(each.site.host.id))
        successor.kill()
        stage.never("it takes a seat while it stops", lambda: node.configuration.votes(name), 4)
        stage.until("its return to a seat", lambda: node.configuration.votes(name), 10)
        stage.logged("resumes its work")
