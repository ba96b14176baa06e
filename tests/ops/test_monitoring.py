"""A real Prometheus scrapes a real cluster: the dashboard has data, and each alert fires and resolves."""

import json
import re
import subprocess
from contextlib import ExitStack, closing

import pytest

from quorate import Client, CommandFailed
from tests.bucket.conftest import bucket, s3_server
from tests.faults.conftest import in_namespaces
from tests.ops.dashboard import FILE
from tests.ops.prometheus import Prometheus, hastened, program, promtool
from tests.ops.troubled import TroubledCluster
from tests.support.daemon_cluster import trio
from tests.support.daemons import bootstrapper, quorate, ready
from tests.support.rollout import Rollout
from tests.support.unsaved import never_backed_up
from tests.support.waiting import T, until
from tests.typed.machines import Archive, Process

__all__ = ["bucket", "in_namespaces", "s3_server"]

JOB = "quorate"
CHOICE = {"$job": JOB, "$node": ".*", "$__rate_interval": "5m"}
DIVERGED = "QuorateReplicasDiverged"
HEALED = "QuorateReplicaHealed"
STALLED = "QuorateRolloutStalled"
UNSAVED = "QuorateChangesUnsaved"
MACHINE_FULL = {"QuorateMachineNearlyFull", "QuorateMachineFull"}
ONLY_IN_TROUBLE = {"Error rate", "Refused frames and connections"}
ONLY_WITH_A_BUCKET = {"Unsaved changes", "Backup age"}


@pytest.fixture(scope="module")
def watched(tmp_path_factory, in_namespaces):
    """A cluster, and the Prometheus that scrapes it."""
    program("prometheus")
    folder = tmp_path_factory.mktemp("watched")
    with ExitStack() as stack:
        cluster = TroubledCluster(folder)
        stack.callback(cluster.close)
        prometheus = Prometheus(folder / "prometheus", JOB, [member.http for member in cluster.members])
        stack.callback(prometheus.close)
        yield cluster, prometheus


def dashboard_queries():
    """Yield the title of its panel, and each query as Grafana would send it."""
    for panel in json.loads(FILE.read_text(encoding="utf-8"))["panels"]:
        for target in panel.get("targets", ()):
            query = target["expr"]
            for variable, value in CHOICE.items():
                query = query.replace(variable, value)
            yield panel["title"], query


def test_promtool_accepts_the_metrics(watched):
    cluster, _ = watched
    with cluster.troubled_jobs():
        until(lambda: "quorate_schedule_failing" in cluster.members[0].ask("/metrics")[1])
        code, text = cluster.members[0].ask("/metrics")
    assert code == 200
    assert promtool("check", "metrics", input=text) == ""


def test_each_dashboard_panel_has_data(watched):
    _, prometheus = watched
    for title, query in dashboard_queries():
        if title in ONLY_IN_TROUBLE | ONLY_WITH_A_BUCKET:
            prometheus.ask(hastened(query))
        else:
            until(lambda query=query: prometheus.ask(hastened(query)), f"does {title} show anything: {query}")


def test_each_alert_fires_on_its_fault_and_resolves(watched):
    cluster, prometheus = watched
    seen = set()

    def fire(*alerts):
        until(lambda: all_fire(alerts), lambda: f"do they fire: {set(alerts) - prometheus.firing().keys()}")

    def all_fire(alerts):
        firing = prometheus.firing()
        for alert in firing.keys() & {*alerts}:
            texts = firing[alert]["annotations"].values()
            assert not [text for text in texts if "error" in text or "no value" in text]
            seen.add(alert)
        return firing.keys() >= {*alerts}

    def end(*alerts):
        until(lambda: not prometheus.firing().keys() & {*alerts}, f"do they end: {alerts}")

    losses = ("QuorateEvictionLosses", None)
    full = (("QuorateStoreNearlyFull", None), ("QuorateStoreFull", None))
    jobs = [(f"Quorate{name}", None) for name in ("DeadLetters", "QueueStalled", "ScheduleLate", "ScheduleFailing")]
    with cluster.troubled_jobs(), cluster.full_store(), cluster.losing_results():
        fire(losses, *full, *jobs)
    end(*full, *jobs)

    flaps = ("QuorateLeadershipFlaps", None)
    with cluster.flapping():
        fire(flaps)
    cluster.lead("n2")

    troubles = (
        ("QuorateSlowSyncs", "n1"),
        ("QuorateDiskFilling", "n1"),
        ("QuorateFramesRefused", "n2"),
        ("QuorateLoopLag", "n3"),
    )
    with cluster.slow_disk(), cluster.full_disk(), cluster.strangers("n2"), cluster.held_up("n3"):
        fire(*troubles)
    end(*troubles)

    at_risk = (("QuorateQuorumAtRisk", None), ("QuorateFollowerLags", None))
    no_leader = ("QuorateNoLeader", None)
    with cluster.frozen("n3"):
        fire(*at_risk)
        with cluster.frozen("n1"):
            fire(no_leader)
    end(losses, flaps, no_leader, *at_risk)
    tested = {DIVERGED, HEALED, STALLED, UNSAVED, *MACHINE_FULL, *(name for name, _ in seen)}
    assert tested == {rule["name"] for rule in prometheus.rules()}


def test_diverged_replicas_show_in_status_and_fire_their_alert(tmp_path):
    program("prometheus")
    members = trio(tmp_path, ("--machine", "tests.typed.machines:Process"))
    endpoints = ",".join(member.client_address for member in members)
    with ExitStack() as stack:
        for member in members:
            stack.callback(member.start().close)
        until(lambda: all(member.status.get("feature_level", 0) >= 5 for member in members), "the level")
        prometheus = Prometheus(tmp_path / "prometheus", JOB, [member.http for member in members])
        stack.callback(prometheus.close)
        with Process.client(endpoints) as process:
            process.note(timeout=30)
            with pytest.raises(CommandFailed):
                process.fail(timeout=30)

        until(lambda: (DIVERGED, None) in prometheus.firing(), "does it fire")
        until(lambda: any(len(member.status["diverged"]) == 2 for member in members), "all but the leader")
        with quorate("status", "--endpoints", endpoints, stdout=subprocess.PIPE) as status:
            assert "replicas have diverged" in status.stdout.read()


@pytest.mark.extended
def test_healed_replica_and_stalled_rollout_fire_their_alerts(tmp_path):
    program("prometheus")
    with ExitStack() as stack:
        cluster = stack.enter_context(closing(Rollout(tmp_path))).begin("v1")
        prometheus = Prometheus(tmp_path / "prometheus", JOB, [member.http for member in cluster.members.values()])
        stack.callback(prometheus.close)
        until(lambda: prometheus.ask('quorate_machine_heals_total{node="n2"}'), "has it been scraped")

        cluster.diverge("n2")
        until(lambda: (HEALED, "n2") in prometheus.firing(), "does the heal fire")
        until(lambda: not any(member.status["diverged"] for member in cluster.members.values()), "do all agree again")
        copy = cluster.members["n2"].data / "diverged.backup"
        with quorate("state", copy, "--machine", "till:Till", folder=tmp_path / "n2", stdout=subprocess.PIPE) as state:
            assert json.load(state.stdout)["machine"]["fields"] == {"total": 1}

        cluster.deploy("n3", 2, "v2")
        until(lambda: (STALLED, None) in prometheus.firing(), "does the canary fire")
        assert promtool("check", "metrics", input=cluster.members["n3"].ask("/metrics")[1]) == ""
        cluster.deploy("n3", 1, "v1")
        until(lambda: (STALLED, None) not in prometheus.firing(), "does the rollback end it")


def test_full_machine_fires_its_alerts(tmp_path):
    program("prometheus")
    with ExitStack() as stack:
        daemon = bootstrapper(tmp_path, "--machine", "tests.typed.machines:Archive")
        stack.callback(daemon.start().close)
        client = stack.enter_context(Client(ready(daemon).client_address, machine=Archive))
        prometheus = stack.enter_context(closing(Prometheus(tmp_path / "prometheus", JOB, [daemon.http])))

        client.cluster.set_machine_quota(10_000, T)
        Archive.on(client).add(20_000, timeout=T)
        until(lambda: MACHINE_FULL.issubset(name for name, _ in prometheus.firing()), "do they fire")
        Archive.on(client).clear(timeout=T)
        until(lambda: MACHINE_FULL.isdisjoint(name for name, _ in prometheus.firing()), "do they end")


@pytest.mark.extended
@pytest.mark.contract("M26")
def test_cluster_without_any_backup_fires_its_alert_until_it_has_one(tmp_path, bucket):
    program("prometheus")
    with ExitStack() as stack:
        daemon = stack.enter_context(never_backed_up(tmp_path, bucket))
        prometheus = stack.enter_context(closing(Prometheus(tmp_path / "prometheus", JOB, [daemon.http])))
        alert = until(lambda: prometheus.firing().get((UNSAVED, None)), "does it fire")
        assert re.fullmatch(
            r"The bucket lacks the changes of the last [\d.m ]+s\.", alert["annotations"]["description"]
        )

        bucket.fault = None

        until(lambda: (UNSAVED, None) not in prometheus.firing(), "does it end")
        shown = {title for title, query in dashboard_queries() if prometheus.ask(hastened(query))}
        assert shown >= ONLY_WITH_A_BUCKET
        assert promtool("check", "metrics", input=daemon.ask("/metrics")[1]) == ""
