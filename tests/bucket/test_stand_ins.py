"""Commands that precede their servers resume a cluster that has stopped into its bucket."""

import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from quorate.transport_zmq.security.secret import generate
from tests.member.members import T, free_peers, ready
from tests.member.stand_ins import NEW, OLD, site, stop
from tests.support.daemons import CLEAN_ENV
from tests.support.timeouts import run

__all__ = ["site"]

pytestmark = [pytest.mark.linux, pytest.mark.extended, pytest.mark.contract("J1")]


@pytest.mark.parametrize("hosts", [1, 3])
def test_write_of_a_command_reaches_the_servers_and_the_bucket(bucket, site, tmp_path, hosts):
    peers = free_peers(hosts)
    url = bucket.environment()["QUORATE_BUCKET"]
    site.settings = {"peers": peers, "secret": generate(), "bucket": url, "election_timeout_ms": 1000}
    servers = [site.server(name, OLD) for name in peers]
    variables = {"QUORATE_PEERS": ",".join(map("=".join, peers.items())), "QUORATE_SECRET": site.settings["secret"]}
    done = run([sys.executable, "-m", "quorate", "init"], 60, CLEAN_ENV | bucket.environment() | variables, tmp_path)
    assert done.returncode == 0, done.stderr
    ready(*servers).put("page", "old", timeout=T)
    stop(*servers)

    def migrate_and_serve(name):
        migrate = site.command(name, NEW)
        migrate.put("page", "new", timeout=60)
        migrate.close()
        return site.server(name, NEW)

    with ThreadPoolExecutor() as pool:
        servers = list(pool.map(migrate_and_serve, peers))
    assert ready(*servers).get("page", T) == b"new"
    stop(*servers)

    empty = [site.server(name, NEW, data_dir=tmp_path / f"empty-{name}") for name in peers]
    assert ready(*empty).get("page", T) == b"new"
