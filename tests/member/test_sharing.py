"""Real processes that share one member. `tests/workers` has the same logic in the simulator."""

import stat

import pytest

from quorate.actors.supervision.restorer import SMALL_BYTES
from tests.member.members import free_peers
from tests.member.workers import ADD, TALLY, Worker
from tests.support.waiting import until

# Reads its directory only once the member is being closed.
SLOW_TO_RECOVER = f"""{TALLY}
import time
from quorate.raft.storage import store

recovering = []

def held(disk, recover=store.recover):
    recovering.append(disk)
    while not member._lifecycle.process.is_over:
        time.sleep(0.01)
    return recover(disk)

store.recover = held
"""

# Counts the snapshots, and takes none because of a pause in the writes.
COUNTING = """
from unittest.mock import patch
from quorate.raft.driver.idle_snapshots import IdleSnapshots
from quorate.raft.machines.sessions import SnapshotSessionMachine as Sessions

IdleSnapshots.is_enabled = False
snapshots = patch.object(Sessions, "snapshot", autospec=True, side_effect=Sessions.snapshot).start()
"""


@pytest.mark.contract("H9")
def test_attached_process_has_the_whole_api_and_a_copy_only_once_it_reads(worker, tmp_path):
    owner, attached = worker(), worker()

    assert [owner(ADD), attached(ADD), attached("member.calls.total(timeout=60)")] == [1, 2, 2]
    assert (attached.is_owner, attached.has_copy) == (False, False)
    assert attached(f"all({ADD} == member.local.total() for _ in range(20))") is True
    until(lambda: attached.has_copy)
    assert attached("member.put('k', 'v', timeout=60), member.local_store.get('k')")[1] == b"v"
    assert attached("member.status(60)[0].node['role']") == "leader"
    assert attached(f"member.cluster.backup({str(tmp_path / 'backup')!r}, timeout=60) and None") is None
    attached("member.on_change(Tally.total)(changes.append) and None")
    owner(ADD)
    attached.until("changes[-1:] == [23] and member.is_leader and member.ready")
    assert stat.S_IMODE(next(tmp_path.glob("*/socket")).stat().st_mode) == 0o600


@pytest.mark.contract("H9")
def test_member_with_another_name_cannot_attach(worker):
    worker()
    other = worker(starts=False, name="n2", peers=free_peers(2))

    error = other("member.start()")

    assert error.startswith("DirectoryInUse")
    assert "the member n1" in error


@pytest.mark.contract("H10")
def test_process_that_closes_during_its_takeover_leaves_the_member_to_another(worker):
    owner, closing = worker(), worker(SLOW_TO_RECOVER)
    assert closing(ADD) == 1
    owner.close()
    closing.until("len(recovering) > 0")

    assert closing("member.close(), member.failure") == (None, None)

    assert worker()(ADD) == 2


@pytest.mark.contract("H10", "H2")
@pytest.mark.parametrize("end", [Worker.close, Worker.exit], ids=["killed", "exits"])
def test_takeover_keeps_the_locks_and_moves_the_job(worker, end, tmp_path):
    first, second = worker(), worker()
    for each in (first, second):
        each("member.while_leader(job) and None")
    first.until("len(leads) > 0")
    assert second("bool((lock := Lock(member, 'lock', ttl=120)).acquire(timeout=60)), len(leads)") == (True, 0)
    assert second(f"{ADD}, member.local.total()") == (1, 1)
    token = first("leads[-1].token")

    end(first)

    assert second(f"{ADD}, member.local.total()") == (2, 2)
    second.until(f"leads[0].token > {token}")
    assert second("len(list(member.scan(timeout=60))), bool(lock.lost), lock.release()") == (1, False, None)


@pytest.mark.contract("H10")
def test_nobody_takes_over_from_a_frozen_owner(worker):
    owner, attached = worker(), worker()
    assert attached(f"{ADD}, member.local.total()") == (1, 1)
    until(lambda: attached.has_copy)

    owner.freeze()

    assert attached("member.calls.add(timeout=1)").startswith("OutcomeUnknown")
    assert attached("member.local.total(), member.staleness_s >= 0.9") == (1, True)
    assert not attached.is_owner
    owner.thaw()
    assert attached(ADD) == 3


@pytest.mark.contract("H9")
def test_frozen_process_holds_nothing_up_and_then_catches_up(worker):
    owner, attached = (worker(snapshot_entries=20, snapshot_tail_entries=0) for _ in range(2))
    attached.until("member.local.total() == 0")

    attached.freeze()
    assert owner(f"[(member.put(str(key), bytes(50_000), timeout=60), {ADD}) for key in range(60)][-1][1]") == 60
    assert owner("member._lifecycle.process.owner.attached[0]._pipe.backlog_bytes") < 500_000
    attached.thaw()

    attached.until("member.local.total() == 60")
    until(lambda: attached.has_copy)


@pytest.mark.contract("H11")
def test_refused_class_does_not_disturb_the_owner(worker):
    old = worker()
    term = old(f"{ADD}, member.status(60)[0].node['term']")[1]

    assert worker(TALLY.replace("count", "sum"), starts=False)("member.start()").startswith("SchemaDiffers")

    assert old(f"{ADD}, member.status(60)[0].node['term']") == (2, term)


@pytest.mark.parametrize("size_bytes", [1, 2 * SMALL_BYTES], ids=["small state", "restored in the background"])
def test_takeover_in_a_cluster_of_one_waits_for_no_election_timeout(worker, size_bytes):
    first, second = worker(), worker(election_timeout_ms=3_600_000)
    first(f"member.put('padding', bytes({size_bytes}), timeout=60), {ADD}")

    first.exit()

    assert (second(ADD), second.is_owner) == (2, True)


@pytest.mark.contract("H9")
def test_copy_that_diverges_is_reported_and_dropped(worker):
    owner, attached = (worker(TALLY.replace("+= 1", "+= os.getpid()")) for _ in range(2))
    attached.until("member.local.total() == 0")
    until(lambda: attached.has_copy)

    owner(ADD)

    until(lambda: "the results of add" in attached.log.read_text())
    attached.until(f"member.local.total() == {owner.process.pid}")


@pytest.mark.contract("N12")
def test_workers_that_start_together_share_one_snapshot(worker):
    owner, recycled, *others = (worker(TALLY + COUNTING) for _ in range(4))
    owner(f"[member.put(str(key), bytes(100_000), timeout=60) for key in range(40)], {ADD}")
    before = owner("snapshots.call_count")

    for each in others:
        each("threading.Thread(target=member.local.total).start()")
    until(lambda: all(each.has_copy for each in others))
    owner(ADD)
    recycled.until("member.local.total() == 2")
    until(lambda: recycled.has_copy)

    assert recycled("member.local.total(), len(member.local_store.get('39'))") == (2, 100_000)
    assert owner("snapshots.call_count") <= before + 1


@pytest.mark.contract("N12")
def test_copy_that_cannot_repeat_an_earlier_command_starts_from_a_newer_snapshot(worker):
    owner, first, late = (worker(TALLY.replace("+= 1", "+= os.getpid()") + COUNTING) for _ in range(3))
    first.until("member.local.total() == 0")
    until(lambda: first.has_copy)
    total = owner(ADD)

    assert late("member.local.total()") == total
    until(lambda: late.has_copy)

    assert late("member.local.total()") == total
    assert "diverged" not in late.log.read_text()


@pytest.mark.contract("H1")
def test_failure_reaches_every_process(worker):
    source = TALLY.replace("(Machine)", "(Machine, stop_on_error=True)").replace("+= 1", "//= 0")
    workers = worker(source), worker(source)

    workers[1](ADD)

    for each in workers:
        each.until("'ZeroDivisionError' in str(member.failure)")
        assert each(ADD).startswith("MemberFailed")


def test_leaving_from_an_attached_process_closes_the_member_everywhere(worker, tmp_path):
    shared = {"peers": free_peers(2), "wait_ready": False, "join": "auto"}
    other = worker(name="n2", data_dir=str(tmp_path / "n2"), **shared)
    owner, attached, third = (worker(**shared) for _ in range(3))
    assert attached(ADD) == 1

    assert attached("member.leave(60)") is None

    for each in (owner, attached, third):
        each.until("'is closed' in member.why_not_ready")
    assert other(ADD) == 2


@pytest.mark.contract("H10")
@pytest.mark.extended
def test_process_that_misses_a_leave_closes_and_only_a_new_one_joins_again(worker, tmp_path):
    shared = {"peers": free_peers(2), "wait_ready": False, "join": "auto"}
    worker(name="n2", data_dir=str(tmp_path / "n2"), **shared)
    owner, successor, absent = (worker(**shared) for _ in range(3))
    assert absent(ADD) == 1
    absent.freeze()
    owner.exit()
    assert successor(ADD) == 2

    assert successor("member.leave(60)") is None
    absent.thaw()

    absent.until("'is closed' in member.why_not_ready")
    assert worker(**shared)(ADD) == 3


@pytest.mark.contract("H12")
@pytest.mark.parametrize("variable", ["RUN_MAIN", "WERKZEUG_RUN_MAIN"], ids=["django", "flask"])
def test_child_of_a_reloader_takes_the_jobs_from_its_parent(worker, variable):
    parent, child = worker(), worker(f"{TALLY}\nos.environ[{variable!r}] = 'true'")
    parent("member.while_leader(job) and None")
    parent.until("len(leads) > 0")

    child("member.while_leader(job) and None")

    child.until(f"leads[0].token > {parent('leads[0].token')}")
    assert parent("leads[0].lost.is_set()") is True
