"""Shutdown of a daemon's member, tested in-process."""

import os
import threading

import gevent
import pytest

from quorate.actors.runtime.loop import run
from quorate.client.client import Client
from quorate.raft.errors import OutcomeUnknown, RaftError
from quorate.raft.machines.kv_commands import put
from quorate.runtime.assembly import assemble
from quorate.runtime.system import system_ports
from tests.daemon.settings import settled
from tests.support.waiting import until

T = 30.0
COMMANDS = 20


@pytest.fixture
def member(tmp_path, closing):
    """A member that bootstraps a cluster alone, and leads it."""
    settings = settled(
        name="n1",
        data_dir=str(tmp_path / "data"),
        peers="n1=127.0.0.1:1",
        listen="127.0.0.1:0",
        client_listen="127.0.0.1:0",
        http="off",
        election_timeout_ms="800",
        heartbeat_interval_ms="100",
    )
    member = assemble(settings, system_ports(settings), lambda error: None)
    closing(member)
    until(lambda: not member.state.why_not_ready())
    return member


@pytest.fixture
def disk(monkeypatch):
    """Syncs wait while this is not set."""
    disk = threading.Event()
    disk.set()
    sync = os.fdatasync

    def wait_and_sync(file):
        disk.wait(T)
        sync(file)

    monkeypatch.setattr(os, "fdatasync", wait_and_sync)
    yield disk
    disk.set()


@pytest.fixture
def proposals(member, disk, closing):
    """What becomes of commands that are in the log of the member, and not on its disk."""
    client = closing(Client(member.clients.address))
    client.put("the first", "v", timeout=T)
    first = member.supervisor.status().raft.last_index
    disk.clear()

    def propose(number):
        try:
            client.propose(put(b"%d" % number, b"x"), timeout=T, session=False)
        except RaftError as error:
            return error
        return "acknowledged"

    greenlets = [gevent.spawn(propose, number) for number in range(COMMANDS)]
    until(lambda: member.supervisor.status().raft.last_index == first + COMMANDS)
    return greenlets


def test_in_flight_requests_complete_before_shutdown(member, disk, proposals):
    gevent.spawn_later(0.2, disk.set)

    assert run(member.end(T)) is True

    assert not member.supervisor.running
    gevent.joinall(proposals, timeout=T)
    assert [proposal.value for proposal in proposals] == ["acknowledged"] * COMMANDS


def test_shutdown_timeout_stops_the_node_and_pending_outcomes_are_unknown(member, disk, proposals):
    assert run(member.end(0.1)) is False

    assert not member.supervisor.running
    gevent.joinall(proposals, timeout=T)
    assert {type(proposal.value) for proposal in proposals} == {OutcomeUnknown}


def test_stopping_member_redirects_clients(member):
    run(member.end(T))

    assert member.state.why_not_ready() == "it is shutting down"
    assert member.state.is_alive
    assert member.clients.status()["ready"] is False
