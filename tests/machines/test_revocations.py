"""Revoked tokens as replicated state: in the log, in snapshots and in backups."""

import pytest

from quorate import Config, InvalidConfig, KeyValue, LocalCluster, restore
from quorate.actors.machine import with_sessions
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.machines import revocations, sections
from quorate.raft.machines.revocations import LIST, REINSTATE, REVOKE, Revocations, token_command
from quorate.raft.machines.session_table import APPLIED, INVALID, SessionLimits
from quorate.raft.machines.snapshot_reader import MalformedSnapshot
from tests.typed.machines import Stock

pytestmark = pytest.mark.contract("A9")

T = 30.0


def replica(machine=KeyValue, level_at=lambda index: 5):
    sessions = with_sessions(machine(), SessionLimits())
    sessions.follow_levels(level_at)
    return sessions


def apply(sessions, data, index=1):
    reply = sessions.apply(Entry(index, 1, COMMAND, data))
    return reply.outcome, reply.value


def test_entries_below_level_5_replay_as_in_release_0_1():
    sessions = replica(level_at=lambda index: 4 if index < 3 else 5)

    assert apply(sessions, token_command(REVOKE, "early"), 1) == (INVALID, "there is no kind 12")
    assert apply(sessions, token_command(LIST), 2) == (INVALID, "there is no kind 12")
    assert b"revocations" not in b"".join(sessions.snapshot())
    assert apply(sessions, token_command(REVOKE, "late"), 3) == (APPLIED, b"")
    assert apply(sessions, token_command(LIST), 4) == (APPLIED, b"late")


@pytest.mark.parametrize("payload", [b"", b"r", b"xweb", b"lweb", b"ra b", b"r\xff", b"r(secret)", b"r" + b"a" * 65])
def test_malformed_command_changes_nothing(payload):
    sessions = replica()

    assert apply(sessions, revocations.PREFIX + payload)[0] == INVALID
    assert sessions.revocations.snapshot() is None


def test_revocations_are_limited_and_reinstating_makes_room(monkeypatch):
    monkeypatch.setattr(revocations, "MAX_REVOKED", 2)
    sessions = replica()

    outcomes = [apply(sessions, token_command(REVOKE, name))[0] for name in ("b", "a", "b", "c")]
    apply(sessions, token_command(REINSTATE, "b"))
    apply(sessions, token_command(REVOKE, "d"))

    assert outcomes == [APPLIED, APPLIED, APPLIED, INVALID]
    assert apply(sessions, token_command(LIST)) == (APPLIED, b"a d")


@pytest.mark.parametrize("machine", [KeyValue, Stock])
def test_snapshot_replaces_the_revocations_and_notifies_the_port(machine):
    source, target = replica(machine), replica(machine)
    empty = list(source.snapshot())
    apply(source, token_command(REVOKE, "web"))
    seen = []
    target.revocations.on_revoked = lambda: seen.append("web" in target.revocations)

    target.restore(source.snapshot())
    target.restore(empty)

    assert seen == [True]
    assert "web" not in target.revocations


def test_oversized_or_binary_section_is_rejected():
    for chunks in ([b"a " * (sections.FRAME_BYTES // 2)] * 9, [b"\xff"]):
        with pytest.raises(MalformedSnapshot):
            Revocations().restore(chunks)


@pytest.mark.parametrize("machine", [KeyValue, Stock])
def test_revocations_survive_a_restart_and_a_restore(tmp_path, machine):
    often = Config(election_timeout_ms=100, heartbeat_interval_ms=20, snapshot_entries=3, snapshot_tail_entries=0)
    with LocalCluster(1, machine=machine, directory=tmp_path / "old", config=often) as cluster:
        for name in ("web", "ann", "bob", "eve"):
            cluster.cluster.revoke_token(name, T)
        cluster.cluster.reinstate_token("bob", T)
        cluster.cluster.backup(tmp_path / "backup", T)
    restore(tmp_path / "backup", tmp_path / "new", {"n1": ""}, machine=machine)

    for directory in ("old", "new"):
        with LocalCluster(1, machine=machine, directory=tmp_path / directory, config=often) as cluster:
            assert cluster.cluster.revoked_tokens(T) == ["ann", "eve", "web"]


def test_invalid_name_is_refused_without_being_shown():
    with LocalCluster(1) as cluster, pytest.raises(InvalidConfig, match=r"name is '\*\*\*'"):
        cluster.cluster.revoke_token("quorate_token_" + "a" * 100, T)
