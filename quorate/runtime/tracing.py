"""Turns on a member's tracing, from its settings or else from OpenTelemetry's environment variables.

A member often inherits those variables from a platform or a host program. They are not its own settings, so one that
it cannot follow causes a warning, and never stops it from starting.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from typing import TYPE_CHECKING

from quorate.actors.log import logger
from quorate.actors.text import text_of

from .errors import MissingLibrary
from .options import Unreadable, fraction, optional_collector
from .settings import Settings

if TYPE_CHECKING:
    from quorate.actors.tracing.spans import Spans

TRACES_PATH = "/v1/traces"
DISABLED = "OTEL_SDK_DISABLED"
EXPORTER = "OTEL_TRACES_EXPORTER"
SAMPLER, SAMPLER_ARG = "OTEL_TRACES_SAMPLER", "OTEL_TRACES_SAMPLER_ARG"
# The first of each pair takes precedence.
ENDPOINTS = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT")
PROTOCOLS = ("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL")


class _CannotFollow(Exception):
    """The variables ask for traces that this member cannot send."""


def spans_of(settings: Settings, environment: Mapping[str, str] = os.environ) -> Spans | None:
    """Return the member's span factory; None if tracing is off.

    Raises:
        MissingLibrary: `otlp` is set, but OpenTelemetry is not installed.
    """
    try:
        endpoint = endpoint_of(settings, environment)
        return None if endpoint is None else _start(settings, endpoint)
    except _CannotFollow as problem:
        logger.warning("this member sends no traces: {}", settings.spelled(str(problem)))
        return None


def endpoint_of(settings: Settings, environment: Mapping[str, str]) -> str | None:
    """Return the URL to send spans to; None if there is none."""
    if _word(environment, DISABLED) == "true":
        if settings.otlp is not None:
            raise _CannotFollow(f"{DISABLED} is true, which overrides --otlp")
        return None
    if settings.otlp is not None:
        has_path = settings.otlp.split("/", 3)[3:] not in ([], [""])
        return settings.otlp if has_path else settings.otlp.rstrip("/") + TRACES_PATH
    source = _first_set(environment, ENDPOINTS)
    exporters = [name.strip() for name in (_word(environment, EXPORTER) or "otlp").split(",")]
    if "otlp" not in settings.defaulted or not source or exporters == ["none"]:
        return None
    remedy = "set --otlp to the collector's OTLP/HTTP URL, usually on port 4318, or to off"
    if "otlp" not in exporters:
        raise _CannotFollow(f"{EXPORTER} does not list 'otlp', the only exporter that it has; {remedy}")
    protocol = _first_set(environment, PROTOCOLS)
    if protocol and _word(environment, protocol) == "grpc":
        raise _CannotFollow(f"{protocol} is grpc, but it only speaks HTTP; {remedy}")
    try:
        url = optional_collector(environment[source].strip())
    except Unreadable:
        raise _CannotFollow(f"{source} is not an http or https URL without a password or a query; {remedy}") from None
    return url if url is None or source == ENDPOINTS[0] else url.rstrip("/") + TRACES_PATH


def sampling_of(settings: Settings, environment: Mapping[str, str] = os.environ) -> float:
    """Return the fraction of commands to trace, besides those that their clients trace."""
    sampler = _word(environment, SAMPLER).removeprefix("parentbased_")
    if "trace-sampling" not in settings.defaulted or not sampler:
        return settings.trace_sampling
    ratios = {"always_on": "1", "always_off": "0", "traceidratio": _word(environment, SAMPLER_ARG) or "1"}
    try:
        return fraction(ratios[sampler])
    except KeyError, Unreadable:
        logger.warning(
            "ignoring {}: this member supports always_on, always_off, and traceidratio with a {} from 0 to 1",
            SAMPLER,
            SAMPLER_ARG,
        )
        return settings.trace_sampling


def _start(settings: Settings, endpoint: str) -> Spans:
    try:
        from quorate.actors.tracing.sender import Sender
        from quorate.actors.tracing.spans import Spans
    except ImportError as error:
        if settings.otlp is not None:
            raise MissingLibrary("otlp", "tracing", error.name or "OpenTelemetry") from error
        remedy = "run pip install 'quorate-raft[tracing]', or set --otlp to off"
        raise _CannotFollow(f"the environment names a collector, but a library is missing; {remedy}") from None
    try:
        spans = Spans(settings.name, Sender(endpoint))
    except Exception as error:  # the SDK raises various errors for invalid variables
        raise _CannotFollow(f"OpenTelemetry did not start; check the OTEL_ variables: {text_of(error)}") from None
    logger.info("sending traces to {}", endpoint)
    return spans


def _word(environment: Mapping[str, str], name: str) -> str:
    return environment.get(name, "").strip().lower()


def _first_set(environment: Mapping[str, str], names: tuple[str, ...]) -> str:
    """Return the name of the first variable that is set; an empty one is not."""
    return next((name for name in names if _word(environment, name)), "")
