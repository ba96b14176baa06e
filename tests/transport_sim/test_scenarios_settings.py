"""A member starts with other settings, right or wrong (contract M8, M15, O1, O2)."""

import pytest

from quorate.raft.driver.blocking_queries import WaitFor
from quorate.raft.errors import InvalidConfig, MachineDiffers, ReadFailed, WrongKind
from quorate.raft.events.observer import DEBUG, ESSENTIAL, INFO, TRACE
from quorate.transport_sim.checks.answers import check_form
from tests.support.drills import SEEDS
from tests.transport_sim.drills.drill import START_MS, Drill
from tests.transport_sim.drills.server import Server

NAMES = ("Ledger", "KeyValue")
VERSION = 3


@pytest.mark.contract("M8", "M15", "O2")
@pytest.mark.parametrize(("name", "settings"), [("Ledger", {"snapshot_entries": 1}), ("KeyValue", {})], ids=NAMES)
@pytest.mark.parametrize("seed", SEEDS)
def test_member_with_a_machine_that_does_not_fit_refuses_to_start(seed, name, settings):
    """Start a member with machines that do not fit its cluster. The usual checks judge what it says as it stops."""
    with Drill(seed, **settings) as drill:
        (server,) = drill.servers
        host = server.host
        server.versions = (name, 1, VERSION)
        drill.start()
        drill.write()
        host.crash()
        drill.cluster.world.may_refuse = lambda host, error: isinstance(error, MachineDiffers)
        renamed = [(other, 1, VERSION) for other in (*NAMES, "Other", "") if other != name]
        outside = [(own, *versions) for own in (name, "Other") for versions in ((1, VERSION - 1), (VERSION + 1,) * 2)]
        for server.versions in drill.rng.shuffle(renamed + outside):
            host.restoring_us = drill.rng.pick((0, 1000))
            host.start()
            drill.expect(lambda: host.actor is None, "M15", f"refusing the machine {server.versions}", START_MS)
        host.disk.is_witness = True
        _expect_refusal(drill, server, WrongKind, "M8")


@pytest.mark.contract("O1")
@pytest.mark.parametrize("seed", SEEDS)
def test_observer_gets_events_up_to_its_level_which_must_be_valid(seed):
    """Start a member with each level of events, and with invalid ones."""
    with Drill(seed) as drill:
        (server,) = drill.servers
        host = server.host
        for host.level in drill.rng.shuffle([None, ESSENTIAL, INFO, DEBUG]):
            server.events.clear()
            drill.start()
            drill.write()
            drill.refused([drill.ask(server, WaitFor, b"")], ReadFailed, "C7", "a blocking query without a watcher")
            highest = max([event.level for event in server.events], default=None)
            drill.require(highest == host.level, "O1", f"an observer of level {host.level} gets events up to {highest}")
            host.crash()
        for host.level in 0, TRACE + 1, True:
            _expect_refusal(drill, server, InvalidConfig, "O1")


def _expect_refusal(drill: Drill, server: Server, kind: type[Exception], promise: str) -> None:
    try:
        server.start()
    except kind as error:
        check_form(server.host.id, error)
    drill.require(server.host.actor is None, promise, f"a member starts, and does not raise {kind.__name__}")
