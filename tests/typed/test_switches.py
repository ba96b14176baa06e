"""The log says which code is in force, and the state passes to the next release at one index."""

import pytest

from quorate.actors.client.deadline import Deadline
from quorate.raft.driver.requests import LINEARIZABLE
from quorate.raft.errors import ChangeInProgress, InvalidChange, NotLeader, ReadFailed
from quorate.raft.features import RELEASE_LEVEL
from quorate.raft.machines.session_commands import CLOCK, in_session, register
from quorate.raft.members.releases import RESULTS, ReleaseNote
from quorate.raft.members.state_transfer import StateChunk, StateRequest
from quorate.raft.messages import AppendAccepted
from quorate.transport_sim.workloads.ledger import Ledger
from quorate.transport_sim.world.machine import addressed
from quorate.typed.releases import rollout
from tests.support.logs import captured_log
from tests.typed.rollouts import DEARER, REFACTORED, SHOP, compiled, new_shop
from tests.workers.scripts import result, scripted, start, until_ready

pytestmark = pytest.mark.contract("T5")

ALL = ("n1", "n2", "n3")
WINDOW = "WARNING no member has the code of Shop"
CLOSED = f"""from quorate import Refused
{SHOP}
    @command
    def enter(self) -> None:
        raise Refused("closed")
"""
MIGRATING = """
    version = 2

    def migrate(self, before):
        self.total *= 100
"""
DOUBLED = """
    @query
    def doubled(self) -> int:
        return 2 * self.total
"""


@pytest.fixture
def shop():
    with new_shop() as shop:
        yield shop


@pytest.fixture
def pair():
    """Two replicas and a witness."""
    with new_shop(witnesses=["n3"]) as shop:
        yield shop


def test_code_switches_before_the_replica_that_completes_the_majority_is_ready(shop):
    shop.deploy(DEARER, "n3")
    assert shop.call("pay", 100) == 180

    shop.deploy(DEARER, "n2")
    assert shop.holds("n2")
    assert shop.call("pay", 100) == 268

    shop.deploy(DEARER, "n1")
    assert [shop.query(id, "revenue") for id in ALL] == [268] * 3


def test_harmless_edit_needs_no_transfer(shop):
    for id in reversed(ALL):
        shop.deploy(REFACTORED, id)
        shop.call("pay", 100)
        shop.cluster.run(1500)
        assert [shop.status(id)["transfers"] for id in ALL] == [0] * 3
    assert all(map(shop.holds, ALL))


def test_retry_after_a_switch_gets_the_refusal_of_the_code_that_applied_it(shop):
    reworded = CLOSED.replace("closed", "we open at nine")
    shop.deploy(CLOSED, *ALL)
    shop.deploy(reworded, "n3")
    declared = shop.machine("n3")._typed.calls["enter"]
    session = shop.submit(register()).value
    command = in_session(session, 1, 1, addressed("script-retried", declared.encode((), {})))
    first = shop.submit(command)
    shop.cluster.run(3000)

    shop.deploy(reworded, "n2")
    shop.cluster.run_until(lambda: shop.cluster.leader() in ("n2", "n3"), what="a leader with the new code")
    shop.cluster.elect("n3")

    assert b"closed" in first.value
    assert shop.submit(command) == first


def test_edited_query_is_other_code_and_works_at_once(shop):
    shop.deploy(SHOP.removesuffix("\n") + " * 2\n", "n3")

    assert not shop.holds("n3")
    assert shop.query("n3", "revenue") == 180


def test_provisional_replica_passes_a_query_on_unless_only_it_has_it(shop):
    shop.deploy(DEARER + DOUBLED, "n3")
    shop.call("pay", 100)
    shop.cluster.run_until(lambda: shop.status("n3")["transfers"] == 1)
    shop.call("tip", 100)

    assert isinstance(shop.query("n3", "revenue"), ReadFailed)
    assert shop.query("n3", "doubled") == 540


def test_query_does_not_hold_up_a_member_that_stops(shop):
    shop.deploy(DEARER.removesuffix("\n") + " * 2\n", "n3")
    shop.cluster.host("n3").hand_over_code()
    shop.call("tip", 100)
    began_ms = shop.cluster.now_ms

    assert isinstance(shop.query("n3", "revenue"), ReadFailed)
    assert shop.cluster.now_ms - began_ms < shop.cluster.election_timeout_ms


def test_blocking_query_leaves_a_replica_that_becomes_provisional(shop):
    shop.deploy(DEARER, "n3")
    machine = shop.machine("n3")
    poll = machine.watcher(machine._typed.calls["revenue"].encode((), {}))
    assert poll() is not None

    shop.call("tip", 100)
    shop.cluster.run_until(lambda: machine.total == 178)

    with pytest.raises(ReadFailed, match="provisional"):
        poll()


def test_canary_that_is_elected_hands_the_leadership_back(shop):
    shop.deploy(DEARER, "n3")

    shop.cluster.expect_success(shop.cluster.transfer("n3"))

    assert shop.call("pay", 100) == 180
    assert shop.status("n3")["switches"] == 0


def test_canary_that_is_elected_gives_up_a_transfer_for_its_query(shop):
    cluster = shop.cluster
    shop.deploy(REFACTORED + DOUBLED, "n3")
    cluster.drop(StateChunk)
    shop.call("tip", 100)
    doubled = shop.ask("n3", "doubled")
    cluster.run_until(lambda: cluster.node("n3").log.is_held)

    cluster.expect_success(cluster.transfer("n3"))

    cluster.run_until(lambda: cluster.leader() in ("n1", "n2"), timeout_ms=cluster.election_timeout_ms // 2)
    cluster.expect_success(doubled)


@pytest.mark.parametrize(
    ("sources", "is_silent", "is_last", "asked"),
    [
        (["n2"], True, False, "n2"),
        (["n2"], False, False, "n1"),
        (["n2", "n1"], True, False, "n1"),
        (["n2"], True, True, "n1"),
    ],
    ids=["former source is silent", "it still sends", "it is still a source", "it has sent all"],
)
def test_transfer_starts_over_if_a_former_source_stops_sending(shop, sources, is_silent, is_last, asked):
    node = shop.cluster.node("n3")
    fetch = node.extensions[StateChunk]
    fetch.begin("n1", node.now, False)
    fetch.on_state_chunk(StateChunk("n1", node.term, node.log.last_index + 9, 1, 0, b"first", is_last), node.now)

    fetch.redirect(sources, node.now + node.config.retry_ms + is_silent)

    assert (fetch._download.source, fetch._download.chunks) == (asked, [b"first"] if asked == "n1" else [])
    fetch.cancel()


def test_leader_that_takes_the_state_over_does_not_step_down_for_a_query(shop):
    cluster = shop.cluster
    extended = REFACTORED.replace("total: int", "total: int\n    fees: int") + DOUBLED
    shop.call("tip", 100)
    cluster.kill(*ALL)
    shop.start(extended, "n2", "n3")
    leader = cluster.elect(without=["n1"])
    elections = cluster.elections

    assert shop.query(leader, "doubled") == 360
    assert cluster.elections == elections
    assert cluster.leader() == leader


def test_priority_of_a_canary_causes_no_elections():
    with new_shop(priorities={"n1": 1}) as shop:
        shop.deploy(DEARER, "n1")
        shop.call("pay", 100)
        elections = shop.cluster.elections

        shop.cluster.run(10 * shop.cluster.election_timeout_ms)

        assert shop.cluster.elections == elections


def test_busy_canary_compacts_its_log():
    with new_shop(snapshot_entries=10, snapshot_tail_entries=0) as shop:
        shop.deploy(REFACTORED, "n3")
        for _ in range(100):
            shop.cluster.propose(payload=shop.machine("n1")._typed.calls["tip"].encode((1,), {}))
            shop.cluster.run(1)
        log = shop.cluster.node("n3").log

        assert log.base_index > 40


def test_switch_that_cannot_move_the_state_lets_writes_continue(shop):
    chunks = shop.cluster.drop(StateChunk)
    shop.deploy(DEARER, "n3")
    shop.call("tip", 100)
    shop.cluster.run(20)

    shop.start(DEARER, "n2")
    shop.cluster.run_until(lambda: "another attempt" in shop.why_not_ready("n2"))
    assert shop.call("pay", 100) == 270

    shop.cluster.release(chunks)
    shop.cluster.run_until(lambda: shop.holds("n2"), timeout_ms=30 * shop.cluster.election_timeout_ms)
    assert shop.call("pay", 100) == 358


@pytest.mark.parametrize("delay_ms", [0, 300], ids=["prompt", "late"])
def test_leader_that_has_missed_the_rollback_of_a_switch_takes_commands(shop, delay_ms):
    cluster = shop.cluster
    shop.deploy(DEARER, "n3")
    shop.start(DEARER, "n2")
    cluster.run_until(lambda: not cluster.node("n1").may_propose(), what="a fence")
    cluster.isolate("n1")
    shop.deploy(SHOP, "n2", "n3")
    cluster.run(5 * cluster.election_timeout_ms)  # all plans expire
    cluster.heal()
    cluster.elect()
    assert cluster.leader() != "n1"

    cluster.transfer("n1")
    cluster.run_until(lambda: cluster.leader() == "n1")
    acknowledgements = cluster.hold(AppendAccepted)  # it can take no step until its first entry is committed
    cluster.run(delay_ms)
    cluster.release(acknowledgements)

    assert shop.call("pay", 100) == 180
    assert cluster.leader() == "n1"


def test_first_command_of_a_term_waits_for_a_switch_that_begins_in_its_batch(shop):
    cluster = shop.cluster
    declared = shop.machine("n2")._typed.calls["pay"]
    cluster.elect("n2")
    reports = cluster.hold(ReleaseNote)
    shop.start(DEARER, "n1", "n3")
    cluster.run(cluster.election_timeout_ms)

    cluster.pause("n2", 20)
    cluster.release(reports)
    cluster.run(10)
    outcome = cluster.propose("n2", payload=declared.encode((100,), {}))
    shop.wait_ready("n1", "n3")

    cluster.expect_error(outcome, NotLeader)
    assert shop.call("pay", 100) == 178


@pytest.mark.contract("T6")
def test_first_command_of_a_term_follows_the_clock_if_a_switch_ends_in_its_batch(shop):
    cluster = shop.cluster
    declared = shop.machine("n1")._typed.calls["pay"]
    shop.start(DEARER, *ALL)
    cluster.run_until(lambda: cluster.leader() and shop.status(cluster.leader()) and shop.holds(cluster.leader()))
    leader = cluster.node(cluster.leader())
    switch_index = leader.log.last_index

    cluster.pause(leader.id, 20)
    cluster.expect_success(cluster.propose(payload=declared.encode((100,), {})))

    assert leader.log.entry(switch_index + 1).data[0] == CLOCK


def test_request_beyond_the_log_does_not_hold_back_other_transfers(shop):
    cluster = shop.cluster
    shop.deploy(DEARER, "n3")
    for id in ("n1", "n2"):
        node = cluster.node(id)
        node.extensions[StateRequest].on_state_request(StateRequest("n3", node.term, 1000, 0), node.now)

    shop.call("pay", 100)

    cluster.run_until(lambda: shop.status("n3")["transfers"] == 1)


def test_transfer_moves_on_when_its_source_becomes_provisional(shop):
    cluster = shop.cluster
    shop.deploy(DEARER, "n3")
    cluster.drop(StateRequest, receiver="n2")
    shop.call("pay", 100)
    cluster.run_until(lambda: cluster.node("n3").log.is_held)

    shop.start(DEARER.replace("12", "11"), "n2")  # a harmless edit could be verified before any plan shows it

    cluster.run_until(lambda: shop.status("n3")["transfers"] == 1, timeout_ms=cluster.election_timeout_ms)


def test_transfer_that_has_failed_is_soon_tried_again(shop):
    cluster = shop.cluster
    chunks = cluster.drop(StateChunk)
    shop.deploy(DEARER, "n3")
    shop.call("pay", 100)
    cluster.run_until(lambda: cluster.node("n3").log.is_held)
    cluster.run_until(lambda: not cluster.node("n3").log.is_held)

    cluster.release(chunks)

    cluster.run_until(lambda: shop.status("n3")["transfers"] == 1, timeout_ms=2000)


def test_replica_does_not_wait_for_the_rest_of_a_snapshot_that_its_source_has_deleted():
    with new_shop(snapshot_chunk_bytes=500, snapshot_entries=5) as shop:
        cluster = shop.cluster
        later_chunks = cluster.drop(StateRequest, matches=lambda request: request.offset)
        shop.deploy(DEARER, "n3")
        shop.call("pay", 100)
        cluster.run_until(lambda: cluster.node("n3").log.is_held)
        cluster.run(20)
        for _ in range(20):
            shop.call("tip", 100)

        cluster.release(later_chunks)

        cluster.run_until(lambda: not cluster.node("n3").log.is_held, timeout_ms=cluster.election_timeout_ms)


@pytest.mark.parametrize("is_owner", [True, False], ids=["owner", "attached"])
def test_changed_query_waits_for_a_slow_transfer_instead_of_asking_the_old_code(is_owner):
    old = compiled(SHOP)
    new = compiled(DEARER.removesuffix("\n") + " * 2\n")
    calls = new._typed.calls
    with scripted(3, machine=old) as service:
        for site in service.sites.values():
            start(site, old)
        until_ready(service)
        site = service.sites["n3"]
        replaced = site.holder
        start(site, new)
        replaced.close()
        service.run(3)
        worker = site.holder if is_owner else start(site, new)
        until_ready(service)
        site.host.restoring_us = 6_000_000
        core = worker.process.core
        result(worker, core.propose(Ledger("tips").new_command(calls["tip"].encode((100,), {})), Deadline(10)))

        _, answer = result(worker, core.read(calls["revenue"].encode((), {}), Deadline(10), LINEARIZABLE))

        assert calls["revenue"].answer(answer) == 180


@pytest.mark.parametrize("restore_ms", [0, 1530], ids=["small", "large"])
@pytest.mark.parametrize("source", [DEARER, DEARER + MIGRATING], ids=["edit", "migration"])
def test_canary_gets_ready_although_every_state_that_it_fetches_is_contradicted_at_once(source, restore_ms):
    old = compiled(SHOP)
    call = old._typed.calls["pay"].encode((100,), {})
    ledger = Ledger("payments")
    with scripted(3, machine=old) as service:
        workers = [start(site, old) for site in service.sites.values()]
        until_ready(service)
        leader, _, replaced = sorted(workers, key=lambda each: each.site.host.node.leading is None)

        async def keep_paying():
            while True:
                await leader.process.core.propose(ledger.new_command(call), Deadline(10))
                await leader.loop.sleep(0.02)

        leader.loop.spawn(keep_paying)
        service.run(0.2)
        replaced.kill()
        service.run(0.1)
        replaced.site.host.restoring_us = 1000 * restore_ms
        canary = start(replaced.site, compiled(source))

        service.expect("T5", canary.process.why_not_ready, 8)
        assert canary.site.host.replay.release_status()["transfers"] == 1


def test_status_stops_counting_when_the_rollout_ends(shop):
    shop.deploy(DEARER, "n3")
    shop.cluster.run(500)
    assert shop.status("n2")["mixed_s"] > 0

    shop.start(SHOP, "n3")
    shop.cluster.run_until(lambda: not shop.status("n2")["others"])

    assert shop.status("n2")["mixed_s"] == 0


def test_mark_that_a_rollout_leaves_unsealed_does_not_delay_those_of_the_next(shop):
    cluster = shop.cluster
    shop.deploy(REFACTORED, "n3")
    cluster.run(1500)
    reports = cluster.hold(ReleaseNote, sender="n3")
    shop.call("tip", 100)
    cluster.run(200)
    acknowledgements = cluster.hold(AppendAccepted)
    cluster.release(reports)
    shop.start(SHOP, "n3")
    cluster.run_until(lambda: not shop.status("n1")["others"])
    cluster.release(acknowledgements)
    cluster.run(3000)

    shop.deploy(DEARER, "n3")
    shop.call("tip", 100)

    cluster.run_until(lambda: shop.status("n3")["transfers"] == 1, timeout_ms=3000)


def test_last_holder_keeps_its_seat(pair):
    pair.deploy(DEARER, "n2")
    pair.cluster.expect_error(pair.cluster.demote("n1"), InvalidChange)

    pair.deploy(SHOP, "n2")
    pair.cluster.run_until(lambda: not pair.status("n1")["others"])
    pair.cluster.demote("n1")
    pair.cluster.expect_leader("n2")


def test_last_holder_is_removed_only_after_a_switch(pair):
    pair.deploy(DEARER, "n2")
    pair.call("tip", 100)

    pair.cluster.expect_error(pair.cluster.remove("n1"), ChangeInProgress)
    pair.cluster.run_until(lambda: pair.holds("n2"))

    assert pair.call("pay", 100) == 268
    pair.cluster.expect_success(pair.cluster.remove("n1"))


def test_code_that_agrees_on_the_log_takes_over_from_a_dead_holder_with_a_warning(pair):
    pair.deploy(REFACTORED, "n2")
    pair.call("pay", 100)

    with captured_log() as lines:
        pair.cluster.kill("n1")
        assert pair.call("pay", 100) == 270

    assert sum(line.startswith(WINDOW) for line in lines) == 1


def test_replay_after_clean_stops_changes_only_calls_that_got_no_answer(shop):
    cluster = shop.cluster
    shop.call("tip", 100)
    cluster.run(100)
    cluster.cut(("n2", "n1"), ("n3", "n1"))
    unanswered = cluster.propose(payload=shop.machine("n1")._typed.calls["tip"].encode((100,), {}))
    cluster.run(50)
    cluster.run_until(lambda: not [id for id in ALL if cluster.host(id).take_last_snapshot()])
    cluster.kill(*ALL)
    cluster.heal()

    with captured_log() as lines:
        shop.deploy(DEARER, *ALL)

    assert not unanswered.succeeded
    assert shop.query("n1", "revenue") == 180 + 88
    [warning] = [line for line in lines if line.startswith(WINDOW)]
    assert "only calls that got no answer" in warning


def test_holder_that_returns_just_as_the_leader_gives_up_keeps_its_entries(pair):
    cluster = pair.cluster
    pair.deploy(DEARER, "n2")
    pair.call("tip", 100)
    cluster.kill("n1")
    cluster.run_until(lambda: cluster.leader() == "n2")
    log = cluster.node("n2").log
    cluster.run(100)
    before_fence = log.last_index
    cluster.run_until(lambda: log.last_index > before_fence)

    cluster.restart("n1")

    assert pair.call("pay", 100) == 270


def test_result_that_only_the_dead_holder_has_computed_is_not_contradicted(pair):
    pair.deploy(DEARER, "n2")
    assert pair.call("pay", 100) == 180

    pair.cluster.kill("n1")
    pair.cluster.run_until(lambda: "start the release that wrote it" in pair.why_not_ready("n2"))
    assert pair.cluster.node("n2").log.last_index < 30  # it has waited behind one fence

    pair.deploy(SHOP, "n1")
    assert pair.call("pay", 100) == 270


def test_replay_stays_refused_while_the_only_replica_with_the_record_is_rolled_back(pair):
    cluster = pair.cluster
    pair.deploy(DEARER, "n2")
    notes = cluster.drop(ReleaseNote)
    assert pair.call("pay", 100) == 180
    pair.start(DEARER, "n1")
    cluster.run(50)
    cluster.release(notes)
    cluster.elect("n2")
    cluster.run_until(lambda: "start the release that wrote it" in pair.why_not_ready("n2"))

    cluster.kill("n1")
    cluster.run(30 * cluster.election_timeout_ms)
    pair.deploy(SHOP, "n1")

    assert pair.call("pay", 100) == 270


def lose_shared_records(cluster):
    cluster.drop(ReleaseNote, matches=lambda note: note.kind == RESULTS)


def test_digest_in_the_log_still_refuses_a_replay_after_a_restart(pair):
    pair.cluster.drop(StateChunk)
    lose_shared_records(pair.cluster)
    pair.deploy(DEARER, "n2")
    pair.call("tip", 100)
    pair.cluster.run(1500)
    pair.cluster.kill("n1")

    for _ in range(2):
        pair.cluster.run_until(lambda: "changes the field total" in pair.why_not_ready("n2"), timeout_ms=30_000)
        pair.start(DEARER, "n2")


def lose_leader_beside_a_stalled_holder(stall_timeouts, **settings):
    """Stall the last holder's disk before an election; return the revenue, and the election timeouts that it took."""
    with new_shop(5, witnesses=["n4", "n5"], **settings) as shop:
        cluster = shop.cluster
        cluster.elect("n2")
        lose_shared_records(cluster)
        shop.deploy(DEARER, "n3")
        shop.call("tip", 100)
        cluster.run(10)
        cluster.stall_disk("n1", stall_timeouts * cluster.election_timeout_ms)
        cluster.kill("n2")
        cluster.run_until(lambda: cluster.leader() == "n3")
        began_ms = cluster.now_ms
        cluster.run_until(lambda: cluster.leader() and shop.holds(cluster.leader()), timeout_ms=60_000)
        return shop.query(cluster.leader(), "revenue"), (cluster.now_ms - began_ms) / cluster.election_timeout_ms


def test_holder_that_cannot_store_the_new_term_keeps_its_entries():
    revenue, waited = lose_leader_beside_a_stalled_holder(stall_timeouts=9)

    assert revenue == 180
    assert waited > 3


def test_holder_whose_disk_is_stuck_is_awaited_for_ten_election_timeouts():
    revenue, waited = lose_leader_beside_a_stalled_holder(stall_timeouts=1000)

    assert revenue == 178
    assert 10 <= waited < 12


def test_stalled_holder_sends_no_note_that_the_previous_release_would_reject():
    revenue, waited = lose_leader_beside_a_stalled_holder(stall_timeouts=9, feature_level=RELEASE_LEVEL)

    assert revenue == 178
    assert waited < 3


def test_holder_that_cannot_store_its_own_campaign_keeps_its_entries(pair):
    cluster = pair.cluster
    lose_shared_records(cluster)
    pair.deploy(DEARER, "n2")
    pair.call("tip", 100)
    cluster.expect_success(cluster.transfer("n2"))
    cluster.run_until(lambda: cluster.node("n2").transfer is not None)  # it hands the leadership back

    cluster.stall_disk("n1", 8 * cluster.election_timeout_ms)
    cluster.run(7 * cluster.election_timeout_ms)
    assert cluster.node("n1").term > cluster.node("n2").term

    assert pair.call("pay", 100) == 270


def test_code_that_has_disagreed_waits_longer_for_a_holder_that_is_paused(pair):
    pair.deploy(DEARER, "n2")
    pair.call("pay", 100)
    pair.cluster.run_until(lambda: pair.status("n2")["transfers"] == 1)
    pair.call("tip", 100)

    pair.cluster.pause("n1", 6000)
    pair.cluster.run(8000)

    assert pair.call("pay", 100) == 360


@pytest.mark.parametrize("release", [REFACTORED, DEARER], ids=["harmless", "edited"])
def test_switch_completes_under_writes_although_each_snapshot_costs_a_leader_its_term(shop, release):
    cluster = shop.cluster
    shop.deploy(release, "n3")
    shop.call("tip", 100)
    for id in ALL:
        cluster.slow_snapshots(id, 3 * cluster.election_timeout_ms // 2)

    shop.start(release, "n2")
    for _ in range(250):  # two snapshots outlast the first fence, so this covers the pause and the second
        if cluster.leader() is not None:
            cluster.propose(payload=shop.machine("n1")._typed.calls["tip"].encode((1,), {}))
        cluster.run(100)

    assert shop.holds("n2")


def test_log_learns_the_queries_of_a_release_that_edits_no_command(shop):
    shop.deploy(SHOP.removesuffix("\n") + " * 2\n", *ALL)
    shop.deploy(REFACTORED.removesuffix("\n") + " * 2\n", "n3")
    shop.call("tip", 100)

    assert not shop.machine("n3").__quorate__.release.is_own_query("revenue")


def test_previous_release_on_one_member_recovers_a_refused_deploy(shop):
    assert shop.call("pay", 100) == 180
    shop.start(DEARER, *ALL)
    shop.cluster.run_until(lambda: all("start the release that wrote it" in shop.why_not_ready(id) for id in ALL))

    shop.deploy(SHOP, "n2")

    shop.wait_ready(*ALL)
    assert shop.call("pay", 100) == 268


def test_refusal_names_the_members_that_a_corrected_release_waits_for(shop):
    assert shop.call("pay", 100) == 180
    shop.cluster.run(100)  # the followers record it too
    shop.start(DEARER, *ALL)
    shop.cluster.run_until(lambda: shop.why_not_ready("n1").endswith("The replay differs on n1, n2, n3"))

    shop.start(REFACTORED, "n1")
    shop.cluster.run_until(lambda: shop.why_not_ready("n1").endswith("The replay differs on n2, n3"))

    shop.start(REFACTORED, "n2", "n3")
    shop.wait_ready(*ALL)
    assert shop.call("pay", 100) == 270


def test_rollout_that_stays_mixed_warns(shop, monkeypatch):
    monkeypatch.setattr(rollout, "MIXED_WARNING_MS", 4000)
    with captured_log() as lines:
        shop.deploy(DEARER, "n3")
        shop.cluster.run(3000)
        assert not [line for line in lines if "finish the deploy" in line]
        shop.cluster.run(3000)

    assert sum("on n3 (it differs in constant FEE); finish the deploy" in line for line in lines) == 3
