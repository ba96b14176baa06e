"""A gateway and rate limits. `tests/versions/run` runs this with the oldest and the newest versions of their extras.

It catches the use of a newer interface. Before you lower a bound, also run `tests/gateway` with that version.
"""

import json
import subprocess
import sys
import tempfile
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from pathlib import Path

from limits import parse
from limits.strategies import STRATEGIES

from quorate import Member
from quorate.limits import Storage
from tests.support.daemons import free_ports
from tests.support.waiting import until

TIMEOUT_S = 60


def use_gateway(port):
    def send(method, path, body=None):
        with closing(HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_S)) as connection:
            connection.request(method, path, body, {"Content-Type": "application/json"})
            response = connection.getresponse()
            return response.status, response.read()

    assert send("PUT", "/v1/kv/count?ttl=600", "1") == (204, b"")
    assert send("POST", "/v1/incr/count", '{"amount": 1}') == (200, b'{"value":2}')
    assert send("POST", "/v1/txn", '{"then": [{"op": "get", "key": "count"}]}')[0] == 200
    assert send("POST", "/v1/txn", '{"then": 1}')[0] == 422
    assert send("POST", "/v1/txn", "{")[0] == 400
    assert send("GET", "/v1/txn")[0] == 405
    assert send("GET", "/" + "long" * 10_000)[0] == 431
    assert b"event: " in send("GET", "/v1/watch/count?duration=0")[1]
    assert "/v1/txn" in json.loads(send("GET", "/openapi.json")[1])["paths"]


def main():
    client_port, port = free_ports(2)
    endpoint = f"127.0.0.1:{client_port}"
    with ExitStack() as stack:
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        member = stack.enter_context(Member(dev=True, data_dir=folder / "data", client_listen=endpoint))
        for name, strategy in STRATEGIES.items():
            limiter = strategy(Storage(client=member, timeout=TIMEOUT_S))
            assert [limiter.hit(parse("1/hour"), name) for _ in range(2)] == [True, False]

        log = folder / "gateway.log"
        options = ["--listen", f"127.0.0.1:{port}", "--endpoints", endpoint, "--timeout", str(TIMEOUT_S)]
        with log.open("w") as stderr:
            gateway = subprocess.Popen([sys.executable, "-m", "quorate", "gateway", *options], stderr=stderr)
        stack.callback(gateway.kill)
        until(lambda: "listening on" in log.read_text() or gateway.poll() is not None, "it listens", TIMEOUT_S)
        assert gateway.poll() is None, log.read_text()
        use_gateway(port)
        gateway.terminate()
        assert gateway.wait(TIMEOUT_S) == 0, log.read_text()


if __name__ == "__main__":
    main()
