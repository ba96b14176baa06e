"""Producers and workers of 0.3.0 share queues with today's, before, during and after an upgrade."""

import json
import subprocess
from functools import partial

import pytest
from gevent.socket import wait_read

from quorate import Client, CommandRefused, Queue, QueueEmpty, QueueFull
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines import kv_queue_commands
from quorate.typed.packing import pack
from tests.support.daemon_cluster import IDS, Daemons
from tests.support.daemons import bootstrapper, ready
from tests.support.waiting import until
from tests.upgrade import programs, queue_user
from tests.upgrade.queue_user import T, User, handle

OLD_LEVEL = programs.LEVELS[programs.FOURTH]
SETTINGS = {"attempts": 2, "backoff": 0, "ttl": 600}
HOUR = 3600


class OldUser:
    """A `User` in a process of 0.3.0."""

    def __init__(self, release, endpoints):
        pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
        self._process = release.start_file(queue_user.__file__, endpoints, **pipes)

    def __getattr__(self, name):
        return partial(self._call, name)

    def close(self):
        with self._process:
            self._process.kill()

    def _call(self, *request):
        print(json.dumps(request), file=self._process.stdin, flush=True)
        wait_read(self._process.stdout.fileno(), 2 * T)
        answer = self._process.stdout.readline()
        assert answer, f"0.3.0 has failed in {request}"
        return json.loads(answer)


@pytest.fixture(scope="module")
def release():
    return programs.released(programs.FOURTH)


def wait_for_level(level, *members):
    until(lambda: all(member.status.get("feature_level") == level for member in members), f"level {level}")


def counts(member):
    """The numbers of ready, delayed, running and dead jobs that the member keeps."""
    queues = member.status["queues"]
    return tuple(sum(queue[state] for queue in queues) for state in ("ready", "delayed", "running", "dead"))


def exchange_jobs(one, other):
    """Pass a job back and forth through every state of an empty queue."""
    one.put(1)
    assert other.take() == [1, 1]
    other.fail(1)
    assert one.take() == [1, 2]
    assert one.length() == other.length() == 1
    one.fail(1)
    assert other.dead() == [[1, 2]]
    assert other.requeue() == 1
    assert one.take() == [1, 1]
    one.finish(1)
    assert one.length() == other.length() == 0


@pytest.mark.contract("M10")
def test_both_releases_share_a_queue_through_a_rolling_upgrade(release, tmp_path, closing):
    cluster = closing(Daemons(tmp_path, programs=dict.fromkeys(IDS, release)))
    cluster.start()
    cluster.ready()
    wait_for_level(OLD_LEVEL, *cluster.members.values())
    client = closing(Client(cluster.endpoints))
    old = closing(OldUser(release, cluster.endpoints))
    new = User(client)
    for user in (old, new):
        user.open("mail", SETTINGS)
    mail = Queue(client, "mail", int, **SETTINGS)
    exchange_jobs(old, new)
    exchange_jobs(new, old)
    delayed = old.put(-3, HOUR)
    for call in (partial(mail.put, 0, key="key"), partial(mail.cancel, delayed)):
        with pytest.raises(CommandRefused, match="level 7"):
            call()  # it waits for the level during half of its timeout
    for user, value in ((old, -1), (new, -2)):  # these jobs run for as long as the upgrade takes
        user.put(value)
        assert user.take() == [value, 1]

    values = []
    worker_runs = []

    def runs():
        return [old.runs(), new.runs(), list(worker_runs)]

    def put_some():
        if mail.length(T) < 10:
            for user in (new, old) * 3:
                values.append(len(values))
                user.put(values[-1])

    def put_until(condition, what):
        until(lambda: put_some() or condition(), what, pause_s=0.1)

    def put_until_all_have_worked():
        before = runs()
        put_until(lambda: all(now != then for now, then in zip(runs(), before, strict=True)), "has each worker run")

    mail.worker()(lambda job: handle(job, worker_runs))
    old.start_loop()
    new.start_loop()
    for id in IDS:
        put_until_all_have_worked()
        assert cluster.members[id].status["feature_level"] == OLD_LEVEL
        cluster.stop(id)
        del cluster.programs[id]
        cluster.start(id)
        put_until(lambda id=id: cluster.members[id].is_ready, f"is {id} ready")
    put_until(lambda: cluster.members["n1"].status["feature_level"] == FEATURE_LEVEL, "has the level risen")
    put_until_all_have_worked()
    old.finish(-1)
    new.finish(-2)
    assert mail.cancel(delayed, timeout=T)
    until(lambda: mail.length(T) == 0, "is the queue empty")

    expected = [[value, 1] for value in values] + [[value, 2] for value in values[::3]]
    assert sorted(run for each in runs() for run in each) == sorted(expected)
    new.stop_loop()
    assert old.length() == 0
    for member in cluster.members.values():
        until(lambda member=member: counts(member) == (0, 0, 0, 0), f"the counts of {member.id}")


def test_old_worker_keeps_the_priority_and_context_of_a_job(release, tmp_path, closing):
    member = ready(closing(bootstrapper(tmp_path)).start())
    wait_for_level(FEATURE_LEVEL, member)
    client = closing(Client(member.client_address))
    old = closing(OldUser(release, member.client_address))
    old.open("mail", SETTINGS)
    mail = Queue(client, "mail", int, **SETTINGS)
    client.propose(kv_queue_commands.add(b"mail", 0, 10, [(0, b"", pack(1), -1, b"trace")]), T)

    assert old.take() == [1, 1]
    old.fail(1)
    old.put(2)

    with mail.take(T) as first, mail.take(T) as second:
        assert (first.value, second.value, second._keepalive.context) == (2, 1, b"trace")


def test_counts_limit_keys_and_cancel_follow_the_writes_of_old_clients(release, tmp_path, closing):
    member = ready(closing(bootstrapper(tmp_path)).start())
    wait_for_level(FEATURE_LEVEL, member)
    client = closing(Client(member.client_address))
    settings = {**SETTINGS, "limit": 2}
    old = closing(OldUser(release, member.client_address))
    new = User(client)
    for user in (old, new):
        user.open("mail", settings)
    exchange_jobs(old, new)
    exchange_jobs(new, old)
    mail = Queue(client, "mail", int, **settings)
    put = partial(mail.put, key="welcome", timeout=T)

    def expect(*expected):
        until(lambda: counts(member) == expected, lambda: f"{counts(member)} != {expected}")
        assert mail.length(T) == old.length() == sum(expected[:3])

    # A key lasts through an old worker's retry, and ends with its job.
    first = put(1)
    assert old.take() == [1, 1]
    expect(0, 0, 1, 0)
    assert put(0) == first
    old.fail(1)
    assert put(0) == first
    expect(1, 0, 0, 0)
    assert old.take() == [1, 2]
    old.finish(1)
    assert not mail.cancel(first, timeout=T)
    expect(0, 0, 0, 0)

    # A dead letter frees its key, but counts towards the limit.
    put(2)
    for attempt in (1, 2):
        assert old.take() == [2, attempt]
        old.fail(2)
    third = put(3)
    expect(1, 0, 0, 1)
    assert old.put(0) == new.put(0) == "full"
    assert old.discard() == 1
    assert put(0) == third

    # Cancelling finds a job that an old worker has delayed, and one that an old producer has put.
    old.open("mail", {**settings, "backoff": HOUR})
    assert old.take() == [3, 1]
    old.fail(3)
    fourth = old.put(4)
    expect(1, 1, 0, 0)
    assert old.put(0) == new.put(0) == "full"
    assert put(0) == third
    assert mail.cancel(third, timeout=T)
    assert mail.cancel(fourth, timeout=T)
    expect(0, 0, 0, 0)

    # That has freed the key and both slots, and no job leaves anything behind.
    put(5)
    old.put(6)
    for value in (5, 6):
        assert old.take() == [value, 1]
        old.finish(value)
    assert [item.key for item in client.prefix("quorate/queues/", timeout=T).items] == [b"quorate/queues/mail/reserve"]


@pytest.mark.parametrize("has_snapshot", [False, True], ids=["log only", "snapshot"])
def test_directory_with_jobs_in_every_state_opens(has_snapshot, release, tmp_path, closing):
    member = closing(bootstrapper(tmp_path, *(("--snapshot-entries", 10) if has_snapshot else ())))
    ready(member.start(**release.launch))
    wait_for_level(OLD_LEVEL, member)
    settings = {**SETTINGS, "limit": 6}
    old = closing(OldUser(release, member.client_address))
    crashing = closing(OldUser(release, member.client_address))
    dead, retried, running, abandoned, waiting, delayed = range(6)
    ids = {}
    for value, changes in ((dead, {"attempts": 1}), (retried, {"backoff": HOUR}), (running, {})):
        old.open("mail", settings | changes)
        ids[value] = old.put(value)
        assert old.take() == [value, 1]
    old.fail(dead)
    old.fail(retried)
    old.put(abandoned)
    crashing.open("mail", settings)
    assert crashing.take() == [abandoned, 1]
    crashing.close()
    old.put(waiting)
    ids[delayed] = old.put(delayed, HOUR)
    client = closing(Client(member.client_address))
    taken = client.prefix("quorate/queues/mail/jobs/held/00000000000000/", timeout=T).items
    client.delete(taken[-1].key, T)  # as the end of the crashed worker's lease does
    if has_snapshot:
        snapshots = set(member.data.rglob("*.snap"))

        def has_two_more_snapshots():  # the first may have begun before the last job
            client.put("filler", "x" * 10_000, timeout=T)
            newer.update(set(member.data.rglob("*.snap")) - snapshots)
            return len(newer) >= 2

        newer = set()
        until(has_two_more_snapshots)
    member.kill()
    assert any(member.data.rglob("*.snap")) == has_snapshot

    ready(member.start())
    wait_for_level(FEATURE_LEVEL, member)

    mail = Queue(client, "mail", int, **settings)
    until(lambda: counts(member) == (2, 2, 1, 1), lambda: str(counts(member)))
    assert mail.length(T) == 5
    with pytest.raises(QueueFull):
        mail.put(0, timeout=T)
    (letter,) = mail.dead_letters(T)
    assert (letter.id, letter.value, letter.error) == (ids[dead], dead, "Failed: on purpose")
    assert mail.requeue(timeout=T) == 1
    for expected in ((abandoned, 2), (dead, 1), (waiting, 1)):
        with mail.take(T) as job:
            assert (job.value, job.attempt) == expected
    with pytest.raises(QueueEmpty), mail.take(0):
        pass
    old.finish(running)
    assert mail.cancel(ids[retried], timeout=T)
    assert mail.cancel(ids[delayed], timeout=T)
    assert mail.length(T) == old.length() == 0
