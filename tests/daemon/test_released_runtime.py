"""`quorate.daemon.member.MemberRuntime`, which the manual of 0.3.0 names, keeps its blocking interface."""

import json

import pytest

from quorate.daemon.member import MemberRuntime
from tests.daemon.settings import settled
from tests.support.daemons import free_ports
from tests.support.waiting import until


def in_steps(settings, on_down):
    runtime = MemberRuntime(settings, on_down)
    runtime.listen()
    runtime.start()
    return runtime


@pytest.mark.parametrize("launch", [MemberRuntime.launch, in_steps])
def test_member_starts_and_shuts_down(launch, tmp_path):
    peer, client = (f"127.0.0.1:{port}" for port in free_ports(2))
    settings = settled(name="n1", peers=f"n1={peer}", listen=peer, client_listen=client, data_dir=str(tmp_path))
    downs = []

    runtime = launch(settings, downs.append)
    try:
        runtime.watch_loop()
        until(lambda: not runtime.state.why_not_ready())
        assert runtime.set_log_level("debug") == "debug"
        assert json.loads(runtime.dump())["status"]["role"] == "leader"
        runtime.shut_down()
    finally:
        runtime.close()

    assert downs == [None]
    assert runtime.actor is None
