"""`error_response`: only an error without an effect asks for a retry."""

import json
import re

import pytest

from quorate import (
    CommandFailed,
    MemberClosed,
    MemberFailed,
    NeedsVersion,
    NoEffect,
    NotAppliedHere,
    OutcomeUnknown,
    Overloaded,
    PipelineFailed,
    Refused,
    StoreFull,
    Unauthorized,
    Unavailable,
    UsageError,
    error_response,
    errors,
)
from quorate.gateway.problems import Problem
from quorate.typed.errors import FailedHalfway
from tests.support.daemons import CHECKOUT
from tests.support.logs import captured_log

pytestmark = pytest.mark.contract("C14")

KINDS = {FailedHalfway, *(getattr(errors, name) for name in errors.__all__)}


def answer(kind):
    body, status, headers = error_response(kind.__new__(kind, "a message"))
    return json.loads(body), status, headers


def test_only_no_effect_asks_for_a_retry():
    for kind in KINDS:
        body, status, headers = answer(kind)
        had_no_effect = issubclass(kind, NoEffect) and kind is not FailedHalfway

        assert status in ((409, 503) if had_no_effect else (424,)), kind
        assert (body["effect"] == "none") == had_no_effect, kind
        assert ("Retry-After" in headers) == (status == 503), kind


@pytest.mark.parametrize(
    ("status", "effect", "kinds"),
    [
        (503, "none", [Unavailable, Overloaded, MemberClosed, NeedsVersion]),
        (409, "none", [Refused, StoreFull, UsageError, CommandFailed, Unauthorized]),
        (424, "unknown", [OutcomeUnknown, PipelineFailed, MemberFailed]),
        (424, "applied", [NotAppliedHere, FailedHalfway]),
    ],
)
def test_status_and_effect(status, effect, kinds):
    for kind in kinds:
        body, found, _ = answer(kind)
        assert (found, body["effect"]) == (status, effect), kind


def test_gateway_reports_the_same_effect():
    for kind in KINDS - {FailedHalfway}:
        problem = Problem.of(kind.__new__(kind, "a message"))
        assert json.loads(problem.json())["effect"] == answer(kind)[0]["effect"], kind


def test_refusal_is_shown_and_other_messages_are_only_logged():
    with captured_log() as lines:
        refused, _, _ = error_response(Refused("1A is taken"))
        unavailable, _, _ = error_response(Unavailable("no answer", 5, {"db1:7201": "down"}))

    assert json.loads(refused)["detail"] == "1A is taken"
    assert b"db1" not in unavailable
    assert ["db1" in str(line) for line in lines if "web request" in str(line)] == [True]


def test_manual_and_examples_have_no_handler_of_their_own_and_retry_no_post():
    files = [CHECKOUT / "README.md", *CHECKOUT.glob("docs/*.md"), *CHECKOUT.glob("examples/web/*.py")]
    lines = [line for file in files for line in file.read_text(encoding="utf-8").splitlines()]
    handlers = [line for line in lines if re.search(r"(exception_|error_?)handler\(", line)]
    retries = [line for line in lines if re.search(r"curl .*--retry \d", line)]

    assert handlers and retries
    assert [line for line in handlers if "error_response" not in line] == []
    assert [line for line in retries if re.search(r"POST|--json|--data| -d ", line)] == []
