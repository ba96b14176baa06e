"""Who may use the gateway: TLS, bearer tokens, and the checks of `Host` and `Origin`."""

import asyncio
import signal
import socket
import ssl
import subprocess
from contextlib import ExitStack, suppress
from dataclasses import replace
from unittest.mock import Mock

import httpx
import pytest

from quorate import AsyncClient, Client, KeyFileError, NotAdmitted, Unauthorized
from quorate.gateway.admission import ADMIT, Admission
from quorate.gateway.clients import ClientPool
from quorate.gateway.feeds import MAX_COPIES
from quorate.gateway.limits import Limits
from quorate.gateway.problems import Problem
from quorate.gateway.server import Certificate
from quorate.transport_zmq.security import account
from quorate.transport_zmq.security.secret import Secrets, generate
from quorate.transport_zmq.security.tokens import Token
from tests.gateway.served import Gateway, T, connect, one_member, problem
from tests.gateway.wire import dial, head, read_response, read_to_end
from tests.support.accounts import as_other_account
from tests.support.daemons import free_ports
from tests.support.waiting import until

pytestmark = pytest.mark.contract("G5")

SECRET = generate()
APP = "https://app.example"
UNAUTHENTICATED = (401, "unauthenticated", "none")


def token(name, role="client", secret=SECRET):
    return Token.create(Secrets(secret), name, role).encode()


def forged(name="web"):
    """A well-formed token from another secret."""
    return token(name, secret=generate())


def bearer(text):
    return {"Authorization": f"Bearer {text}"}


def new_certificate(folder):
    certificate = Certificate(folder / "cert.pem", folder / "key.pem")
    subprocess.run(
        [
            *("openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"),
            *("-subj", "/CN=gateway", "-addext", "subjectAltName=IP:127.0.0.1"),
            *("-out", certificate.chain, "-keyout", certificate.key),
        ],
        check=True,
        capture_output=True,
    )
    return certificate


def trusting(certificate):
    return ssl.create_default_context(cafile=certificate.chain)


@pytest.fixture(scope="module")
def folder(tmp_path_factory):
    return tmp_path_factory.mktemp("security")


@pytest.fixture(scope="module")
def secured(folder):
    """The client address of a cluster with a secret."""
    (folder / "secret").touch(0o600)
    (folder / "secret").write_text(SECRET)
    with one_member(folder, "--secret-file", folder / "secret") as daemon:
        yield daemon.client_address


@pytest.fixture
def admin(secured):
    with Client(secured, token=token("root", "admin")) as client:
        yield client.cluster


@pytest.fixture(scope="module")
def certificate(folder):
    return new_certificate(folder)


@pytest.fixture(scope="module")
def public(folder, secured, certificate):
    """A gateway with TLS and tokens, as for a public address."""
    options = ("--tls-cert", certificate.chain, "--tls-key", certificate.key, "--require-token")
    with Gateway(
        folder, secured, *options, "--allow-origin", APP, limits={"new_connections": 4, "connections": 4}
    ) as it:
        yield it
    assert len(it.log.read_text().splitlines()) == 1, "requests are not logged"


@pytest.fixture
def https(public, certificate):
    with connect(public.url, verify=trusting(certificate)) as client:
        yield client


@pytest.fixture(scope="module")
def local(folder, endpoints):
    """A gateway without TLS and tokens, to a cluster without a secret."""
    with Gateway(folder, endpoints, "--allow-host", "Gateway.example", "--allow-origin", f"{APP}:443/") as it:
        yield it


@pytest.fixture(scope="module")
def gateway(local):
    return local.url


# Tokens


def test_reader_token_reads_but_cannot_write(https, name):
    url, reader = f"/v1/kv/{name}", bearer(token("board", "reader"))
    https.put(url, content=b"hello", headers=bearer(token("web"))).raise_for_status()

    assert https.delete(url, headers=reader).status_code == 403
    assert https.post(f"/v1/incr/{name}", json={"amount": 1}, headers=reader).status_code == 403
    assert https.post(f"/v1/expire/{name}", json={"ttl": 1}, headers=reader).status_code == 403
    assert https.get(url, headers=reader).content == b"hello"


def test_token_reads_and_writes_over_tls(https, name):
    https.put(f"/v1/kv/{name}", content=b"hello", headers=bearer(token("web"))).raise_for_status()

    assert https.get(f"/v1/kv/{name}", headers=bearer(token("ops", "admin"))).content == b"hello"


@pytest.mark.parametrize(
    "authorization",
    [
        None,
        "Bearer",
        "Bearer hello",
        "Basic d2ViOndlYg==",
        f"Bearer {SECRET}",
        f"Bearer {token('web')[:-1]}",
        f"Bearer {forged()}",
    ],
    ids=["none", "empty", "not a token", "basic", "the secret", "truncated", "another secret"],
)
def test_bad_token_is_rejected_before_the_body_arrives(public, certificate, authorization):
    headers = [] if authorization is None else [f"Authorization: {authorization}"]
    with trusting(certificate).wrap_socket(dial(public), server_hostname="127.0.0.1") as connection:
        connection.sendall(head("POST", "/v1/txn", "Content-Length: 999999999", *headers))
        response = read_response(connection)

    assert problem(response) == UNAUTHENTICATED
    assert response.headers["WWW-Authenticate"] == "Bearer"
    assert SECRET[-20:] not in response.text and token("web")[-30:-1] not in response.text


def test_load_balancer_needs_no_token_and_no_known_host(https):
    assert https.get("/livez", headers={"Host": "balancer.example"}).status_code == 200


def test_cluster_without_a_secret_accepts_no_token_of_another(http):
    assert problem(http.get("/v1/health", headers=bearer(token("web")))) == UNAUTHENTICATED


@pytest.mark.linux
@pytest.mark.extended
def test_gateway_of_an_open_cluster_admits_other_accounts(tmp_path):
    with one_member(tmp_path, "--insecure-bind") as member, Gateway(tmp_path, member.client_address) as gateway:
        assert status_for_other_account(gateway) == 200


@pytest.mark.linux
@pytest.mark.contract("A10")
def test_other_account_gets_in_with_its_own_token_or_the_gateways(local, endpoints, tmp_path):
    own = Token.create(account.secrets(), "web", "client").encode()
    (tmp_path / "token").touch(0o600)
    (tmp_path / "token").write_text(own)

    assert status_for_other_account(local) == 401
    assert status_for_other_account(local, f"Authorization: Bearer {own}") == 200
    with Gateway(tmp_path, endpoints, "--token-file", tmp_path / "token") as lending:
        assert status_for_other_account(lending) == 200


def status_for_other_account(gateway, *headers):
    with as_other_account():
        connection = socket.socket()
    with connection:
        connection.settimeout(T)
        connection.connect(("127.0.0.1", gateway.port))
        connection.sendall(head("GET", "/v1/health", *headers))
        return read_response(connection).status_code


def test_revocation_ends_streams_and_requests_until_the_token_is_reinstated(https, admin, name):
    https.headers.update(bearer(token(name)))
    with https.stream("GET", f"/v1/watch/{name}") as stream:
        assert stream.status_code == https.get("/v1/health").status_code == 200

        admin.revoke_token(name, T)

        assert b"urn:quorate:problem:unauthenticated" in stream.read()
    assert problem(https.put(f"/v1/kv/{name}")) == UNAUTHENTICATED
    assert problem(https.get("/openapi.json")) == UNAUTHENTICATED

    admin.reinstate_token(name, T)
    until(lambda: https.get(f"/v1/kv/{name}").status_code == 404, "the token works again", T)


def test_many_tokens_that_watch_one_key_get_every_change_unless_revoked(tmp_path, secured, admin, name):
    def wait_for(lines, text):
        assert any(text in line for line in lines)

    with Gateway(tmp_path, secured, "--require-token") as gateway, connect(gateway.url) as http, ExitStack() as stack:
        streams = []
        for number in range(2 * MAX_COPIES + 2):
            stream = http.stream("GET", f"/v1/watch/{name}", headers=bearer(token(f"{name}-{number}")))
            streams.append(stack.enter_context(stream).iter_lines())

        admin.revoke_token(f"{name}-{number}", T)
        wait_for(streams.pop(), "problem:unauthenticated")
        for value in ("first", "second"):
            http.put(f"/v1/kv/{name}", content=value, headers=bearer(token("web"))).raise_for_status()
            for lines in streams:
                wait_for(lines, value)


def test_own_token_serves_only_requests_that_bring_none(tmp_path, secured):
    (tmp_path / "token").touch(0o600)
    (tmp_path / "token").write_text(token("gateway"))
    with Gateway(tmp_path, secured, "--token-file", tmp_path / "token") as gateway, connect(gateway.url) as http:
        assert http.get("/v1/health").is_success
        assert problem(http.get("/v1/health", headers=bearer(forged()))) == UNAUTHENTICATED


def test_document_declares_the_token_and_every_rejection(https, http):
    required, optional = (
        https.get("/openapi.json", headers=bearer(token("web"))).json(),
        http.get("/openapi.json").json(),
    )

    assert required["components"]["securitySchemes"]["token"]["scheme"] == "bearer"
    assert (required["security"], optional.get("security")) == ([{"token": []}], None)
    for path in required["paths"].values():
        for operation in path.values():
            assert {"400", "401", "403", "408", "413", "431", "503"} <= set(operation["responses"])


def test_log_of_an_unexpected_error_has_no_message(caplog):
    async def failing(scope, receive, send):
        raise ValueError("a private value")

    async def receive():
        return {"type": "http.request", "body": b"", "more_body": False}

    async def main():
        scope = {"method": "GET", "path": "/v1/kv/private", "headers": [], "state": {ADMIT: lambda token: True}}
        pool = Mock(ClientPool)
        await Admission(failing, pool, Limits(), requires_token=False, has_credentials=True)(scope, receive, None)

    asyncio.run(main())

    assert f"a request failed with ValueError at {__file__}:" in caplog.text
    assert "private" not in caplog.text


# The pool of clients


def with_pool(test, endpoints, timeout_s=T, **limits):
    """Run a coroutine function with a `ClientPool`, and a function that uses a token once and returns its client."""

    async def main():
        pool = ClientPool(lambda given: AsyncClient(endpoints, token=given), replace(Limits(), **limits), timeout_s)

        async def use(text):
            pooled = await pool.acquire(text.encode())
            pool.release(pooled)
            return pooled.client

        try:
            await test(pool, use)
        finally:
            await pool.close()

    asyncio.run(main())


def test_members_enforce_the_role_of_each_token(secured):
    async def test(pool, use):
        await (await use(token("ops", "admin"))).cluster.revoked_tokens(T)
        with pytest.raises(Unauthorized, match="lacks the admin role"):
            await (await use(token("ops"))).cluster.revoked_tokens(T)

    with_pool(test, secured)


def test_forged_tokens_neither_evict_nor_delay_real_ones(secured):
    async def test(pool, use):
        first = await use(token("first"))
        flood = [asyncio.create_task(use(forged())) for _ in range(51)]
        await asyncio.sleep(0)

        await use(token("second"))

        assert sum(task.done() for task in flood) < len(flood) / 2
        with pytest.raises(NotAdmitted):
            await flood[0]
        with pytest.raises(Problem, match="too many new tokens"):
            await flood[50]
        assert await use(token("first")) is first
        for task in flood:
            task.cancel()
        await asyncio.gather(*flood, return_exceptions=True)

    with_pool(test, secured, clients=2, new_tokens=1, new_connections=50)


def test_full_pool_evicts_only_unused_clients(secured):
    async def test(pool, use):
        busy, unused = await pool.acquire(token("busy").encode()), await use(token("unused"))
        third = await pool.acquire(token("third").encode())

        with pytest.raises(Problem, match="all 2 clients of the gateway are in use"):
            await use(token("fourth"))
        assert "closed" in repr(unused)

        pool.release(third)
        pool.expire()
        await asyncio.sleep(0)
        assert "closed" in repr(third.client)
        assert "closed" not in repr(busy.client)

    with_pool(test, secured, clients=2, unused_client_s=-1)


def test_member_that_is_down_does_not_delay_a_rejection(secured):
    async def test(pool, use):
        with pytest.raises(NotAdmitted):
            await asyncio.wait_for(use(forged()), T)

    with_pool(test, f"{secured},127.0.0.1:{free_ports(1)[0]}", timeout_s=3600)


# TLS


def test_unfinished_handshakes_do_not_displace_callers(public, https):
    https.headers.update(bearer(token("web")))
    before = https.get("/v1/health").extensions["network_stream"]

    silent = [dial(public, b"\x16\x03\x01") for _ in range(20)]
    try:
        assert read_to_end(silent[0]) == b""
        assert https.get("/v1/health").extensions["network_stream"] is before
    finally:
        for connection in silent:
            connection.close()


def test_plain_http_to_a_tls_port_is_not_served(public):
    with dial(public, head("GET", "/v1/health", f"Authorization: Bearer {token('web')}")) as connection:
        assert b"HTTP" not in read_to_end(connection)


def test_certificate_is_reloaded_on_sighup_and_on_change_unless_it_is_invalid(tmp_path, endpoints):
    files = new_certificate(tmp_path)
    with Gateway(tmp_path, endpoints, "--tls-cert", files.chain, "--tls-key", files.key) as gateway:
        gateway.process.send_signal(signal.SIGHUP)
        until(lambda: "reloaded the certificate" in gateway.log.read_text(), "is it reloaded on SIGHUP", T)

        renewed = trusting(new_certificate(tmp_path))

        def serves_renewed():
            with suppress(httpx.ConnectError), connect(gateway.url, verify=renewed) as https:
                return https.get("/v1/health").is_success

        until(serves_renewed, "is the renewed certificate served", T)

        files.key.write_text("damaged")
        until(lambda: "not a private key" in gateway.log.read_text(), "is the damaged key reported", T)
        assert serves_renewed()


def encrypt(files):
    command = ["openssl", "pkey", "-in", files.key, "-aes256", "-passout", "pass:secret"]
    files.key.write_bytes(subprocess.run(command, check=True, capture_output=True).stdout)


def replace_key(files):
    chain = files.chain.read_bytes()
    new_certificate(files.chain.parent).chain.write_bytes(chain)


@pytest.mark.parametrize(
    ("damage", "message"),
    [
        (lambda files: files.chain.unlink(), "cert.pem: No such file"),
        (lambda files: files.key.unlink(), "key.pem: No such file"),
        (lambda files: files.chain.write_text("hello"), "cert.pem: this is not a certificate"),
        (lambda files: files.key.write_text("hello"), "key.pem: .* not a private key"),
        (lambda files: files.key.chmod(0o644), "key.pem: .* readable by other users"),
        (encrypt, "key.pem: this key is encrypted"),
        (replace_key, "key.pem: .* key values mismatch"),
    ],
)
def test_unusable_certificate_names_the_file_and_the_cause(tmp_path, damage, message):
    files = new_certificate(tmp_path)
    damage(files)

    with pytest.raises(KeyFileError, match=message):
        files.load()


# Host and Origin


@pytest.mark.parametrize("host", ["localhost:7401", "127.0.0.1", "[::1]:7401", "gateway.EXAMPLE.:443"])
def test_addresses_and_allowed_names_are_served(http, host):
    assert http.get("/v1/health", headers={"Host": host}).is_success


@pytest.mark.parametrize(
    ("headers", "kind"),
    [
        ({"Host": "rebound.example", "Origin": "http://rebound.example"}, "host"),
        ({"Host": "127.0.0.1.rebound.example"}, "host"),
        ({"Host": "printer.local"}, "host"),
        ({"Host": "printer"}, "host"),
        ({"Origin": "https://other.example"}, "origin"),
        ({"Origin": f"{APP}.other.example"}, "origin"),
        ({"Origin": "http://127.0.0.1:1"}, "origin"),
        ({"Origin": "null"}, "origin"),
        ({"Sec-Fetch-Site": "cross-site"}, "origin"),
        ({"Sec-Fetch-Site": "same-site"}, "origin"),
    ],
    ids=str,
)
def test_foreign_page_cannot_write(http, name, headers, kind):
    assert problem(http.put(f"/v1/kv/{name}", headers=headers)) == (403, f"{kind}-not-allowed", "none")
    assert http.get(f"/v1/kv/{name}").status_code == 404


@pytest.mark.parametrize("origin", [APP, None], ids=["allowed", "own"])
def test_page_of_an_allowed_origin_can_write(http, gateway, name, origin):
    response = http.put(f"/v1/kv/{name}", headers={"Origin": origin or gateway})

    assert response.is_success
    assert response.headers.get("Access-Control-Allow-Origin") == origin


def test_preflight_needs_no_token_and_a_rejection_is_readable(https):
    asked = {"Access-Control-Request-Method": "PUT", "Access-Control-Request-Headers": "authorization"}

    preflight = https.options("/v1/kv/key", headers={"Origin": APP, **asked})
    rejected = https.put("/v1/kv/key", headers={"Origin": APP})

    assert (preflight.status_code, preflight.headers["Access-Control-Allow-Headers"]) == (200, "authorization")
    assert (rejected.status_code, rejected.headers["Access-Control-Allow-Origin"]) == (401, APP)
