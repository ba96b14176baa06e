"""`quorate gateway` as a process: its options, its start and its end."""

import signal
import socket
import sys
from concurrent.futures import ThreadPoolExecutor

import httpx
import pytest
from click.testing import CliRunner

from quorate import Client
from quorate.cli.commands.gateway import LIBRARIES
from quorate.cli.main import cli
from tests.gateway.served import Gateway, T, connect, problem
from tests.support.daemons import CHECKOUT, CLEAN_ENV, Daemon, free_ports
from tests.support.timeouts import run
from tests.support.waiting import until


def refusal(*options, prelude=""):
    """Run a gateway that must not start; return its exit code and its last line."""
    program = f"{prelude}\nfrom quorate.__main__ import main\nmain()"
    ran = run([sys.executable, "-c", program, "gateway", *map(str, options)], T, CLEAN_ENV, CHECKOUT)
    assert "Traceback" not in ran.stderr
    return ran.returncode, ran.stderr.splitlines()[-1]


@pytest.fixture
def check_options(monkeypatch):
    """Like `refusal`, but in this process, and for options that must be refused before any port is opened."""
    monkeypatch.setattr("quorate.daemon.logs.set_up", lambda *_: pytest.fail("the gateway is starting"))

    def check(*options):
        result = CliRunner().invoke(cli, ["gateway", *options])
        return result.exit_code, result.output.splitlines()[-1]

    return check


@pytest.mark.contract("G5")
@pytest.mark.parametrize("options", [[], ["--require-token"], ["--tls-cert", "cert.pem", "--tls-key", "key.pem"]])
def test_only_the_loopback_is_allowed_without_both_tls_and_tokens(check_options, options):
    code, line = check_options("--listen", "0.0.0.0:7401", *options)

    assert code == 2
    assert "give --tls-cert, --tls-key and --require-token, or listen on 127.0.0.1" in line


@pytest.mark.parametrize(
    ("options", "message"),
    [
        (["--listen", "7401"], "write host:port"),
        (["--endpoints", "nowhere"], "'nowhere' is not an address"),
        (["--timeout", "nan"], "timeout"),
        (["--tls-cert", "cert.pem"], "--tls-cert and --tls-key must be used together"),
        (["--require-token", "--token-file", "token"], "remove --token-file"),
        (["--allow-origin", "*"], "give a scheme, a host and an optional port"),
        (["--allow-host", "http://gateway.example"], "give a name without a scheme or port"),
    ],
)
def test_invalid_option_is_named(check_options, options, message):
    code, line = check_options(*options)

    assert code == 2
    assert message in line


def test_missing_extra_is_named():
    code, line = refusal(prelude="import sys; sys.modules['fastapi'] = None")

    assert code == 2
    assert line == "quorate: the gateway needs fastapi, which is missing; run pip install 'quorate-raft[gateway]'"


def test_wrong_version_is_named(check_options, monkeypatch):
    monkeypatch.setitem(LIBRARIES, "uvicorn", ("0.1", "0.2"))

    code, line = check_options()

    assert code == 2
    assert "the gateway needs uvicorn >=0.1,<0.2, but" in line


def test_checked_versions_are_the_declared_ones():
    checked = "".join(f"    {name} >={lowest},<{beyond}\n" for name, (lowest, beyond) in LIBRARIES.items())

    assert f'gateway =\n{checked.rstrip()}; sys_platform != "win32"\n' in (CHECKOUT / "setup.cfg").read_text()


def test_port_in_use_exits_4(endpoints):
    with socket.create_server(("127.0.0.1", 0)) as taken:
        address = f"127.0.0.1:{taken.getsockname()[1]}"
        code, line = refusal("--listen", address, "--endpoints", endpoints)

    assert code == 4
    assert f"cannot listen on {address}: Address already in use" in line


def test_gateway_outlives_its_clusters(tmp_path):
    """It starts before the cluster, and follows it when another one, such as a restored one, takes its address."""
    ports = free_ports(3)
    with Gateway(tmp_path, f"127.0.0.1:{ports[1]}", "--timeout", 1) as gateway, connect(gateway.url) as http:
        assert problem(http.put("/v1/kv/key")) == (503, "unavailable", "none")

        for name in ("first", "second"):
            (tmp_path / name).mkdir()
            member = Daemon("n1", tmp_path / name, ports, f"n1=127.0.0.1:{ports[0]}").start()
            try:
                until(lambda: http.get("/v1/kv/key").status_code == 404, f"the {name} cluster serves", T)
                until(lambda: http.put("/v1/kv/key").is_success, "a write succeeds", T)
            finally:
                member.close()


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=["SIGTERM", "SIGINT"])
def test_signal_ends_streams_and_waiting_requests(tmp_path, endpoints, name, number):
    with (
        ThreadPoolExecutor() as threads,
        Gateway(tmp_path, endpoints) as gateway,
        connect(gateway.url) as http,
        Client(endpoints) as client,
        socket.create_connection(("127.0.0.1", gateway.port)) as unfinished,
        http.stream("GET", f"/v1/watch/{name}") as stream,
    ):
        unfinished.sendall(b"PUT /v1/kv/key HTTP/1.1\r\nHost: localhost\r\nContent-Length: 9\r\n\r\n")
        holder, waiter = (http.post("/v1/leases", json={"ttl": 36000}).json()["id"] for _ in range(2))
        http.post(f"/v1/locks/{name}", json={"lease": holder}).raise_for_status()
        waiting = threads.submit(http.post, f"/v1/locks/{name}", json={"lease": waiter, "wait": 600})
        until(lambda: client.lease_info(int(waiter), T).keys, "the second lease is in the queue")

        gateway.process.send_signal(number)

        assert gateway.process.wait(T) == 0
        assert problem(waiting.result()) == (504, "outcome-unknown", "unknown")
        with pytest.raises(httpx.TransportError):
            stream.read()
    assert [line.split()[-1] for line in gateway.log.read_text().splitlines()][-2:] == [gateway.url, "stopped"]
