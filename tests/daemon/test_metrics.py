"""A daemon exports its metrics at /metrics and to statsd."""

import socket

from quorate.actors.metrics.catalogue import METRICS
from quorate.client.client import Client
from quorate.runtime.metrics import DROP_REASONS
from quorate.transport_zmq import statistics as counters
from quorate.transport_zmq.refusal import REASONS
from quorate.transport_zmq.statistics import MAX_ERRORS, OTHER, Statistics
from tests.support.daemon_cluster import trio
from tests.support.evictions import BUDGET_BYTES, lose_results
from tests.support.metrics import scrape
from tests.support.troubled_jobs import store_troubled_jobs
from tests.support.waiting import until

T = 30.0


def test_cluster_exports_every_metric_in_the_catalogue(tmp_path, closing):
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as statsd:
        statsd.bind(("127.0.0.1", 0))
        statsd.settimeout(T)
        address = f"127.0.0.1:{statsd.getsockname()[1]}"
        members = [closing(each).start() for each in trio(tmp_path, ("--statsd", address, "--statsd-tags"))]
        assert b"|#node:n" in statsd.recv(65536)
    until(lambda: all(member.is_ready for member in members))
    # With discovery, the client would open a second connection if this process stalled.
    client = closing(Client([member.client_address for member in members], discover=False))
    client.put("k", "v", timeout=T)
    store_troubled_jobs(client, "mail")
    lose_results(client, 3)
    leader = next(member for member in members if member.status["role"] == "leader")
    follower = next(member for member in members if member is not leader)

    found = scrape(leader)
    names = {name for name, *_ in found}
    known = {each.name + ("_count" if each.buckets else "") for each in METRICS.values()}
    assert known - names == {
        *("machine_size_bytes", "machine_quota_bytes", "machine_quota_usage_ratio", "machine_full"),
        "machine_command_duration_seconds_count",
        "release_info",
        "release_other_code_members",
        "release_mixed_seconds",
        "release_provisional",
        "release_switches",
        "bucket_backup_age_seconds",
        "bucket_unsaved_seconds",
    }, "the store does not time its commands, is no typed machine, and has no bucket"
    assert found["client_requests_failed_total", "NoSpace"] == 0
    assert found["client_request_duration_seconds_count", "write"] >= 2, "the session and the put"
    assert found["queue_dead_jobs", "mail"] == 1
    assert found["group_evictions_total", "tasks"] == found["group_losses_total", "tasks"] == 3
    assert 12_000 < found["group_size_bytes", "tasks"] < found["group_budget_bytes", "tasks"] == BUDGET_BYTES
    assert found["server_ready",] == 1
    assert found["client_sessions",] == 1
    assert found["client_connections",] == 1
    assert found["client_requests_total",] >= 1
    assert found["network_peer_connected", follower.id] == 1
    assert found["cluster_failure_tolerance",] == 1
    assert found["raft_follower_stuck", follower.id] == 0
    assert {reason for name, *labels in found if name == "network_frames_refused_total" for reason in labels} == {
        *REASONS
    }
    assert ("cluster_failure_tolerance",) not in scrape(follower)

    client.cluster.remove_member(leader.id, timeout=T)
    others = [member for member in members if member is not leader]
    until(lambda: not any(leader.id in labels for member in others for labels in scrape(member)), "has the leader left")
    assert all(leader.id not in member.status["transport"]["connected"] for member in others)


def test_every_reason_for_a_dropped_frame_starts_at_zero():
    reasons = {value for name, value in vars(counters).items() if name.isupper() and isinstance(value, str)}
    assert reasons - {OTHER} == {*DROP_REASONS}


def test_errors_are_counted_by_class_up_to_a_limit():
    statistics = Statistics()
    for number in range(2 * MAX_ERRORS):
        statistics.count_error(type(f"Error{number}", (Exception,), {})())
    assert len(statistics.client_errors) == MAX_ERRORS + 1
    assert statistics.client_errors[OTHER] == MAX_ERRORS
