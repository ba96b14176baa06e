"""A replica whose class lacks a part of the code in force loses no acknowledged write by accident."""

import pytest

from quorate.actors.client.deadline import Deadline
from quorate.raft.features import TRANSACTION_LEVEL
from quorate.transport_sim.workloads.ledger import Ledger
from tests.typed.rollouts import SHOP, compiled, new_shop
from tests.workers.scripts import result, scripted, start, until_ready

pytestmark = [pytest.mark.contract("T4"), pytest.mark.usefixtures("no_idle_snapshots")]

TIP = "def tip(self, cents: int) -> None:"
WITH_LIST = SHOP.replace("total: int", "total: int\n    tips: list[int]")
FIELD = WITH_LIST.replace(TIP, TIP + "\n        self.tips.append(cents)")
ARGUMENT = SHOP.replace(TIP, "def tip(self, cents: int, times: int = 1) -> None:\n        cents *= times")
COMMAND = SHOP + "    @command\n    def reset(self) -> None: self.total = 0\n"
RINGING = "    @command\n    def later(self) -> None: self.alarm(5000, self.ring)\n    def ring(self): "


LEVELS = pytest.mark.parametrize("level", [TRANSACTION_LEVEL - 1, TRANSACTION_LEVEL])


def wait_adopted(shop):
    shop.cluster.run_until(lambda: shop.machine("n1").__quorate__.schema.is_settled)


def crash(shop, *ids):
    """Kill members. Below level 8, lose their records too, as a power failure may: the log alone must do there."""
    shop.cluster.run(100)
    level = shop.cluster.node("n1").configuration.feature_level
    shop.cluster.kill(*ids)
    for id in ids if level < TRANSACTION_LEVEL else ():
        shop.cluster.host(id).notes.replace(b"")


@pytest.mark.parametrize(
    ("source", "call", "part", "total"),
    [
        (FIELD, ("tip", 20), "the field tips", 100),
        (ARGUMENT, ("tip", 20, 2), "the argument times", 120),
        (COMMAND, ("reset",), "the command reset", 0),
    ],
    ids=["field", "argument", "command"],
)
@LEVELS
def test_replay_without_a_part_that_a_call_has_used_waits_for_the_code_in_force(source, call, part, total, level):
    with new_shop(2, feature_level=level) as shop:
        shop.deploy(source, "n1", "n2")
        wait_adopted(shop)
        shop.call(*call)
        crash(shop, "n1", "n2")

        shop.start(SHOP, "n1", "n2")
        lacked = "" if source is FIELD and level == TRANSACTION_LEVEL else f" (the class lacks {part}"
        shop.cluster.run_until(lambda: f"the effect of {call[0]}{lacked}" in shop.why_not_ready("n1"))

        shop.deploy(source, "n1", "n2")
        assert shop.machine("n1").total == total


@pytest.mark.parametrize(
    ("source", "call", "back", "accepted"),
    [
        (FIELD, "pay", SHOP, ()),
        (ARGUMENT, "tip", SHOP, ()),
        (FIELD, "tip", SHOP.replace("(Machine)", "(Machine, drops=['tips'])"), ()),
        (FIELD, "tip", SHOP, ("results",)),
    ],
    ids=["unused field", "unused argument", "dropped", "accepted"],
)
def test_replay_may_lack_what_is_unused_or_given_up(source, call, back, accepted):
    with new_shop(1, feature_level=TRANSACTION_LEVEL - 1) as shop:
        shop.deploy(source, "n1")
        shop.call(call, 20)
        crash(shop, "n1")
        shop.cluster.host("n1").accepted = accepted

        shop.deploy(back, "n1")

        assert shop.machine("n1").total == 100


@LEVELS
def test_alarm_counts_as_a_call(level):
    with new_shop(2, feature_level=level) as shop:
        shop.deploy(SHOP + RINGING + "pass", "n1", "n2")
        wait_adopted(shop)
        shop.call("later")
        shop.deploy(WITH_LIST + RINGING + "self.tips.append(1)", "n1", "n2")
        shop.cluster.run_until(lambda: shop.machine("n1").tips)
        crash(shop, "n1", "n2")

        shop.start(SHOP + RINGING + "pass", "n1", "n2")

        shop.cluster.run_until(lambda: "the effect of ring" in shop.why_not_ready("n1"))


@pytest.fixture
def level():
    return TRANSACTION_LEVEL


@pytest.fixture
def shop(level):
    """A new field is in force and has data, but n1 has the previous release."""
    with new_shop(feature_level=level) as shop:
        shop.deploy(FIELD, "n3")
        shop.deploy(FIELD, "n2")
        shop.call("tip", 20)
        yield shop


@pytest.mark.parametrize("level", [TRANSACTION_LEVEL - 1])
def test_write_from_before_all_replicas_had_the_field_counts_afterwards(shop):
    shop.deploy(FIELD, "n1")
    wait_adopted(shop)
    crash(shop, "n1", "n2", "n3")

    shop.start(SHOP, "n2", "n3")

    shop.cluster.run_until(lambda: "the field tips" in shop.why_not_ready("n2"))


def test_rollback_without_a_holder_loses_no_write_to_the_new_field(shop):
    shop.start(SHOP, "n2", "n3")
    shop.cluster.run_until(lambda: "changes the effect of tip" in shop.why_not_ready("n2"))

    shop.deploy(FIELD, "n2")

    assert (shop.call("pay", 20), shop.machine("n2").tips) == (110, [20])


@pytest.mark.parametrize("returning", [FIELD, SHOP], ids=["unfinished", "finished"])
def test_new_field_keeps_its_data_in_a_rollback(shop, returning):
    shop.deploy(SHOP, "n2")
    shop.cluster.run_until(lambda: shop.holds("n1"))
    shop.deploy(returning, "n3")
    shop.cluster.run(2000)

    shop.deploy(FIELD, "n1", "n2", "n3")

    assert [shop.machine(id).tips for id in ("n1", "n2", "n3")] == [[20]] * 3


def test_replicas_set_the_same_data_aside_although_no_command_has_run():
    with new_shop() as shop:
        shop.deploy(FIELD, "n3")
        shop.deploy(FIELD, "n2")
        shop.deploy(SHOP, "n2")
        shop.cluster.run(2000)

        assert len({b"".join(shop.machine(id).snapshot()) for id in ("n1", "n2", "n3")}) == 1


@pytest.mark.contract("T5")
def test_replicas_set_the_same_data_aside_after_a_replay_without_a_field_of_a_record():
    record = "from dataclasses import dataclass\n@dataclass\nclass Tip:\n    cents: int\n"
    machine = FIELD.replace("list[int]", "list[Tip]").replace("append(cents)", "append(Tip(cents))")
    old = record + machine
    new = record + "    note: str = ''\n" + machine
    with new_shop() as shop:
        shop.deploy(old, "n1", "n2", "n3")
        wait_adopted(shop)
        shop.deploy(new, "n3")
        shop.deploy(new, "n2")
        shop.call("tip", 20)
        shop.cluster.kill("n3")
        shop.deploy(old, "n2")
        shop.cluster.run_until(lambda: shop.holds("n1"))

        shop.deploy(new, "n2")  # restores the adopted replay, and then applies the switch

        assert shop.machine("n2").__quorate__.by_field()[1] == shop.machine("n1").__quorate__.by_field()[1]


def test_idle_majority_without_a_field_takes_over_while_a_holder_remains(shop):
    shop.cluster.run(3000)  # n1 fetches the state, and is certain

    shop.deploy(SHOP, "n2")

    shop.cluster.run_until(lambda: shop.holds("n1"))


def test_replica_without_a_field_passes_the_only_state_on_to_a_third_release(shop):
    shop.cluster.run(3000)  # n1 fetches the state, and is certain
    shop.cluster.expect_success(shop.cluster.demote("n1"))
    shop.cluster.fail_snapshots("n2")
    shop.cluster.fail_snapshots("n3")
    assert shop.call("pay", 20) == 110
    shop.cluster.run(20)
    shop.cluster.fail_snapshots("n2", 0)
    shop.cluster.fail_snapshots("n3", 0)

    shop.deploy(FIELD.replace("cents - FEE", "-FEE + cents"), "n2", "n3")

    assert shop.call("pay", 20) == 120
    assert shop.machine("n2").tips == [20]


def test_release_that_drops_a_field_saves_the_state_on_a_quorum_before_it_takes_over(shop):
    cluster = shop.cluster
    ids = "n1", "n2", "n3"
    shop.deploy(FIELD, "n1")
    wait_adopted(shop)
    for id in ids:  # no class without the field could replay the tip
        cluster.run_until(lambda id=id: not cluster.host(id).take_last_snapshot())
        cluster.host(id).cancel_stop()
    shop.call("pay", 20)
    paid_index = cluster.node(cluster.leader()).log.last_index
    switches = shop.status("n1")["switches"]

    shop.start(SHOP.replace("(Machine)", "(Machine, drops=['tips'])"), *ids)
    cluster.run_until(lambda: any(shop.machine(id).__quorate__.release.switches > switches for id in ids))

    assert sum(cluster.host(id).snapshot_index >= paid_index for id in ids) >= 2


def test_leader_without_a_field_keeps_its_term_while_it_saves_the_state_of_a_learner():
    with new_shop(2, snapshot_tail_entries=0) as shop:
        shop.deploy(FIELD, "n1", "n2")
        wait_adopted(shop)
        shop.cluster.demote("n2")
        shop.cluster.run(3000)

        shop.deploy(SHOP.replace("(Machine)", "(Machine, drops=['tips'])"), "n1")

        assert shop.call("pay", 20) == 100


@pytest.mark.contract("H9")
@pytest.mark.parametrize(
    "source",
    [
        FIELD,
        FIELD.replace(TIP, TIP + "\n        self.alarm(60_000, self.ring)") + "    def ring(self): pass",
        FIELD.replace("total: int", "total: int | None"),
    ],
    ids=["field", "alarm", "wider type"],
)
def test_worker_keeps_a_copy_while_its_owner_lacks_a_part(source):
    ledger = Ledger("tips")
    old = compiled(SHOP)
    new = compiled(source)
    with scripted(3, machine=old) as service:
        for site in service.sites.values():
            start(site, old)
        until_ready(service)
        reader = start(service.sites["n1"], old)
        for id in ("n2", "n3"):
            replaced = service.sites[id].holder
            writer = start(service.sites[id], new)
            replaced.close()
            service.run(3)
        assert reader.site.host.replay.typed.schema.is_lacking
        attachment = reader.process.attachment
        reader.loop.call_soon(attachment.ask_for_copy)

        for total in (10, 20):
            command = ledger.new_command(new._typed.calls["tip"].encode((20,), {}))
            result(writer, writer.process.core.propose(command, Deadline(5)))
            service.run(3)

            assert attachment.readable.machine.inner.total == total
