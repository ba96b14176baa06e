"""Every metric of a member: name, kind, unit, labels and help text. `docs/metrics.md` is generated from this table.

Metrics with an etcd equivalent use etcd's name after the prefix.
"""

from __future__ import annotations

from typing import NamedTuple

PREFIX = "quorate_"
NODE = "node"  # a label of every metric

COUNTER = "counter"
GAUGE = "gauge"
HISTOGRAM = "histogram"

_LATENCIES_S = (0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)
_LAGS_S = (0.001, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5)
_COMMANDS_S = (0.00001, 0.0001, 0.001, 0.01, 0.1, 1.0)
_SIZES = (1.0, 2.0, 4.0, 8.0, 16.0, 32.0, 64.0, 128.0, 256.0, 512.0, 1024.0, 2048.0, 4096.0)


class Metric(NamedTuple):
    """The definition of one metric.

    Attributes:
        name: the name without the prefix; ends with the unit, if any, and with `_total` for a counter.
        kind: `COUNTER`, `GAUGE` or `HISTOGRAM`.
        meaning: the help text.
        labels: the label names, in addition to `NODE`.
        buckets: the upper bounds of a histogram's buckets, excluding +Inf.
    """

    name: str
    kind: str
    meaning: str
    labels: tuple[str, ...] = ()
    buckets: tuple[float, ...] = ()

    @property
    def unit(self) -> str:
        """The base unit, or an empty string for a plain number."""
        last = self.name.removesuffix("_total").rpartition("_")[2]
        return last if last in ("seconds", "bytes") else ""


SECTIONS = {
    "Cluster": (
        Metric("server_has_leader", GAUGE, "Whether the member knows of a leader: 1 or 0."),
        Metric("server_is_leader", GAUGE, "Whether the member is the leader: 1 or 0."),
        Metric(
            "server_role",
            GAUGE,
            "1 for the role that the member has, 0 for the others: follower, pre-candidate, candidate, leader.",
            ("role",),
        ),
        Metric("server_leader_changes_seen_total", COUNTER, "Leader changes that the member has seen."),
        Metric("server_ready", GAUGE, "Whether clients should be sent here, as /readyz says: 1 or 0."),
        Metric("raft_term", GAUGE, "The current term."),
        Metric(
            "raft_elections_total",
            COUNTER,
            "Campaigns that the member has started, by kind: pre-vote, vote, or transfer if the leader asked for it.",
            ("kind",),
        ),
        Metric("raft_elections_won_total", COUNTER, "Elections that the member has won."),
        Metric(
            "raft_elections_lost_total",
            COUNTER,
            "Campaigns that the member has lost or abandoned, by reason.",
            ("reason",),
        ),
        Metric(
            "raft_leadership_lost_total", COUNTER, "Times that the member has lost leadership, by reason.", ("reason",)
        ),
        Metric(
            "raft_leadership_transfers_total",
            COUNTER,
            "Leadership transfers that the member has started, by result: succeeded or failed.",
            ("result",),
        ),
        Metric(
            "cluster_members",
            GAUGE,
            "Members in the current configuration, by kind: voter, witness, learner.",
            ("kind",),
        ),
        Metric(
            "cluster_failure_tolerance",
            GAUGE,
            "How many more voters can fail without losing the quorum (leader only). At 0, the next failure stops "
            "all writes.",
        ),
    ),
    "Replication": (
        Metric("server_proposals_total", COUNTER, "Entries that the member has appended to the log as leader."),
        Metric("server_proposals_pending", GAUGE, "Entries at the leader that are not committed yet; 0 elsewhere."),
        Metric("server_proposals_committed_total", COUNTER, "Entries that were committed since the member started."),
        Metric("server_proposals_applied_total", COUNTER, "Entries that were applied since the member started."),
        Metric("raft_last_index", GAUGE, "The index of the last entry in the log."),
        Metric("raft_commit_index", GAUGE, "The index of the last entry that the member knows to be committed."),
        Metric(
            "raft_applied_index",
            GAUGE,
            "The index of the last entry applied to the state machine; 0 during a restore.",
        ),
        Metric("raft_log_entries", GAUGE, "Entries in the log, excluding those compacted into a snapshot."),
        Metric("raft_batch_entries", HISTOGRAM, "Entries appended to the log per batch.", (), _SIZES),
        Metric(
            "raft_commit_duration_seconds",
            HISTOGRAM,
            "Time from the leader receiving a batch of entries to committing it.",
            (),
            _LATENCIES_S,
        ),
        Metric(
            "raft_follower_lag_entries",
            GAUGE,
            "Entries by which a follower lags behind (leader only).",
            ("follower",),
        ),
        Metric(
            "raft_follower_silent_seconds",
            GAUGE,
            "Age of the last heartbeat that a follower has acknowledged (leader only).",
            ("follower",),
        ),
        Metric(
            "raft_follower_stuck",
            GAUGE,
            "Whether a follower is behind and making no progress: 1 or 0 (leader only).",
            ("follower",),
        ),
        Metric(
            "server_staleness_seconds",
            GAUGE,
            "Time since the state machine was last known to be up to date.",
        ),
        Metric(
            "raft_messages_refused_total",
            COUNTER,
            "Messages from other members that were rejected, by reason.",
            ("reason",),
        ),
    ),
    "State machine": (
        Metric(
            "machine_command_duration_seconds",
            HISTOGRAM,
            "Time to apply a command to a custom state machine, by name; only if the machine has `command_name`.",
            ("command",),
            _COMMANDS_S,
        ),
        Metric(
            "machine_failures_total",
            COUNTER,
            "Commands and alarms of a typed machine that failed because of a bug, including those replayed at startup.",
        ),
        Metric(
            "machine_diverged_members",
            GAUGE,
            "Members whose state differed at the last consistency check (leader only).",
        ),
        Metric("machine_heals_total", COUNTER, "Times that the replica differed from a majority, and took its state."),
        Metric("machine_size_bytes", GAUGE, "Estimated memory of a typed machine's state, which its quota limits."),
        Metric("machine_quota_bytes", GAUGE, "Quota of a typed machine's state; 0 if it has none."),
        Metric("machine_quota_usage_ratio", GAUGE, "Size of the state as a share of its quota; 0 if it has no quota."),
        Metric("machine_full", GAUGE, "Whether commands are refused because the state is beyond its quota: 1 or 0."),
    ),
    "Releases of a typed machine": (
        Metric(
            "release_info",
            GAUGE,
            "Always 1. The labels are the hash and the `release` setting of the code in force, and of the "
            "member's own.",
            ("code", "label", "own_code", "own_label"),
        ),
        Metric("release_other_code_members", GAUGE, "Replicas whose code is not the one in force."),
        Metric("release_mixed_seconds", GAUGE, "Time for which some replica has had other code; 0 if none has."),
        Metric(
            "release_provisional",
            GAUGE,
            "Whether the member's state comes from other code, and has not been verified since: 1 or 0.",
        ),
        Metric("release_switches", GAUGE, "Times that the code in force has changed, in the life of the cluster."),
        Metric("release_transfers_total", COUNTER, "States that the member has fetched from another replica."),
    ),
    "Key-value store": (
        Metric(
            "store_size_bytes",
            GAUGE,
            "Size of the keys, values and leases, as counted against the quota. Witnesses have no store metrics.",
        ),
        Metric("store_quota_bytes", GAUGE, "Size beyond which the store refuses to grow; 0 if it has no quota."),
        Metric("store_quota_usage_ratio", GAUGE, "Size of the store as a share of its quota; 0 if it has no quota."),
        Metric("store_keys", GAUGE, "Keys in the store."),
        Metric("store_leases", GAUGE, "Leases, including those of locks and of keys with a TTL."),
    ),
    "Evictable keys": (
        Metric("group_size_bytes", GAUGE, "Size of a group's keys, as counted against its budget.", ("group",)),
        Metric(
            "group_budget_bytes",
            GAUGE,
            "The eviction budget. All groups share it, except that `limits` has as much for itself.",
            ("group",),
        ),
        Metric("group_evictions_total", COUNTER, "Keys that were evicted, in the life of the cluster.", ("group",)),
        Metric(
            "group_losses_total",
            COUNTER,
            "Sessions evicted while in use, task results evicted, or hits of rate limits refused for lack of space, in "
            "the life of the cluster.",
            ("group",),
        ),
    ),
    "Jobs": (
        Metric("queue_waiting_jobs", GAUGE, "Jobs that are ready, and wait for a worker.", ("queue",)),
        Metric("queue_delayed_jobs", GAUGE, "Jobs that wait for the end of a delay, or for a retry.", ("queue",)),
        Metric("queue_running_jobs", GAUGE, "Jobs that a worker holds.", ("queue",)),
        Metric("queue_dead_jobs", GAUGE, "Dead letters.", ("queue",)),
        Metric(
            "queue_oldest_job_age_seconds",
            GAUGE,
            "Time for which the oldest ready job has waited for a worker; 0 if none waits.",
            ("queue",),
        ),
        Metric(
            "schedule_last_success_timestamp_seconds",
            GAUGE,
            "When a tick last returned without an error, in seconds since the Unix epoch; 0 if none is known.",
            ("schedule",),
        ),
        Metric(
            "schedule_lateness_seconds",
            GAUGE,
            "Time since the earliest unfinished tick was due, whether or not it has begun; 0 if none is due.",
            ("schedule",),
        ),
        Metric("schedule_failing", GAUGE, "Whether the last tick was given up: 1 or 0.", ("schedule",)),
    ),
    "Snapshots": (
        Metric("snapshot_taken_total", COUNTER, "Snapshots that the member has taken of its state machine."),
        Metric(
            "snapshot_failed_total",
            COUNTER,
            "Snapshots that failed because the state machine raised an exception; the log grows until one succeeds.",
        ),
        Metric(
            "snapshot_sent_total",
            COUNTER,
            "Snapshots that the member has started sending to followers that need compacted entries.",
        ),
        Metric("snapshot_installed_total", COUNTER, "Snapshots received from a leader and installed."),
        Metric("snapshot_refused_total", COUNTER, "Received snapshots that were corrupt or did not fit on the disk."),
        Metric("snapshot_size_bytes", GAUGE, "Size of the newest snapshot; 0 if there is none."),
        Metric("snapshot_last_pause_seconds", GAUGE, "How long commands waited for the member's last snapshot."),
        Metric("snapshot_last_duration_seconds", GAUGE, "How long its last snapshot took, until it was durable."),
        Metric("snapshot_restoring", GAUGE, "Whether the state machine is being restored from a snapshot: 1 or 0."),
    ),
    "Storage": (
        Metric(
            "disk_wal_fsync_duration_seconds",
            HISTOGRAM,
            "Time to write a batch to the log and sync it to disk.",
            (),
            _LATENCIES_S,
        ),
        Metric("disk_log_bytes", GAUGE, "Disk space used by the log, including preallocated space."),
        Metric("disk_data_bytes", GAUGE, "Disk space used by the data directory."),
        Metric("disk_free_bytes", GAUGE, "Free space on the disk of the data directory."),
        Metric("disk_size_bytes", GAUGE, "Size of the disk that holds the data directory."),
        Metric("disk_full", GAUGE, "Whether the member rejects commands because its disk is full: 1 or 0."),
    ),
    "Bucket": (
        Metric(
            "bucket_backup_age_seconds",
            GAUGE,
            "Age of the bucket's newest backup; absent if none is known. It also grows while nothing changes.",
        ),
        Metric(
            "bucket_unsaved_seconds",
            GAUGE,
            "Time for which the bucket has lacked a change; 0 if it has all. Absent without a bucket.",
        ),
    ),
    "Clients": (
        Metric("client_connections", GAUGE, "Open client connections."),
        Metric("client_sessions", GAUGE, "Client sessions that the cluster remembers."),
        Metric("client_sessions_limit", GAUGE, "Maximum number of client sessions."),
        Metric("client_watches", GAUGE, "Client requests that are waiting for a change."),
        Metric("client_requests_pending", GAUGE, "Client requests in flight, including watches."),
        Metric("client_requests_total", COUNTER, "Client requests, including those for leader discovery."),
        Metric(
            "client_request_duration_seconds",
            HISTOGRAM,
            "Time to serve a request, by kind: read or write. Includes failures, but no watches or redirects; a "
            "forwarded write counts at the leader.",
            ("kind",),
            (*_LATENCIES_S, 5.0, 10.0),
        ),
        Metric(
            "client_requests_failed_total",
            COUNTER,
            "Requests that were answered with an error, by its class; NotLeader redirects the client to the leader.",
            ("error",),
        ),
    ),
    "Network": (
        Metric("network_peer_connected", GAUGE, "Whether another member can be reached: 1 or 0.", ("peer",)),
        Metric("network_connections_total", COUNTER, "Connections accepted from members and clients."),
        Metric("network_handshakes_total", COUNTER, "Accepted connections that completed the handshake."),
        Metric("network_sent_bytes_total", COUNTER, "Bytes sent to members and clients."),
        Metric("network_received_bytes_total", COUNTER, "Bytes received from members and clients."),
        Metric("network_sent_frames_total", COUNTER, "Frames sent."),
        Metric("network_received_frames_total", COUNTER, "Frames received."),
        Metric(
            "network_frames_refused_total",
            COUNTER,
            "Frames and connections that were refused, by reason.",
            ("reason",),
        ),
        Metric(
            "network_frames_dropped_total",
            COUNTER,
            "Frames that were not sent or not delivered, by reason; those still needed are resent.",
            ("reason",),
        ),
    ),
    "Runtime": (
        Metric("mailbox_messages", GAUGE, "Messages in the member's mailbox."),
        Metric(
            "event_loop_lag_seconds",
            HISTOGRAM,
            "Event loop lag, sampled ten times a second.",
            (),
            _LAGS_S,
        ),
        Metric(
            "build_info", GAUGE, "Always 1; the labels give the versions of Quorate and Python.", ("version", "python")
        ),
        Metric("process_cpu_seconds_total", COUNTER, "CPU time used by the process."),
        Metric("process_resident_memory_bytes", GAUGE, "Resident memory of the process."),
        Metric("process_start_time_seconds", GAUGE, "Process start time, in seconds since the Unix epoch."),
        Metric("process_threads", GAUGE, "Threads of the process."),
        Metric("process_open_fds", GAUGE, "Open file descriptors."),
        Metric("process_max_fds", GAUGE, "Maximum number of open file descriptors."),
    ),
}

METRICS = {metric.name: metric for metrics in SECTIONS.values() for metric in metrics}
