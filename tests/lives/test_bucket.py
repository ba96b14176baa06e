"""Replicas with a bucket: random lives, and scripted ones."""

import pytest

from quorate.runtime.advice import awaits_operator
from quorate.runtime.bucket.backups import INTERVAL_S
from tests.lives.bucket import MOMENTS, Bucket
from tests.lives.bucket_platform import MARK, RESUMPTION, BucketPlatform
from tests.lives.commands import INIT, RECOVER, RESTORE, START_OVER, Mishaps
from tests.lives.scripts import finish, follower, run, scripted, start
from tests.lives.succession import BACKUPS, CONTINUATION, HEAD, SETTING, URL
from tests.service.object_store import Fate, Outage
from tests.support.logs import unmuted_log
from tests.support.seeds import reach_all
from tests.workers.releases import First, Retyped, Second
from tests.workloads import seen_in

ALL = pytest.mark.contract("M26", "M27", "M28")
OTHER_URL = "s3://bucket/producton"


@ALL
@pytest.mark.parametrize("seed", range(200))
def test_life(seed):
    assert seen_in([seed], Bucket)["acknowledged writes"]


@ALL
@pytest.mark.extended
@pytest.mark.recorded_seed
def test_lives_reach_every_kind_of_event():
    wanted = {
        *(f"kills of all in {what}, at: {moment}" for what, moments in MOMENTS.items() for moment in moments),
        *(f"stops of all in {what}" for what in MOMENTS.keys() - {"a stop"}),
        *(f"clusters that take the bucket after {cause}" for cause in (CONTINUATION, RESTORE, SETTING)),
        *(f"a {purpose} that has {end} late" for purpose in (MARK, RESUMPTION) for end in ("landed", "failed")),
        "graceful stops that must leave a mark",
        "stops through a single voter",
        "requests that drain before the last stop",
        "new replicas beside stopping ones",
        "old and new replicas that start unseen by each other",
        "old disks that return later",
        "restarts of all replicas",
        "requests that a displaced cluster serves",
        "refused releases",
        "clusters that add a bucket",
        "clusters that drop their bucket",
        "outages that a cluster serves through",
        "idle minutes",
        "backups that are thinned out",
        "tokens that grow across a continuation",
        "sessions that survive a continuation",
        "programs that outlive their cluster",
    }

    reach_all(wanted, lambda seed: seen_in([seed], Bucket), range(5000), record="every step with a bucket")


# Scripts. The checks of `Succession` apply to them too.


class TypedPlatform(BucketPlatform):
    @classmethod
    def prepare(cls, plan, rng):
        super().prepare(plan, rng)
        plan.machine = First


@pytest.fixture
def platform(request):
    with scripted(getattr(request, "param", BucketPlatform)) as platform:
        platform.may_need_operator = True
        yield platform


def write(platform):
    platform.programs.await_write()


def stop_all(platform):
    ids = platform.service.deployed
    for id in ids:
        platform.delete(id)
    platform.wait_stopped()
    return ids


def kill_all(platform):
    platform.is_calm = False
    ids = list(platform.alive)
    for id in ids:
        platform.kill(id)
    platform.wait_stopped()
    return ids


def start_and_stop(platform):
    """Leave a complete backup with a write; return the replicas."""
    start(platform, 3)
    write(platform)
    ids = stop_all(platform)
    assert platform.accounts.is_complete
    return ids


def create(platform, ids=(None,) * 3):
    return [platform.create(id) for id in ids]


def check_all_wait(platform, words):
    """Check that the replicas keep saying this, and change neither the head nor the clusters."""
    before = platform.accounts.head.get("cluster"), len(platform.accounts.clusters)
    run(platform, 3)
    deployed = platform.service.deployed
    reasons = platform.unready(deployed)
    assert all(words in reasons.get(id, "") for id in deployed), reasons
    assert (platform.accounts.head.get("cluster"), len(platform.accounts.clusters)) == before


def check_serves(platform, *causes):
    platform.service.settle()
    write(platform)
    assert [*platform.accounts.causes.values()] == [INIT, *causes]


@pytest.mark.contract("M27")
def test_mark_that_arrives_after_the_resumption_fails(platform):
    store = platform.store
    store.choose = lambda request: Fate.LATE if platform.purpose_of(request) == MARK else None
    ids = start(platform, 3)
    for id in ids:
        platform.delete(id)
    assert platform.run_to(f"{MARK} sent")
    (mark,) = store.late
    kill_all(platform)
    create(platform, ids)
    assert platform.run_to(f"{RESUMPTION} arrived")

    store.land_late(mark)

    assert platform.service.seen[f"a {MARK} that has failed late"]
    check_serves(platform)


@pytest.mark.contract("M27")
def test_leader_that_loses_its_voters_before_the_mark_says_that_the_stop_is_incomplete(platform):
    platform.store.choose = lambda request: Fate.LATE if platform.purpose_of(request) == MARK else None
    ids = start(platform, 3)
    for id in ids:
        platform.delete(id)
    assert platform.run_to(f"{MARK} sent")
    leader = platform.mover.host.id

    with unmuted_log() as logged:
        for id in sorted({*ids} - {leader}):
            platform.kill(id)
        platform.wait_stopped()

    assert not platform.accounts.is_complete
    assert any(f"{leader} stops without a complete backup" in line for line in logged)


@pytest.mark.contract("M27", "M28")
def test_leader_does_not_resume_for_empty_peers_under_the_names_of_its_voters(platform):
    platform.use_peers()
    start(platform, 3)
    others = [id for id in platform.peers if id != platform.service.cluster.leader().id]
    for id in others:
        platform.delete(id)
    platform.wait_stopped()
    for id in others:
        platform.service.sites[id].lose_disk()
        platform.create(id)

    check_serves(platform, CONTINUATION)


@pytest.mark.contract("M27", "M28")
@pytest.mark.parametrize("platform", [TypedPlatform], indirect=True)
def test_refused_release_leaves_the_mark_and_the_rollback_comes_back(platform):
    start_and_stop(platform)
    platform.service.release = Retyped
    create(platform)
    platform.wait(lambda: not platform.service.seen["a worker fails"] and "no replica has been refused")
    kill_all(platform)
    assert platform.accounts.is_complete

    platform.service.release = Second
    create(platform)

    platform.service.settle()
    write(platform)


@pytest.mark.contract("M28")
def test_replicas_wait_after_a_kill_and_name_the_command_that_accepts_the_loss(platform):
    start(platform, 3)
    run(platform, 1)
    kill_all(platform)
    run(platform, 600)
    create(platform)

    check_all_wait(platform, "Its newest backup is 10 minutes old")
    check_all_wait(platform, f"run `quorate restore {URL}`")
    assert not finish(platform, RESTORE, platform.accounts.backup)
    check_serves(platform, RESTORE)


@pytest.mark.contract("M25", "M28")
def test_start_over_takes_the_bucket_although_an_earlier_init_was_interrupted(platform):
    create(platform)
    interrupted = platform.command(INIT, mishaps=Mishaps(last_order=1))
    platform.wait_over(interrupted)
    assert interrupted.is_confirmed
    assert not finish(platform, INIT)
    check_serves(platform)
    kill_all(platform)
    create(platform)

    assert not finish(platform, START_OVER)

    check_serves(platform, START_OVER)


@pytest.mark.contract("M25", "M28")
def test_recovery_from_a_disk_that_is_older_than_the_backup_is_refused(platform):
    start(platform, 3)
    outdated = follower(platform)
    platform.kill(outdated)
    write(platform)
    run(platform, INTERVAL_S)
    kill_all(platform)
    create(platform, (outdated, None, None))
    run(platform, 3)

    assert finish(platform, RECOVER).endswith(f"run `quorate restore {URL}`")
    assert not finish(platform, RESTORE, platform.accounts.backup)
    check_serves(platform, RESTORE)


@pytest.mark.contract("M28")
def test_damaged_backup_starts_no_cluster_and_a_restart_after_its_repair_does_at_once(platform):
    start_and_stop(platform)
    objects = platform.store.objects(URL)
    name = platform.accounts.head["backup"]["name"]
    intact = objects[name]
    objects[name] = intact[:-40] + bytes([intact[-40] ^ 1]) + intact[-39:]
    ids = create(platform)

    platform.wait(lambda: str(platform.unready(ids)).count("is damaged") < 3 and "a replica has not tried the backup")

    assert all(map(awaits_operator, platform.unready(ids).values()))
    assert len(platform.accounts.clusters) == 1
    objects[name] = intact
    create(platform, stop_all(platform))
    run(platform, 10)
    assert not platform.unready(ids)
    check_serves(platform, CONTINUATION)


@pytest.mark.contract("M28")
def test_missing_backup_starts_no_cluster_and_an_earlier_one_does_under_an_unused_prefix(platform):
    start(platform, 3)
    run(platform, 3)
    earlier = platform.accounts.backup
    write(platform)
    stop_all(platform)
    del platform.store.objects(URL)[platform.accounts.head["backup"]["name"]]
    ids = create(platform)

    platform.wait(
        lambda: "is missing. Set QUORATE_BUCKET to an unused" not in str(platform.unready(ids)) and "no advice"
    )

    stop_all(platform)
    platform.settings["bucket"] = OTHER_URL
    ids = create(platform)
    assert not finish(platform, RESTORE, earlier)
    platform.wait_ready(*ids)


@pytest.mark.contract("M28")
def test_members_that_wait_to_be_added_say_how_to_continue(platform):
    platform.use_peers()
    ids = start_and_stop(platform)
    sites = [platform.service.sites[id] for id in ids]
    for site in sites:
        site.lose_disk()
        site.join = True
    create(platform, ids)
    check_all_wait(platform, "To continue from that, unset QUORATE_JOIN")
    stop_all(platform)

    for site in sites:
        site.join = None
    create(platform, ids)

    check_serves(platform, CONTINUATION)


@pytest.mark.contract("M28")
@pytest.mark.parametrize("head", [b"{", pytest.param(None, marks=pytest.mark.extended)])
def test_prefix_with_a_damaged_or_missing_head_is_not_unused(platform, head):
    start_and_stop(platform)
    objects = platform.store.objects(URL)
    del objects[HEAD]
    objects |= {HEAD: head} if head else {}
    create(platform)

    check_all_wait(platform, "head.json is " + ("damaged" if head else "missing"))
    assert "head.json" in finish(platform, INIT)


@pytest.mark.contract("M28")
def test_mistyped_prefix_starts_no_cluster_and_stays_unused(platform):
    ids = start_and_stop(platform)
    platform.settings["bucket"] = OTHER_URL
    create(platform)
    check_all_wait(platform, f"{OTHER_URL} is unused")
    stop_all(platform)
    create(platform, ids)

    check_all_wait(platform, "the cluster has stopped with another bucket")
    assert not platform.store.objects(OTHER_URL)


@pytest.mark.contract("M26", "M28")
def test_member_with_the_prefix_of_another_service_is_not_ready_and_changes_nothing(platform):
    start_and_stop(platform)
    before = dict(platform.store.objects(URL))
    platform.settings["bucket"] = OTHER_URL
    ids = create(platform)
    assert not finish(platform, INIT)
    platform.wait_ready(*ids)
    kill_all(platform)
    platform.settings["bucket"] = URL
    create(platform, ids)
    run(platform, 3)

    check_all_wait(platform, f"{URL} belongs to another cluster")
    assert platform.store.objects(URL) == before


@pytest.mark.contract("M28")
@pytest.mark.parametrize(
    ("outage", "words"),
    [
        (Outage.FAILING, f"it waits for its bucket: {URL}: the store is unavailable"),
        pytest.param(Outage.DENYING, f"it cannot use {URL}: the store denies access", marks=pytest.mark.extended),
    ],
)
def test_start_with_all_disks_waits_for_the_bucket_and_says_so(platform, outage, words):
    start(platform, 3)
    ids = kill_all(platform)
    platform.store.outage = outage
    create(platform, ids)

    check_all_wait(platform, words)
    platform.store.outage = None
    check_serves(platform)


@pytest.mark.contract("M27")
def test_stopped_cluster_resumes_without_its_bucket_only_if_that_is_turned_off(platform):
    ids = start_and_stop(platform)
    platform.settings["bucket"] = None
    create(platform, ids)
    check_all_wait(platform, "start once with QUORATE_BUCKET=off")
    stop_all(platform)

    platform.settings["bucket"] = "off"
    create(platform, ids)

    check_serves(platform)


@pytest.mark.contract("M26")
@pytest.mark.extended
def test_busy_cluster_makes_few_requests(platform):
    start(platform, 3)
    run(platform, 5)
    requests = platform.store.requests
    backups = sum(name.startswith(BACKUPS) for name in platform.store.objects(URL))

    run(platform, 3 * INTERVAL_S)

    assert sum(name.startswith(BACKUPS) for name in platform.store.objects(URL)) == backups + 3
    assert platform.store.requests - requests == 3 * 3
