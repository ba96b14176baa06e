"""The data of every release opens whole, after all members were stopped and started with this version."""

from itertools import product

import pytest

from quorate import Client, Lock
from quorate.raft.features import FEATURE_LEVEL
from tests.support.daemon_cluster import IDS
from tests.support.daemons import bootstrapper, quorate, ready
from tests.support.waiting import T, until
from tests.upgrade.programs.tally import Tally
from tests.upgrade.releases import LEVELS, TODAYS, V0_1, V0_1_EARLY, V0_2, V0_3, V0_4, released
from tests.upgrade.stored import STORE, TYPED, Stored

pytestmark = pytest.mark.contract("M10", "T1")

EXTENDED = pytest.mark.extended
LOG, SNAPSHOT = "log", "snapshot"
STALE = "n1"  # holds an entry that was never committed, and lacks an acknowledged one


def has_risen(cluster):
    return all(member.status["feature_level"] == FEATURE_LEVEL for member in cluster.members.values())


def single_members():
    for commit, machine, how, where in product(LEVELS, (STORE, TYPED), ("closed", "killed"), (LOG, SNAPSHOT)):
        if machine == TYPED and commit == V0_1_EARLY:
            continue
        if (machine, how, where) == (TYPED, "closed", LOG) and commit in (V0_3, V0_4):
            continue  # they take a snapshot as they close
        yield commit, machine, how, where


@EXTENDED
@pytest.mark.parametrize(("commit", "machine", "how", "where"), list(single_members()))
def test_directory_of_a_single_member_opens_whole(commit, machine, how, where, tmp_path, closing):
    cluster = closing(Stored(tmp_path, commit, machine, where == SNAPSHOT, ids=["n1"]))
    cluster.start("n1")
    cluster.ready("n1")
    with cluster.user(cluster.release) as user:
        cluster.fill(user)
        cluster.expected = user.contents()
        cluster.end(how, "n1")
    TODAYS.run("wal", "verify", cluster.members["n1"].data)

    cluster.upgrade("n1")

    cluster.check_all()
    until(lambda: has_risen(cluster), "the level")
    cluster.kill("n1")
    cluster.upgrade("n1")  # on the entries of both versions
    cluster.check_contents()


def make_tails_differ(cluster, how):
    """Fill a cluster, and stop it with an uncommitted entry on `STALE`, and an acknowledged one only on the others."""
    others = [id for id in IDS if id != STALE]

    def leads_alone():
        """Whether it does, which an election among the others can prevent."""
        cluster.start(*[id for id in others if not cluster.members[id].runs])
        cluster.ready()
        transfer = quorate("transfer", STALE, "--endpoints", cluster.endpoints, **cluster.release.launch)
        until(lambda: transfer.poll() is not None)
        cluster.kill(*others)
        return cluster.members[STALE].status["role"] == "leader"

    cluster.steady = STALE
    cluster.start(*IDS)
    cluster.ready()
    with cluster.user(cluster.release) as user:
        cluster.fill(user)
        until(leads_alone, f"does {STALE} lead alone", 4 * T)
        user.begin("write", "never committed")
        until(lambda: cluster.holds(STALE, "never committed"), "is the entry in the log")
    cluster.end(how, STALE)

    cluster.start(*others)
    cluster.ready(*others)
    with cluster.user(cluster.release) as user:
        user.write("acknowledged")
        cluster.expected = user.contents()
    cluster.end(how, *others)

    assert [id for id in IDS if cluster.holds(id, "never committed")] == [STALE]
    assert [id for id in IDS if cluster.holds(id, "acknowledged")] == others
    assert "acknowledged" in str(cluster.expected)
    assert "never committed" not in str(cluster.expected)


def clusters():
    """Yield three cases for each release, of which one is not extended."""
    cases = (("killed", LOG, "n3"), ("closed", SNAPSHOT, STALE), ("killed", SNAPSHOT, None))
    short_form = {V0_1_EARLY: cases[1], V0_1: cases[0], V0_2: cases[1], V0_3: cases[0], V0_4: cases[2]}
    for commit in LEVELS:
        machine = STORE if commit == V0_1_EARLY else TYPED
        for case in cases:
            yield pytest.param(commit, machine, *case, marks=() if case == short_form[commit] else EXTENDED)


@pytest.mark.parametrize(("commit", "machine", "how", "where", "late"), list(clusters()))
def test_three_directories_whose_tails_differ_open_whole(commit, machine, how, where, late, tmp_path, closing):
    cluster = closing(Stored(tmp_path, commit, machine, where == SNAPSHOT))
    make_tails_differ(cluster, how)

    cluster.upgrade(*[id for id in IDS if id != late])

    cluster.check_all()
    if late:
        cluster.upgrade(late)
    until(lambda: has_risen(cluster), "the level")
    cluster.hand_over(late or STALE)  # reads then come from its own state
    cluster.check_contents()
    assert until(cluster.leader).status["diverged"] == []


@EXTENDED
@pytest.mark.contract("C12")
@pytest.mark.parametrize("where", [LOG, SNAPSHOT])
@pytest.mark.parametrize("commit", LEVELS)
def test_untyped_machine_keeps_its_state_and_has_the_store_beside_it(commit, where, tmp_path, closing):
    options = ("--snapshot-entries", 10) if where == SNAPSHOT else ()
    member = closing(bootstrapper(tmp_path, "--machine", "tally:Tally", *options))
    ready(member.start(**released(commit).launch))
    released(commit).run_file("tally.py", member.client_address, 30)
    until(lambda: any(member.data.glob("*.snap")) == (where == SNAPSHOT))
    member.kill()

    with Client(member.client_address, machine=Tally) as client:
        for total in (31, 32):
            ready(member.start(**TODAYS.launch))
            with Lock(client, "lock", ttl=T):
                client.put(str(total), "1", timeout=T)
            assert client.propose(b"new", T) == total
            assert [item.key for item in client.scan(timeout=T)][-1:] == [b"%d" % total]
            assert client.get("31", T) == b"1"
            assert member.stop() == 0
