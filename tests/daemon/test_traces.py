"""Three daemons and a client send their spans to one collector, where they form complete traces."""

import json
import sys

import pytest
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.resources import Resource
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor

from quorate.actors.tracing.client import ClientTracing
from quorate.client.client import Client
from quorate.runtime.assembly import assemble
from quorate.runtime.errors import MissingLibrary
from quorate.runtime.system import system_ports
from tests.daemon.settings import settled
from tests.support.collector import SOON, Collector
from tests.support.daemon_cluster import trio
from tests.support.daemons import Daemon, free_ports, leader_of
from tests.support.waiting import until


@pytest.fixture
def collector(closing, monkeypatch):
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    return closing(Collector())


def started(daemons, closing):
    for daemon in daemons:
        closing(daemon).start(environment=SOON)
    for daemon in daemons:
        until(lambda daemon=daemon: daemon.is_ready, daemon.logged)
    return leader_of(daemons)


@pytest.mark.parametrize("is_forwarded", [False, pytest.param(True, marks=pytest.mark.extended)])
def test_a_put_is_one_trace_across_client_leader_and_followers(is_forwarded, tmp_path, closing, collector):
    daemons = trio(tmp_path, ("--otlp", collector.url, "--trace-sampling", "0"))
    leader = started(daemons, closing)
    followers = {daemon.id for daemon in daemons if daemon is not leader}
    provider = TracerProvider(resource=Resource({"service.name": "shop"}))
    provider.add_span_processor(SimpleSpanProcessor(OTLPSpanExporter(f"{collector.url}/v1/traces")))
    tracer = provider.get_tracer("test")
    endpoints = [daemon.client_address for daemon in daemons if daemon is not leader or not is_forwarded]
    client = closing(Client(endpoints, tracing=ClientTracing(tracer, sampling=0), discover=not is_forwarded))
    client.put("not", "traced")

    def whole():
        """The spans of a put, by who has made them and their names, once followers have asked the leader for them."""
        with tracer.start_as_current_span("order") as order:
            client.put("greeting", "hello")
        trace = f"{order.get_span_context().trace_id:032x}"
        wanted = {("", "order"), ("", "command"), (leader.id, "propose"), (leader.id, "sync"), (leader.id, "apply")}
        wanted |= {(member, name) for member in followers for name in ("replicate", "sync", "apply")}

        def found():
            spans = [span for span in collector.spans if span.trace == trace]
            return spans if {(span.member, span.name) for span in spans} == wanted else None

        try:
            return until(found, "is the trace whole", timeout=2)
        except AssertionError:
            return None

    found = until(whole, "is a trace whole")
    spans = {(span.member, span.name): span for span in found}
    assert len(found) == len(spans) == 11

    def parent(member, name):
        above = spans[member, name].parent
        return next((key for key, span in spans.items() if span.id == above), None)

    assert parent("", "order") is None
    assert parent("", "command") == ("", "order")
    assert parent(leader.id, "propose") == ("", "command")
    for member, top in ((leader.id, "propose"), *((follower, "replicate") for follower in followers)):
        assert parent(member, "sync") == parent(member, "apply") == (member, top)
        assert spans[member, top].attributes["quorate.index"] == spans[leader.id, "propose"].attributes["quorate.index"]
        sync, apply = spans[member, "sync"], spans[member, "apply"]
        assert spans[member, top].begin_ns <= sync.begin_ns < sync.end_ns <= apply.begin_ns
        assert apply.end_ns <= spans[member, top].end_ns
        assert {span.attributes["quorate.member"] for span in (spans[member, top], sync, apply)} == {member}
        assert spans[member, top].attributes["quorate.command"] == apply.attributes["quorate.command"] == "put"
    for follower in followers:
        assert parent(follower, "replicate") == (leader.id, "propose")
    assert not [span for span in collector.spans if span.name == "propose" and not span.parent]


def test_member_traces_its_own_work_and_commands_of_untraced_clients(tmp_path, closing, collector):
    (port, *others) = free_ports(3)
    options = ("--trace-sampling", "1", "--snapshot-entries", "50", "--log-format", "json")
    daemon = closing(Daemon("n1", tmp_path, (port, *others), f"n1=127.0.0.1:{port}", options))
    daemon.start(environment={**SOON, "OTEL_EXPORTER_OTLP_ENDPOINT": collector.url})
    until(lambda: daemon.is_ready, daemon.logged)
    client = closing(Client(daemon.client_address))
    client.put("first", "opens the session")

    with client.pipeline() as pipeline:
        for number in range(100):
            pipeline.put(f"key {number}", "value")

    def names():
        return [span.name for span in collector.spans]

    until(lambda: names().count("propose") == 102 and {"election", "snapshot"} <= {*names()}, "are all spans there")
    lines = [json.loads(text) for text in daemon.logged.splitlines()]
    logged = {line["trace_id"] for line in lines if line.get("event") in ("CampaignBegun", "CampaignWon")}
    assert logged == {span.trace for span in collector.spans if span.name == "election"}
    commands = {span.id: span for span in collector.spans if span.name == "propose"}
    assert {(span.parent, span.member) for span in commands.values()} == {("", "n1")}
    shared = [span for span in collector.spans if span.name == "sync" and span.links]
    assert shared, "some commands have shared a write"
    for sync in shared:
        assert sync.attributes["quorate.entries"] > 1
        assert sync.parent not in sync.links
        assert {commands[other].trace for other in sync.links}.isdisjoint({sync.trace})


def test_missing_tracing_library_error_says_what_to_install(monkeypatch):
    monkeypatch.delitem(sys.modules, "quorate.actors.tracing.sender", raising=False)
    monkeypatch.setitem(sys.modules, "opentelemetry.exporter.otlp.proto.http.trace_exporter", None)
    settings = settled(name="n1", peers="n1=127.0.0.1:1", otlp="http://127.0.0.1:4318")

    with pytest.raises(MissingLibrary, match=r"otlp needs opentelemetry.*pip install 'quorate-raft\[tracing\]'"):
        assemble(settings, system_ports(settings), lambda error: None)
