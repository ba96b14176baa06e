"""A deploy is visible in `/status`, in `quorate status`, in the metrics and to an embedded member."""

from quorate import Member
from tests.support.daemon_cluster import IDS
from tests.support.metrics import scrape
from tests.support.rollout import Rollout
from tests.support.waiting import T, until
from tests.typed.machines import Stock

LABEL = '[/bold] "v2" \\'  # markup for the terminal, and syntax for Prometheus
PARTS = ["file till.py", "function Till.sell", "label"]


def test_each_step_of_a_rollout_is_visible(tmp_path, closing):
    cluster = closing(Rollout(tmp_path)).begin("v1")
    first = cluster.members["n1"]
    old = cluster.release("n1")["code"]

    def all_report(code, others):
        until(
            lambda: all((each["code"], each["others"]) == (code, others) for each in map(cluster.release, IDS)),
            lambda: str([cluster.release(id) for id in IDS]),
        )

    cluster.deploy("n3", 2, LABEL)
    new = cluster.release("n3")["own_code"]
    all_report(old, {"n3": {"code": new, "label": LABEL, "differs_in": PARTS}})
    assert cluster.shell("call", "sell") == "1\n"
    shown = cluster.shell("status", code=None)
    assert f"release in force: v1 (code {old[:8]}); mixed for 0:" in shown
    assert f"n3 has other code: {LABEL} (code {new[:8]})" in shown
    assert "n3 differs in file till.py, function Till.sell, label" in shown
    until(lambda: "a switch waits for" in cluster.shell("status", code=None))
    assert scrape(cluster.members["n3"])["release_info", old, "v1", new, LABEL] == 1
    until(lambda: scrape(first)["release_other_code_members",] == 1)
    until(lambda: scrape(first)["release_mixed_seconds",] > 0)

    cluster.deploy("n2", 2, LABEL)
    all_report(new, {"n1": {"code": old, "label": "v1", "differs_in": PARTS}})
    assert scrape(first)["release_switches",] == 1
    until(lambda: scrape(cluster.members["n3"])["release_transfers_total",] > 0)

    cluster.deploy("n1", 2, LABEL)
    all_report(new, {})
    assert f"release in force: {LABEL} (code {new[:8]})\n" in cluster.shell("status", code=None)
    found = scrape(first)
    assert [found[f"release_{name}",] for name in ("other_code_members", "mixed_seconds", "provisional")] == [0, 0, 0]


def test_embedded_member_reports_its_label(tmp_path):
    with Member(Stock, dev=True, data_dir=tmp_path, release="e9f8ea89") as member:
        release = until(lambda: member.status(T)[0].node["release"])
    assert (release["label"], release["own_label"]) == ("e9f8ea89", "e9f8ea89")
