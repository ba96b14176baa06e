"""Members that share a secret, and clients with tokens, over real sockets."""

import asyncio
import os
import pickle
import subprocess
from concurrent.futures import ThreadPoolExecutor

import gevent.socket
import pytest
import zmq
from click.testing import CliRunner

from quorate import AsyncClient, Client, Lock, NotAdmitted, OutcomeUnknown, Unauthorized, Unavailable
from quorate.actors.runtime import background
from quorate.cli.main import cli
from quorate.cli.plain_client import PlainClient
from quorate.system import tcp
from quorate.transport_zmq.refusal import HANDSHAKE, REVOKED, ROLE, UNKNOWN_KEY
from quorate.transport_zmq.security.allow_list import AllowList
from quorate.transport_zmq.security.keys import KeyPair
from quorate.transport_zmq.security.secret import Secrets, generate
from quorate.transport_zmq.security.tokens import Token, TokenGrant
from quorate.transport_zmq.server.permissions import _may_be_revoked
from quorate.transport_zmq.sockets import channel, listener
from quorate.transport_zmq.sockets.address import Address
from quorate.transport_zmq.sockets.client_connection import MAX_ABORTED_HANDSHAKES
from quorate.transport_zmq.sockets.inbound import FIRST_MESSAGE_BYTES
from quorate.transport_zmq.sockets.security import Security
from quorate.transport_zmq.wire.client_codec import HELLO, REQUESTS, RowPacker, frame_of
from tests.support.keyring import Keyring
from tests.support.ports import UnknownPeer, refused
from tests.support.served import cluster, endpoints_of, leading
from tests.support.tokens import NEW, OLD, assert_is_locked_out, token
from tests.support.waiting import T, until

pytestmark = pytest.mark.contract("A7")

MEMBER_KEY = next(iter(Secrets(OLD).member_keys))
HELLO_FRAME = frame_of(REQUESTS, 0, [RowPacker().pack((HELLO, 1, 1000, None))])


class SecretFiles:
    """Takes the place of a `Keyring`: each member has its own secret file."""

    def __init__(self, folder, allow_list=None):
        self._folder = folder
        self._allow_list = allow_list

    def security(self, id):
        file = self._folder / f"{id}.secret"
        file.touch(0o600)
        file.write_text(OLD, encoding="utf-8")
        return Security(None, AllowList(self._allow_list), Secrets.load(file))


def set_secrets(node, *secrets):
    node.network.security.secrets.path.write_text("\n".join(secrets), encoding="utf-8")
    node.network.security.secrets.reload()
    node.transport.keys_changed()
    node.port.keys_changed()


def in_thread(function):
    """Call a blocking function while the nodes keep running on this thread's loop."""
    with ThreadPoolExecutor(1) as pool:
        future = pool.submit(function)
        until(future.done, timeout=2 * T)
        return future.result()


@pytest.fixture
def node(tmp_path, closing):
    return cluster(closing, tmp_path, ids=("n1",), ring=SecretFiles(tmp_path))[0]


@pytest.fixture
def trio(tmp_path, closing):
    return cluster(closing, tmp_path, ring=SecretFiles(tmp_path))


def test_token_is_all_that_a_client_needs_to_discover_the_cluster(trio, closing):
    follower = next(node for node in trio if node is not leading(trio))
    client = closing(Client(follower.port.address, token=token()))

    client.put("k", "v", timeout=T)

    assert closing(pickle.loads(pickle.dumps(client))).get("k", T) == b"v"
    until(lambda: all(client.status_of(node.port.address, T).node for node in trio))
    assert "quorate_token" not in repr(client) + repr(vars(client))


def test_asyncio_client_and_its_background_client_use_the_token(node, tmp_path):
    file = tmp_path / "token"
    file.touch(0o600)
    file.write_text(token() + "\n", encoding="utf-8")

    async def main():
        async with AsyncClient(node.port.address, token=file) as client:
            await client.put("k", "v", timeout=T)
            status = await client.status_of(node.port.address, T)
            return status.node["id"], await asyncio.to_thread(
                background.call, lambda: client.in_background()().get("k", T)
            )

    assert in_thread(lambda: asyncio.run(main())) == ("n1", b"v")


def test_members_enforce_the_role_of_a_token(node, closing):
    with pytest.raises(Unauthorized, match="the token web lacks the admin role"):
        closing(Client(node.port.address, token=token())).cluster.set_quota(None, T)
    with pytest.raises(Unauthorized, match="the token web lacks the admin role"):
        closing(Client(node.port.address, token=token())).cluster.set_machine_quota(None, T)
    closing(Client(node.port.address, token=token("ann", "admin"))).cluster.set_quota(None, T)


def test_token_with_an_edited_role_is_refused(node, closing):
    edited = Token.parse(token())
    edited.role = "admin"

    assert_is_locked_out(closing(Client(node.port.address, token=edited.encode())))
    assert node.statistics.client_requests == 0


def test_client_is_told_that_its_token_is_for_another_secret_or_missing(node, closing):
    assert_is_locked_out(closing(Client(node.port.address, token=token(secrets=NEW))), "does not use the secret")
    assert_is_locked_out(closing(Client(node.port.address)), "with endpoints does not read QUORATE_TOKEN")


def test_client_with_a_stray_token_is_told_to_unset_it(tmp_path, closing):
    plain = cluster(closing, tmp_path, ids=("n1",))[0]

    assert_is_locked_out(closing(Client(plain.port.address, token=token())), "unset QUORATE_TOKEN")


def test_request_without_a_credential_is_neither_parsed_nor_answered(node, closing):
    stranger = closing(UnknownPeer(node.port.address, Token.parse(token()).keys[MEMBER_KEY], MEMBER_KEY, zmq.DEALER))

    stranger.send(HELLO_FRAME)

    refused(node, UNKNOWN_KEY)
    assert node.statistics.client_requests == 0
    assert not stranger.socket.poll(0)


@pytest.mark.posix
def test_connection_without_a_credential_is_closed_after_a_while(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(listener, "CREDENTIAL_S", 0.1)
    node = cluster(closing, tmp_path, ids=("n1",), ring=SecretFiles(tmp_path))[0]

    closing(UnknownPeer(node.port.address, KeyPair.generate(), MEMBER_KEY, zmq.DEALER))

    until(lambda: node.statistics.handshakes >= 2)  # it reconnects each time


@pytest.mark.skipif(not tcp.reports_progress(), reason="the kernel does not report how much a connection has sent")
def test_connection_without_a_credential_is_closed_if_it_sends_too_much(tmp_path, closing, monkeypatch):
    for name in ("HANDSHAKE_MS", "SILENCE_MS", "CREDENTIAL_S"):
        monkeypatch.setattr(listener, name, 1_000_000)
    node = cluster(closing, tmp_path, ids=("n1",), ring=SecretFiles(tmp_path))[0]
    greeting = b"\xff" + bytes(8) + b"\x7f\x03\x01" + b"CURVE".ljust(52, b"\0")
    unfinished = b"\x06" + (4 * FIRST_MESSAGE_BYTES).to_bytes(8, "big") + bytes(FIRST_MESSAGE_BYTES)
    stranger = closing(gevent.socket.create_connection(Address.parse(node.port.address), T))

    stranger.sendall(greeting + unfinished)

    refused(node, UNKNOWN_KEY)
    client = closing(Client(node.port.address, token=token()))
    client.put("k", bytes(4 * FIRST_MESSAGE_BYTES), timeout=T)  # the limit ends with the credential


def test_admin_token_cannot_connect_to_the_peer_port(node, closing):
    admin = token("n1", "admin")
    closing(Client(node.port.address, token=admin)).put("k", "v", timeout=T)  # its key is now verified

    closing(UnknownPeer(node.transport.address, Token.parse(admin).keys[MEMBER_KEY], MEMBER_KEY))

    refused(node, ROLE)


def test_allow_list_works_beside_the_secret(tmp_path, closing):
    ring = Keyring(tmp_path, [])
    ann, nobody = ring.add("ann", "ann", "client"), ring.add("nobody", None)
    ring.write()
    node = cluster(closing, tmp_path, ids=("n1",), ring=SecretFiles(tmp_path, ring.path))[0]

    closing(Client(node.port.address, keys=ann, server_keys=MEMBER_KEY)).put("k", "v", timeout=T)

    assert closing(Client(node.port.address, token=token())).get("k", T) == b"v"
    assert_is_locked_out(closing(Client(node.port.address, keys=nobody, server_keys=MEMBER_KEY)), "its allow-list")


def test_command_line_takes_a_token_or_the_secret(node, tmp_path):
    file = tmp_path / "token"
    file.touch(0o600)
    file.write_text(token(), encoding="utf-8")

    def run(command, **variables):
        unset = dict.fromkeys(name for name in os.environ if name.startswith("QUORATE_"))
        environment = {**unset, "QUORATE_ENDPOINTS": node.port.address, **variables}
        result = CliRunner().invoke(cli, [*command.split(), "--timeout", str(T)], env=environment)
        return result.exit_code

    assert run("put k v", QUORATE_TOKEN=token()) == 0
    assert run("quota set none", QUORATE_SECRET=OLD) == 0
    assert run(f"quota set none --secret-file {tmp_path / 'n1.secret'}") == 0
    assert run(f"quota set none --token-file {file}", QUORATE_SECRET=OLD) == 5
    assert run("put k v", QUORATE_TOKEN=token()[:-9]) == 2


def test_bench_passes_a_token_to_its_clients_but_not_in_their_arguments(node, closing, monkeypatch):
    popen, arguments = subprocess.Popen, []
    monkeypatch.setattr(
        subprocess, "Popen", lambda command, **options: arguments.append(command) or popen(command, **options)
    )
    secret_file = str(node.network.security.secrets.path)
    command = ["bench", "--endpoints", node.port.address, "--outstanding", "1", "--secret-file", secret_file]

    CliRunner().invoke(cli, [*command, "--seconds", "0.1"])  # the exit code depends on the machine's speed

    assert closing(Client(node.port.address, token=token())).get("warm", T) == b""
    assert arguments and "quorate_" not in " ".join(arguments[0][1:])


@pytest.mark.contract("A8")
def test_rotation_keeps_the_cluster_and_running_clients_working(trio, closing):
    running = closing(Client(endpoints_of(trio), token=token(), discover=False))
    running.put("k", "v", timeout=T)

    def step(*secrets, clients):
        for node in trio:
            set_secrets(node, *secrets)
            for client in clients:
                client.put("k", "v", timeout=T)

    step(OLD, NEW, clients=[running])
    reissued = token(secrets=[OLD, NEW])
    renewed = closing(Client(endpoints_of(trio), token=reissued))
    until(lambda: len(running._settings.token.server_keys) == 2)
    step(NEW, OLD, clients=[running, renewed])
    until(lambda: all(status.node for status in running.status(T)))
    assert closing(pickle.loads(pickle.dumps(running))).get("k", T) == b"v"
    until(lambda: all(all(node.transport.connected.values()) for node in trio))
    step(NEW, clients=[renewed])

    assert_is_locked_out(running)
    assert closing(Client(endpoints_of(trio), token=reissued)).get("k", T) == b"v"
    assert_is_locked_out(closing(Client(endpoints_of(trio), token=token())), "does not use the secret")


@pytest.mark.contract("A8")
def test_token_from_one_rotation_works_until_the_next_one_retires_its_secret(node, closing):
    newest = generate()
    set_secrets(node, OLD, NEW)
    set_secrets(node, NEW, newest)
    client = closing(Client(node.port.address, token=token(secrets=[OLD, NEW])))
    client.put("k", "v", timeout=T)

    set_secrets(node, newest, NEW)

    client.put("k", "w", timeout=T)
    set_secrets(node, newest)
    assert_is_locked_out(client)


@pytest.mark.contract("A8")
def test_watches_and_locks_last_until_the_secret_is_retired(node, closing):
    set_secrets(node, OLD, NEW)
    client = closing(Client(node.port.address, token=token()))
    lock, seen = Lock(client, "report", ttl=10 * T), []
    assert lock.acquire(timeout=T)

    def watch():
        with pytest.raises(NotAdmitted):
            for event in client.watch("k"):
                seen.append(event.value)

    watcher = gevent.spawn(watch)
    until(lambda: client.put("k", "before", timeout=T) or seen)

    set_secrets(node, NEW, OLD)

    client.put("k", "after", timeout=T)
    until(lambda: b"after" in seen)
    assert not lock.lost
    assert not Lock(client, "report").acquire(timeout=0)
    lock.release()
    set_secrets(node, NEW)
    watcher.get(timeout=T)


@pytest.mark.contract("A8")
def test_client_that_slept_through_a_change_of_key_is_not_refused(node):
    set_secrets(node, OLD, NEW)
    with PlainClient(node.port.address, token=token()) as client:  # its loop runs only during calls
        in_thread(lambda: client.put("k", "v", timeout=T))

        set_secrets(node, NEW, OLD)
        refused(node, HANDSHAKE, 2 * MAX_ABORTED_HANDSHAKES)

        in_thread(lambda: client.put("k", "w", timeout=T))


@pytest.mark.contract("A8")
def test_peer_with_a_new_key_is_reached_without_waiting_for_a_timeout(tmp_path, closing, monkeypatch):
    monkeypatch.setattr(channel, "FIRST_TIMEOUT_S", 3600.0)
    monkeypatch.setattr(channel, "MAX_TIMEOUT_S", 3600.0)
    n1, n2 = cluster(closing, tmp_path, ids=("n1", "n2"), ring=SecretFiles(tmp_path))
    until(lambda: n1.transport.connected["n2"])
    set_secrets(n1, OLD, NEW)

    set_secrets(n2, NEW, OLD)

    until(lambda: n2.transport._listener.connections == 2 and n1.transport.connected["n2"])
    assert n2.transport._listener._key == next(iter(Secrets(NEW).member_keys))


@pytest.mark.contract("A9")
def test_only_an_admin_revokes_a_token_and_open_connections_are_closed(trio, closing):
    web, ann = (closing(Client(endpoints_of(trio), token=each)) for each in (token(), token("ann", "admin")))
    until(lambda: all(status.node for status in web.status(T)))
    for call in (lambda: web.cluster.revoke_token("ann", T), lambda: web.cluster.revoked_tokens(T)):
        with pytest.raises(Unauthorized, match="lacks the admin role"):
            call()

    ann.cluster.revoke_token("web", T)

    for node in trio:
        refused(node, REVOKED)
    assert_is_locked_out(web)
    assert_is_locked_out(closing(Client(endpoints_of(trio), token=token("web", "admin"))))
    assert ann.cluster.revoked_tokens(T) == ["web"]
    ann.cluster.reinstate_token("web", T)
    until(lambda: not any("web" in node.actor.revocations for node in trio))
    closing(Client(endpoints_of(trio), token=token())).put("k", "v", timeout=T)


@pytest.mark.contract("A9")
def test_restarted_leader_takes_no_write_from_a_token_before_it_has_replayed_the_log(node, closing):
    closing(Client(node.port.address, token=token("ann", "admin"))).cluster.revoke_token("web", T)
    configuration = node.status.configuration
    node.stop()
    node.start(configuration)
    grant, states = TokenGrant("web", frozenset(["client"])), []
    node.actor.signals.batch.add(
        lambda: states.append((_may_be_revoked(grant, node.actor), "web" in node.actor.revocations))
    )
    node.actor.signals.batch.fire()

    until(lambda: (False, True) in states)

    assert states[0] == (True, False)
    assert (False, False) not in states
    assert_is_locked_out(closing(Client(node.port.address, token=token())))


@pytest.mark.contract("A9")
def test_member_that_is_behind_serves_a_token_only_reads(node, closing, monkeypatch):
    web = closing(Client(node.port.address, token=token()))
    web.put("k", "v", timeout=T)
    monkeypatch.setattr(type(node.actor), "is_current", False)

    with pytest.raises((Unavailable, OutcomeUnknown)):  # the last attempt may be cut short
        web.put("k", "w", timeout=0.3)

    assert web.get("k", T) == b"v"
    closing(Client(node.port.address, token=Token.of_secret_holder(Secrets(OLD)))).put("k", "w", timeout=T)
