"""`quorate lease`, `quota`, `incr`, `expire`, `delete --prefix` and `cas --keep-lease`, against a real node."""

import re

import gevent
import pytest

from quorate.actors.errors import Unavailable
from quorate.cli.commands import lease as lease_module
from quorate.cli.commands.sizes import parse_size
from tests.support.served import cluster, endpoints_of
from tests.support.shell import Shell


@pytest.fixture
def shell(tmp_path, closing):
    shell = Shell("--endpoints", ",".join(endpoints_of(cluster(closing, tmp_path))), "--timeout", "30")
    shell("quota", "set", "none")  # waits for the feature level
    return shell


def test_put_with_a_ttl_keeps_one_lease_per_key(shell):
    first, second = (shell.json("put", "k", value, "--ttl", "3600") for value in "12")

    assert second["revision"] == first["revision"] + 1
    assert [lease["lease"] for lease in shell.json("lease", "list")["leases"]] == [second["lease"]]


def test_cas_keeps_the_lease_only_on_request(shell):
    lease = shell.json("put", "k", "1", "--ttl", "3600")["lease"]

    assert shell("cas", "k", "1", "2", "--keep-lease") == "ok\n"
    assert shell("cas", "k", "1", "3", "--keep-lease", code=1).startswith("not stored: k holds another value")
    assert [(item["value"], item["lease"]) for item in shell.json("get", "--prefix", "k")["items"]] == [("2", lease)]
    shell("cas", "k", "2", "3")
    assert shell.json("get", "--prefix", "k")["items"][0]["lease"] is None
    assert "no lease to keep" in shell("cas", "k", "1", "--absent", "--keep-lease", code=2)


def test_delete_with_a_prefix_deletes_everything_only_on_request(shell):
    for key in ("job/1", "job/2", "job0"):
        shell("put", key, "1")

    assert "add --allow-empty" in shell("delete", "--prefix", "", code=2)
    assert "needs --prefix" in shell("delete", "job0", "--allow-empty", code=2)
    assert shell.json("delete", "--prefix", "job/") == {"ok": True, "prefix": "job/", "deleted": True, "count": 2}
    assert shell("delete", "--prefix", "job/", code=1) == "no key begins with job/\n"
    assert shell("delete", "--prefix", "", "--allow-empty") == "deleted 1 key\n"


def test_leases_are_listed_shown_and_revoked(shell):
    assert shell("lease", "list") == ""
    id = shell.json("put", "a\nb", "1", "--ttl", "3600")["lease"]
    summary = rf"{id}: \d+\.\d s left of 3600\.0 s, 1 key\n"

    assert re.fullmatch(summary, shell("lease", "list"))
    assert re.fullmatch(summary + r"  a\\nb\n", shell("lease", "show", str(id)))
    shown = shell.json("lease", "show", str(id))
    assert 0 < shown.pop("remaining_s") <= 3600
    assert shown == {"ok": True, "lease": id, "found": True, "ttl_s": 3600, "keys": [{"key": "a\nb"}]}

    assert shell.json("lease", "revoke", str(id)) == {"ok": True, "lease": id, "revoked": True}
    shell("get", "a\nb", code=1)
    assert shell.json("lease", "show", str(id), code=1) == {"ok": True, "lease": id, "found": False}
    assert shell("lease", "revoke", str(id), code=1).startswith(f"there is no lease {id}")
    assert "not a valid integer" in shell("lease", "show", "seven", code=2)


def test_put_attaches_a_key_to_a_granted_lease(shell):
    id = shell("lease", "grant", "3600").strip()

    assert shell("put", "a", "1", "--lease", id) == "ok\n"
    assert shell.json("put", "b", "1", "--lease", id)["lease"] == int(id)
    assert shell.json("lease", "show", id)["keys"] == [{"key": "a"}, {"key": "b"}]
    assert shell.json("lease", "keep-alive", id, "--once") == {"ok": True, "lease": 1, "found": True, "ttl_s": 3600}
    assert "either --ttl or --lease" in shell("put", "a", "1", "--lease", id, "--ttl", "5", code=2)
    assert "0.1 to 31536000 seconds" in shell("lease", "grant", "nan", code=2)

    shell("lease", "revoke", id)
    assert shell("put", "a", "2", "--lease", id, code=1).startswith(f"not stored: there is no lease {id}")
    assert shell("lease", "keep-alive", id, code=1).startswith(f"there is no lease {id}")
    shell("get", "--prefix", "", code=1)


def test_keep_alive_outlasts_a_failed_renewal_and_exits_when_the_lease_ends(shell, monkeypatch):
    id = shell.json("lease", "grant", "3600")["lease"]
    renew, pauses = lease_module._renew, []

    def renew_with_faults(client, id, timeout):
        if len(pauses) == 2:
            raise Unavailable("no leader", timeout, {})
        if len(pauses) == 4:
            client.revoke(id, timeout)
        return renew(client, id, timeout)

    monkeypatch.setattr(lease_module, "pause", pauses.append)
    monkeypatch.setattr(lease_module, "_renew", renew_with_faults)

    assert shell("lease", "keep-alive", str(id), code=1).startswith(f"renewed lease {id} for 3600.0 s\nthere is no")
    assert len(pauses) == 4
    assert max(pauses) <= lease_module.MAX_INTERVAL_S


def test_keep_alive_gives_up_after_a_ttl_without_a_renewal(shell, monkeypatch):
    ttls = [0.1]

    def renew_once(client, id, timeout):
        if not ttls:
            raise Unavailable("no leader", timeout, {})
        return ttls.pop()

    monkeypatch.setattr(lease_module, "_renew", renew_once)

    with gevent.Timeout(60):
        assert "lease 7 may have expired" in shell("lease", "keep-alive", "7", code=3)


def test_get_with_keys_only_leaves_out_the_values(shell):
    revision = shell.json("put", "job/a\nb", "secret")["revision"]

    assert shell("get", "--prefix", "--keys-only", "job/") == "job/a\\nb\n"
    items = shell.json("get", "--prefix", "--keys-only", "job/")["items"]
    assert items == [{"key": "job/a\nb", "revision": revision, "lease": None}]
    assert "needs --prefix" in shell("get", "--keys-only", "job/", code=2)


def test_full_store_refuses_writes_and_names_the_remedy(shell):
    assert shell("quota", "set", "1KiB") == "the quota is 1.0 KiB\n"
    shell("put", "k", "x" * 351)
    assert shell("quota", "show") == "size:   512 B\nquota:  1.0 KiB (50% used)\nkeys:   1\nleases: 0\n"

    large = "x" * 1000
    for write in (("put", "l", large), ("put", "l", large, "--ttl", "60"), ("cas", "l", large, "--absent")):
        assert re.search("the store is full.*quorate quota set", shell(*write, code=5))
        assert shell.json(*write, code=5)["error"] == "StoreFull"

    assert shell.json("quota", "set", "none") == {"ok": True, "quota": None}
    evictable = {"evictable_bytes": 0, "eviction_budget": 64 << 20, "evictions": 0}
    assert shell.json("quota", "show") == {"ok": True, "bytes": 512, "keys": 1, "leases": 0, "quota": None, **evictable}
    shell("put", "l", large)


def test_eviction_budget_is_set_and_shown(shell):
    assert shell("quota", "set-eviction-budget", "16KiB") == "the eviction budget is 16.0 KiB\n"
    for page in range(5):
        shell("put", f"quorate/evictable/pages/{page}", "x" * 3000)

    assert shell("quota", "show").endswith("evictable: 14.4 KiB of 16.0 KiB\nevictions: 1\n")
    assert "or use default" in shell("quota", "set-eviction-budget", "none", code=2)
    shell("quota", "set-eviction-budget", "default")
    assert shell.json("quota", "show")["eviction_budget"] == 64 << 20


def ttls(shell):
    return [lease["ttl_s"] for lease in shell.json("lease", "list")["leases"]]


def test_incr_prints_the_sum(shell):
    assert shell("incr", "k", "--ttl", "600") == "1\n"
    assert shell("incr", "k", "-15", "--ttl", "900") == "-14\n"
    assert shell.json("incr", "k", "14") == {"ok": True, "key": "k", "stored": True, "value": 0}
    assert ttls(shell) == [600]


def test_refused_incr_changes_nothing(shell):
    shell("put", "number", "1")
    shell("put", "word", "one")
    before = shell.json("get", "--prefix", "")

    assert shell("incr", "number", "-1", "--maximum", "-1", code=1) == "not stored: the sum would exceed -1\n"
    assert shell.json("incr", "word", code=5)["error"] == "NotANumber"
    assert "64-bit" in shell("incr", "number", str(2**63 - 1), code=5)
    assert "amount" in shell("incr", "number", str(2**63), code=2)
    assert "No such option" in shell("incr", "--tll", "5", code=2)
    assert shell.json("get", "--prefix", "") == before


def test_expire_sets_and_removes_the_ttl(shell):
    assert shell.json("expire", "k", "600", code=1) == {"ok": True, "key": "k", "found": False}
    shell("put", "k", "value")

    assert shell("expire", "k", "600") == "ok\n"
    for seconds in ("0", "nan", "10m"):
        shell("expire", "k", seconds, code=2)
    assert ttls(shell) == [600]

    shell("expire", "k", "never")
    assert (ttls(shell), shell("get", "k")) == ([], "value\n")


def test_invalid_quota_is_a_usage_error():
    shell = Shell()
    assert "'lots' is not a size" in shell("quota", "set", "lots", code=2)
    assert "add a unit" in shell("quota", "set", "512", code=2)
    assert "use none for no quota" in shell("quota", "set", "0", code=2)


def test_sizes_have_binary_and_decimal_units():
    sizes = {"4096": 4096, "4096B": 4096, "512MiB": 512 << 20, "1.5Gi": 3 << 29, "1.0 KiB": 1024, "2gb": 2 * 10**9}
    assert {text: parse_size(text) for text in sizes} == sizes
    assert {parse_size(text) for text in ("", "MiB", "-1", "1e9", "1,5GiB", "nan", "5iB", "1PiB")} == {None}
