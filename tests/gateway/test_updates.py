"""Increments and TTL changes. `test_sessions.py` repeats them."""

import pytest

from tests.gateway.served import problem


def test_increment_sets_a_ttl_only_on_a_new_key(http, client, name):
    url = f"/v1/incr/{name}/%FF"

    assert http.post(url, json={"amount": 2, "ttl": 600}).json() == {"value": 2}
    assert http.post(url, json={"amount": -5, "ttl": 900}).json() == {"value": -3}

    (item,) = client.prefix(name).items
    assert (item.key, item.value, client.lease_info(item.lease).ttl) == (name.encode() + b"/\xff", b"-3", 600)


@pytest.mark.parametrize(
    ("route", "held", "body", "status", "kind"),
    [
        ("incr", b"five", {"amount": 1}, 409, "not-a-number"),
        ("incr", b"5", {"amount": 1, "maximum": 5}, 409, "maximum-exceeded"),
        ("incr", b"5", {"amount": 2**63 - 1}, 409, "refused"),
        ("incr", b"5", {"amount": -(2**63) - 1}, 422, "invalid-request"),
        ("incr", b"5", {"amount": 1.5}, 422, "invalid-request"),
        ("incr", b"5", {"amount": 1, "tll": 5}, 422, "invalid-request"),
        ("expire", b"5", {}, 422, "invalid-request"),
        ("expire", b"5", {"ttl": 0}, 422, "invalid-request"),
    ],
)
def test_rejected_update_changes_nothing(http, client, name, route, held, body, status, kind):
    item = client.put_item(name, held)

    assert problem(http.post(f"/v1/{route}/{name}", json=body)) == (status, kind, "none")
    assert client.prefix(name).items == [item]


def test_expire_sets_and_removes_the_ttl(http, client, name):
    url = f"/v1/expire/{name}"
    assert problem(http.post(url, json={"ttl": 600})) == (404, "key-not-found", "none")
    client.put(name, "value")

    assert http.post(url, json={"ttl": 600}).status_code == 204
    assert client.lease_info(client.prefix(name).items[0].lease).ttl == 600

    assert http.post(url, json={"ttl": None}).status_code == 204
    assert [(item.value, item.lease) for item in client.prefix(name).items] == [(b"value", 0)]
