"""What a daemon logs when an operator may have to act."""

import re
import signal
import time

import pytest

from quorate.raft.events.observer import (
    AcknowledgedLost,
    CampaignBegun,
    CampaignLost,
    ChangeEnded,
    ConfigurationChanged,
    FollowerHealth,
    RefusalEnded,
    Refused,
    Removed,
    RoleChanged,
    SpaceChanged,
    StorageFault,
)
from quorate.raft.membership import Configuration
from quorate.runtime.event_log import EventLog
from tests.support.daemons import Daemon, free_ports, ready
from tests.support.waiting import until


@pytest.mark.parametrize(
    ("event", "line"),
    [
        (StorageFault("n1", "the disk failed"), "ERROR the storage has failed, and the node stops: the disk failed"),
        (Refused("n1", "n2", 7), "ERROR refused by n2: its id belongs to another data directory; remove the member"),
        (
            Refused("n1", "n2", 0),
            "ERROR refused by n2: this directory is empty, and no member of the cluster has this id",
        ),
        (RefusalEnded("n1"), "INFO no longer refused"),
        (Removed("n1", "n2"), "WARNING n2 says: it was removed from the cluster; add it again"),
        (AcknowledgedLost("n1", "n2", 9, 5, True), "ERROR n2 has lost entries that it had acknowledged; remove"),
        (AcknowledgedLost("n1", "n2", 9, 5, False), "WARNING n2 has lost entries that it had acknowledged; resend"),
        (FollowerHealth("n1", "n2", True), "WARNING n2 makes no progress"),
        (FollowerHealth("n1", "n2", False), "INFO n2 makes progress again"),
        (SpaceChanged("n1", True), "WARNING the disk is full"),
        (SpaceChanged("n1", False), "INFO the disk has space again"),
        (RoleChanged("n1", 2, "leader", "n1"), "INFO role changed: term 2, role leader, leader n1\n"),
        (ChangeEnded("n1", 14, ""), "INFO change ended: index 14\n"),
    ],
)
def test_event_is_logged_with_its_severity_and_explanation(logged, event, line):
    EventLog("info").observe(event)

    (said,) = logged
    assert said.startswith(line)


def test_configuration_is_logged_at_info_only_if_members_change(logged):
    log = EventLog("info")
    for index, voters in ((2, ("n1", "n2")), (3, ("n1", "n2")), (4, ("n1",))):
        log.observe(ConfigurationChanged("n1", index, Configuration(voters)))
    assert [line.partition(":")[0] for line in logged] == [
        "INFO configuration changed", "DEBUG configuration changed", "INFO configuration changed"
    ]  # fmt: skip


def test_unreachable_member_is_logged_with_its_address(logged):
    EventLog("info", lambda id: f"cannot be reached at {id}.example:7101").observe(FollowerHealth("n1", "n2", True))

    assert logged == ["WARNING n2 cannot be reached at n2.example:7101; start it, or check its network and its log\n"]


@pytest.mark.parametrize("has_acknowledged", [False, True])
def test_late_member_is_advised_to_upgrade_until_it_acknowledges_an_entry(logged, has_acknowledged):
    log = EventLog("info", has_acknowledged=lambda id: has_acknowledged)
    for bound in (("n1", "n2"), ("n1", "n2", "n3")):
        known = Configuration(("n1", "n2", "n3"), cluster=7, feature_level=6, incarnations=dict.fromkeys(bound, 1))
        log.observe(ConfigurationChanged("n1", len(bound), known))

    log.observe(FollowerHealth("n1", "n2", True))
    log.observe(FollowerHealth("n1", "n3", True))

    assert ["so upgrade it" in line for line in logged[-2:]] == [False, not has_acknowledged]


@pytest.mark.parametrize(
    ("meanwhile", "levels"),
    [([], ["5", "7"]), ([FollowerHealth("n1", "n3", False)], ["5"]), ([RoleChanged("n1", 2, "follower", "n2")], ["5"])],
    ids=["still stuck", "makes progress", "other leader"],
)
def test_advice_to_a_late_member_is_corrected_when_the_level_rises(logged, meanwhile, levels):
    def at_level(level):
        known = Configuration(("n1", "n2", "n3"), cluster=7, feature_level=level, incarnations={"n1": 1, "n2": 1})
        return ConfigurationChanged("n1", level, known)

    log = EventLog("info")
    for event in (at_level(5), FollowerHealth("n1", "n3", True), at_level(5), *meanwhile, at_level(7)):
        log.observe(event)

    assert re.findall(r"supports feature level (\d)", "".join(logged)) == levels


def test_leaderless_member_logs_its_campaigns_once(logged):
    log = EventLog("info")
    for leader in (None, None, "n2", None):
        log.observe(RoleChanged("n1", 4, "follower" if leader else "pre-candidate", leader))
        if leader is None:
            log.observe(CampaignBegun("n1", 5, "pre-vote"))
            log.observe(CampaignLost("n1", 5, "no majority answered in time"))

    tried = ["campaign begun", "campaign lost"]
    assert [line.removeprefix("INFO ").partition(":")[0] for line in logged if line.startswith("INFO")] == [
        *tried, "role changed", *tried
    ]  # fmt: skip


def test_member_without_quorum_logs_the_frozen_peer(tmp_path, closing):
    ports = free_ports(6)
    members = f"n1=127.0.0.1:{ports[0]},n2=127.0.0.1:{ports[3]}"
    n1, n2 = (
        closing(Daemon(f"n{i + 1}", tmp_path, ports[3 * i : 3 * i + 3], members, ("--election-timeout-ms", 300)))
        for i in range(2)
    )
    n1.start(), n2.start()
    until(lambda: n1.is_ready and n2.is_ready, n1.logged)
    silent = f"n2 does not answer at {n2.address}"

    n2.signal(signal.SIGSTOP)

    until(lambda: f"s: {silent}; start them, or check their network and their logs" in n1.logged, n1.logged)
    until(lambda: f"not ready: no leader is known: {silent}" in n1.ask("/readyz")[1], n1.logged)


def test_rejected_member_logs_the_reason_instead_of_a_missing_leader(tmp_path, closing):
    ports = free_ports(6)
    quick = ("--election-timeout-ms", "60", "--heartbeat-interval-ms", "20")
    first = f"n1=127.0.0.1:{ports[0]}"
    ready(closing(Daemon("n1", tmp_path, ports[:3], first, quick)).start())  # while it is empty, it would vote for n2
    stranger = closing(Daemon("n2", tmp_path, ports[3:], f"{first},n2=127.0.0.1:{ports[3]}", quick))
    stranger.start(options=["--no-join"])
    until(lambda: "refused by n1" in stranger.logged, lambda: stranger.logged)
    before = len(stranger.logged)

    time.sleep(0.6)  # ten election timeouts

    assert "no leader" not in stranger.logged[before:]
