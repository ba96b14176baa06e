"""Error responses, and the OpenAPI document."""

import os
import re
import signal

import pytest

from quorate import AsyncClient, FatalError, NoEffect, OutcomeUnknown, QuorateError, TookEffect, errors
from quorate.gateway.problems import COMMON_STATUSES, Problem
from tests.gateway.served import connect, one_member, problem, served
from tests.support.daemons import free_ports
from tests.support.waiting import until

JSON = {"Content-Type": "application/json"}


@pytest.mark.contract("G3")
def test_status_and_effect_follow_the_exception_tree():
    for kind in {getattr(errors, name) for name in errors.__all__}:
        response = Problem.of(kind.__new__(kind, "a message")).response()
        status, effect = response.status_code, re.search(rb'"effect": "(\w+)"', response.body)[1]

        if issubclass(kind, NoEffect):
            assert (status == 503 or 400 <= status < 500) and effect == b"none", kind
        elif issubclass(kind, TookEffect):
            assert (status, effect) == (500, b"applied"), kind
        elif issubclass(kind, OutcomeUnknown):
            assert (status, effect) == (504, b"unknown"), kind
        else:
            assert kind is QuorateError or issubclass(kind, FatalError)
            assert (status, effect) == (502, b"unknown"), kind


@pytest.mark.contract("G3")
def test_write_to_an_unreachable_cluster_has_no_effect():
    with served(f"127.0.0.1:{free_ports(1)[0]}", timeout=0.2) as url, connect(url) as http:
        for response in (http.put("/v1/kv/k", content="v"), http.get("/v1/health"), http.get("/v1/watch")):
            assert problem(response) == (503, "unavailable", "none")
            assert response.headers["retry-after"] == "1"


@pytest.mark.contract("G3")
def test_unconfirmed_write_has_an_unknown_outcome_and_is_applied_at_most_once(tmp_path):
    with one_member(tmp_path) as member, served(member.client_address, timeout=1.0) as url, connect(url) as http:

        def revision():
            return until(lambda: http.get("/v1/health").json().get("revision"), "the cluster is healthy")

        def stalled_write():
            until(lambda: http.post("/v1/txn", json={}).is_success, "the gateway has a session")
            member.signal(signal.SIGSTOP)
            try:
                os.waitid(os.P_PID, member.process.pid, os.WSTOPPED)
                status, _, effect = problem(http.put("/v1/kv/k", content="v"))
            finally:
                member.signal(signal.SIGCONT)
            return status, effect

        before = revision()
        assert stalled_write() == (504, "unknown")
        until(lambda: http.post("/v1/txn", json={}).is_success, "a later command is applied")
        assert revision() - before <= 1


def test_unexpected_exception_is_an_unknown_outcome_and_its_text_stays_private(gateway, monkeypatch):
    monkeypatch.setattr(AsyncClient, "txn", lambda self: {}["secret"])

    with connect(gateway) as http:  # the server closes this connection
        response = http.put("/v1/kv/k")

    assert problem(response) == (502, "internal-error", "unknown")
    assert "secret" not in response.text


@pytest.mark.parametrize("path", ["/", "/docs", "/redoc", "/v1/leases/", "/v2/kv/k"])
def test_unknown_route(http, path):
    assert problem(http.get(path)) == (404, "route-not-found", "none")


def test_unsupported_method_lists_all_supported_ones(http):
    response = http.post("/v1/kv/k")

    assert problem(response) == (405, "method-not-allowed", "none")
    assert response.headers["allow"] == "DELETE, GET, HEAD, PUT"


@pytest.mark.parametrize("body", [b"{", b"\xff", b'{"ttl": ' + b"9" * 5000 + b"}"], ids=["cut off", "binary", "huge"])
def test_malformed_json(http, body):
    assert problem(http.post("/v1/leases", content=body, headers=JSON)) == (400, "malformed-request", "none")


def test_json_sent_as_a_form_names_the_remedy(http):
    response = http.post("/v1/leases", data={"ttl": 5})

    assert problem(response) == (415, "unsupported-media-type", "none")
    assert "curl --json" in response.json()["detail"]


def test_invalid_field_is_named(http):
    response = http.post("/v1/leases", json={"ttl": "5"})

    assert response.json()["detail"].startswith("body.ttl: ")


def test_document_names_its_operations_and_describes_their_errors(http):
    response = http.get("/openapi.json")
    document = response.json()
    operations = [operation for path in document["paths"].values() for operation in path.values()]

    names = [operation["operationId"] for operation in operations]
    assert {"putKey", "getKey", "listKeys", "commitTransaction", "acquireLock", "watchPrefix"} <= set(names)
    assert len(names) == len(set(names))
    assert set(re.findall(r'"#/components/schemas/([^"]+)"', response.text)) <= set(document["components"]["schemas"])
    for operation in operations:
        failures = {int(status): failure for status, failure in operation["responses"].items() if status >= "400"}
        assert set(COMMON_STATUSES) <= set(failures)
        assert {type for failure in failures.values() for type in failure.get("content", ())} <= {
            "application/problem+json"
        }
        assert not any("anyOf" in parameter["schema"] for parameter in operation.get("parameters", ()))
