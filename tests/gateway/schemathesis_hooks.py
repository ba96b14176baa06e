"""Loaded by schemathesis, in its own environment. Prepares requests, and lists their statuses in statuses.txt."""

import itertools
from collections import defaultdict

import requests
import schemathesis

counters = defaultdict(itertools.count)


@schemathesis.hook
def before_call(context, case, kwargs):
    avoid_waiting(case)
    is_valid = case.meta.generation.mode.is_positive
    number = next(counters[case.operation.label, is_valid]) % 3
    if is_valid and number == 0:
        use_existing_resources(case)
    elif number != 2:  # a generated session id fails its checksum, so the rest of the request would go unread
        case.headers = {name: text for name, text in (case.headers or {}).items() if not name.startswith("Quorate-")}


@schemathesis.hook
def after_call(context, case, response):
    with open("statuses.txt", "a") as file:
        print(response.status_code, case.method, case.path, file=file)


def avoid_waiting(case):
    """Set valid durations to zero; invalid ones stay as they are."""
    if case.path.startswith("/v1/watch"):
        query = case.query or {}
        if is_within(query.get("duration", 0), 24 * 3600):
            case.query = {**query, "duration": 0}
    if isinstance(case.body, dict) and is_within(case.body.get("wait"), 3600):
        case.body = {**case.body, "wait": 0}


def is_within(seconds, limit):
    try:
        return 0 <= float(seconds) <= limit
    except TypeError, ValueError, OverflowError:
        return False


def use_existing_resources(case):
    """Replace generated names, ids and dates, which would rarely get a request past 404 or 422."""

    def send(method, path, **body):
        response = requests.request(method, case.operation.base_url.rstrip("/") + path, json=body)
        response.raise_for_status()
        return response.json() if response.content else None

    is_numbered = "Quorate-Session" in (case.headers or {})
    case.headers = {}
    if is_numbered:
        case.headers = {"Quorate-Session": send("POST", "/v1/sessions")["id"], "Quorate-Sequence": "1"}
    if case.path in ("/v1/kv/{key}", "/v1/expire/{key}"):
        send("PUT", "/v1/kv/existing")
        case.path_parameters, case.query = {"key": "existing"}, {}
    elif case.path == "/v1/incr/{key}":
        case.path_parameters, case.body = {"key": "count"}, {"amount": 1}
    elif case.path == "/v1/sessions/{id}":
        case.path_parameters = send("POST", "/v1/sessions")
    elif case.path.startswith("/v1/leases/"):
        case.path_parameters = send("POST", "/v1/leases", ttl=3600)
    elif case.path == "/v1/locks/{name}":
        lease = send("POST", "/v1/leases", ttl=3600)["id"]
        send("POST", f"/v1/locks/lock{lease}", lease=lease)
        case.path_parameters = {"name": f"lock{lease}"}
        if case.method == "POST":
            case.body = {**case.body, "lease": lease}
        elif case.method == "DELETE":
            case.query = {"lease": lease}
    elif case.path == "/v1/call/add":
        send("POST", "/v1/call/submit", id="existing")
        case.body = {**case.body, "id": "existing"}
    elif case.path == "/v1/call/stamp":  # the patterns of these fields also admit values such as month 0
        valid = {"paid": "2030-01-31T09:00:00Z", "due": "2030-02-01", "storage": 1.5, "price": "1.50"}
        case.body = {"receipt": case.body["receipt"] | valid}
