"""When a leader decides on the version of its state machine."""

from types import SimpleNamespace

import pytest

from quorate.raft.features import READ_LEASE_LEVEL
from quorate.raft.machines.machine_version import MachineVersion
from quorate.raft.members.machine_versions import MachineVersions
from tests.raft.member import Member


@pytest.mark.contract("M15")
def test_leader_decides_nothing_until_it_has_applied_the_first_version():
    leader = Member("a", "abc", program=READ_LEASE_LEVEL)
    leader.lead()
    leader.acknowledge("bc")
    node = leader.node
    version = MachineVersion(SimpleNamespace(name="shop", version=2, use_version=lambda version: None))
    versions = MachineVersions(node, version)

    node.log.is_paused = True
    versions.settle(leader.now)
    leader.echo("bc", level=READ_LEASE_LEVEL)
    leader.acknowledge("bc")
    assert node.features.level == READ_LEASE_LEVEL
    assert versions.deadline(leader.now) is None

    node.log.is_paused = False
    leader.effects()
    assert versions.deadline(leader.now) is not None
