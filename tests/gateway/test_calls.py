"""The commands and queries of a typed machine, over HTTP."""

import json

import pytest
from click.testing import CliRunner
from jsonschema import Draft202012Validator

from quorate import Client
from quorate.cli.main import cli
from quorate.gateway import calls
from tests.gateway.served import connect, one_member, problem, served
from tests.support.daemons import Daemon, free_ports
from tests.support.waiting import T, until

SHOP, LATER_SHOP = ("--machine", "tests.gateway.shop:Shop"), ("--machine", "tests.gateway.shop:LaterShop")
LAMP = {"label": "lamp", "parts": [{"label": "bulb", "parts": []}]}
JSON = {"Content-Type": "application/json"}


@pytest.fixture(scope="module")
def shop(tmp_path_factory):
    """An HTTP client of a gateway to a cluster that runs `Shop`."""
    with (
        one_member(tmp_path_factory.mktemp("shop"), *SHOP) as daemon,
        served(daemon.client_address) as url,
        connect(url) as http,
    ):
        yield http


def operations(http):
    paths = http.get("/openapi.json").json()["paths"]
    return {path.removeprefix("/v1/call/"): item["post"] for path, item in paths.items() if "/v1/call/" in path}


def test_commands_and_queries_take_and_return_json(shop, name):
    count = shop.post("/v1/call/add", json={"key": name, "item": LAMP}).json()

    assert count >= 1
    assert shop.post("/v1/call/item", json={"key": name}).json() == LAMP
    assert shop.post("/v1/call/größe").json() == count
    for consistency in ("lease", "stale"):
        assert shop.post("/v1/call/größe", json={"scale": 2}, params={"consistency": consistency}).json() == 2 * count


def test_store_works_beside_the_machine(shop, name):
    assert shop.put(f"/v1/kv/{name}", content=b"hello").status_code == 204
    assert shop.get(f"/v1/kv/{name}").content == b"hello"


def test_machine_errors_say_whether_the_call_had_an_effect(shop, name):
    shop.post("/v1/call/add", json={"key": name, "item": LAMP})
    refused = shop.post("/v1/call/add", json={"key": name, "item": LAMP})

    assert problem(refused) == (409, "refused", "none")
    assert (refused.json()["refusal"], refused.json()["detail"]) == ("Taken", f"{name} is taken")
    assert problem(shop.post("/v1/call/item", json={"key": "missing"})) == (409, "query-failed", "none")
    assert problem(shop.post("/v1/call/crash")) == (409, "command-failed", "none")


@pytest.mark.contract("N13")
def test_full_machine_refuses_commands_until_one_frees_space(tmp_path):
    with (
        one_member(tmp_path, "--machine", "tests.typed.machines:Archive") as daemon,
        Client(daemon.client_address) as client,
        served(daemon.client_address) as url,
        connect(url) as http,
    ):
        client.cluster.set_machine_quota(10_000, T)
        assert http.post("/v1/call/add", json={"size": 20_000}).is_success
        until(lambda: client.status(T)[0].node["sizes"]["machine"]["full"])
        refused = http.post("/v1/call/add", json={"size": 1})

        assert problem(refused) == (409, "refused", "none")
        assert refused.json()["refusal"] == "StateTooLarge"
        assert "quorate quota set --machine SIZE" in refused.json()["detail"]
        assert http.post("/v1/call/count").json() == 1

        assert http.post("/v1/call/clear").is_success
        until(lambda: http.post("/v1/call/add", json={"size": 1}).is_success)


@pytest.mark.contract("T7")
def test_declared_checks_run_once_even_if_a_request_is_repeated(tmp_path):
    with (
        one_member(tmp_path, "--machine", "tests.typed.tills:Till") as daemon,
        served(daemon.client_address) as url,
        connect(url) as http,
    ):
        rejected = http.post("/v1/call/pay", json={"payment": {"cents": -1}, "tip": 0})
        numbers = {"Quorate-Session": http.post("/v1/sessions").json()["id"], "Quorate-Sequence": "1"}
        for _ in range(2):
            assert http.post("/v1/call/pay", json={"payment": {"cents": 1}, "tip": 10}, headers=numbers).json() == 22

        assert problem(rejected) == (422, "invalid-request", "none")
        assert rejected.json()["detail"] == "Till.pay: payment is invalid: too small"
        for consistency in ("linearizable", "stale"):
            assert http.post("/v1/call/plus", json={"cents": 100}, params={"consistency": consistency}).json() == 222


@pytest.mark.parametrize(
    ("path", "body", "headers", "status", "detail"),
    [
        ("itme", b"{}", JSON, 404, "did you mean 'item'"),
        ("item", b"{}", JSON, 422, "key is missing"),
        ("item", b'{"key": 1}', JSON, 422, "key must be a string"),
        ("item", b'{"key": "\\ud800"}', JSON, 422, "not valid Unicode"),
        ("item", b"[]", JSON, 422, "must be an object"),
        ("item", b"{", JSON, 400, "not valid JSON"),
        ("item", b"\xff", JSON, 400, "not valid JSON"),
        ("größe", b'{"scale": NaN}', JSON, 400, "NaN must be in quotes"),
        ("item", b'{"key": "a"}', {"Content-Type": "text/plain"}, 415, "curl --json"),
        ("crash?consistency=stale", b"", {}, 422, "only to queries"),
    ],
)
def test_invalid_call_is_rejected(shop, path, body, headers, status, detail):
    response = shop.post(f"/v1/call/{path}", content=body, headers=headers)

    assert problem(response)[::2] == (status, "none")
    assert detail in response.json()["detail"]


def test_document_has_a_typed_operation_for_each_call(shop, name):
    components = shop.get("/openapi.json").json()["components"]
    found = operations(shop)

    def matches(part, value):
        schema = part["content"]["application/json"]["schema"]
        return Draft202012Validator({**schema, "components": components}).is_valid(value)

    assert list(found) == ["add", "crash", "gr%C3%B6%C3%9Fe", "item"]
    assert found["add"]["description"] == "Add an item, and return how many there are."
    assert matches(found["add"]["requestBody"], {"key": name, "item": LAMP})
    assert not matches(found["add"]["requestBody"], {"key": name, "item": {"label": "lamp", "parts": [{}]}})
    assert matches(found["item"]["responses"]["200"], LAMP)
    assert not matches(found["item"]["responses"]["200"], None)
    assert "consistency" in {each["name"] for each in found["item"]["parameters"]}
    assert not {"name", "consistency"} & {each["name"] for each in found["add"]["parameters"]}


def test_cluster_without_a_typed_machine_has_no_calls(http):
    response = http.post("/v1/call/submit")

    assert operations(http) == {}
    assert problem(response) == (404, "unknown-command", "none")
    assert "not a typed machine" in response.json()["detail"]


def test_gateway_waits_for_the_cluster_and_follows_an_upgrade(tmp_path, monkeypatch):
    monkeypatch.setattr(calls, "MAX_AGE_S", 3600)  # so that only a call that does not match can refresh the cache
    ports = free_ports(3)
    daemon = Daemon("n1", tmp_path, ports, f"n1=127.0.0.1:{ports[0]}")
    with served(daemon.client_address, timeout=1) as url, connect(url) as http:
        assert list(operations(http)) == ["{name}"]
        assert problem(http.post("/v1/call/crash")) == (503, "unavailable", "none")
        try:
            daemon.start(options=SHOP)
            until(lambda: http.post("/v1/call/größe").status_code == 200, "the gateway serves version 1")
            until(lambda: http.post("/v1/call/clear").status_code == 404, "the gateway lacks the new command")
            assert daemon.stop() == 0
            daemon.start(options=LATER_SHOP)
            until(lambda: http.post("/v1/call/clear", json={"reason": "sale"}).json() == "sale", "the upgrade")
            until(lambda: "clear" in operations(http), "the document has the new command")
        finally:
            daemon.close()


@pytest.mark.parametrize("first", ["clear", "add", "item"])
def test_callers_follow_additions_and_survive_renames_without_a_new_version(tmp_path, monkeypatch, first):
    monkeypatch.setattr(calls, "MAX_AGE_S", 3600)
    old, priced = {"key": "old", "item": LAMP}, {"label": "vase", "parts": [], "price": 5}
    bodies = {"clear": {"reason": "sale"}, "add": {"key": "new", "item": priced, "discount": 1}, "item": {"key": "old"}}
    with one_member(tmp_path, *SHOP) as daemon, served(daemon.client_address) as url, connect(url) as http:
        assert http.post("/v1/call/add", json=old).json() == 1
        assert http.post("/v1/call/clear").status_code == 404
        assert daemon.stop() == 0
        daemon.start(options=("--machine", "tests.gateway.shop:GrownShop"))
        until(lambda: daemon.is_ready, "the new class is in force")

        assert http.post(f"/v1/call/{first}", json=bodies[first]).status_code == 200  # finds the old description

        assert http.post("/v1/call/add", json=old).status_code == 200
        assert http.post("/v1/call/add", json=bodies["add"]).json() == 2
        assert http.post("/v1/call/item", json={"key": "new"}).json() == priced | {"price": 4}
        assert "clear" in operations(http)
        call = ["call", "--endpoints", daemon.client_address]
        assert CliRunner().invoke(cli, [*call, "clear", "sale"]).stdout == '"sale"\n'
        assert (
            CliRunner().invoke(cli, [*call, "add", "key=old", f"item={json.dumps(LAMP)}", "discount=1"]).stdout == "2\n"
        )


def test_rollback_of_an_argument_does_not_fail_callers_that_never_gave_it(tmp_path, monkeypatch):
    monkeypatch.setattr(calls, "MAX_AGE_S", 3600)
    with one_member(tmp_path, *SHOP) as daemon, served(daemon.client_address) as url, connect(url) as http:
        for count, machine in enumerate(("DiscountShop", "Shop"), 1):
            assert daemon.stop() == 0
            daemon.start(options=("--machine", f"tests.gateway.shop:{machine}"))
            until(lambda: daemon.is_ready, "the class is in force")

            assert http.post("/v1/call/add", json={"key": machine, "item": LAMP}).json() == count


def test_description_is_reused_until_it_is_too_old(shop, monkeypatch):
    fetched, describe = [], calls.describe
    monkeypatch.setattr(calls, "describe", lambda *arguments: fetched.append(1) or describe(*arguments))
    for max_age_s, total in ((0, 3), (3600, 3)):
        monkeypatch.setattr(calls, "MAX_AGE_S", max_age_s)
        assert [shop.post("/v1/call/größe").status_code for _ in range(3)] == [200] * 3
        assert len(fetched) == total
