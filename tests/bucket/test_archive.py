"""Changes of the head under conflicts, and the thinning of backups."""

import random
from dataclasses import replace

import pytest

from quorate.actors.runtime.loop import run
from quorate.runtime.bucket.archive import HEAD, HOUR_MS, Archive, surplus
from quorate.runtime.bucket.head import Copy, DamagedHead, Head
from quorate.runtime.bucket.port import Conflict, Stored

pytestmark = pytest.mark.contract("M26")

ROOT = 1
FIRST = Head(cluster=ROOT, root=ROOT, charter=100)
DAY_MS = 24 * HOUR_MS
START_MS = 20_000 * DAY_MS


class MemoryBucket:
    """As in S3, an object's content determines its version.

    Attributes:
        before: by method, what another writer does just before the next request.
    """

    def __init__(self):
        self.objects = {}
        self.before = {}

    async def get(self, name):
        return Stored(self.objects[name], self._version(name)) if name in self.objects else None

    async def put(self, name, data, version=None):
        self.before.pop("put", lambda: None)()
        if version != self._version(name):
            raise Conflict(name)
        self.objects[name] = data
        return self._version(name)

    async def sizes(self, folder):
        self.before.pop("sizes", lambda: None)()
        return {name: len(data) for name, data in self.objects.items() if name.startswith(folder)}

    async def delete(self, name):
        self.objects.pop(name, None)

    def _version(self, name):
        return self.objects[name].hex() if name in self.objects else None


@pytest.fixture
def store():
    return MemoryBucket()


@pytest.fixture
def archive(store):
    return Archive(store)


def advance(head):
    return FIRST if head is None else replace(head, index=head.index + 1)


def upload(archive, taken_ms, index, root=ROOT):
    copy = Copy(root, taken_ms, index, 1)
    run(archive.upload(copy, b"x"))
    return copy


@pytest.mark.parametrize("earlier_writes", [0, 1])
def test_change_that_loses_a_race_is_decided_again(store, archive, earlier_writes):
    for _ in range(earlier_writes):
        run(archive.change_head(advance))
    store.before["put"] = lambda: run(archive.change_head(advance))

    head = run(archive.change_head(advance))

    assert head == run(archive.read_head()) and head.index == earlier_writes + 1


def test_write_of_the_same_head_still_makes_a_delayed_write_fail(store, archive):
    run(archive.change_head(advance))
    version = run(store.get(HEAD)).version

    run(archive.change_head(lambda head: FIRST))

    with pytest.raises(Conflict):
        run(store.put(HEAD, b"delayed", version))


def test_refused_change_writes_nothing_and_returns_the_head(archive):
    assert run(archive.change_head(lambda head: None)) is None
    head = run(archive.change_head(advance))

    assert run(archive.change_head(lambda head: None)) == head == run(archive.read_head())


def test_change_gives_up_on_a_head_that_keeps_changing(archive):
    def outrun(head):
        run(archive.change_head(advance))
        return advance(head)

    with pytest.raises(Conflict, match="keeps changing"):
        run(archive.change_head(outrun))


@pytest.mark.parametrize("name", [HEAD, Copy(ROOT, START_MS, 1, 1).name])
def test_prefix_with_a_damaged_head_or_only_a_backup_is_never_claimed(store, archive, name):
    store.objects[name] = b"x"

    with pytest.raises(DamagedHead):
        run(archive.change_head(lambda head: FIRST))

    assert store.objects == {name: b"x"}


def test_other_objects_leave_a_prefix_unused(store, archive):
    store.objects = {"checks/0000000000000001": b"first", "backups/": b"", "backups/notes.txt": b""}

    assert run(archive.read_head()) is None


def test_claim_between_the_two_reads_is_not_taken_for_damage(store, archive):
    def claim_and_back_up():
        run(archive.change_head(advance))
        upload(archive, START_MS, 1)

    store.before["sizes"] = claim_and_back_up

    assert run(archive.read_head()).cluster == ROOT


def test_thinning_spares_other_clusters_other_objects_and_all_from_the_named_backup_on(store, archive):
    foreign = [upload(archive, START_MS + index, index, root=0x10) for index in range(30)]
    own = [upload(archive, START_MS + index, index) for index in range(30)]
    store.objects[f"{own[0].name}.kept"] = b""

    run(archive.thin(own[15]))

    assert run(archive.backups(0x10)) == foreign
    assert run(archive.backups(ROOT)) == own[5:]
    assert f"{own[0].name}.kept" in store.objects


def history(rng, count):
    """Backups in bursts, with idle hours and days between them."""
    taken_ms = START_MS
    for index in range(count):
        taken_ms += rng.randint(1, rng.choices([60_000, HOUR_MS, 3 * DAY_MS], [60, 35, 5])[0])
        yield Copy(ROOT, taken_ms, index, 1)


def last_of_each(copies, period_ms):
    ends = zip(copies, copies[1:], strict=False)
    return [copy for copy, later in ends if copy.taken_ms // period_ms != later.taken_ms // period_ms] + copies[-1:]


@pytest.mark.parametrize("seed", range(20))
def test_repeated_thinning_keeps_the_last_ten_and_the_last_of_48_hours_and_30_days(seed):
    rng = random.Random(seed)
    copies, kept = list(history(rng, 1000)), set()

    for copy in copies:
        kept.add(copy)
        if copy is copies[-1] or rng.random() < 0.3:
            kept -= set(surplus(kept))

    assert len(last_of_each(copies, DAY_MS)) > 30
    assert kept == {*copies[-10:], *last_of_each(copies, HOUR_MS)[-48:], *last_of_each(copies, DAY_MS)[-30:]}


@pytest.mark.parametrize("error_ms", [-3650 * DAY_MS, 3650 * DAY_MS])
def test_leader_with_a_wrong_clock_costs_one_hour_and_one_day_of_the_history(error_ms):
    earlier = list(history(random.Random(0), 1000))
    wrong = [Copy(ROOT, START_MS + error_ms + number, 1000 + number, 1) for number in range(20)]

    kept = {*earlier, *wrong} - set(surplus(earlier + wrong))

    assert kept == {*wrong[-10:], *last_of_each(earlier, HOUR_MS)[-47:], *last_of_each(earlier, DAY_MS)[-29:]}
