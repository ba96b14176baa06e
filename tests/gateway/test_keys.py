"""Single keys, prefixes and transactions over HTTP."""

from base64 import b64decode
from urllib.parse import quote

import pytest

from tests.gateway.served import T, problem

MIB = 1024 * 1024
INVALID = (422, "invalid-request", "none")
NOT_FOUND = (404, "key-not-found", "none")
PRECONDITION_FAILED = (412, "precondition-failed", "none")


def test_put_get_and_delete(http, client, name):
    stored = http.put(f"/v1/kv/{name}", content=b"hello")
    read, head = http.get(f"/v1/kv/{name}"), http.head(f"/v1/kv/{name}")

    (item,) = client.prefix(name, timeout=T).items
    assert (stored.status_code, read.status_code, read.content) == (204, 200, b"hello")
    assert stored.headers["etag"] == read.headers["etag"] == head.headers["etag"] == f'"{item.revision}"'
    assert head.headers["content-length"] == "5"
    assert http.delete(f"/v1/kv/{name}").status_code == 204
    assert problem(http.get(f"/v1/kv/{name}")) == problem(http.delete(f"/v1/kv/{name}")) == NOT_FOUND


@pytest.mark.parametrize(
    "suffix", [b"/a//b/", b"\n", b"a\r\nb", b"\0", b"\xff\xfe", "é☃".encode(), b"%2F+ ?#", b"/../x"]
)
def test_any_bytes_can_be_a_key(http, client, name, suffix):
    key = name.encode() + suffix
    value = bytes(range(256))

    assert http.put(f"/v1/kv/{quote(key, safe='')}", content=value).status_code == 204

    assert client.get(key, T) == value
    assert http.get(f"/v1/kv/{quote(key, safe='')}").content == value
    assert len(http.get(f"/v1/kv?prefix={quote(key, safe='')}").json()["items"]) == 1


def test_missing_key_is_not_confused_with_a_longer_one(http, client, name):
    client.put(name + "\0", "other", timeout=T)

    assert problem(http.get(f"/v1/kv/{name}")) == NOT_FOUND


def test_size_limits_of_keys_and_values(http, name):
    longest = name.ljust(1024, "k")

    assert http.put(f"/v1/kv/{longest}", content=bytes(MIB)).status_code == 204
    assert len(http.get(f"/v1/kv/{longest}").content) == MIB
    assert problem(http.put(f"/v1/kv/{name}", content=bytes(MIB + 1))) == (413, "too-large", "none")
    for key in ("", longest + "k", "é" * 513):
        assert {problem(http.request(method, f"/v1/kv/{key}")) for method in ("GET", "PUT", "DELETE")} == {INVALID}


def test_values_are_served_as_inert_bytes(http, name):
    http.put(f"/v1/kv/{name}.html", content="<script>alert(1)</script>", headers={"Content-Type": "text/html"})

    headers = http.get(f"/v1/kv/{name}.html", headers={"Accept": "text/html"}).headers

    assert headers["content-type"] == "application/octet-stream"
    assert headers["x-content-type-options"] == "nosniff"
    assert "sandbox" in headers["content-security-policy"]


def test_conditional_writes(http, name):
    url = f"/v1/kv/{name}"
    for tag in ("*", '"0"'):
        assert problem(http.put(url, content="no", headers={"If-Match": tag})) == PRECONDITION_FAILED
    first = http.put(url, content="1", headers={"If-None-Match": "*"}).headers["etag"]
    second = http.put(url, content="2", headers={"If-Match": first}).headers["etag"]

    stale = [{"If-Match": tag} for tag in (first, f"W/{first}", '"x"', f'"{"9" * 19}"')]
    for headers in (*stale, {"If-None-Match": "*"}):
        assert problem(http.put(url, content="no", headers=headers)) == PRECONDITION_FAILED
        assert problem(http.delete(url, headers=headers)) == PRECONDITION_FAILED

    assert http.get(url).text == "2"
    assert http.delete(url, headers={"If-Match": second}).status_code == 204


@pytest.mark.parametrize(
    "headers",
    [
        [("If-Match", "7")],
        [("If-Match", "")],
        [("If-Match", '"7", "8"')],
        [("If-Match", "*"), ("If-Match", '"7"')],
        [("If-None-Match", '"7"')],
    ],
)
def test_unsupported_precondition_is_rejected_rather_than_ignored(http, name, headers):
    http.put(f"/v1/kv/{name}", content="old")

    assert problem(http.put(f"/v1/kv/{name}", content="new", headers=headers)) == INVALID
    assert http.get(f"/v1/kv/{name}").text == "old"


def test_conditional_reads(http, name):
    url = f"/v1/kv/{name}"
    tag = http.put(url, content="v").headers["etag"]

    for tags in (tag, f'"0", W/{tag}', "*"):
        assert http.get(url, headers={"If-None-Match": tags}).status_code == 304
    assert http.get(url, headers={"If-None-Match": '"0"', "If-Match": f'"0", {tag}'}).text == "v"
    assert problem(http.get(url, headers={"If-Match": '"0"'})) == PRECONDITION_FAILED


def test_key_with_a_ttl_gets_a_lease(http, client, name):
    http.put(f"/v1/kv/{name}?ttl=36000.5", content="v")

    lease = client.lease_info(int(http.get(f"/v1/kv/{name}").headers["quorate-lease"]), T)

    assert (lease.ttl, lease.keys) == (36000.5, [name.encode()])


@pytest.mark.parametrize(
    "query",
    ["ttl=nan", "ttl=inf", "ttl=0", "ttl=", "tll=5", "ttl=5&ttl=6", "ttl=5&lease=1", "lease=0", f"lease={2**63}"],
)
def test_invalid_query_stores_nothing(http, name, query):
    assert problem(http.put(f"/v1/kv/{name}?{query}", content="v")) == INVALID
    assert problem(http.get(f"/v1/kv/{name}")) == NOT_FOUND


def test_listing_in_pages(http, client, name):
    items = [client.put_item(name.encode() + suffix, suffix, timeout=T) for suffix in (b"/a", b"/b", b"/\xff")]
    client.put(name + "0", "just after the prefix", timeout=T)

    first = http.get("/v1/kv", params={"prefix": f"{name}/", "limit": 2, "keys_only": True}).json()
    second = http.get("/v1/kv", params={"prefix": f"{name}/", "cursor": first["next_cursor"]}).json()

    assert first["items"] == [
        {"key": item.key.decode(), "revision": item.revision, "lease": None} for item in items[:2]
    ]
    assert [(b64decode(item["key_base64"]), item["base64"]) for item in second["items"]] == [(items[2].key, "L/8=")]
    assert second["next_cursor"] is None
    assert second["revision"] > items[-1].revision


def test_cursor_cannot_leave_the_prefix(http, client, name):
    for suffix in "abc":
        client.put(name + suffix, "v", timeout=T)

    def keys(cursor):
        page = http.get("/v1/kv", params={"prefix": f"{name}b", "cursor": cursor}).json()
        return [item["key"] for item in page["items"]]

    assert (keys("00"), keys("ff")) == ([f"{name}b"], [])


def test_prefix_is_deleted_in_atomic_batches(http, client, name):
    for start in range(0, 1001, 91):
        with client.batch(T) as batch:
            for number in range(start, start + 91):
                batch.put(f"{name}/{number}", "v")
    client.put(name, "kept", timeout=T)

    assert http.delete(f"/v1/kv?prefix={name}/").json() == {"deleted": 1000, "more": True}
    assert http.delete(f"/v1/kv?prefix={name}/").json() == {"deleted": 1, "more": False}
    assert problem(http.delete("/v1/kv")) == problem(http.delete("/v1/kv?prefix=")) == INVALID
    assert client.get(name, T) == b"kept"


def test_transaction_runs_one_branch(http, client, name):
    old = client.put_item(f"{name}/a", b"\xff", timeout=T)
    transaction = {
        "conditions": [
            {"check": "value", "key": f"{name}/a", "base64": "/w=="},
            {"check": "revision", "key": f"{name}/a", "revision": old.revision},
            {"check": "present", "key": f"{name}/a"},
            {"check": "absent", "key": f"{name}/b"},
        ],
        "then": [{"op": "put", "key": f"{name}/b", "value": "é"}, {"op": "delete", "key": f"{name}/a"}],
        "otherwise": [{"op": "get", "key": f"{name}/a"}, {"op": "get", "key": f"{name}/b"}],
    }

    first, second = (http.post("/v1/txn", json=transaction).json() for _ in range(2))

    (new,) = client.prefix(name, timeout=T).items
    assert first == {
        "succeeded": True,
        "revision": new.revision + 1,
        "results": [{"op": "put", "revision": new.revision}, {"op": "delete", "deleted": True}],
    }
    item = {"key": f"{name}/b", "value": "é", "revision": new.revision, "lease": None}
    assert not second["succeeded"]
    assert second["results"] == [{"op": "get", "item": None}, {"op": "get", "item": item}]


@pytest.mark.parametrize(
    "fields",
    [
        '"key": "", "value": "v"',
        '"key_base64": "", "value": "v"',
        '"key": "k", "key_base64": "aw==", "value": "v"',
        '"key": "k"',
        r'"key": "\ud800", "value": "v"',
        r'"key": "k", "value": "\ud800"',
        r'"key": "k", "value": "v", "\ud800": 1',
        '"key": "k", "base64": "a"',
        r'"key": "k", "base64": "AAAA\n"',
        '"key": "k", "value": 1',
        '"key": "k", "value": "v", "ttl": NaN',
        '"key": "k", "value": "v", "ttl": 1e999',
        f'"key": "k", "value": "v", "ttl": {10**400}',
        f'"key": "k", "value": "v", "lease": {2**63}',
        '"key": "k", "value": "v", "lease": true',
        '"key": "k", "value": "v", "tll": 5',
    ],
    ids=lambda fields: fields[:50],
)
def test_invalid_operation_rejects_the_whole_transaction(http, name, fields):
    body = f'{{"then": [{{"op": "put", "key": "{name}", "value": "v"}}, {{"op": "put", {fields}}}]}}'

    assert problem(http.post("/v1/txn", content=body, headers={"Content-Type": "application/json"})) == INVALID
    assert problem(http.get(f"/v1/kv/{name}")) == NOT_FOUND


def test_header_that_changes_a_write_is_never_ignored(http, name):
    url, condition = f"/v1/kv/{name}", {"If-Match": '"1"'}
    http.put(url, content="old")

    responses = [
        http.put(url, content="x", headers={"Content-Range": "bytes 0-0/3"}),
        http.put(url, content="x", headers={"Content-Encoding": "gzip"}),
        http.delete(f"/v1/kv?prefix={name}", headers=condition),
        http.post("/v1/txn", json={"then": [{"op": "delete", "key": name}]}, headers=condition),
    ]

    assert [response.status_code for response in responses] == [400, 415, 422, 422]
    assert http.get(url).text == "old"


def test_weakened_tag_matches(http, name):
    url = f"/v1/kv/{name}"
    headers = {"If-Match": "W/" + http.put(url).headers["etag"]}

    assert [http.request(method, url, headers=headers).status_code for method in ("GET", "PUT", "PUT")] == [
        200,
        204,
        412,
    ]


def test_null_is_an_empty_list(http):
    assert http.post("/v1/txn", json=dict.fromkeys(("conditions", "then", "otherwise"))).json()["results"] == []
