"""Sessions and numbered requests. `tests/faults/test_gateway.py` repeats requests through crashes."""

import itertools
from contextlib import contextmanager

import pytest

from quorate import Client
from quorate.client.numbered import SessionId
from tests.gateway.served import Gateway, T, connect, one_member, problem, served
from tests.support.daemons import Daemon, free_ports, quorate

pytestmark = pytest.mark.contract("G2")

WINDOW = 8
SESSION_BYTES, ALL_BYTES = 4000, 65536
OPTIONS = (
    *("--machine", "tests.gateway.shop:ClosingShop", "--session-window", WINDOW),
    *("--session-reply-bytes", SESSION_BYTES, "--reply-bytes", ALL_BYTES),
)
LAMP = {"label": "lamp", "parts": []}
EXPIRED = (410, "session-expired", "unknown")


@contextmanager
def gateway_to(endpoints, **options):
    with served(endpoints, **options) as url, connect(url) as http:
        yield http


@pytest.fixture(scope="module")
def member(tmp_path_factory):
    with one_member(tmp_path_factory.mktemp("sessions"), *OPTIONS) as daemon:
        yield daemon


@pytest.fixture(scope="module")
def http(member):
    with gateway_to(member.client_address) as http:
        yield http


@pytest.fixture(scope="module")
def other(member):
    """A second gateway to the same cluster."""
    with gateway_to(member.client_address) as http:
        yield http


@pytest.fixture
def session(http):
    return open_session(http)


def open_session(http):
    return http.post("/v1/sessions").raise_for_status().json()["id"]


def numbers(session, sequence, acknowledged=None):
    headers = {"Quorate-Session": session, "Quorate-Sequence": str(sequence)}
    return headers if acknowledged is None else headers | {"Quorate-Acknowledged": str(acknowledged)}


def put(http, key, headers):
    return http.put(f"/v1/kv/{key}", content=b"value", headers=headers)


def revision(http):
    return http.get("/v1/kv", params={"limit": 1, "keys_only": True}).json()["revision"]


def visible(response):
    return response.status_code, response.content, response.headers.get("etag"), response.headers.get("location")


def writes(http, name):
    """Return a request for each route that takes the headers, by operation id. Sent in order, each one succeeds."""
    lease = http.post("/v1/leases", json={"ttl": 600}).json()["id"]
    http.post(f"/v1/locks/{name}-lock", json={"lease": lease}).raise_for_status()
    operations = [{"op": "put", "key": f"{name}/a", "value": "1"}, {"op": "get", "key": f"{name}/a"}]
    return {
        "putKey": ("PUT", f"/v1/kv/{name}?ttl=600", None),
        "incrementKey": ("POST", f"/v1/incr/{name}-count", {"amount": 1}),
        "expireKey": ("POST", f"/v1/expire/{name}", {"ttl": 900}),
        "deleteKey": ("DELETE", f"/v1/kv/{name}", None),
        "commitTransaction": ("POST", "/v1/txn", {"then": operations}),
        "deletePrefix": ("DELETE", f"/v1/kv?prefix={name}/", None),
        "grantLease": ("POST", "/v1/leases", {"ttl": 600}),
        "keepLeaseAlive": ("POST", f"/v1/leases/{lease}/keep-alive", None),
        "releaseLock": ("DELETE", f"/v1/locks/{name}-lock?lease={lease}", None),
        "revokeLease": ("DELETE", f"/v1/leases/{lease}", None),
        "call_add": ("POST", "/v1/call/add", {"key": name, "item": LAMP}),
        "call_clear": ("POST", "/v1/call/clear", None),
    }


def send(http, request, headers):
    method, url, body = request
    return http.request(method, url, json=body, headers=headers)


def test_session_reports_the_limits_of_the_cluster(http):
    response = http.post("/v1/sessions")

    id = response.json()["id"]
    assert (response.status_code, response.json()) == (201, {"id": id, "ttl": 3600, "window": WINDOW})
    assert response.headers["location"] == f"/v1/sessions/{id}"


def test_every_write_repeated_at_another_gateway_gets_the_same_response(http, other, session, name):
    for sequence, (operation, request) in enumerate(writes(http, name).items(), 1):
        first = send(http, request, numbers(session, sequence))
        before = revision(http)

        repeat = send(other, request, numbers(session, sequence))

        assert first.is_success, operation
        assert visible(repeat) == visible(first), operation
        assert revision(http) == before, operation


def test_document_lists_the_headers_on_exactly_the_routes_that_take_them(http, name):
    operations = [each for path in http.get("/openapi.json").json()["paths"].values() for each in path.values()]

    for header in numbers("", 1, 0):
        listed = {
            each["operationId"] for each in operations if header in [one["name"] for one in each.get("parameters", ())]
        }
        assert listed == {*writes(http, name + header), "call_crash"}


def test_repeat_of_a_failed_request_fails_alike_after_the_state_has_changed(http, other, session, name):
    first = http.delete(f"/v1/kv/{name}", headers=numbers(session, 1))
    put(http, name, {})

    repeat = other.delete(f"/v1/kv/{name}", headers=numbers(session, 1))

    assert problem(first) == problem(repeat) == (404, "key-not-found", "none")
    assert http.get(f"/v1/kv/{name}").status_code == 200


def test_requests_may_arrive_out_of_order_and_are_kept_for_a_window(http, session, name):
    tags = {sequence: put(http, name, numbers(session, sequence)).headers["etag"] for sequence in (WINDOW, 2, 1)}
    assert put(http, name, numbers(session, 1)).headers["etag"] == tags[1]

    put(http, name, numbers(session, WINDOW + 1))
    before = revision(http)

    assert problem(put(http, name, numbers(session, 1))) == EXPIRED
    assert put(http, name, numbers(session, 2)).headers["etag"] == tags[2]
    assert revision(http) == before


def test_caller_that_acknowledges_decides_when_responses_are_released(http, session, name):
    tag = put(http, name, numbers(session, 1, 0)).headers["etag"]

    assert problem(put(http, name, numbers(session, WINDOW + 1, 0))) == (429, "session-full", "unknown")
    assert put(http, name, numbers(session, 1, 0)).headers["etag"] == tag
    assert put(http, name, numbers(session, WINDOW + 1, 1)).status_code == 204
    assert problem(put(http, name, numbers(session, 1, 0))) == EXPIRED


def test_large_responses_must_be_acknowledged(http, session, name):
    http.put(f"/v1/kv/{name}", content=b"x" * SESSION_BYTES)
    http.post("/v1/txn", json={"then": [{"op": "get", "key": name}]}, headers=numbers(session, 1))

    full = put(http, name, numbers(session, 2))

    assert problem(full) == (429, "session-full", "unknown")
    assert "Quorate-Acknowledged" in full.json()["detail"]
    assert put(http, name, numbers(session, 2, 1)).status_code == 204


def test_repeat_whose_response_was_dropped_reports_that_it_took_effect(http, session, name):
    http.put(f"/v1/kv/{name}", content=b"x" * ALL_BYTES)
    request = "POST", "/v1/txn", {"then": [{"op": "get", "key": name}, {"op": "put", "key": name, "value": ""}]}
    first = send(http, request, numbers(session, 1))

    assert problem(send(http, request, numbers(session, 1))) == (500, "result-unavailable", "applied")
    assert revision(http) == first.json()["revision"]


def test_outcome_is_unknown_once_the_session_is_closed(http, other, session, name):
    put(http, name, numbers(session, 1))
    before = revision(http)

    assert [other.delete(f"/v1/sessions/{session}").status_code for _ in range(2)] == [204, 204]

    for sequence in (1, 2):
        response = put(http, name, numbers(session, sequence))
        assert problem(response) == EXPIRED
        assert str(SessionId.parse(session).session) not in response.text
    assert revision(http) == before


def test_gateway_without_a_cluster_never_says_that_a_numbered_request_had_no_effect(session, name):
    with gateway_to(f"127.0.0.1:{free_ports(1)[0]}", timeout=0.05) as cut_off:
        for request in (("PUT", f"/v1/kv/{name}", None), ("POST", "/v1/call/crash", None)):
            assert problem(send(cut_off, request, {})) == (503, "unavailable", "none")
            assert problem(send(cut_off, request, numbers(session, 1))) == (504, "outcome-unknown", "unknown")


def test_rejection_by_middleware_says_nothing_about_earlier_attempts(member, session, name, tmp_path):
    with Gateway(tmp_path, member.client_address, limits={"body_bytes": 1}) as gateway, connect(gateway.url) as http:
        assert problem(put(http, name, {})) == (413, "too-large", "none")
        assert problem(put(http, name, numbers(session, 1))) == (413, "too-large", "unknown")


def test_reused_number_changes_nothing_and_causes_no_server_error(http, name):
    requests = writes(http, name)
    sessions = {operation: open_session(http) for operation in requests}
    for operation, request in requests.items():
        send(http, request, numbers(sessions[operation], 1)).raise_for_status()
    before = revision(http)

    responses = {
        (first, second): send(http, requests[second], numbers(sessions[first], 1))
        for first, second in itertools.permutations(requests, 2)
    }

    assert {pair: response.text for pair, response in responses.items() if response.is_server_error} == {}
    assert problem(responses["grantLease", "putKey"]) == (422, "sequence-reused", "unknown")
    assert problem(responses["call_add", "call_clear"]) == (422, "sequence-reused", "unknown")
    assert revision(http) == before


def test_mistyped_and_guessable_session_ids_are_rejected(http, session, name):
    typos = [session[:at] + ("1" if session[at] == "0" else "0") + session[at + 1 :] for at in (5, 20, 39)]
    log_index = str(SessionId.parse(session)._replace(session=7))

    for id in (*typos, log_index, session[:-1], "1"):
        assert problem(put(http, name, numbers(id, 1))) == (422, "invalid-request", "unknown")
        assert problem(http.delete(f"/v1/sessions/{id}")) == (422, "invalid-request", "none")
    assert http.get(f"/v1/kv/{name}").status_code == 404


def test_incomplete_or_malformed_numbers_are_rejected(http, session, name):
    cases = [
        {"Quorate-Session": session},
        {"Quorate-Sequence": "1"},
        {"Quorate-Acknowledged": "0"},
        *(numbers(session, sequence) for sequence in ("", "0", "-1", "1.0", "1_0", 2**63, "9" * 5000)),
        *(numbers(session, 2, acknowledged) for acknowledged in ("", "-1", "2")),
        [*numbers(session, 1).items(), ("Quorate-Sequence", "2")],
    ]

    for headers in cases:
        assert problem(put(http, name, headers))[:2] == (422, "invalid-request"), headers
    assert http.get(f"/v1/kv/{name}").status_code == 404
    assert put(http, name, numbers(session, 2**63 - 1)).status_code == 204


def test_reads_do_not_use_up_a_number(http, session, name):
    assert http.get("/v1/leases", headers=numbers(session, 1)).status_code == 200  # commits an empty command
    assert http.post("/v1/call/größe", headers=numbers(session, 1)).status_code == 200

    assert put(http, name, numbers(session, 1)).status_code == 204
    assert http.get(f"/v1/kv/{name}").content == b"value"


def test_acquiring_a_lock_rejects_the_headers(http, session, name):
    lease = http.post("/v1/leases", json={"ttl": 600}).json()["id"]

    response = http.post(f"/v1/locks/{name}", json={"lease": lease}, headers=numbers(session, 1))

    assert problem(response) == (422, "cannot-be-numbered", "none")
    assert http.get(f"/v1/locks/{name}").status_code == 404


def test_restored_cluster_does_not_continue_a_session(member, http, session, name, tmp_path):
    with Client(member.client_address, machine=None) as client:
        client.cluster.backup(tmp_path / "backup", T)
    put(http, name, numbers(session, 1))  # the backup has the session, but not this request
    restore = quorate("restore", tmp_path / "backup", tmp_path / "new", "--members", "n1", *OPTIONS[:2])
    assert restore.wait(T) == 0
    ports = free_ports(3)
    restored = Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}", OPTIONS)
    (tmp_path / "new" / "n1").rename(restored.data)

    try:
        with gateway_to(restored.start().client_address) as new:
            repeat = put(new, name, numbers(session, 1))

            assert problem(repeat) == EXPIRED
            assert "restored" in repeat.json()["detail"]
            assert new.get(f"/v1/kv/{name}").status_code == 404
            assert put(new, name, numbers(open_session(new), 1)).status_code == 204
    finally:
        restored.close()
