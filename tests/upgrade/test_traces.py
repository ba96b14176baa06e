"""Members with tracing enabled send nothing that a member on the previous release cannot parse."""

import pytest
from opentelemetry.sdk.trace import TracerProvider

from quorate.actors.tracing.client import ClientTracing
from quorate.client.client import Client
from quorate.transport_zmq.refusal import HANDSHAKE
from tests.daemon.load import refused_messages
from tests.support.collector import SOON, Collector
from tests.support.daemon_cluster import hand_over, trio
from tests.support.waiting import T, until
from tests.upgrade.programs import TODAYS

pytestmark = pytest.mark.contract("M10")


def test_previous_release_rejects_no_message_from_tracing_members(released, tmp_path, closing, monkeypatch):
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    collector = closing(Collector())
    daemons = [closing(daemon) for daemon in trio(tmp_path)]
    old, *new = daemons
    old.start(**released.launch)
    for daemon in new:
        options = ("--otlp", collector.url, "--trace-sampling", "1")
        daemon.start(options=options, **{**TODAYS.launch, "environment": {**TODAYS.launch["environment"], **SOON}})
    for daemon in daemons:
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)
    tracing = ClientTracing(TracerProvider().get_tracer("test"), sampling=1)
    client = closing(Client([daemon.client_address for daemon in daemons], tracing=tracing))

    def put(leader):
        hand_over(client, daemons, leader)  # each time, since a stall can move the leadership
        client.put("greeting", "hello", timeout=T)
        return {(span.member, span.name) for span in collector.spans}

    for leader in (*new, old):
        hand_over(client, daemons, leader)
        collector.spans.clear()
        if leader is old:
            for _ in range(20):
                put(old)
            continue
        (follower,) = (daemon for daemon in new if daemon is not leader)
        wanted = {(leader.id, "propose"), (follower.id, "replicate")}
        until(
            lambda leader=leader, wanted=wanted: put(leader) >= wanted,
            f"does {follower.id} know the traces of {leader.id}",
        )

    assert [refused_messages(daemon) for daemon in daemons] == [{}, {}, {}]
    assert not [line for line in old.logged.splitlines() if "refused" in line and HANDSHAKE not in line]
