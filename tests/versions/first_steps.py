"""The first steps of a user: daemons with keys, metrics and traces, a local cluster, an example, a simulation.

`tests/versions/run` runs it with the oldest and the newest versions of everything that Quorate needs. It prints the
digests of the simulation and of generated typed machines, which must not depend on them.
"""

import socket
import subprocess
import sys
import tempfile
from importlib.metadata import version
from pathlib import Path
from urllib.request import urlopen

from quorate import Client, KeyPair, LocalCluster
from quorate.daemon.local_daemons import three
from tests.support.collector import Collector
from tests.support.waiting import until
from tests.typed import generated

SEED = "7"
STOPS_WITHIN_S = 30
NAMES = [
    "click",
    "cloudpickle",
    "gevent",
    "greenlet",
    "loguru",
    "msgpack",
    "opentelemetry-sdk",
    "prometheus-client",
    "pykka",
    "pyzmq",
    "rich",
    "statsd",
]


def quorate(*arguments):
    return subprocess.run([sys.executable, "-m", "quorate", *arguments], check=True, capture_output=True, text=True)


def daemons(folder):
    members = three(folder)
    keys = {name: KeyPair.generate() for name in ("n1", "n2", "n3", "ann")}
    for name, pair in keys.items():
        pair.save(folder / f"{name}.key")
    allowed = folder / "allowed"
    allowed.write_text("".join(f"{name} peer,client {pair.public}\n" for name, pair in keys.items()), encoding="utf-8")
    collector = Collector()
    statsd = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    statsd.bind(("127.0.0.1", 0))
    try:
        for member in members:
            member.arguments += ["--key-file", str(folder / f"{member.id}.key"), "--allow-list", str(allowed)]
            member.arguments += ["--statsd", f"127.0.0.1:{statsd.getsockname()[1]}"]
            member.arguments += ["--otlp", collector.url, "--trace-sampling", "1"]
            member.start()
        servers = [keys[member.id].public for member in members]
        addresses = [member.client_address for member in members]
        with Client(addresses, keys=keys["ann"], server_keys=servers) as client:
            client.put("greeting", "hello", timeout=60)
            for member in members:
                assert member.stop(STOPS_WITHIN_S) == 0, member.log.read_text()
                member.start()
                assert client.get("greeting", timeout=60) == b"hello"
        with urlopen(f"http://{members[0].http_address}/metrics", timeout=10) as answer:
            assert b"raft_term" in answer.read()
        statsd.settimeout(60)
        assert b":" in statsd.recv(65_536)
        until(lambda: collector.spans, "has a trace arrived", 60)
    finally:
        for member in members:
            member.kill()
        collector.close()
        statsd.close()


def main():
    print(", ".join(f"{name} {version(name)}" for name in NAMES), file=sys.stderr)
    with tempfile.TemporaryDirectory() as folder:
        daemons(Path(folder))
        with LocalCluster(3, directory=Path(folder) / "embedded") as cluster:
            cluster.put("greeting", "hello")
            cluster.kill(cluster.wait_for_leader())
            assert cluster.get("greeting") == b"hello"
    example = subprocess.run([sys.executable, "examples/users.py"], check=True, capture_output=True, text=True)
    assert not example.stderr, example.stderr
    print(quorate("sim", "run", "--seed", SEED).stderr.splitlines()[-1])
    print(generated.digest(range(100)))


if __name__ == "__main__":
    main()
