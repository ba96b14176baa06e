"""Cache calls and tasks join the trace of a project that uses OpenTelemetry."""

from contextlib import closing

from tests.support.collector import SOON, Collector

SETTINGS = """
    INSTALLED_APPS += ["quorate.django"]
    CACHES = {"default": {"BACKEND": "quorate.django.Cache"}}
    TASKS = {"default": {"BACKEND": "quorate.django.Tasks"}}

    import os
    from opentelemetry import trace
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.trace import TracerProvider, export

    trace.set_tracer_provider(provider := TracerProvider())
    provider.add_span_processor(export.SimpleSpanProcessor(OTLPSpanExporter(os.environ["COLLECTOR"])))
"""
TASKS = """
    from django.tasks import task
    from opentelemetry import trace

    @task
    async def charge(card):
        trace.get_tracer("shop").start_span("bank").end()
        raise ValueError(card)
"""
REQUEST = """
    from asgiref.sync import async_to_sync
    from django.core.cache import cache
    from opentelemetry import trace
    from shop.tasks import charge

    with trace.get_tracer("shop").start_as_current_span("request"):
        async_to_sync(cache.aset)("hunter2", "hunter2")
        cache.get("hunter2")
        cache.get_many(["hunter2"])
        charge.enqueue("hunter2")
"""


def test_task_in_another_process_joins_the_trace_of_its_request(project):
    project.configure(SETTINGS)
    project.append("shop/tasks.py", TASKS)

    with closing(Collector()) as collector:
        project.environment |= {**SOON, "COLLECTOR": f"{collector.url}/v1/traces"}
        project.shell(REQUEST)
        project.manage("quorate_worker", "--burst")

    spans = {span.name: span for span in collector.spans}
    calls = [span.name for span in collector.spans if span.parent == spans["request"].id]
    assert calls[:4] == ["command", "query", "pipeline", "enqueue"]
    assert spans["job"].parent == spans["enqueue"].id
    assert spans["bank"].parent == spans["job"].id
    assert spans["job"].attributes["error.type"] == "ValueError"
    assert {span.trace for span in collector.spans} == {spans["request"].trace}
    assert "hunter2" not in repr(collector.spans)
