"""Three daemons under load are upgraded one by one to a version with frames that the old one cannot read."""

import pytest

from quorate.client.client import Client
from quorate.raft.features import FEATURE_LEVEL
from quorate.transport_zmq.refusal import VERSION
from quorate.transport_zmq.wire.versions import version_at
from tests.daemon.load import Writer, refused
from tests.support.daemon_cluster import trio
from tests.support.daemons import leader_of
from tests.support.waiting import until

pytestmark = pytest.mark.contract("M10")

T = 30.0
LEVEL, VERSION_SENT = FEATURE_LEVEL, version_at(FEATURE_LEVEL)  # today's
TODAYS, LATER = "quorate", "tests.daemon.later_program"


def restart(daemon, program, *options):
    assert daemon.stop() == 0
    daemon.start(program=program, options=options)
    until(lambda: daemon.is_ready, daemon.logged)


def levels(daemons):
    return [daemon.status["feature_level"] for daemon in daemons]


def versions(daemons):
    return [daemon.status["transport"]["wire_version"] for daemon in daemons]


def test_mixed_versions_interoperate_throughout_a_rolling_upgrade(tmp_path, closing):
    daemons = [closing(daemon) for daemon in trio(tmp_path)]
    for daemon in daemons:
        daemon.start(program=TODAYS)
    for daemon in daemons:
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)
    client = closing(Client([daemon.client_address for daemon in daemons]))
    writer = closing(Writer(client))
    writer.goes_on()
    until(lambda: levels(daemons) == [LEVEL] * 3, "is today's level in force")

    # One by one, the leader last. As long as one runs today's program, or holds the level down, there is a way back.
    leader = leader_of(daemons)
    first, second, last = *(daemon for daemon in daemons if daemon is not leader), leader
    for daemon, program, options in (
        (first, LATER, ()),
        (first, TODAYS, ()),
        (first, LATER, ()),
        (second, LATER, ()),
        (last, LATER, ("--feature-level", str(LEVEL))),
    ):
        restart(daemon, program, *options)
        writer.goes_on(20)
        assert set(levels(daemons)) == {LEVEL}
        assert set(versions(daemons)) == {VERSION_SENT}

    # The level rises with the last of them, and so does the version, while some hear of it later than others.
    restart(last, LATER)
    until(lambda: levels(daemons) == [LEVEL + 1] * 3, "is the level raised")
    assert versions(daemons) == [VERSION_SENT + 1] * 3
    writer.goes_on()
    assert [refused(daemon).get(VERSION, 0) for daemon in daemons] == [0, 0, 0], "nobody was sent what it cannot read"

    # There is no way back now. What is stored stays as it is.
    late = first
    assert late.stop() == 0
    late.start(program=TODAYS)
    assert late.wait() == 3
    assert f"level {LEVEL + 1}" in late.logged.splitlines()[-1]
    writer.goes_on()
    late.start(program=LATER)
    until(lambda: late.is_ready, late.logged)
    assert leader_of(daemons).status["upgrade_waits_for"] == []

    writer.close()
    assert int(client.get("counter", timeout=T)) - writer.writes in (0, 1), "no write is lost, and none comes twice"
    assert writer.longest_s < 10
    assert not any("Traceback" in daemon.logged for daemon in daemons)
