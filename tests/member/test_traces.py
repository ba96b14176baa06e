"""Calls and jobs join the trace of a host program that uses OpenTelemetry's SDK, without any setting."""

import asyncio
import threading
from contextlib import closing

import pytest
from opentelemetry import trace
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor
from opentelemetry.sdk.trace.export.in_memory_span_exporter import InMemorySpanExporter

from quorate import AsyncLock, AsyncMember, AsyncQueue, Client, ClientTracing, Member, Queue
from quorate.actors.runtime import background
from quorate.actors.tracing.client import _host_spans
from quorate.client.store.calls import AsyncKeyValueCalls
from quorate.client.store.lease_keepalive import SHORT_S
from tests.member.members import Flags, T, peers_of
from tests.member.workers import TALLY
from tests.support.collector import SOON, Collector
from tests.support.daemons import free_ports
from tests.support.waiting import async_until, until

PRIVATE = "hunter2"
TRACED_HOST = """
from opentelemetry import trace
from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
from opentelemetry.sdk.trace import TracerProvider
from opentelemetry.sdk.trace.export import SimpleSpanProcessor

os.environ.update({variables!r})
provider = TracerProvider()
provider.add_span_processor(SimpleSpanProcessor(OTLPSpanExporter("{url}/v1/traces")))
trace.set_tracer_provider(provider)

@trace.get_tracer("shop").start_as_current_span("request")
def request():
    member.calls.add(timeout=60)
    Queue(member, "mail").put("hello", timeout=60)
"""


class Host(InMemorySpanExporter):
    """A program's tracer, and the spans that it has exported."""

    def __init__(self):
        super().__init__()
        self.provider = TracerProvider()
        self.provider.add_span_processor(SimpleSpanProcessor(self))
        self.span = self.provider.get_tracer("shop").start_as_current_span
        self.could_block_member = False

    def export(self, spans):
        self.could_block_member |= background.is_here()
        return super().export(spans)

    def children(self, parent):
        spans = self.get_finished_spans()
        return [span for span in spans if span.parent and span.parent[:2] == parent.context[:2]]

    def calls(self, parent):
        return [(span.name, *span.attributes.values()) for span in self.children(parent)]


@pytest.fixture
def host(monkeypatch):
    host = Host()
    monkeypatch.setattr(trace, "_TRACER_PROVIDER", host.provider)  # `set_tracer_provider` cannot be undone
    _host_spans.cache_clear()
    yield host
    _host_spans.cache_clear()
    assert not host.could_block_member
    assert not [span.name for span in host.get_finished_spans() if PRIVATE in span.to_json()]


@pytest.fixture
def collector(monkeypatch):
    for name, value in SOON.items():
        monkeypatch.setenv(name, value)
    with closing(Collector()) as collector:
        yield collector


@pytest.fixture
def member(tmp_path):
    with Member(dev=True, data_dir=tmp_path) as member:
        yield member


def test_subclass_of_client_tracing_follows_every_command(start, host):
    class Counting(ClientTracing):
        commands = 0

        async def follow(self, call):
            self.commands += 1
            return await super().follow(call)

    address = f"127.0.0.1:{free_ports(1)[0]}"
    start(1, client_listen=address)
    tracing = Counting(host.provider.get_tracer("own"), sampling=0)

    with Client(address, tracing=tracing) as client:
        client.put("a", "", timeout=T)
        with host.span("request") as request:
            client.put("b", "", timeout=T)

    assert tracing.commands == 2
    assert host.calls(request) == [("command", "put")]


def test_calls_of_members_guests_and_clients_join_the_trace(start, host):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    (owner,) = start(1, Flags, client_listen=address)
    guest = Member(Flags, guest=True, peers={"n1": str(peers_of(owner)["n1"])})

    for caller in (guest, Client(address, machine=Flags), owner):
        with closing(caller), host.span("request") as request:
            caller.put(PRIVATE, PRIVATE, timeout=T)
            caller.get(PRIVATE, T)
            caller.incr("visits", timeout=T)
            Flags.on(caller).set(PRIVATE, True, timeout=T)
            Flags.on(caller).get(PRIVATE, timeout=T)
            with caller.pipeline() as pipeline:
                pipeline.put(PRIVATE, PRIVATE)
                pipeline.call(caller.prefix, PRIVATE)

        assert host.calls(request) == [
            ("command", "put"),
            ("query", "get"),
            ("command", "incr"),
            ("command", "set"),
            ("query", "get"),
            ("pipeline",),
        ]


def test_calls_outside_a_trace_have_no_spans(member, host):
    member.put("key", "value", timeout=T)
    mail = Queue(member, "mail")
    mail.put("hello", timeout=T)
    with mail.take(T), member.pipeline():
        member.get("key", T)

    assert not host.get_finished_spans()


def test_trace_continues_at_the_leader(start, steady_leader, host, collector):
    members = start(otlp=collector.url, trace_sampling=0)

    with host.span("request") as request:
        for member in members:
            member.put("key", "value", timeout=T)
            Queue(member, "mail").put("hello", timeout=T)

    calls = {f"{span.context.span_id:016x}" for span in host.children(request)}
    assert len(calls) == 6
    until(lambda: {span.parent for span in collector.spans if span.name == "propose"} == calls)


@pytest.mark.parametrize("ttl", [SHORT_S - 0.1, SHORT_S], ids=["background thread", "task"])
def test_renewals_stay_out_of_the_trace_that_took_a_lock(tmp_path, host, monkeypatch, ttl):
    renewed = threading.Event()
    keep_alive = AsyncKeyValueCalls.keep_alive

    async def noting(*arguments):
        await keep_alive(*arguments)
        renewed.set()

    async def main():
        async with AsyncMember(dev=True, data_dir=tmp_path, sync="never") as member:
            with host.span("request") as request:
                async with AsyncLock(member, PRIVATE, ttl=ttl):
                    await async_until(renewed.is_set)
        return host.calls(request)

    monkeypatch.setattr(AsyncKeyValueCalls, "keep_alive", noting)
    calls = asyncio.run(main())

    assert ("command", "grant lease") in calls
    assert ("command", "renew lease") not in calls


def test_each_job_of_a_batch_joins_its_own_trace(member, host):
    mail = Queue(member, "mail", int)
    requests = {}

    def serve(number):
        with host.span("request") as requests[number]:
            mail.put(number, timeout=T)

    threads = [threading.Thread(target=serve, args=(number,)) for number in range(16)]
    for thread in threads:
        thread.start()
    for _ in threads:
        with mail.take(T) as job:
            assert trace.get_current_span().context.trace_id == requests[job.value].context.trace_id
        assert not trace.get_current_span().is_recording()
    for thread in threads:
        thread.join()


def test_each_attempt_has_a_span_with_the_calls_of_the_job(member, host):
    mail = Queue(member, "mail", backoff=0)

    @mail.worker()
    def send(job):
        if job.attempt == 1:
            raise ValueError(job.value)
        member.get(job.value, T)

    with host.span("request") as request:
        id = mail.put(PRIVATE, key=PRIVATE, timeout=T)
    until(lambda: not mail.length(T))

    (put,) = host.children(request)
    failed, succeeded = host.children(put)
    assert host.calls(request) == [("enqueue", "mail")]
    assert host.calls(put) == [("job", "mail", id, 1, "ValueError"), ("job", "mail", id, 2)]
    assert not failed.status.is_ok
    assert host.calls(succeeded) == [("query", "get")]


def test_async_job_does_not_inherit_the_trace_that_started_its_worker(tmp_path, host):
    member = AsyncMember(dev=True, data_dir=tmp_path)
    mail = AsyncQueue(member, "mail")
    traces = asyncio.Queue()

    async def send(job):
        traces.put_nowait(trace.get_current_span().get_span_context().trace_id)

    async def main():
        async with member, asyncio.timeout(T):
            with host.span("startup"):
                mail.worker()(send)
            with host.span("request") as request:
                await mail.put("traced", timeout=T)
            await mail.put("not traced", timeout=T)
            assert await traces.get() == request.context.trace_id
            assert await traces.get() == trace.INVALID_TRACE_ID

    asyncio.run(main())


def test_trace_leads_from_an_attached_process_to_a_job_in_another(worker, collector):
    source = TALLY + TRACED_HOST.format(url=collector.url, variables=SOON)
    owner = worker(source, otlp=collector.url, trace_sampling=0)
    attached = worker(source, otlp=collector.url, trace_sampling=0)
    assert owner("callable(Queue(member, 'mail').worker()(lambda job: member.calls.total()))") is True

    assert attached("request()") is None

    def edges():
        spans = {span.id: span for span in collector.spans.copy()}
        return {(spans[span.parent].name, span.name) for span in spans.values() if span.parent in spans}

    write = {("request", "command"), ("command", "propose")}
    job = {("request", "enqueue"), ("enqueue", "job"), ("job", "query")}
    until(lambda: edges() >= write | job, lambda: f"is the trace whole: {edges()}")


def test_host_without_opentelemetry_runs_a_traced_job_and_does_not_load_it(worker, collector):
    plain = worker()
    traced = worker(TALLY + TRACED_HOST.format(url=collector.url, variables=SOON))
    assert traced("request()") is None

    assert plain("callable(Queue(member, 'mail').worker()(lambda job: member.calls.add()))") is True
    plain.until("member.calls.total() == 2")

    assert plain("'opentelemetry' in sys.modules") is False
