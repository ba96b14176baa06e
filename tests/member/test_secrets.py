"""Embedded members with a shared secret: settings, rotation, and the move from an allow-list."""

import json
from contextlib import ExitStack

import pytest

from quorate import Client, InvalidConfig, Member, MemberNotReady, QuorateError, Unauthorized
from quorate.runtime import keys
from quorate.transport_zmq.security.secret import Secrets
from tests.member.members import QUICK, T, runtime_of
from tests.support.daemons import free_ports
from tests.support.keyring import Keyring
from tests.support.logs import captured_log
from tests.support.tokens import NEW, OLD, assert_is_locked_out, token
from tests.support.waiting import until

NAMES = ("n1", "n2", "n3")
PLACEHOLDER = "<replace-with-your-generated-secret>"


class Replicas:
    """Three members with client ports, which can be restarted with other settings."""

    def __init__(self, folder):
        ports = [f"127.0.0.1:{port}" for port in free_ports(6)]
        self.peers = dict(zip(NAMES, ports[:3], strict=True))
        self.endpoints = dict(zip(NAMES, ports[3:], strict=True))
        self.members = {}
        self._folder = folder

    def start(self, name, **settings):
        """Start a member, or restart it; do not wait until it is ready."""
        if name in self.members:
            self.members[name].close()
        place = {"data_dir": self._folder / name, "peers": self.peers, "client_listen": self.endpoints[name]}
        self.members[name] = Member(name=name, wait_ready=False, **place, **QUICK, **settings)
        self.members[name].start()
        return self.members[name]

    def close(self):
        for member in self.members.values():
            member.close()


@pytest.fixture
def stack(no_errors_in_the_background):
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def replicas(tmp_path, stack):
    replicas = Replicas(tmp_path)
    stack.callback(replicas.close)
    return replicas


def roll(replicas, clients, settings_of):
    """Restart each member in turn. Every client must get a write through each time."""
    for name in NAMES:
        replicas.start(name, **settings_of(name)).wait_until_ready(T)
        for client in clients:
            client.put("k", name, timeout=T)


@pytest.mark.contract("A7")
@pytest.mark.parametrize("secret", ["", "hunter2", OLD[:-1], OLD.encode(), [OLD, None]], ids=range(5))
def test_invalid_secret_is_rejected_without_being_quoted(tmp_path, secret):
    with pytest.raises(InvalidConfig, match="secret") as caught:
        Member(name="n1", peers="n1=127.0.0.1:1", data_dir=tmp_path, secret=secret)

    shown = f"{caught.value} {vars(caught.value)} {caught.value.__context__}"
    assert OLD[20:30] not in shown and "hunter2" not in shown


@pytest.mark.contract("A7")
def test_member_with_another_secret_cannot_join_and_no_secret_is_shown(replicas, monkeypatch, logged):
    monkeypatch.setenv("QUORATE_SECRET", OLD)
    monkeypatch.setenv("QUORATE_JOIN", "false")  # so that two can bootstrap
    n1, n2, n3 = replicas.start("n1"), replicas.start("n2", secret=OLD), replicas.start("n3", secret=NEW)

    n1.wait_until_ready(T)
    n2.put("k", "v", timeout=T)

    def why_not_ready():
        with pytest.raises(MemberNotReady) as caught:
            n3.wait_until_ready(0)
        return str(caught.value)

    until(lambda: "another secret" in (why := why_not_ready()) and "give every member the same secret" in why)
    dump = n1.cluster.debug_dump(T)[0].value.decode()
    assert json.loads(dump)["status"]["encrypted"] is True
    assert OLD[20:30] not in f"{dump} {logged} {n2!r} {vars(n2)} {runtime_of(n2).settings}"


@pytest.mark.contract("A8")
def test_secret_is_rotated_by_rolling_restarts(replicas, stack):
    for name in NAMES:
        replicas.start(name, secret=OLD)
    running = stack.enter_context(Client(list(replicas.endpoints.values()), token=token()))
    running.put("k", "v", timeout=T)

    roll(replicas, [running], lambda name: {"secret": [OLD, NEW]})
    renewed = stack.enter_context(Client(list(replicas.endpoints.values()), token=token(secrets=[OLD, NEW])))
    roll(replicas, [running, renewed], lambda name: {"secret": f"{NEW},{OLD}"})
    roll(replicas, [renewed], lambda name: {"secret": NEW})

    assert_is_locked_out(running)


@pytest.mark.contract("A8")
def test_secret_file_is_reloaded_without_a_signal(replicas, tmp_path, monkeypatch, logged):
    monkeypatch.setattr(keys, "POLL_S", 0.05)
    file = tmp_path / "secret"
    file.touch(0o600)
    file.write_text(OLD, encoding="utf-8")
    members = [replicas.start(name, secret_file=file) for name in NAMES]
    members[0].put("k", "v", timeout=T)

    file.write_text(f"{OLD}\n{NEW[:40]}", encoding="utf-8")
    until(lambda: any("truncated or mistyped" in line and "keeping the previous secrets" in line for line in logged))
    for secrets in ([OLD, NEW], [NEW, OLD], [NEW]):
        file.write_text("\n".join(secrets), encoding="utf-8")
        expected = Secrets(secrets).fingerprints
        for member in members:
            until(lambda: runtime_of(member).state.security.secrets.fingerprints == expected)  # noqa: B023
        for member in members:
            member.put("k", member.name, timeout=T)

    with Client(list(replicas.endpoints.values()), token=token(secrets=NEW)) as client:
        until(lambda: [each.node and each.node["secrets"] for each in client.status(T)] == [expected] * 3)


@pytest.mark.contract("A8")
def test_cluster_moves_from_an_allow_list_to_a_secret_member_by_member(replicas, stack, tmp_path):
    ring = Keyring(tmp_path, NAMES)
    ann = ring.add("ann", "ann", "client")
    ring.write()
    ring.path.chmod(0o644)
    files = {name: {"key_file": tmp_path / f"{name}.key", "allow_list": ring.path} for name in NAMES}
    for name in NAMES:
        ring.keys[name].save(files[name]["key_file"])
        replicas.start(name, **files[name])
    endpoints, server_keys = list(replicas.endpoints.values()), [ring.keys[name].public for name in NAMES]
    with_keys = stack.enter_context(Client(endpoints, keys=ann, server_keys=server_keys))
    with_keys.put("k", "v", timeout=T)

    roll(replicas, [with_keys], lambda name: {"secret": OLD, **files[name]})
    roll(replicas, [with_keys], lambda name: {"secret": OLD, "allow_list": ring.path})
    with_token = stack.enter_context(Client(endpoints, token=token()))
    roll(replicas, [with_token], lambda name: {"secret": OLD})

    assert_is_locked_out(with_keys, "allow-list")


@pytest.mark.contract("A9")
def test_witness_shows_a_token_only_its_status(replicas, stack):
    for name in NAMES:
        replicas.start(name, secret=OLD, witnesses="n3")
    admin = stack.enter_context(Client(list(replicas.endpoints.values()), token=token("ann", "admin")))
    admin.put("k", "v", timeout=T)
    until(lambda: all(status.node for status in admin.status(T)))

    problems = [answer.problem for answer in admin.cluster.log_level(timeout=T)]

    assert problems[:2] == [None, None]
    assert "n3 is a witness, which does not know the revoked tokens" in problems[2]
    assert not runtime_of(replicas.members["n3"]).actor.is_current


def alone(folder, **settings):
    return Member(name="n1", peers=f"n1=127.0.0.1:{free_ports(1)[0]}", data_dir=folder, **QUICK, **settings)


@pytest.mark.parametrize("join", [False, "auto"])
def test_placeholder_is_refused_for_a_new_cluster_but_not_for_an_existing_one(tmp_path, caplog, join):
    with pytest.raises(InvalidConfig, match="looks like a placeholder"):
        alone(tmp_path, secret=[OLD, PLACEHOLDER], join=join).start()
    with alone(tmp_path, secret=OLD, join=join):
        pass
    with alone(tmp_path, secret=PLACEHOLDER, join=join):
        until(lambda: "rotate it" in caplog.text)


def test_empty_members_that_join_automatically_do_not_bootstrap_with_a_placeholder(replicas, caplog):
    for name in NAMES:
        replicas.start(name, secret=PLACEHOLDER, join="auto")

    until(lambda: "it refuses to bootstrap a cluster: the secret looks like a placeholder" in caplog.text)


def test_directory_in_quotes_is_used_only_if_it_exists(tmp_path, caplog):
    folder = tmp_path / '"/volume"'
    with pytest.raises((QuorateError, OSError), match="in quotes"):
        alone(folder).start()
    assert not folder.parent.exists()

    folder.mkdir(parents=True)
    with alone(folder):
        until(lambda: "the data directory contains quotes" in caplog.text)


def test_reader_lists_leases_without_a_refused_write(replicas, stack):
    for member in [replicas.start(name, secret=OLD) for name in NAMES]:
        member.wait_until_ready(T)
    lease = replicas.members["n1"].grant(3600, T)
    reader = stack.enter_context(Client(list(replicas.endpoints.values()), token=token("board", "reader")))

    with captured_log() as lines:
        assert lease.id in [each.id for each in reader.leases(T)]

    assert not [line for line in lines if "refused data from board" in line]


@pytest.mark.contract("A7")
def test_reader_cannot_write_through_a_member_that_forwards(replicas, stack):
    replicas.endpoints.update(n1="off", n2="off")
    for member in [replicas.start(name, secret=OLD, join=False) for name in NAMES[:2]]:
        member.wait_until_ready(T)
    replicas.start("n3", secret=OLD).wait_until_ready(T)
    writer = stack.enter_context(Client(replicas.endpoints["n3"], token=token()))
    reader = stack.enter_context(Client(replicas.endpoints["n3"], token=token("board", "reader")))
    writer.put("k", "v", timeout=T)

    with pytest.raises(Unauthorized, match="board has the reader role"):
        reader.put("k", "other", timeout=T)
    assert reader.get("k", T) == b"v"
