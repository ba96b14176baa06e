"""A member follows OpenTelemetry's environment variables, and starts even if it cannot."""

import sys

import pytest

from quorate.member.settings import settings_from
from quorate.runtime.tracing import endpoint_of, sampling_of, spans_of
from tests.daemon.settings import settled

URL, OTHER = "http://127.0.0.1:1", "http://127.0.0.1:2"
INHERITED = {"OTEL_EXPORTER_OTLP_ENDPOINT": URL}


@pytest.mark.parametrize(
    ("otlp", "variables", "endpoint"),
    [
        (None, {}, None),
        (URL, {}, f"{URL}/v1/traces"),
        (f"{URL}/", {}, f"{URL}/v1/traces"),
        (f"{URL}/own/path", {}, f"{URL}/own/path"),
        (None, INHERITED, f"{URL}/v1/traces"),
        (None, {"OTEL_EXPORTER_OTLP_ENDPOINT": f"{URL}/base/"}, f"{URL}/base/v1/traces"),
        (None, {**INHERITED, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": OTHER}, OTHER),
        (None, {**INHERITED, "OTEL_EXPORTER_OTLP_TRACES_ENDPOINT": ""}, f"{URL}/v1/traces"),
        (OTHER, {**INHERITED, "OTEL_EXPORTER_OTLP_PROTOCOL": "grpc"}, f"{OTHER}/v1/traces"),
        ("off", INHERITED, None),
        (None, {**INHERITED, "OTEL_SDK_DISABLED": "TRUE"}, None),
        (None, {**INHERITED, "OTEL_SDK_DISABLED": "false"}, f"{URL}/v1/traces"),
        (None, {**INHERITED, "OTEL_TRACES_EXPORTER": "none"}, None),
        (None, {**INHERITED, "OTEL_TRACES_EXPORTER": "console, otlp"}, f"{URL}/v1/traces"),
    ],
)
def test_endpoint_comes_from_the_setting_or_else_the_variables(otlp, variables, endpoint):
    assert endpoint_of(settled(otlp=otlp), variables) == endpoint


def test_embedded_member_follows_the_variables_unless_told_otherwise():
    keywords = {"name": "n1", "data_dir": "d1", "peers": "n1=127.0.0.1:1"}
    assert endpoint_of(settings_from(None, keywords), INHERITED) == f"{URL}/v1/traces"
    assert endpoint_of(settings_from(None, {**keywords, "otlp": False}), INHERITED) is None


@pytest.mark.parametrize(
    ("otlp", "name", "value"),
    [
        (None, "OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
        (None, "OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "grpc"),
        (None, "OTEL_EXPORTER_OTLP_ENDPOINT", "127.0.0.1:4317"),
        (None, "OTEL_EXPORTER_OTLP_ENDPOINT", "http://ann:secret@127.0.0.1:1"),
        (None, "OTEL_TRACES_EXPORTER", "zipkin"),
        (URL, "OTEL_SDK_DISABLED", "true"),
    ],
)
def test_variable_that_prevents_tracing_is_named_in_one_warning(logged, otlp, name, value):
    assert spans_of(settled(otlp=otlp), {**INHERITED, name: value}) is None
    (line,) = logged
    assert line.startswith(f"WARNING this member sends no traces: {name} ")
    assert "secret" not in line


def test_inherited_endpoint_without_the_tracing_extra_causes_one_warning(monkeypatch, logged):
    monkeypatch.setitem(sys.modules, "quorate.actors.tracing.sender", None)
    assert spans_of(settled(), INHERITED) is None
    (line,) = logged
    assert "pip install 'quorate-raft[tracing]'" in line


def test_variable_that_the_sdk_rejects_causes_one_warning(monkeypatch, logged):
    monkeypatch.setenv("OTEL_BSP_MAX_QUEUE_SIZE", "-1")
    assert spans_of(settled(), INHERITED) is None
    (line,) = logged
    assert "max_queue_size" in line


@pytest.mark.parametrize(
    ("setting", "sampler", "argument", "sampling", "warnings"),
    [
        (None, "", "0.5", 0.01, 0),
        (None, "always_on", "", 1, 0),
        (None, "parentbased_always_off", "", 0, 0),
        (None, "parentbased_traceidratio", "0.25", 0.25, 0),
        (None, "traceidratio", "", 1, 0),
        (None, "traceidratio", "half", 0.01, 1),
        (None, "xray", "", 0.01, 1),
        ("0.01", "always_on", "", 0.01, 0),
    ],
)
def test_sampling_comes_from_the_setting_or_else_the_variables(logged, setting, sampler, argument, sampling, warnings):
    variables = {"OTEL_TRACES_SAMPLER": sampler, "OTEL_TRACES_SAMPLER_ARG": argument}
    assert sampling_of(settled(trace_sampling=setting), variables) == sampling
    assert len(logged) == warnings
