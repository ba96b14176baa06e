"""Scripted deploys: an edited class keeps what was acknowledged, or is refused and leaves the old one working."""

import pytest

from quorate import QuorateError
from tests.deploys.bank import ADDITIONS, BANK, DOUBLED, HARMFUL, HARMLESS, compiled
from tests.deploys.scripted_bank import new_bank

SWEEP = """
    @command
    def sweep(self, period_ms: int) -> None:
        del self.payments[:-10]
        self.alarm(period_ms, self.sweep, period_ms)
"""


@pytest.fixture(params=[False, True], ids=["closed", "crashed"])
def crashes(request):
    return request.param


@pytest.fixture
def bank(crashes):
    """A cluster of one, which has taken three deposits and is down."""
    with new_bank(1) as bank:
        bank.start(BANK)
        for _ in range(3):
            bank.call("deposit", 100)
        bank.stop(crashes)
        yield bank


@pytest.mark.contract("T4", "T5", "T6")
@pytest.mark.parametrize("edit", HARMLESS)
def test_harmless_edit_keeps_the_state(bank, edit):
    bank.start(HARMLESS[edit])

    assert (bank.call("deposit", 1), bank.balance()) == (301, (301, 301))


@pytest.mark.contract("T4", "T5", "T6")
@pytest.mark.parametrize("part", HARMFUL)
def test_harmful_edit_is_refused_by_name(bank, part):
    with pytest.raises(QuorateError, match=part):
        bank.start(HARMFUL[part])

    bank.start(BANK)
    assert bank.balance() == (300, 300)


@pytest.mark.contract("T4", "T5", "T6")
@pytest.mark.parametrize("edit", ADDITIONS)
def test_unused_addition_can_be_rolled_back(bank, edit, crashes):
    bank.start(ADDITIONS[edit])
    bank.call("deposit", 1)
    bank.stop(crashes)

    bank.start(BANK)

    assert bank.call("deposit", 1) == 302


@pytest.mark.contract("T4", "T5", "T6")
def test_used_command_can_be_rolled_back_once_no_call_of_it_is_replayed(bank, crashes):
    bank.start(ADDITIONS["command"])
    bank.call("withdraw", 1)
    bank.stop(crashes)
    if crashes:
        with pytest.raises(QuorateError, match="start the release that wrote it"):
            bank.start(BANK)
        bank.start(ADDITIONS["command"])
        bank.stop()

    bank.start(BANK)

    assert bank.balance() == (299, 300)


@pytest.mark.contract("T4", "T5")
def test_refused_replay_names_the_dropped_part_that_a_call_has_used(no_idle_snapshots):
    with new_bank(1) as bank:
        bank.start(ADDITIONS["argument"])
        bank.call("deposit", 1, "rent")
        bank.stop(crashes=True)

        with pytest.raises(QuorateError, match="the class lacks the argument note"):
            bank.start(BANK.replace("(Machine)", "(Machine, drops=['deposit.note'])"))


@pytest.mark.contract("T4", "T5")
def test_field_that_holds_data_cannot_be_rolled_back(bank):
    owned = ADDITIONS["field"].replace("return self.total\n", "self.owner += '!'\n        return self.total\n")
    bank.start(owned)
    bank.call("deposit", 1)
    bank.stop()

    with pytest.raises(QuorateError, match="the field owner"):
        bank.start(BANK)

    bank.start(owned)
    assert bank.call("deposit", 1) == 302


@pytest.mark.contract("T4", "T5")
@pytest.mark.parametrize(
    ("members", "period_ms", "followers_first"),
    [(1, 1, False), (3, 30, False), (3, 350, True)],
    ids=["alone", "together", "followers first"],
)
def test_alarm_that_falls_due_while_the_leader_closes_does_not_prevent_a_rollback(members, period_ms, followers_first):
    with new_bank(members) as bank:
        ids = deploy_unused_field_and_sweep(bank, period_ms)
        for id in ids if followers_first else [None]:
            bank.stop(only=id)

        bank.start(BANK + SWEEP, *ids[-2:])  # so that the last leader's log survives

        assert bank.call("deposit", 1, at=ids[-1]) == 1


@pytest.mark.contract("T4", "T5")
def test_comparison_that_falls_due_while_the_last_snapshot_is_written_fires_no_alarm(monkeypatch):
    with new_bank(1, compare_ms=1000) as bank:
        (id,) = deploy_unused_field_and_sweep(bank, period_ms=200)
        scheduler = bank.service.cluster.scheduler
        disk = bank.service.sites[id].host.disk
        end_save = disk._saved
        late_us = scheduler.now_us + 1_300_000
        monkeypatch.setattr(disk, "_saved", lambda *save: scheduler.at(late_us, end_save, *save))
        log = bank.service.sites[id].host.node.log
        bank.stop()
        monkeypatch.undo()
        assert max(snapshot.index for snapshot, _ in disk.snapshots) == log.last_index

        bank.start(BANK + SWEEP)

        assert bank.call("deposit", 1) == 1


@pytest.mark.contract("T4", "T5")
def test_alarm_that_falls_due_after_the_quorum_has_stopped_does_not_prevent_a_rollback():
    with new_bank(3) as bank:
        *followers, leader = deploy_unused_field_and_sweep(bank, period_ms=200)
        for id in followers:
            bank.stop(only=id)
        bank.service.run(0.2)
        bank.stop()

        for id in leader, followers[0]:
            site = bank.service.sites[id]
            site.release = compiled(BANK + SWEEP)
            process = site.start().process

        bank.service.expect("T4", process.why_not_ready)


def deploy_unused_field_and_sweep(bank, period_ms):
    """Return the members, with the leader last."""
    sites = bank.service.sites
    for source in BANK, HARMLESS["record field"]:
        bank.stop()
        bank.start(source + SWEEP, *sites)
        bank.service.run(1)
    ids = sorted(sites, key=lambda id: sites[id].host.node.leading is not None)
    bank.call("sweep", period_ms, at=ids[-1])
    return ids


@pytest.mark.contract("T4", "T5", "T6")
def test_cluster_of_one_can_accept_any_change(bank):
    bank.start(HARMFUL["the field total"], accept_changes=("schema",))
    assert bank.call("deposit", 1) in (1, 301)
    bank.stop()

    bank.start(HARMFUL["the field total"])

    assert bank.balance()[1] == 301


@pytest.mark.contract("M10", "T4")
def test_class_of_a_new_cluster_changes_without_the_last_member():
    with new_bank(3) as bank:
        bank.start(BANK, "n1", "n2")
        bank.call("deposit", 1)
        bank.stop()

        bank.start(ADDITIONS["command"], "n1", "n2")

        bank.call("withdraw", 1)
        assert bank.call("deposit", 1) == 1


@pytest.mark.contract("M10", "T4", "M15")
@pytest.mark.parametrize("difference", ["withdraw", "Other"], ids=["command", "name"])
def test_late_member_with_another_class_stops_and_joins_with_the_right_one(difference):
    source = ADDITIONS["command"]
    renamed = f"{source}\nBank = type('Other', (Bank,), {{}})"
    with new_bank(3) as bank:
        bank.start(source, "n1", "n2")
        bank.call("withdraw", 1)

        with pytest.raises(QuorateError, match=difference):
            bank.start(BANK if difference == "withdraw" else renamed, "n3")

        bank.start(source, "n3")
        assert bank.call("deposit", 2, at="n3") == 1


@pytest.mark.contract("T5", "H4")
def test_release_whose_replay_is_refused_serves_no_local_reads():
    with new_bank(3) as bank:
        service = bank.service
        bank.start(BANK, *service.sites)
        bank.call("deposit", 100)
        service.run(0.1)  # the followers note the result
        bank.stop(crashes=True)

        for site in service.sites.values():
            site.release = compiled(BANK.replace("+= amount", "+= 2 * amount"))
        processes = [site.start().process for site in service.sites.values()]
        service.expect(
            "T5", lambda: [each for each in processes if "the release that wrote it" not in each.why_not_ready()]
        )

        for process in processes:
            with pytest.raises(QuorateError, match="has not caught up"):
                process.replica()


@pytest.mark.contract("T4", "T5")
def test_refusal_names_the_edited_command_and_not_a_later_result_that_follows_from_it():
    audit = "\n    @command\n    def audit(self) -> int:\n        return self.total\n"
    with new_bank(3) as bank:
        service = bank.service
        bank.start(BANK + audit, *service.sites)
        bank.call("deposit", 100)
        bank.call("audit")
        service.run(0.1)  # the followers note the results
        bank.stop(crashes=True)

        for site in service.sites.values():
            site.release = compiled(DOUBLED + audit)
        processes = [site.start().process for site in service.sites.values()]
        service.expect(
            "T5", lambda: [each for each in processes if "the release that wrote it" not in each.why_not_ready()]
        )

        assert all("the result of deposit" in each.why_not_ready() for each in processes)
