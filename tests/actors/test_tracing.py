"""The spans of one member, without a network."""

import socket
import threading
from contextlib import closing

import pytest
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from quorate.actors.log import logger, loguru_logger, using_loguru
from quorate.actors.runtime.loop import run
from quorate.actors.tracing import member as limits
from quorate.actors.tracing.client import ClientTracing
from quorate.actors.tracing.context import TraceContext, current
from quorate.actors.tracing.member import MemberTracing, command_name
from quorate.actors.tracing.ports import TracedMachine
from quorate.actors.tracing.sender import Reporting, Sender
from quorate.actors.tracing.spans import Spans
from quorate.raft.driver.requests import Propose
from quorate.raft.entries import COMMAND, Entry
from quorate.raft.errors import InvalidConfig, NotLeader
from quorate.raft.events.observer import CampaignBegun, CampaignLost, CampaignWon, DownloadBegun, SnapshotInstalled
from quorate.raft.machines.kv import KeyValue
from quorate.raft.machines.kv_commands import put
from quorate.raft.machines.session_commands import StoreBytes, in_session, plain, register
from quorate.raft.messages import Append
from tests.support.collector import Collector
from tests.support.waiting import until

CLIENT = TraceContext(0xA1 << 100, 0xB1)
LEADER = TraceContext(0xA2 << 100, 0xB2)


class Traced:
    """A member's tracing, and the spans that have ended."""

    def __init__(self, sampling=0.0):
        self.exporter = InMemorySpanExporter()
        self.tracing = MemberTracing(Spans("n1", SimpleSpanProcessor(self.exporter)), sampling)
        self.replies = []

    def propose(self, data, parent=CLIENT):
        message = Propose(data, lambda error, result: self.replies.append((error, result)))
        self.tracing.propose(message, parent)
        return message

    def apply(self, entry):
        class Machine:
            def apply(self, entry):
                return entry.index

        return TracedMachine(Machine(), self.tracing).apply(entry)

    @property
    def ended(self):
        return [span.name for span in self.exporter.get_finished_spans()]

    def span(self, name):
        (found,) = (span for span in self.exporter.get_finished_spans() if span.name == name)
        return found


@pytest.fixture
def traced():
    return Traced()


def entries_of(*messages, first=5, term=2):
    return tuple(Entry(first + at, term, COMMAND, message.data, 0) for at, message in enumerate(messages))


def test_spans_of_commands_that_share_a_write_are_linked(traced):
    messages = [traced.propose(b"%d" % number) for number in (11, 22, 33)]
    entries = entries_of(*messages)

    rows = traced.tracing.contexts([Append("n1", 2, 4, 2, 0, entries)])
    traced.tracing.write_begins(1, entries)
    traced.tracing.write_begins(2, entries_of(Propose(b"44", None), first=8))
    traced.tracing.write_ends(1)

    assert [(index, term) for index, term, _ in rows] == [(5, 2), (6, 2), (7, 2)]
    commands = [context.span_id for _, _, context in rows]
    syncs = traced.exporter.get_finished_spans()
    assert [span.name for span in syncs] == ["sync"] * 3
    for own, sync in zip(commands, syncs, strict=True):
        assert sync.parent.span_id == own
        assert [link.context.span_id for link in sync.links] == [other for other in commands if other != own]
        assert dict(sync.attributes) == {"quorate.member": "n1", "quorate.write": 1, "quorate.entries": 3}


def test_span_of_a_rejected_command_records_the_reason(traced):
    traced.propose(b"11").reply(NotLeader("n2"), None)

    assert [type(error) for error, _ in traced.replies] == [NotLeader]
    assert traced.span("propose").attributes["error.type"] == "NotLeader"
    assert traced.tracing.contexts([Append("n1", 2, 4, 2, 0, entries_of(Propose(b"11", None)))]) == []


def test_tracing_library_error_does_not_fail_a_command(traced, logged, monkeypatch):
    def broken(span):
        raise RuntimeError("its queue is gone")

    monkeypatch.setattr(traced.tracing._spans.processor, "on_end", broken)
    traced.propose(b"11").reply(None, 7)

    assert traced.replies == [(None, 7)]
    assert logged == ["WARNING dropped a span: RuntimeError('its queue is gone')\n"]


def test_fraction_of_commands_is_sampled():
    assert Traced(0.0).tracing.draw(range(1000)) == set()
    assert 300 < len(Traced(0.5).tracing.draw(range(1000))) < 700
    assert Traced(1.0).tracing.draw(range(1000)) == set(range(1000))


def test_sampling_rate_applies_unless_the_client_decides():
    for sampling, number in ((0.0, 0), (1.0, 1)):
        traced = Traced(sampling)
        traced.propose(b"11", parent=None).reply(None, 7)
        assert traced.ended == ["propose"] * number
        assert traced.replies == [(None, 7)]


def test_follower_keeps_one_span_per_unapplied_entry(traced):
    (entry,) = entries_of(Propose(b"11", None))
    for _ in range(2):
        traced.tracing.follow(5, 2, LEADER)
    assert traced.ended == []

    assert traced.apply(entry) == 5
    traced.tracing.follow(5, 2, LEADER)

    assert traced.ended == ["apply", "replicate"]
    assert traced.span("replicate").parent.span_id == LEADER.span_id
    assert traced.span("apply").parent.span_id == traced.span("replicate").context.span_id
    assert not traced.tracing.entries


def test_span_of_an_overwritten_entry_is_abandoned(traced):
    traced.tracing.follow(5, 2, LEADER)
    traced.tracing.follow(5, 3, CLIENT)
    assert traced.span("replicate").attributes["quorate.applied"] is False

    traced.apply(Entry(5, 4, COMMAND, b"", 0))

    assert traced.ended == ["replicate"] * 2, "neither was applied, but an entry of a term that nobody traces"


def test_spans_of_entries_covered_by_a_snapshot_are_abandoned(traced):
    for index in (69, 70, 71):
        traced.tracing.follow(index, 3, LEADER)

    traced.tracing.observe(SnapshotInstalled("n1", 70, 3))

    assert list(traced.tracing.entries) == [71]
    assert traced.ended == ["replicate"] * 2


def test_span_of_a_proposal_overwritten_by_another_leader_ends_once(traced, caplog):
    message = traced.propose(b"11")
    traced.tracing.write_begins(1, entries_of(message))
    traced.tracing.follow(5, 3, LEADER)
    message.reply(None, None)
    traced.apply(Entry(5, 3, COMMAND, b"", 0))

    assert traced.ended == ["propose", "apply", "replicate"]
    assert not caplog.records


def test_the_number_of_traced_entries_is_limited(traced, monkeypatch):
    monkeypatch.setattr(limits, "MAX_OPEN", 3)
    for index in range(1, 9):
        traced.tracing.follow(index, 1, LEADER)
    assert list(traced.tracing.entries) == [6, 7, 8]
    assert traced.ended == ["replicate"] * 5

    traced.propose(b"11").reply(None, 7)
    assert traced.ended == ["replicate"] * 5


def test_machine_logs_carry_the_trace_of_the_command_being_applied(traced):
    class Machine:
        def apply(self, entry):
            logger.info("applied {}", entry.index)

    machine, found = TracedMachine(Machine(), traced.tracing), []
    sink = loguru_logger().add(lambda message: found.append(message.record["extra"].get("trace_id")))
    traced.tracing.follow(5, 2, CLIENT)
    with using_loguru():
        for entry in (Entry(5, 2, COMMAND, b"traced"), Entry(6, 2, COMMAND, b"not traced")):
            machine.apply(entry)
    loguru_logger().remove(sink)

    assert found == [f"{CLIENT.trace_id:032x}", None]


def test_elections_and_snapshots_produce_spans(traced):
    for event in (
        CampaignBegun("n1", 3, "pre-vote"),
        CampaignLost("n1", 3, "no majority answered in time"),
        CampaignBegun("n1", 3, "pre-vote"),
        CampaignBegun("n1", 3, "vote"),
        CampaignWon("n1", 3, ("n1", "n2")),
        DownloadBegun("n1", "n2", 70, 0),
        SnapshotInstalled("n1", 70, 3),
    ):
        traced.tracing.observe(event)
    traced.tracing.snapshot_begins(90)
    traced.tracing.snapshot_ends()

    lost, won, install, snapshot = traced.exporter.get_finished_spans()
    assert [span.name for span in (lost, won, install, snapshot)] == [
        "election", "election", "install snapshot", "snapshot",
    ]  # fmt: skip
    assert lost.attributes["quorate.outcome"] == "no majority answered in time"
    assert (won.attributes["quorate.outcome"], [event.name for event in won.events]) == ("won", ["pre-vote", "vote"])
    assert install.attributes["quorate.outcome"] == "installed"
    assert snapshot.attributes["quorate.index"] == 90
    assert len({span.context.trace_id for span in (lost, won, install, snapshot)}) == 4


class Asked:
    """A call of a client that is traced, and the spans that its program has made."""

    def __init__(self, sampling):
        self.exporter = InMemorySpanExporter()
        provider = TracerProvider()
        provider.add_span_processor(SimpleSpanProcessor(self.exporter))
        self.tracer = provider.get_tracer("shop")
        self.tracing = ClientTracing(self.tracer, sampling)

    def run(self, error=None):
        async def call():
            if error is not None:
                raise error
            return current()

        return run(self.tracing.follow(call()))


def test_client_traces_calls_that_are_sampled_or_have_a_parent():
    assert Asked(sampling=0).run() is None

    asked = Asked(sampling=1)
    context = asked.run()
    (command,) = asked.exporter.get_finished_spans()
    assert context == (command.context.trace_id, command.context.span_id, 1)
    assert current() is None

    asked = Asked(sampling=0)
    with asked.tracer.start_as_current_span("order") as order:
        assert asked.run().trace_id == order.get_span_context().trace_id


def test_failed_span_records_the_error_type_but_not_its_message():
    asked = Asked(sampling=1)
    with pytest.raises(ValueError, match="secret"):
        asked.run(ValueError("secret"))

    (command,) = asked.exporter.get_finished_spans()
    assert command.attributes["error.type"] == "ValueError"
    assert "secret" not in command.to_json()
    assert not command.status.is_ok


def test_sampling_rate_above_one_is_rejected():
    with pytest.raises(InvalidConfig, match="from 0 to 1"):
        ClientTracing(None, sampling=1.1)


@pytest.mark.parametrize(
    ("variables", "service"),
    [
        ({}, "quorate"),
        ({"OTEL_RESOURCE_ATTRIBUTES": "service.name=shop,service.instance.id=pod"}, "shop"),
        ({"OTEL_RESOURCE_ATTRIBUTES": "service.name=shop", "OTEL_SERVICE_NAME": "orders"}, "orders"),
    ],
)
def test_service_name_follows_the_environment(monkeypatch, variables, service):
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    about = Spans("n1", None).resource.attributes
    assert (about["service.name"], about["service.instance.id"]) == (service, "n1")


class Named:
    def command_name(self, command):
        return {b"take secret": "take"}[command]


@pytest.mark.parametrize(
    ("machine", "data", "name"),
    [
        (KeyValue(), in_session(1, 1, 1, put(b"key", b"secret")), "put"),
        (Named(), in_session(1, 1, 1, StoreBytes(put(b"key", b"secret"))), "put"),
        (Named(), plain(b"take secret"), "take"),
        (Named(), plain(b"raises secret"), "unknown"),
        (object(), plain(put(b"key", b"secret")), "unknown"),
        (KeyValue(), register(), "open session"),
        (KeyValue(), b"", "unknown"),
    ],
)
def test_command_is_named_without_its_data(machine, data, name):
    assert command_name(machine, data) == name


@pytest.fixture
def collector(monkeypatch):
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    with closing(Collector()) as listening:
        yield listening


@pytest.mark.system
def test_collector_failure_is_reported_once_per_outage(collector, logged, caplog):
    sending = Reporting(f"{collector.url}/v1/traces")
    traced = Traced()
    traced.tracing.snapshot_begins(90)
    traced.tracing.snapshot_ends()

    for collector.status in (200, 400, 400, 404, 200, 200):
        sending.export(traced.exporter.get_finished_spans())
    sending.shutdown()

    assert len(collector.spans) == 3
    lost, again = logged
    assert lost.startswith(f"WARNING dropping traces until the collector at {collector.url}/v1/traces accepts them: ")
    assert "Bad Request" in lost
    assert again == f"INFO the collector at {collector.url}/v1/traces accepts traces again\n"
    assert {record.name for record in caplog.records} == {"quorate"}  # OpenTelemetry itself logs nothing


@pytest.fixture
def sending_threads():
    """Lists the exporter's threads that this test has started and that still run."""
    earlier = set(threading.enumerate())
    return lambda: [thread for thread in set(threading.enumerate()) - earlier if "Otel" in thread.name]


@pytest.mark.real_time  # the thread that sends lives in it
def test_failing_collector_blocks_neither_shutdown_nor_the_log(collector, caplog, monkeypatch, sending_threads):
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "10")
    monkeypatch.setenv("OTEL_BSP_MAX_QUEUE_SIZE", "2")
    monkeypatch.setenv("OTEL_BSP_MAX_EXPORT_BATCH_SIZE", "1")
    collector.status = 400
    sender = Sender(f"{collector.url}/v1/traces")
    spans = Spans("n1", sender)
    spans.begin("first").end()
    until(lambda: sender._reporting.fails)
    collector.status = 503  # the library tries again after `Retry-After`
    spans.begin("second").end()
    until(lambda: collector.requests == 2)
    for _ in range(5):
        spans.begin("more than the queue takes").end()

    spans.close()

    until(lambda: not sending_threads())
    assert collector.requests == 2
    assert {record.name for record in caplog.records} == {"quorate"}  # OpenTelemetry itself logs nothing


@pytest.mark.real_time  # the thread that sends lives in it
def test_shutdown_does_not_wait_for_a_failing_collectors_reply(monkeypatch, sending_threads):
    monkeypatch.setenv("NO_PROXY", "127.0.0.1")
    monkeypatch.setenv("OTEL_BSP_SCHEDULE_DELAY", "10")
    monkeypatch.setattr("quorate.actors.tracing.spans.CLOSE_S", 60.0)
    with socket.create_server(("127.0.0.1", 0)) as silent:
        sender = Sender(f"http://127.0.0.1:{silent.getsockname()[1]}")
        sender._reporting.fails = True
        spans = Spans("n1", sender)
        spans.begin("lost").end()
        connection, _ = silent.accept()

        spans.close()

        assert sending_threads(), "it waits still"
        connection.close()
    until(lambda: not sending_threads())
