"""The key-value store of an earlier release: served to new clients, upgraded in place, and served to old clients."""

from pathlib import Path

import pytest

from quorate import Client, CommandRefused, StoreUsage
from quorate.raft.features import FEATURE_LEVEL
from quorate.raft.machines import kv_commands, kv_history, kv_quota, kv_ranges, kv_transactions
from quorate.raft.machines.kv import COMPACTED, INVALID
from quorate.raft.machines.kv_updates import Increment, SetTtl
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import until
from tests.upgrade import programs
from tests.upgrade.programs import LEVEL, PREVIOUS_LEVEL

WAIT_S = 30
FULL_STORE = Path(__file__).with_name("full_store.py")
LEVEL_5_COMMANDS = (
    kv_transactions.encode([], [(kv_commands.PUT_WITH_TTL, b"ttl", b"", 3_600_000)], []),
    kv_ranges.delete_between(b"", None),
    kv_quota.set_quota(1),
)


@pytest.fixture(params=[("released", LEVEL), ("previous", PREVIOUS_LEVEL)], ids=lambda param: param[0])
def release(request):
    """An earlier release, and its feature level."""
    name, level = request.param
    return request.getfixturevalue(name), level


@pytest.fixture
def member(tmp_path, closing):
    ports = free_ports(3)
    return closing(Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}"))


def serve(member, **settings):
    """Start or restart the member, and return a new client."""
    if member.runs:
        member.stop()
    member.start(**settings)
    until(lambda: member.is_ready, "the member is ready")
    return Client(member.client_address)


@pytest.mark.contract("C6", "C7", "M10")
@pytest.mark.parametrize("options", [(), ("--snapshot-entries", 10)], ids=["log only", "snapshots"])
def test_store_without_revisions_switches_over_at_level_5(release, member, tmp_path, options):
    program, level = release
    with serve(member, options=options, **program.launch) as client:
        for number in range(30):
            client.put("a", str(number), timeout=WAIT_S)
        refusals = [client.propose(command, WAIT_S) for command in LEVEL_5_COMMANDS]
        assert {result.outcome for result in refusals} == {INVALID}
        until(lambda: any(tmp_path.rglob("*.snap*")) == bool(options), "only the second case has a snapshot")

    with serve(member, options=[*options, "--feature-level", level]) as client:
        assert [client.propose(command, WAIT_S) for command in LEVEL_5_COMMANDS] == refusals
        assert client.read(kv_ranges.between(b"", None, 1), WAIT_S).value[0] == 0  # what an old client reads
        client.put("a", "unseen", timeout=WAIT_S)

    with serve(member, options=options) as client:
        until(lambda: member.status["feature_level"] == FEATURE_LEVEL, "the feature level rises")
        item = client.put_item("b", "", WAIT_S, ttl=3600)

    with serve(member, options=options) as client:
        assert client.waiter(WAIT_S).ask(kv_history.changes(b"a", False, 1), WAIT_S).outcome == COMPACTED
        first, second = client.range(timeout=WAIT_S).items
        assert (first.value, first.revision, second) == (b"unseen", 1, item)
        client.delete("b", WAIT_S)
        assert client.usage(WAIT_S) == StoreUsage(bytes=167, keys=1, leases=0, quota=None)


@pytest.mark.contract("C6", "C7")
def test_new_calls_fall_back_or_name_the_remedy_on_an_old_member(release, member):
    with serve(member, **release[0].launch) as client:
        client.put("p/a", "old", timeout=WAIT_S)
        page = client.prefix("p/", timeout=WAIT_S)
        item = client.put_item("p/a", "new", WAIT_S, ttl=3600)
        assert client.cas("p/a", "new", "newer", WAIT_S, keep_lease=True)

        assert page.items[0].revision == 1
        assert client.prefix("p/", timeout=WAIT_S).items[0].lease == item.lease == 1
        assert client.delete_prefix("p/", WAIT_S) == 1
        with client.watch(prefix="p/", from_revision=page.revision + 1, timeout=WAIT_S) as watch:
            assert [watch.next(WAIT_S).value for _ in range(3)] == [b"new", b"newer", None]
        for call in (client.usage, client.leases):
            with pytest.raises(CommandRefused, match="upgrade all members"):
                call(WAIT_S)


@pytest.mark.contract("C6")
def test_old_client_gets_an_error_from_a_full_store(release, member):
    with serve(member) as client:
        client.cluster.set_quota(1, WAIT_S)

        errors = release[0].run_file(FULL_STORE, member.client_address).splitlines()

        assert len(errors) == 4 and all(kv_quota.FULL in error for error in errors)
        assert client.usage(WAIT_S).bytes == 0


@pytest.mark.contract("C6", "M10")
@pytest.mark.parametrize("commit", programs.LEVELS)
def test_increments_and_eviction_switch_on_at_level_7(commit, member):
    commands = Increment(b"n", 100).encode(), SetTtl(b"n", 100).encode(), kv_quota.set_budget(1)
    with serve(member, **programs.released(commit).launch) as client:
        assert client.incr("n", 2, ttl=3600, timeout=WAIT_S) == 2
        assert client.expire("n", None, timeout=WAIT_S)
        client.put("quorate/evictable/a", "", timeout=WAIT_S)
        refusals = [client.propose(command, WAIT_S) for command in commands]
        assert {result.outcome for result in refusals} == {INVALID}
        if programs.LEVELS[commit] >= kv_commands.COUNTING_LEVEL:
            assert client.usage(WAIT_S).eviction_budget is None

    with serve(member) as client:
        until(lambda: member.status["feature_level"] == FEATURE_LEVEL, "the feature level rises")
        assert client.incr("n", timeout=WAIT_S) == 3
        assert client.get("quorate/evictable/a", WAIT_S) == b""
        client.cluster.set_eviction_budget(1, WAIT_S)
        assert [(item.key, item.lease) for item in client.scan(timeout=WAIT_S)] == [(b"n", 0)]
