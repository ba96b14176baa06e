"""Every metric in the catalogue is measured, and reaches Prometheus and statsd unchanged."""

import ast
import re
import time
from pathlib import Path

import gevent
import pytest
from gevent import socket

from quorate import InvalidConfig, LocalCluster, Metrics, raft
from quorate.actors.metrics.catalogue import COUNTER, GAUGE, HISTOGRAM, METRICS
from quorate.actors.metrics.metrics import DiskMetrics
from quorate.actors.metrics.node import CAMPAIGN_LOST, LEADERSHIP_LOST, MAX_BATCHES, MESSAGE_REFUSED, NodeMetrics
from quorate.actors.metrics.process import LoopMetrics
from quorate.actors.metrics.prometheus import exposition
from quorate.actors.metrics.registry import Histogram, Registry, Sample
from quorate.actors.metrics.requests import RequestTimes
from quorate.actors.metrics.selection import selected
from quorate.actors.metrics.statsd import StatsdSink
from quorate.raft.driver.requests import STALE, Backup, Propose, ProposeAll, Read, ReadAll
from quorate.raft.errors import NotLeader, OutcomeUnknown
from quorate.raft.events.observer import CampaignLost, RoleChanged, TransferEnded
from quorate.raft.members.eligibility import _MAY_HAVE_LOST
from tests.support.local_clusters import raft_status
from tests.support.metrics import parsed, value
from tests.support.waiting import T, until

STRANGE = 'a"b\\c{d="e"}\nf,g|h:i#é'


class Fixed:
    """A source of given samples."""

    def __init__(self, *samples):
        self.values = samples

    def samples(self):
        return self.values


# The catalogue


def test_metric_names_follow_prometheus_conventions():
    def broken_rules(metric):
        rules = {
            "characters": re.fullmatch("[a-z][a-z0-9_]*", metric.name),
            "only counters end in _total": metric.name.endswith("_total") == (metric.kind == COUNTER),
            "suffix": not metric.name.endswith(("_count", "_sum", "_bucket", "_ms", "_milliseconds", "_mib")),
            "only histograms have buckets": bool(metric.buckets) == (metric.kind == HISTOGRAM),
            "buckets ascend": list(metric.buckets) == sorted(set(metric.buckets)),
            "kind": metric.kind in (COUNTER, GAUGE, HISTOGRAM),
            "help is a sentence": metric.meaning.endswith("."),
            "reserved labels": not {"node", "le", "instance", "job"} & set(metric.labels),
        }
        return [rule for rule, holds in rules.items() if not holds]

    assert {name: broken for name, metric in METRICS.items() if (broken := broken_rules(metric))} == {}


# Values


def test_histogram_bucket_upper_bounds_are_inclusive():
    sizes = Histogram("raft_batch_entries")
    for size in (1, 2, 3, 4096, 4097):
        sizes.observe(size)
    assert sizes.cumulative()[:4] == [1, 2, 3, 3]
    assert sizes.cumulative()[-2:] == [4, 5]
    assert sizes.sum == 1 + 2 + 3 + 4096 + 4097


@pytest.mark.long
def test_cluster_activity_is_reflected_in_metrics(tmp_path):
    metrics = Metrics()
    with LocalCluster(3, metrics=metrics, directory=tmp_path) as cluster:
        leader = cluster.wait_for_leader(T)
        for number in range(5):
            cluster.put(f"k{number}", "v", timeout=T)
        until(lambda: raft_status(cluster, leader).applied_index == raft_status(cluster, leader).last_index)
        text = metrics.text()
        status = raft_status(cluster, leader)
        assert value(text, "server_is_leader", node=leader) == 1
        assert value(text, "server_role", node=leader, role="leader") == 1
        assert value(text, "server_role", node=leader, role="follower") == 0
        assert value(text, "raft_term", node=leader) == status.term
        assert value(text, "raft_commit_index", node=leader) == status.last_index
        assert value(text, "server_proposals_total", node=leader) == status.last_index
        assert value(text, "server_proposals_pending", node=leader) == 0
        assert value(text, "raft_batch_entries_sum", node=leader) == status.last_index
        batches = value(text, "raft_batch_entries_count", node=leader)
        assert value(text, "raft_commit_duration_seconds_count", node=leader) == batches
        assert value(text, "disk_wal_fsync_duration_seconds_count", node=leader) >= batches
        assert value(text, "disk_log_bytes", node=leader) <= value(text, "disk_data_bytes", node=leader)
        assert value(text, "raft_elections_won_total", node=leader) == 1
        assert value(text, "cluster_members", node=leader, kind="voter") == 3

        follower = next(node for node in cluster.members if node != leader)
        cluster.kill(follower)
        cluster.put("k", "v", timeout=T)
        until(lambda: value(metrics.text(), "cluster_failure_tolerance", node=leader) == 0)
        text = metrics.text()
        assert value(text, "raft_follower_lag_entries", node=leader, follower=follower) > 0
        assert ("raft_term", frozenset({("node", follower)})) not in parsed(text), "a node that is down has no state"
        assert value(text, "raft_elections_won_total", node=follower) == 0, "what it has counted remains"

        cluster.restart(follower)
        until(lambda: value(metrics.text(), "cluster_failure_tolerance", node=leader) == 1)
        cluster.cluster.remove_member(follower, T)
        assert f'node="{follower}"' not in metrics.text()


def test_store_metrics_follow_the_store():
    metrics = Metrics()
    with LocalCluster(1, metrics=metrics) as cluster:
        cluster.cluster.set_quota(2048, T)
        cluster.put("k", "x" * 351, timeout=T, ttl=3600)
        expected = {"size_bytes": 1024, "quota_bytes": 2048, "quota_usage_ratio": 0.5, "keys": 1, "leases": 1}
        assert {name: value(metrics.text(), f"store_{name}", node="n1") for name in expected} == expected

        cluster.delete("k", T)
        cluster.cluster.set_quota(None, T)
        assert {value(metrics.text(), f"store_{name}", node="n1") for name in expected} == {0}


def test_cluster_collects_no_metrics_when_metrics_are_off():
    with LocalCluster(1) as cluster:
        cluster.put("k", "v", timeout=T)
        node = cluster._nodes["n1"].supervisor
        assert node._actor._metrics is None


def test_metrics_can_be_reused_by_successive_clusters():
    metrics = Metrics()
    with LocalCluster(1, metrics=metrics) as cluster:
        cluster.put("k", "v", timeout=T)
        with pytest.raises(InvalidConfig, match="no other cluster"):
            LocalCluster(1, metrics=metrics)
        cluster.put("k", "v", timeout=T)
    with LocalCluster(1, metrics=metrics) as cluster:
        cluster.put("k", "v", timeout=T)
        assert value(metrics.text(), "raft_elections_won_total", node="n1") == 2


@pytest.mark.real_time
def test_event_loop_lag_is_measured_without_waking_the_loop():
    loop = gevent.get_hub().loop
    iterations = []
    watcher = loop.prepare(ref=False)
    watcher.start(lambda: iterations.append(None))
    metrics = LoopMetrics()
    metrics.begin()

    gevent.sleep(0.35)
    assert len(iterations) <= 3, "no timer woke the loop meanwhile"
    time.sleep(0.25)
    gevent.sleep(0.001)
    metrics.end()
    watcher.stop()

    ((_, lags, _),) = metrics.samples()
    assert sum(lags.counts) >= 4, "ten times a second"
    assert sum(lags.counts[:5]) >= 3, "the loop was in time while it waited"
    assert lags.sum >= 0.1, "and late while the program slept"


@pytest.mark.parametrize("address", ["", "8125", ":8125", "localhost", "localhost:", "localhost:0", "x:65536", 8125])
def test_invalid_statsd_address_is_rejected(address):
    with pytest.raises(InvalidConfig, match="statsd"):
        Metrics(address)


def test_unknown_statsd_metric_is_rejected():
    with pytest.raises(InvalidConfig, match="no 'raft_terms'; did you mean 'raft_term'?"):
        Metrics("127.0.0.1:8125", statsd_metrics="disk_*,raft_terms")


def test_invalid_metrics_argument_is_rejected():
    with pytest.raises(InvalidConfig, match="a Metrics or None"):
        LocalCluster(1, metrics=True)


class Log:
    last_index = commit_index = base_index = 0


class FakeNode:
    def __init__(self):
        self.log = Log()
        self.leading = None


def counted(metrics, name, *labels):
    return next(sample.value for sample in metrics.samples() if (sample.name, sample.labels) == (name, labels))


def test_metrics_memory_is_bounded_on_a_leader_that_cannot_commit():
    metrics, node = NodeMetrics(), FakeNode()
    node.leading = object()
    for _ in range(2 * MAX_BATCHES):
        node.log.last_index += 1
        metrics.after_turn(node, 0.0)
    assert len(metrics._uncommitted) == MAX_BATCHES
    node.log.commit_index = node.log.last_index
    metrics.after_turn(node, 0.0)
    assert counted(metrics, "raft_commit_duration_seconds").counts[-1] == MAX_BATCHES


def test_commit_latency_is_not_measured_across_a_loss_of_leadership():
    metrics, node = NodeMetrics(), FakeNode()
    node.leading = object()
    node.log.last_index = 1
    metrics.after_turn(node, 0.0)
    node.leading = None
    metrics.after_turn(node, 0.0)
    node.leading = object()
    node.log.commit_index = 1
    metrics.after_turn(node, 0.0)
    assert sum(counted(metrics, "raft_commit_duration_seconds").counts) == 0


def test_installed_snapshot_is_not_counted_as_a_batch():
    metrics, node = NodeMetrics(), FakeNode()
    node.log.last_index = node.log.base_index = 1_000_000
    metrics.after_turn(node, 0.0)
    assert sum(counted(metrics, "raft_batch_entries").counts) == 0
    node.log.last_index += 3
    metrics.after_turn(node, 0.0)
    assert counted(metrics, "raft_batch_entries").sum == 3


def test_events_are_counted():
    metrics = NodeMetrics()
    for leader in ("n1", None, "n1", "n2"):
        metrics.observe(RoleChanged("n3", 1, "follower", leader))
    metrics.observe(CampaignLost("n3", 1, "a higher term"))
    metrics.observe(TransferEnded("n3", "n1", "n1", True))
    metrics.observe(object())
    assert counted(metrics, "server_leader_changes_seen_total") == 2
    assert counted(metrics, "raft_elections_lost_total", "a higher term") == 1
    assert counted(metrics, "raft_leadership_transfers_total", "succeeded") == 1
    assert counted(metrics, "raft_leadership_transfers_total", "failed") == 0


def test_every_reason_of_the_core_starts_at_zero():
    def strings(nodes):
        return {node.value for node in nodes if isinstance(node, ast.Constant) and isinstance(node.value, str)}

    lost, refused = set(), set()
    for path in Path(raft.__file__).parent.rglob("*.py"):
        source = path.read_text()
        if not re.search(r"become_follower\(|\.drop\(|def why_(ignored|no_vote)", source):
            continue
        for node in ast.walk(ast.parse(source)):
            called = getattr(node.func, "attr", "") if isinstance(node, ast.Call) else ""
            if called in ("become_follower", "gave_up"):
                lost |= strings(ast.walk(node))
            elif called == "drop":
                refused |= strings(node.args[:1])
            elif isinstance(node, ast.FunctionDef) and node.name == "become_follower":
                lost |= strings(node.args.defaults)
            elif isinstance(node, ast.FunctionDef) and node.name in ("why_ignored", "why_no_vote"):
                refused |= strings(part for statement in node.body[1:] for part in ast.walk(statement))

    assert lost == {*CAMPAIGN_LOST, *LEADERSHIP_LOST}
    assert refused | {_MAY_HAVE_LOST} == {*MESSAGE_REFUSED}
    assert counted(NodeMetrics(), "raft_leadership_lost_total", "no quorum is heard") == 0


def test_each_request_is_timed_once_unless_it_is_redirected(monkeypatch):
    times, replies = RequestTimes(), []

    def reply(*arguments):
        replies.append(arguments)

    writes, redirected = ProposeAll([b"a", b"b", b"c"], reply), ProposeAll([b"d"], reply)
    write, read, reads = Propose(b"e", reply), Read(b"f", STALE, reply), ReadAll([b"g", b"h"], STALE, reply)
    backup = Backup(reply)
    monkeypatch.setattr("quorate.actors.metrics.requests.monotonic", lambda: 10.0)
    times.start([writes, redirected, write, read, reads, backup])
    monkeypatch.setattr("quorate.actors.metrics.requests.monotonic", lambda: 12.0)
    writes.reply(None, [1], 0, 1)
    writes.reply(OutcomeUnknown("the leader has changed"), None, 1, 3)
    redirected.reply(NotLeader("n2"), None)
    for message in (write, read, reads, backup):
        message.reply(None, 7)

    found = {kind: (sum(value.counts), value.sum) for _, value, (kind,) in times.samples()}
    assert found == {"write": (4, 8.0), "read": (3, 6.0)}
    assert replies[0] == (None, [1], 0, 1)
    assert len(replies) == 7


def test_deleted_directory_keeps_its_last_metric_values(tmp_path):
    disk = DiskMetrics(tmp_path / "data")
    assert [sample.name for sample in disk.samples()] == ["disk_wal_fsync_duration_seconds"]
    (tmp_path / "data").mkdir()
    assert {sample.name for sample in disk.samples()} == {name for name in METRICS if name.startswith("disk_")} - {
        "disk_full"
    }


# Prometheus


def test_other_greenlets_run_during_a_long_export():
    class Queues:
        def samples(self):
            return [Sample("queue_dead_jobs", 0, (str(number),)) for number in range(1000)]

    registry = Registry()
    registry.add("n1", Queues())
    other = gevent.spawn(lambda: None)
    assert exposition(registry).count("queue=") == 1000
    assert other.dead


def test_label_values_are_escaped():
    registry = Registry()
    registry.add(STRANGE, Fixed(Sample("network_peer_connected", 1, (STRANGE,)), Sample("raft_term", 2)))
    registry.add("n2", Fixed(Sample("raft_term", 3)))
    assert parsed(exposition(registry)) == {
        ("network_peer_connected", frozenset({("node", STRANGE), ("peer", STRANGE)})): 1,
        ("raft_term", frozenset({("node", STRANGE)})): 2,
        ("raft_term", frozenset({("node", "n2")})): 3,
    }
    assert exposition(registry).count("# TYPE quorate_raft_term gauge") == 1


# Statsd


@pytest.fixture
def daemon():
    """A socket in the place of a statsd daemon."""
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listening:
        listening.bind(("127.0.0.1", 0))
        yield listening


def received(daemon, sink):
    """What a sink sends at once: a list of lines."""
    lines = []
    sink._registry.add("last", Fixed(Sample("build_info", 1, ("x", "x"))))
    sink.send()
    with gevent.Timeout(T):
        while not any("build_info" in line for line in lines):
            lines += daemon.recv(65536).decode("ascii").split("\n")
    return [line for line in lines if "build_info" not in line]


@pytest.mark.parametrize("tags", [False, True])
@pytest.mark.system
def test_statsd_gets_deltas_gauges_and_means(daemon, tags):
    times = Histogram("raft_commit_duration_seconds")
    registry = Registry()
    sink = StatsdSink(registry, *daemon.getsockname(), tags)

    def tell(count):
        samples = [
            Sample("raft_elections_total", count, ("vote",)),
            Sample("raft_term", 7),
            Sample("raft_commit_duration_seconds", times),
            Sample("process_cpu_seconds_total", 0.25),
        ]
        registry.add("n1", Fixed(*samples))
        return received(daemon, sink)

    def line(name, value, *labels):
        if tags:
            return f"quorate.{name}:{value}|#{','.join(['node:n1', *labels])}"
        return f"quorate.{'.'.join([name, 'n1', *(label.partition(':')[2] for label in labels)])}:{value}"

    still = [line("raft_term", "7|g"), line("process_cpu_seconds_total", "0.25|g")]
    times.observe(1.0)
    times.observe(2.0)
    mean = [line("raft_commit_duration_seconds_count", "2|c"), line("raft_commit_duration_seconds_mean", "1.5|g")]
    assert sorted(tell(3)) == sorted([line("raft_elections_total", "3|c", "kind:vote"), *mean, *still])
    assert sorted(tell(3)) == sorted(still)
    assert line("raft_elections_total", "2|c", "kind:vote") in tell(5)
    assert line("raft_elections_total", "1|c", "kind:vote") in tell(1), "its node has started again"
    sink.close()


@pytest.mark.system
def test_statsd_gauges_of_a_former_follower_end_at_zero(daemon):
    registry = Registry()
    sink = StatsdSink(registry, *daemon.getsockname())
    registry.add("n1", Fixed(Sample("raft_follower_stuck", 1, ("n2",)), Sample("cluster_failure_tolerance", 1)))
    assert "quorate.raft_follower_stuck.n1.n2:1|g" in received(daemon, sink)
    registry.add("n1", Fixed())
    assert received(daemon, sink) == ["quorate.raft_follower_stuck.n1.n2:0|g"]
    assert received(daemon, sink) == []


@pytest.mark.system
def test_statsd_gauge_of_a_former_release_ends_at_zero(daemon):
    registry = Registry()
    sink = StatsdSink(registry, *daemon.getsockname())
    registry.add("n1", Fixed(Sample("release_info", 1, ("aa", "", "bb", ""))))
    assert received(daemon, sink) == ["quorate.release_info.n1.aa.bb:1|g"]
    registry.add("n1", Fixed(Sample("release_info", 1, ("bb", "", "bb", ""))))
    assert received(daemon, sink) == ["quorate.release_info.n1.bb.bb:1|g", "quorate.release_info.n1.aa.bb:0|g"]


@pytest.mark.system
def test_statsd_gets_only_the_losses_since_the_member_started(daemon):
    registry = Registry()
    sink = StatsdSink(registry, *daemon.getsockname())

    def send(**losses):
        registry.add("n1", Fixed(*(Sample("group_losses_total", n, (group,)) for group, n in losses.items())))
        return received(daemon, sink)

    assert send(ä=70, ö=5) == []
    assert send() == [], "the member is cut off"
    assert send(ä=72, ö=5) == ["quorate.group_losses_total.n1._:2|c"]


@pytest.mark.system
def test_statsd_gets_only_the_chosen_metrics(daemon):
    times = Histogram("raft_commit_duration_seconds")
    times.observe(1.0)
    registry = Registry()
    samples = (Sample("raft_term", 7), Sample("raft_last_index", 8), Sample("raft_commit_duration_seconds", times))
    registry.add("n1", Fixed(*samples, Sample("disk_free_bytes", 9)))
    sink = StatsdSink(registry, *daemon.getsockname(), names=selected("raft_term, disk_*,*_mean,build_info"))
    assert received(daemon, sink) == [
        "quorate.raft_term.n1:7|g",
        "quorate.raft_commit_duration_seconds_mean.n1:1|g",
        "quorate.disk_free_bytes.n1:9|g",
    ]
    sink.close()


@pytest.mark.parametrize("tags", [False, True])
@pytest.mark.system
def test_label_values_cannot_inject_a_line(daemon, tags):
    registry = Registry()
    registry.add(STRANGE, Fixed(Sample("raft_term", 2)))
    sink = StatsdSink(registry, *daemon.getsockname(), tags)
    name = "a_b_c_d_e_f_g_h_i_"
    assert received(daemon, sink) == [
        f"quorate.raft_term:2|g|#node:{name}" if tags else f"quorate.raft_term.{name}:2|g"
    ]
    sink.close()


@pytest.mark.system
def test_open_cluster_sends_metrics_to_statsd(daemon):
    host, port = daemon.getsockname()
    with LocalCluster(1, metrics=Metrics(f"{host}:{port}")), gevent.Timeout(T):
        assert daemon.recv(65536).startswith(b"quorate.")


@pytest.mark.system
def test_final_counts_are_flushed_on_close(daemon):
    host, port = daemon.getsockname()
    with LocalCluster(1, metrics=Metrics(f"{host}:{port}")) as cluster:
        cluster.put("key", "value", timeout=T)
        last_index = raft_status(cluster, "n1").last_index
    sent = 0
    with gevent.Timeout(T):
        while sent < last_index:
            sent += sum(map(int, re.findall(r"proposals_total\.n1:(\d+)\|c", daemon.recv(65536).decode())))
    assert sent == last_index


def test_invalid_name_or_failing_source_does_not_stop_statsd_export(logged, monkeypatch):
    monkeypatch.setattr("quorate.actors.metrics.statsd.EVERY_S", 0.001)
    sink = StatsdSink(Registry(), "a..b", 8125)
    sink.begin()
    until(lambda: logged)
    gevent.sleep(0.01)
    assert not sink._sending.ready()
    sink.close()
    assert len(logged) == 1


def test_unresolvable_host_is_reported_once(logged, monkeypatch):
    monkeypatch.setattr("quorate.actors.metrics.statsd.EVERY_S", 0.001)
    tries = []

    def unknown(*args, **options):
        tries.append(args)
        raise OSError("no such name")

    monkeypatch.setattr("quorate.actors.metrics.statsd.socket.getaddrinfo", unknown)
    sink = StatsdSink(Registry(), "statsd.invalid", 8125)
    sink.begin()
    until(lambda: len(tries) > 2)
    sink.close()
    assert [line for line in logged if "statsd.invalid:8125" in line] == [
        "WARNING cannot send metrics to statsd at statsd.invalid:8125: no such name\n"
    ]
