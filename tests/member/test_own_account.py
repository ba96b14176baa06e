"""Without a secret, only a member's own account gets in. Another state folder stands for another account."""

import logging
import pickle
from contextlib import contextmanager
from typing import NamedTuple

import pytest
from click.testing import CliRunner

from quorate import Client, LocalCluster, Member, NotAdmitted, Unavailable
from quorate.cli.main import cli
from quorate.transport_zmq.security import account
from tests.support.daemons import free_ports
from tests.support.waiting import T

pytestmark = pytest.mark.contract("A10")


class Ports(NamedTuple):
    address: str
    client_address: str


@contextmanager
def running(folder, **settings):
    """Run a member of a cluster of one, with one key, and yield its `Ports`."""
    ports = Ports(*(f"127.0.0.1:{port}" for port in free_ports(2)))
    settings |= {"peers": {"n1": ports.address}, "client_listen": ports.client_address, "election_timeout_ms": 300}
    with Client(ports.client_address) as early, Member(name="n1", data_dir=folder / "n1", **settings):
        early.put("key", "private", timeout=T)
        yield ports


@pytest.fixture
def member(tmp_path, monkeypatch, caplog):
    caplog.set_level(logging.INFO, "quorate")
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "own"))
    with running(tmp_path) as ports:
        yield ports


@pytest.fixture
def become_other(tmp_path, monkeypatch):
    return lambda: monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "other"))


def command(*arguments, **variables):
    return CliRunner().invoke(cli, [*arguments], env=variables)


def test_other_account_is_refused_until_it_has_a_token(member, become_other):
    token = command("token", "create", "web").stdout.strip()
    become_other()
    get = ("get", "key", "--endpoints", member.client_address, "--timeout", str(T))

    refused = command(*get)
    assert refused.exit_code == 5
    assert "admits only its own account" in refused.stderr and "quorate token create" in refused.stderr
    assert command(*get, QUORATE_TOKEN=token).stdout.strip() == "private"


def test_other_account_is_refused_at_the_peer_port(member, become_other):
    guest = {"guest": True, "peers": f"n1={member.address}"}
    with Member(**guest) as own:
        assert own.get("key", T) == b"private"
    assert command("get", "key", "--timeout", str(T), QUORATE_DISCOVER=member.address).stdout.strip() == "private"
    become_other()

    with Member(**guest) as other, pytest.raises(Unavailable, match="run this guest as the members' account"):
        other.get("key", T)
    assert (
        "run this as their account"
        in command("get", "key", "--timeout", str(T), QUORATE_DISCOVER=member.address).stderr
    )


def test_secret_is_not_shown_or_pickled(member, caplog):
    path = account.secrets().path
    with Client(member.client_address) as client:
        client.get("key", T)
        assert b"quorate_token" not in pickle.dumps(client)

    logged = "\n".join(record.getMessage() for record in caplog.get_records("setup"))
    assert str(path) in logged
    assert (
        path.read_text().strip()[-30:]
        not in logged + command("status", "--json", "--endpoints", member.client_address).stdout
    )


def test_ports_in_a_program_admit_only_its_account(tmp_path, become_other):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    with LocalCluster(1, listen=True) as local, Member(dev=True, data_dir=tmp_path / "dev", client_listen=address):
        become_other()
        for endpoint in (local.endpoints, address):
            with Client(endpoint) as other, pytest.raises(NotAdmitted):
                other.get("key", T)


def test_dev_mode_without_a_port_needs_no_secret(tmp_path, become_other):
    become_other()
    with Member(dev=True, data_dir=tmp_path / "dev"):
        assert not (tmp_path / "other").exists()


def test_insecure_bind_admits_every_account(tmp_path, become_other, caplog):
    with running(tmp_path, insecure_bind=True) as member:
        become_other()

        for place in ({"QUORATE_ENDPOINTS": member.client_address}, {"QUORATE_DISCOVER": member.address}):
            assert command("get", "key", "--timeout", str(T), **place).stdout.strip() == "private"
        with Member(guest=True, peers=f"n1={member.address}", insecure_bind=True) as guest:
            assert guest.get("key", T) == b"private"
    assert "every account on this host can use it" in caplog.text


def test_data_directory_may_be_the_home(tmp_path, monkeypatch):
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / ".local" / "state"))
    account.secrets()

    with Member(dev=True, data_dir=tmp_path) as member:
        member.put("key", "value", timeout=T)
