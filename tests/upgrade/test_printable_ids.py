"""The previous release accepts any string as an id; a cluster with such a member can still be upgraded."""

import pytest

from tests.support.daemon_cluster import trio
from tests.support.terminal import on_terminal
from tests.support.waiting import until
from tests.upgrade.programs import TODAYS

EVIL = "n4\x1b[2J\nn5"
SHOWN = "n4\\x1b[2J\\nn5"


@pytest.mark.contract("A4", "M10")
def test_member_with_unprintable_id_survives_an_upgrade_and_can_be_removed(released, tmp_path, closing):
    daemons = [closing(daemon) for daemon in trio(tmp_path)]
    for daemon in daemons:
        daemon.start(**released.launch)
    until(lambda: all(daemon.is_ready for daemon in daemons))
    at = ("--endpoints", ",".join(daemon.client_address for daemon in daemons), "--timeout", "30")
    released.run("member", "add", EVIL, "--address", "h:1\x07", "--incarnation", "7", "--learner", *at)

    for daemon in daemons:
        assert daemon.stop() == 0
        told_before = len(daemon.logged)
        daemon.start(**TODAYS.launch)
        until(lambda daemon=daemon: daemon.is_ready or not daemon.runs)
        TODAYS.run("put", "by", daemon.id, *at)
        until(lambda daemon=daemon, start=told_before: SHOWN in daemon.logged[start:])
        assert "\x1b" not in daemon.logged[told_before:]

    listed, _ = on_terminal("member", "list", *at)
    assert "\x1b" not in listed
    assert SHOWN in listed
    assert on_terminal("member", "remove", SHOWN, *at) == (f"{SHOWN} is removed\n", 0)
    until(lambda: daemons[0].status["configuration"]["learners"] == [])
    refused = ("member", "add", EVIL, "--address", "h:1", "--incarnation", "7", "--learner", *at)
    assert "contains a control character" in on_terminal(*refused)[0]
