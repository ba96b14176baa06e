"""A switch after an edit that changes no result: one pass over each replica's state, and no transfer."""

import pytest

from quorate.actors.runtime import slices
from quorate.raft.features import RELEASE_LEVEL, TRANSACTION_LEVEL, Features
from quorate.raft.members.state_transfer import StateFetch
from quorate.typed.hooks import Hooks
from quorate.typed.quota.meter import Meter
from quorate.typed.releases import rollout, switching
from quorate.typed.releases.entries import Seal, Switch, backwards
from quorate.typed.replica import Replica
from tests.deploys.bank import BANK, DOUBLED, HARMLESS
from tests.deploys.scripted_bank import new_bank, slow_down
from tests.support.spies import spy_on

pytestmark = [pytest.mark.contract("T5"), pytest.mark.usefixtures("no_idle_snapshots")]

ALL = ("n1", "n2", "n3")
EDITED = HARMLESS["refactoring"]


def redeploy(bank, source, id, crashes=False):
    """Restart a member with a release. The others take a deposit meanwhile, so it has something to replay."""
    bank.stop(crashes, only=id)
    bank.call("deposit", 5, at=next(each for each in ALL if each != id))
    bank.start(source, id)


def objects_at_marks(monkeypatch):
    """Return a list that gets each replica's machine and its first payment whenever it applies an entry of a switch."""
    return spy_on(monkeypatch, Hooks, "change_release", lambda hooks, _: (hooks._machine, hooks._machine.payments[:1]))


def has_kept_its_objects(host, seen):
    machine = host.machine.inner
    before = [first for each, payments in seen if each is machine for first in payments]
    return bool(before) and all(first is machine.payments[0] for first in before)


def has_switched(host):
    return host.machine.inner.__quorate__.release.switches == 1


@pytest.mark.parametrize("is_slow", [False, True], ids=["small state", "large state"])
@pytest.mark.parametrize("crashes", [False, True], ids=["closed", "killed"])
@pytest.mark.parametrize(("source", "kept"), [(EDITED, ALL), (DOUBLED, ("n3",))], ids=["harmless", "other results"])
def test_replicas_keep_their_objects_if_their_state_is_verified(source, kept, crashes, is_slow, monkeypatch):
    with new_bank(3) as bank:
        bank.start(BANK, *ALL)
        bank.call("deposit", 5)
        hosts = bank.service.cluster.hosts
        if is_slow:
            slow_down(monkeypatch, 100)
        seen = objects_at_marks(monkeypatch)
        fetches = spy_on(monkeypatch, StateFetch, "begin", lambda fetch, *_: fetch._node.id)

        redeploy(bank, source, "n1", crashes)
        redeploy(bank, source, "n2", crashes)
        bank.service.expect("T5", lambda: [each for each in hosts if not has_switched(each)])

        assert set(fetches) == set(ALL) - set(kept)
        assert all(has_kept_its_objects(bank.service.cluster.host(id), seen) for id in kept)


@pytest.mark.parametrize("crashes", [False, True], ids=["closed", "killed"])
def test_sole_replica_keeps_the_objects_that_it_has_started_with(crashes, monkeypatch):
    with new_bank(1) as bank:
        bank.start(BANK)
        bank.call("deposit", 5)
        bank.stop(crashes)
        seen = objects_at_marks(monkeypatch)

        bank.start(EDITED)

        host = bank.service.cluster.host("n1")
        assert has_switched(host)
        assert has_kept_its_objects(host, seen)


def test_writes_wait_for_one_pass_over_each_state_and_nothing_else(monkeypatch):
    with new_bank(3) as bank:
        bank.start(BANK, *ALL)
        bank.call("deposit", 5)
        redeploy(bank, EDITED, "n1")
        cluster = bank.service.cluster
        slow_down(monkeypatch, 100)
        monkeypatch.setattr(rollout, "LARGE_BYTES", 0)

        def if_switching(inside):
            """Name the member, unless the simulator is checking it, which never pauses."""
            host = next((each for each in cluster.hosts if each.machine.inner._inside is inside), None)
            return host.id if host is not None and host.replay.rollout.is_working and slices.can_pause() else None

        passes = spy_on(monkeypatch, Replica, "snapshot", lambda replica, _: if_switching(replica))
        counts = spy_on(
            monkeypatch, Meter, "settle", lambda meter, _: cluster.host(meter._node.id).replay.rollout.is_working
        )

        redeploy(bank, EDITED, "n2")

        assert sorted(filter(None, passes)) == list(ALL)
        assert not any(counts)


def test_new_leader_answers_the_waiting_writes_before_it_logs_a_mark(monkeypatch):
    with new_bank(3) as bank:
        bank.start(BANK, *ALL)
        bank.call("deposit", 5)
        redeploy(bank, EDITED, "n1")
        redeploy(bank, EDITED, "n2")
        bank.call("deposit", 5)
        bank.service.run(3)

        log = bank.service.cluster.leader().node.log
        entries = list(backwards(log))
        switched_ms = next(log.stamp_at(index) for index, each in entries if isinstance(each, Switch))
        marks_ms = [log.stamp_at(each.mark_index) for _, each in entries if isinstance(each, Seal)]
        assert min(each for each in marks_ms if each > switched_ms) - switched_ms >= switching.MARK_MS


def test_fence_begins_again_if_the_level_rises_before_its_seal(monkeypatch):
    fences = spy_on(monkeypatch, switching, "Fence", lambda index, level, *_: level)
    monkeypatch.setattr(Features, "offered", property(lambda _: TRANSACTION_LEVEL if fences else RELEASE_LEVEL))
    with new_bank(3) as bank:
        bank.start(BANK, *ALL)
        bank.call("deposit", 5)
        redeploy(bank, EDITED, "n1")
        slow_down(monkeypatch, 100)

        redeploy(bank, EDITED, "n2")

        log = bank.service.cluster.leader().node.log
        seal = next(each for _, each in backwards(log) if isinstance(each, Seal) and each.is_fence)
        assert fences == [RELEASE_LEVEL, TRANSACTION_LEVEL]
        assert log.configurations.at(seal.mark_index).feature_level == TRANSACTION_LEVEL
