"""Which requests the HTTP server accepts and rejects. Other files test its responses with real daemons."""

import json
import struct

import gevent
import pytest
from gevent import socket

from quorate.runtime.http_port import connections as http_connections
from quorate.runtime.http_port.host_names import HostNames
from quorate.runtime.http_port.server import HttpServer, names_of
from quorate.runtime.server_sent_events import Streams
from quorate.transport_zmq.errors import CannotListen
from quorate.transport_zmq.sockets.address import Address
from tests.daemon.raw_http import T, ask, get
from tests.daemon.settings import NODE_IS_DOWN, settled
from tests.support.waiting import until


@pytest.fixture
def server(closing):
    """A port without a node behind it."""
    settings = settled(http="127.0.0.1:0")
    server = closing(HttpServer(settings.http, NODE_IS_DOWN, lambda: {"id": "n1"}, Streams(dict)))
    server.listen()
    return server


def test_status_and_probe_routes_respond_and_unknown_path_is_404(server):
    assert get(server, "/status")[0] == 200
    assert json.loads(get(server, "/status")[2]) == {"id": "n1"}
    assert get(server, "/livez")[0] == 503
    assert get(server, "/readyz?verbose")[::2] == (503, b"not ready: the node is down\n")
    assert get(server, "/")[0] == 200
    assert get(server, "/nothing")[::2] == (404, b"not found; available paths: /, /events, /livez, /readyz, /status\n")


@pytest.mark.parametrize(("method", "path"), [("GET", "/openapi.json"), ("GET", "/v1/kv/a"), ("PUT", "/v1/kv/a")])
def test_request_meant_for_the_gateway_is_told_to_run_one(server, method, path):
    code, _, body = get(server, path, method)

    assert code == 404
    assert b"quorate gateway" in body


def test_head_matches_get_without_the_body(server):
    code, head, body = get(server, "/status", "HEAD")

    assert (code, body) == (200, b"")
    assert "Content-Length: 13" in head


@pytest.mark.parametrize("method", ["POST", "PUT", "DELETE", "OPTIONS", "BREW"])
def test_write_methods_are_rejected(server, method):
    code, head, _ = get(server, "/status", method, "Content-Length: 3\r\n", "abc")

    assert code == 405
    assert "Allow: GET, HEAD" in head


@pytest.mark.parametrize(
    ("request_", "code"),
    [
        (b"GET /" + b"a" * 9000 + b" HTTP/1.1\r\n\r\n", b"414"),
        (b"GET / HTTP/1.1\r\n" + b"X: " + b"a" * 20_000 + b"\r\n\r\n", b"400"),
        (b"GET / HTTP/1.1\r\n" + b"X: abcdefgh\r\n" * 150 + b"\r\n", b"400"),
        (b"\x00\xff\x16\x03\x01\r\n\r\n", b"400"),
        (b"GET / SMTP/1.1\r\n\r\n", b"400"),
        (b"GET / HTTP/1\r\n\r\n", b"400"),
    ],
    ids=["long line", "long header", "many headers", "garbage", "another protocol", "half a version"],
)
def test_malformed_or_oversized_request_is_rejected(server, request_, code, capfd):
    assert ask(server, request_).split()[1] == code
    assert get(server, "/status")[0] == 200
    assert "Traceback" not in capfd.readouterr().err


@pytest.mark.parametrize("kind", ["Transfer-Encoding: chunked", "Content-Length: 99"])
def test_request_body_is_not_read(server, kind, capfd):
    asked = f"GET /status HTTP/1.1\r\nHost: x\r\n{kind}\r\n\r\nno length\r\n\r\nGET /status HTTP/1.1\r\n\r\n"

    assert ask(server, asked.encode()).count(b'{"id": "n1"}') == 1
    assert "Traceback" not in capfd.readouterr().err


def test_limits_apply_to_each_request_on_a_keep_alive_connection(server):
    request = b"GET /status HTTP/1.1\r\nHost: x\r\nX: " + b"a" * 7000 + b"\r\n\r\n"
    last = request.replace(b"Host: x", b"Connection: close")

    assert ask(server, request * 3 + last).count(b'{"id": "n1"}') == 4


@pytest.mark.contract("A3")
def test_busy_client_does_not_starve_others(closing):
    turns, turns_of_answers = [0], []

    def pass_turns():
        while len(turns_of_answers) < 50:
            gevent.sleep(0)
            turns[0] += 1

    def status():
        turns_of_answers.append(turns[0])
        return {}

    busy = closing(HttpServer(Address("127.0.0.1", 0), None, status, Streams(dict)))
    busy.listen()
    others = gevent.spawn(pass_turns)
    request = b"GET /status HTTP/1.1\r\nHost: x\r\n"
    ask(busy, (request + b"\r\n") * 49 + request + b"Connection: close\r\n\r\n")

    others.join(T)
    assert len(set(turns_of_answers)) == 50, "nobody else ran between two answers"


def test_idle_connection_is_closed(server, monkeypatch):
    monkeypatch.setattr(http_connections, "CONNECTION_S", 0.2)

    assert ask(server, b"GET /status HT") == b""


@pytest.mark.contract("A5")
def test_oldest_idle_connection_is_evicted_so_that_probes_succeed(server, monkeypatch, closing):
    monkeypatch.setattr(http_connections, "CONNECTION_S", 1000.0)  # nobody goes by himself
    silent = [closing(socket.create_connection(server.address)) for _ in range(3 * http_connections.MAX_CONNECTIONS)]

    for _ in range(3):
        assert get(server, "/livez")[0] == 503

    silent[0].settimeout(T)
    assert silent[0].recv(1) == b"", "the oldest was cut off"
    silent[-1].sendall(b"GET /livez HTTP/1.1\r\nHost: x\r\n\r\n")
    assert silent[-1].recv(12) == b"HTTP/1.1 503", "the newest was not"


@pytest.mark.contract("A5")
def test_client_that_does_not_read_causes_one_log_line(closing, monkeypatch, capfd, logged):
    monkeypatch.setattr(http_connections, "CONNECTION_S", 0.2)
    deaf = closing(HttpServer(Address("127.0.0.1", 0), None, lambda: {"long": "x" * 8_000_000}, Streams(dict)))
    deaf.listen()
    connection = closing(socket.create_connection(deaf.address))
    connection.sendall(b"GET /status HTTP/1.1\r\nHost: x\r\n\r\n")

    until(lambda: logged)
    deaf.close()
    (line,) = logged
    assert line.startswith("WARNING refused data from 127.0.0.1:")
    assert line.endswith(": HTTP that is not read (for 0.2 s)\n")
    assert "Traceback" not in capfd.readouterr().err


def test_disconnect_before_a_request_is_harmless(server, capfd):
    for said in (b"GET / HT", b"GET / HTTP/1.1\r\nHost: x", b"garbage\r\n\r\n", b"GET /status HTTP/1.1\r\n\r\n"):
        connection = socket.create_connection(server.address)
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))  # with a reset
        connection.sendall(said)
        gevent.sleep(0)
        connection.close()

    assert get(server, "/status")[0] == 200
    assert "Traceback" not in capfd.readouterr().err


def asked_as(server, host, path):
    answer = ask(server, f"GET {path} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\r\n".encode())
    head, _, body = answer.partition(b"\r\n\r\n")
    return int(head.split()[1]), body.decode()


@pytest.fixture
def named(closing):
    """What a daemon with these settings answers under other names."""
    peers = "n1=db1.example:7101"
    settings = settled(peers=peers, http_peers="n1=page.example:80", http_hosts="proxy.example", http="127.0.0.1:0")
    names = HostNames(names_of(settings))
    server = closing(HttpServer(settings.http, NODE_IS_DOWN, lambda: {"id": "n1"}, Streams(dict), names=names))
    server.listen()
    return server


@pytest.mark.contract("A5")
def test_dns_rebinding_request_is_rejected(named):
    for host in ("evil.example", "evil.example:7301", "127.0.0.1.evil.example", "db1.example.evil.example:80", "a.b,c"):
        for path in ("/", "/status", "/events", "/main.js", "/nothing"):
            code, body = asked_as(named, host, path)
            assert code == 421
            assert "start the node with --http-hosts '" in body
            assert "n1" not in body


@pytest.mark.parametrize(
    "host",
    [
        *("127.0.0.1:7301", "10.1.2.3", "[::1]:7301", "[fd00::7]"),  # the address of a pod, a tunnel
        *("localhost:8080", "LOCALHOST", "n1.localhost"),  # kubectl port-forward
        *("quorate-0:7301", "n1_1", "quorate.ns.svc", "quorate-0.quorate.ns.svc.cluster.local:7301"),  # services
        *("host.docker.internal", "nas.local", "db1.home.arpa.", "db1.lan"),
        *("db1.example:7301", "DB1.example", "page.example", "proxy.example:443"),  # from the settings
    ],
)
@pytest.mark.contract("A5")
def test_safe_and_configured_host_names_are_accepted(named, host):
    assert asked_as(named, host, "/status") == (200, '{"id": "n1"}\n')


def test_host_header_is_optional_and_probes_accept_any_host(named):
    assert b'{"id": "n1"}' in ask(named, b"GET /status HTTP/1.0\r\n\r\n")
    assert asked_as(named, "probe.example", "/livez") == (503, "no\n")
    assert asked_as(named, "probe.example", "/readyz") == (503, "no\n"), "and not why: that names addresses"


def test_any_host_is_accepted_if_configured():
    assert HostNames(["*"]).knows("evil.example")
    assert not HostNames(["example"]).knows("evil.example")


def test_port_in_use_is_reported(server):
    second = HttpServer(server.address, None, dict, Streams(dict))

    with pytest.raises(CannotListen, match=f"cannot listen on 127.0.0.1:{server.address.port}"):
        second.listen()
    with pytest.raises(CannotListen):
        HttpServer(Address("192.0.2.1", 80), None, dict, Streams(dict)).listen()


@pytest.mark.contract("A4")
def test_peer_names_are_escaped_in_responses(server, monkeypatch):
    monkeypatch.setattr(NODE_IS_DOWN, "why_not_ready", lambda: "refused by n2\x1b[2J\nready")

    assert get(server, "/readyz")[2] == b"not ready: refused by n2\\x1b[2J\\nready\n"
