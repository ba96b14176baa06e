"""The store's watchers: other keys neither end a watch nor pay for it, and events carry their details."""

import copy

import pytest
from hypothesis import given
from hypothesis import strategies as st

from quorate.raft.machines import kv_history, kv_leases, kv_summary
from quorate.raft.machines.kv import COMPACTED, DONE, INVALID, KeyValue
from quorate.raft.machines.kv_commands import DELETE, MAX_VALUE_BYTES, PUT, delete, put
from quorate.raft.machines.kv_history import DETAILED, MAX_CHANGES, MAX_REPORTED, PREVIOUS
from quorate.raft.machines.kv_transactions import encode
from tests.support.work import Work

pytestmark = pytest.mark.contract("C7")

EVERYTHING = DETAILED | PREVIOUS


def new_store(level=5):
    store = KeyValue()
    store.__quorate_level__(level)
    store.apply(encode([], [], []))
    return store


def restored(store):
    other = KeyValue()
    other.restore(store.snapshot())
    return other


def ask(store, key, revision, flags=0, is_prefix=False):
    return store.watcher(kv_history.changes(key, is_prefix, revision, flags))()


def churn(store, count, pattern=b"events/%d"):
    first = store.revision
    for number in range(count):
        store.apply(put(pattern % (first + number), b""))


def lease_with(store, keys):
    lease, _ = store.apply(kv_leases.grant(1000)).value
    for at in range(0, len(keys), 128):
        store.apply(encode([], [(PUT, key, b"held", lease) for key in keys[at : at + 128]], []))
    return lease


class Waiting:
    """A watch that waits as it does in a node, and sends its next query as a client does."""

    def __init__(self, store, key, flags=0, is_prefix=False, revision=None):
        self.revision = revision or store.revision + 1
        self.changes = []
        self.responses = 0
        self.is_woken = False
        self._store = store
        self._query = lambda: kv_history.changes(key, is_prefix, self.revision, flags)
        self._ask()

    def _ask(self):
        self.watcher = self._store.watcher(self._query())
        self.watcher.start_waking(lambda: setattr(self, "is_woken", True))
        self._poll()

    def _poll(self):
        self.is_woken = False
        result = self.watcher()
        if result is not None:
            assert result.outcome == DONE
            self.watcher.stop_waking()
            self.revision, changes = result.value
            self.changes += changes
            self.responses += 1
            self._ask()

    def settle(self):
        if self.is_woken:
            self._poll()


# Other keys


@pytest.mark.parametrize("level", [4, 5])
def test_waiting_watch_gets_its_change_from_an_entry_that_overflows_the_history(level):
    store = new_store(level)
    lease = lease_with(store, [b"a", *(b"events/%d" % number for number in range(9000))])
    own, quiet = Waiting(store, b"a"), Waiting(store, b"quiet", is_prefix=True)

    store.apply(kv_leases.revoke(lease))
    store.apply(put(b"quiet/1", b"changed"))
    own.settle()
    quiet.settle()

    assert [change[1:] for change in own.changes] == [(b"a", None)]
    assert quiet.changes == [(store.revision, b"quiet/1", b"changed")]


@pytest.mark.parametrize(("key", "is_prefix"), [(b"events/5x", False), (b"config/", True)])
def test_watch_resumes_on_another_member_although_other_keys_have_overflowed_the_history(key, is_prefix):
    store = new_store()
    store.apply(put(key, b"seen"))
    seen = store.revision
    churn(store, 2 * MAX_CHANGES)
    store.apply(put(key, b"new"))

    for member in (store, restored(store)):
        assert ask(member, key, seen + 1, 0, is_prefix).value[1] == [(store.revision, key, b"new")]
        assert ask(member, key, seen, 0, is_prefix).outcome == COMPACTED


@pytest.mark.parametrize(("level", "max_responses"), [(4, 10), (5, 3)])
def test_quiet_watch_can_resume_at_any_time(level, max_responses, monkeypatch):
    monkeypatch.setattr(kv_history, "MAX_SUMMARIES", 6)
    store = new_store(level)
    quiet = Waiting(store, b"quiet")
    for _ in range(40):
        churn(store, MAX_CHANGES // 8)
        resumed = ask(store, b"quiet", quiet.revision)  # as if its latest progress response had been lost
        assert resumed is None or resumed.outcome == DONE
        quiet.settle()

    assert 0 < quiet.responses <= max_responses
    assert len(store.history.summaries) <= 6


def test_summaries_are_bounded_in_bytes(monkeypatch):
    monkeypatch.setattr(kv_history, "MAX_SUMMARY_BYTES", 200_000)
    store = new_store()
    churn(store, 2 * MAX_CHANGES, b"%01024d")

    assert store.history.summaries[0].first > 2
    assert 0 < sum(summary.size_bytes for summary in store.history.summaries) <= kv_history.MAX_SUMMARY_BYTES


def test_write_does_the_same_work_beside_one_and_a_thousand_watches():
    calls = []
    for count in (1, 1000):
        store = new_store()
        watches = [Waiting(store, b"config/%03d/" % number, is_prefix=True) for number in range(0, count, 2)]
        watches += [Waiting(store, b"events/%d/owner" % number) for number in range(1, count, 2)]
        with Work() as work:
            churn(store, MAX_CHANGES // 2)  # up to a checkpoint, which looks at every watch
        assert len(store.history.summaries) == 1
        assert not any(watch.is_woken for watch in watches)
        calls.append(work.calls)

    assert calls[1] < 1.15 * calls[0]


keys = st.binary(min_size=1, max_size=3).map(lambda key: bytes(byte % 5 for byte in key))


@given(st.lists(keys, min_size=1, max_size=120), keys, st.booleans(), st.integers(0, 130))
def test_summary_never_denies_a_change(changed, key, is_prefix, revision):
    summary = kv_summary.summarize(5, changed, list(range(5, 5 + len(changed))))

    later = changed[max(revision - 5, 0) :]
    has_changed = any(each.startswith(key) if is_prefix else each == key for each in later)
    assert summary.may_have_changed(key, is_prefix, revision) >= has_changed
    assert len(summary.ranges) <= kv_summary.MAX_RANGES


def test_waiting_watch_follows_a_restore_and_is_compacted_by_skipped_revisions():
    leader = new_store()
    follower = restored(leader)
    watch = Waiting(follower, b"k")
    leader.apply(put(b"k", b"1"))

    follower.restore(leader.snapshot())
    watch.settle()
    follower.apply(put(b"k", b"2"))
    watch.settle()
    assert [value for _, _, value in watch.changes] == [b"1", b"2"]

    follower.skip_numbers(1000)
    assert watch.is_woken
    assert watch.watcher().outcome == COMPACTED


RESETS = {
    "uncounted write": lambda store: store.apply(put(b"old", b"")),
    "level 5": lambda store: store.__quorate_level__(5),
    "restore": lambda store: store.restore(new_store().snapshot()),
    "skipped revisions": lambda store: store.skip_numbers(0),
}


@pytest.mark.parametrize("reset", RESETS)
def test_waiting_watch_gets_its_change_from_a_batch_that_resets_and_overflows_the_history(reset):
    store = KeyValue()
    store.__quorate_level__(4)
    watch = Waiting(store, b"k", revision=2)

    RESETS[reset](store)
    store.apply(encode([], [(PUT, b"k", b"new", 0)], []))
    churn(store, MAX_CHANGES)
    watch.settle()

    assert watch.changes == [(2, b"k", b"new")]


def test_waiting_watch_keeps_its_progress_through_a_restore_of_the_same_revision():
    store = new_store()
    watch = Waiting(store, b"k")
    churn(store, 1)

    store.restore(list(store.snapshot()))
    store.apply(put(b"k", b"new"))
    churn(store, MAX_CHANGES)
    watch.settle()

    assert watch.changes == [(3, b"k", b"new")]


def test_waiting_watch_gets_a_change_from_a_snapshot_before_one_from_the_same_batch():
    leader = new_store()
    follower = restored(leader)
    watch = Waiting(follower, b"k")
    leader.apply(put(b"k", b"1"))

    follower.restore(leader.snapshot())
    follower.apply(put(b"k", b"2"))
    watch.settle()

    assert [value for _, _, value in watch.changes] == [b"1", b"2"]


def test_waiting_watch_from_the_start_is_refused_once_a_change_gets_no_revision():
    store = KeyValue()
    store.__quorate_level__(4)
    watch = Waiting(store, b"k")

    store.apply(put(b"k", b"uncounted"))

    assert watch.is_woken
    assert watch.watcher().outcome == COMPACTED


def test_cancelled_watches_and_copies_leave_nothing_in_the_index():
    store = new_store()
    watches = [Waiting(store, b"k"), Waiting(store, b"k", is_prefix=True), Waiting(store, b"", is_prefix=True)]
    assert not copy.deepcopy(store).history.index.watchers

    for watch in watches:
        watch.watcher.stop_waking()

    assert not any(vars(store.history.index).values())


# Details


def test_details_are_the_same_live_from_the_history_and_after_a_restore():
    store = new_store()
    live = Waiting(store, b"a", EVERYTHING, is_prefix=True)
    first = store.revision + 1
    store.apply(put(b"a1", b""))
    store.apply(encode([], [(PUT, b"a1", b"2", 0), (DELETE, b"a1", None, 0), (PUT, b"other", b"", 0)], []))
    lease_with(store, [b"a2", b"a3"])
    store.pass_time(2000)
    store.apply(delete(b"absent"))
    store.apply(put(b"a2", b"3"))
    live.settle()

    assert [change[1:] for change in live.changes] == [
        (b"a1", b"", None, True),
        (b"a1", b"2", b"", False),
        (b"a1", None, b"2", True),
        (b"a2", b"held", None, False),
        (b"a3", b"held", None, True),
        (b"a2", None, b"held", False),
        (b"a3", None, b"held", True),
        (b"a2", b"3", None, True),
    ]
    for member in (store, restored(store)):
        assert ask(member, b"a", first, EVERYTHING, True).value[1] == live.changes


@pytest.mark.parametrize("count", [MAX_REPORTED, MAX_REPORTED + 1])
def test_only_the_last_event_is_marked_when_a_response_is_split(count):
    store = new_store()
    lease = lease_with(store, [*(b"a%d" % number for number in range(count)), b"other"])
    watch = Waiting(store, b"a", DETAILED, is_prefix=True)

    store.apply(kv_leases.revoke(lease))
    store.apply(put(b"a", b""))
    watch.settle()

    assert watch.responses == 2
    assert [change[4] for change in watch.changes] == [False] * (count - 1) + [True, True]


def test_previous_values_have_their_own_budget():
    store = new_store()
    for number in range(6):
        store.apply(put(b"large%d" % number, bytes(MAX_VALUE_BYTES)))
    first = store.revision + 1
    live = Waiting(store, b"large0", EVERYTHING)
    for number in range(6):
        store.apply(delete(b"large%d" % number))
    live.settle()

    assert live.changes == [(first, b"large0", None, bytes(MAX_VALUE_BYTES), True)]
    for member in (store, restored(store)):
        assert len(ask(member, b"large", first, DETAILED, True).value[1]) == 6
        assert ask(member, b"quiet", first, EVERYTHING) is None
        lost = ask(member, b"large", first, EVERYTHING, True)
        assert (lost.outcome, lost.value) == (COMPACTED, first + 2)
        assert len(ask(member, b"large", lost.value, EVERYTHING, True).value[1]) == 1  # a full response


def test_changes_below_level_5_have_no_details():
    store = new_store(4)
    first = store.revision + 1
    live = Waiting(store, b"k", EVERYTHING)
    store.apply(put(b"k", b"old"))
    assert live.watcher().outcome == INVALID
    other = restored(store)

    for member in (store, other):
        member.__quorate_level__(5)
        member.apply(put(b"k", b"new"))
        assert [change[4] for change in ask(member, b"k", first, DETAILED).value[1]] == [None, True]
        assert "start a new watch" in ask(member, b"k", first, EVERYTHING).problem
        assert ask(member, b"k", first + 1, EVERYTHING).value[1] == [(first + 1, b"k", b"new", b"old", True)]


def test_replicas_have_equal_snapshots_wherever_they_were_restored():
    store = new_store(4)
    replicas = [store]
    for level in (4, 4, 5, 5):
        for replica in replicas:
            replica.__quorate_level__(level)
            churn(replica, 3000)
        replicas.append(restored(store))

    assert len({b"".join(replica.snapshot()) for replica in replicas}) == 1


@pytest.mark.contract("C7")
def test_waiting_watch_reports_a_missing_previous_value_even_if_the_change_is_trimmed():
    store = KeyValue()
    store.apply(kv_leases.grant(100))  # starts the count of revisions
    watcher = store.watcher(kv_history.changes(b"k", False, 2, DETAILED | PREVIOUS))
    watcher.start_waking(lambda: None)
    assert watcher() is None

    for key in b"k", *[b"other"] * 5:
        store.apply(put(key, bytes(1 << 20)))

    assert store.history.first > 2
    assert watcher().problem == kv_history.NO_PREVIOUS
