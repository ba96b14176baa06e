"""Every metric of a member: name, kind, unit, labels and meaning. `docs/metrics.md` is written from this table.

Where etcd has a metric of the same meaning, it has the same name after the prefix.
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
    """One metric.

    Attributes:
        name: without the prefix; its end names the unit, if it has one, and `_total` a counter.
        kind: `COUNTER`, `GAUGE` or `HISTOGRAM`.
        meaning: one sentence.
        labels: beside `NODE`.
        buckets: the upper bounds of a histogram's buckets, without the last one, which has none.
    """

    name: str
    kind: str
    meaning: str
    labels: tuple[str, ...] = ()
    buckets: tuple[float, ...] = ()

    @property
    def unit(self) -> str:
        """The base unit, or an empty text for a plain number."""
        last = self.name.removesuffix("_total").rpartition("_")[2]
        return last if last in ("seconds", "bytes") else ""


SECTIONS = {
    "Cluster": (
        Metric("server_has_leader", GAUGE, "Whether the member knows of a leader: 1 or 0."),
        Metric("server_is_leader", GAUGE, "Whether the member leads: 1 or 0."),
        Metric(
            "server_role",
            GAUGE,
            "1 for the role that the member has, 0 for the others: follower, pre-candidate, candidate, leader.",
            ("role",),
        ),
        Metric("server_leader_changes_seen_total", COUNTER, "How often the member has seen another leader."),
        Metric("server_ready", GAUGE, "Whether clients should be sent here, as /readyz says: 1 or 0."),
        Metric("raft_term", GAUGE, "The current term."),
        Metric(
            "raft_elections_total",
            COUNTER,
            "Campaigns that the member has begun, by kind: pre-vote, vote, or transfer if the leader asked for it.",
            ("kind",),
        ),
        Metric("raft_elections_won_total", COUNTER, "Elections that the member has won."),
        Metric("raft_elections_lost_total", COUNTER, "Campaigns that the member has given up, by reason.", ("reason",)),
        Metric(
            "raft_leadership_lost_total", COUNTER, "How often the member has ceased to lead, by reason.", ("reason",)
        ),
        Metric(
            "raft_leadership_transfers_total",
            COUNTER,
            "Transfers of leadership that the member has begun, by result: succeeded or failed.",
            ("result",),
        ),
        Metric(
            "cluster_members",
            GAUGE,
            "Members in the configuration in force, by kind: voter, witness, learner.",
            ("kind",),
        ),
        Metric(
            "cluster_failure_tolerance",
            GAUGE,
            "How many more voters may fail before there is no quorum; only from the leader. 0: the next failure stops "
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
            "The index of the last entry that its state machine has; 0 while it is restored.",
        ),
        Metric("raft_log_entries", GAUGE, "Entries in the log, without those that a snapshot has replaced."),
        Metric(
            "raft_batch_entries", HISTOGRAM, "Entries that one turn of the member has added to the log.", (), _SIZES
        ),
        Metric(
            "raft_commit_duration_seconds",
            HISTOGRAM,
            "Time from when the leader takes a batch of entries until it knows that the batch is committed.",
            (),
            _LATENCIES_S,
        ),
        Metric(
            "raft_follower_lag_entries",
            GAUGE,
            "Entries that a follower still lacks; only from the leader.",
            ("follower",),
        ),
        Metric(
            "raft_follower_silent_seconds",
            GAUGE,
            "How long ago the leader sent the last heartbeat that a follower has answered; only from the leader.",
            ("follower",),
        ),
        Metric(
            "raft_follower_stuck",
            GAUGE,
            "Whether a follower makes no progress although it lacks entries: 1 or 0; only from the leader.",
            ("follower",),
        ),
        Metric(
            "server_staleness_seconds",
            GAUGE,
            "How long ago the state machine was last known to have every committed entry.",
        ),
        Metric(
            "raft_messages_refused_total",
            COUNTER,
            "Messages of other members that the member refused, by reason.",
            ("reason",),
        ),
    ),
    "State machine": (
        Metric(
            "machine_command_duration_seconds",
            HISTOGRAM,
            "Time that a command of your own state machine takes, by its name; only if the machine has `command_name`.",
            ("command",),
            _COMMANDS_S,
        ),
        Metric(
            "machine_failures_total",
            COUNTER,
            "Commands and alarms of a typed machine that raised an exception; those replayed at a start count again.",
        ),
        Metric(
            "machine_diverged_members",
            GAUGE,
            "Members whose state differed at their last comparison. Only the leader reports it.",
        ),
    ),
    "Snapshots": (
        Metric("snapshot_taken_total", COUNTER, "Snapshots that the member has taken of its state machine."),
        Metric(
            "snapshot_failed_total",
            COUNTER,
            "How often the state machine has raised instead of giving its snapshot; the log grows until it succeeds.",
        ),
        Metric(
            "snapshot_sent_total",
            COUNTER,
            "Snapshots that the member has begun to send, because a follower needs entries that the log lacks.",
        ),
        Metric("snapshot_installed_total", COUNTER, "Snapshots of a leader that have replaced the member's log."),
        Metric("snapshot_refused_total", COUNTER, "Received snapshots that were damaged or found no disk space."),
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
        Metric("disk_log_bytes", GAUGE, "Disk space of the log, with the space reserved for it."),
        Metric("disk_data_bytes", GAUGE, "Disk space of the data directory."),
        Metric("disk_free_bytes", GAUGE, "Free space on the disk of the data directory."),
        Metric("disk_size_bytes", GAUGE, "Size of that disk."),
        Metric("disk_full", GAUGE, "Whether the member accepts no commands because its disk is full: 1 or 0."),
    ),
    "Clients": (
        Metric("client_connections", GAUGE, "Open connections of clients."),
        Metric("client_sessions", GAUGE, "Client sessions that the cluster remembers."),
        Metric("client_sessions_limit", GAUGE, "The most client sessions that it remembers."),
        Metric("client_watches", GAUGE, "Requests of clients that wait for a change."),
        Metric("client_requests_pending", GAUGE, "Requests of clients without an answer, including watches."),
        Metric("client_requests_total", COUNTER, "Requests of clients, and what they ask to find the leader."),
        Metric(
            "client_requests_failed_total",
            COUNTER,
            "Requests that were answered with an error, by its class; NotLeader sends the client to the leader.",
            ("error",),
        ),
    ),
    "Network": (
        Metric("network_peer_connected", GAUGE, "Whether another member can be reached: 1 or 0.", ("peer",)),
        Metric("network_connections_total", COUNTER, "Accepted connections, of members and clients."),
        Metric("network_handshakes_total", COUNTER, "Those of them that have completed the handshake."),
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
            "Frames that were not sent or not delivered, by reason; what matters is sent again.",
            ("reason",),
        ),
    ),
    "Runtime": (
        Metric("mailbox_messages", GAUGE, "Messages in the member's mailbox."),
        Metric(
            "event_loop_lag_seconds",
            HISTOGRAM,
            "How late a timer of the event loop was, measured ten times a second.",
            (),
            _LAGS_S,
        ),
        Metric(
            "build_info", GAUGE, "Always 1; the labels have the versions of Quorate and Python.", ("version", "python")
        ),
        Metric("process_cpu_seconds_total", COUNTER, "Processor time of the process."),
        Metric("process_resident_memory_bytes", GAUGE, "Memory of the process."),
        Metric("process_start_time_seconds", GAUGE, "When the process started, in seconds since 1970."),
        Metric("process_threads", GAUGE, "Threads of the process."),
        Metric("process_open_fds", GAUGE, "Open files and connections of the process."),
        Metric("process_max_fds", GAUGE, "The most that it may open."),
    ),
}

METRICS = {metric.name: metric for metrics in SECTIONS.values() for metric in metrics}
