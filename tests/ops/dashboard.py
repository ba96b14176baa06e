"""Writes the Grafana dashboard from the list below: `python -m tests.ops.dashboard`.

In a query, `NAME{}` is a metric of the catalogue for the members selected at the top of the dashboard, and
`NAME{all}` for the whole cluster. A panel's description defaults to the catalogue's help text for its first metric.
"""

import json
import re
from string import ascii_uppercase
from typing import NamedTuple

from quorate.actors.metrics.catalogue import METRICS, PREFIX
from tests.docs.pages import CHECKOUT

FILE = CHECKOUT / "ops" / "helm" / "quorate" / "files" / "grafana" / "dashboards" / "quorate.json"
COLUMNS = 24
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
ALL = 'job="$job"'
CHOSEN = f'{ALL}, node=~"$node"'
HEIGHT, STAT_HEIGHT = 8, 4
LEGEND = {"legend": {"displayMode": "list", "placement": "bottom"}, "tooltip": {"mode": "multi", "sort": "desc"}}
METRIC = re.compile(r"\b(\w+)\{(all)?\}")
HISTOGRAM_SERIES = re.compile(r"_(bucket|sum|count)$")


class Panel(NamedTuple):
    """A Grafana panel. `queries` maps legends to queries; `width` is in columns, out of 24."""

    title: str
    unit: str
    queries: dict[str, str]
    kind: str = "timeseries"
    options: dict = {}
    defaults: dict = {}
    width: int = 8


def steps(*colors):
    """Thresholds, from (lower bound, color) pairs."""
    return {"mode": "absolute", "steps": [{"value": value, "color": color} for value, color in colors]}


def number(title, query, unit="none", legend="", thresholds=((None, "text"),), text="value"):
    """A small panel that shows the current value, or its legend."""
    options = {
        "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
        "textMode": text,
        "colorMode": "value",
        "graphMode": "none",
        "justifyMode": "center",
    }
    return Panel(title, unit, {legend: query}, "stat", options, {"thresholds": steps(*thresholds)}, width=4)


def rate(metric, by="node"):
    return f"sum by ({by}) (rate({metric}[$__rate_interval]))"


def replicated_rate(metric):
    return f"max by (group) (rate({metric}[$__rate_interval]))"


def quantile(share, metric, by=""):
    return f"histogram_quantile({share}, sum by (le{by}) (rate({metric}_bucket{{}}[$__rate_interval])))"


ROLES = {
    "0": {"text": "no leader", "color": "red", "index": 0},
    "1": {"text": "follower", "color": "blue", "index": 1},
    "2": {"text": "leader", "color": "green", "index": 2},
}
GOOD_FROM_1 = ((None, "red"), (1, "green"))
BAD_FROM_1 = ((None, "green"), (1, "red"))
SHARE = {"min": 0, "max": 1}

# For panels that show something other than their first metric.
DESCRIPTIONS = {
    "Leader": "The member that currently reports itself as the leader.",
    "Members up": "Members that Prometheus can scrape.",
    "Firing alerts": "Alerts currently firing for this cluster.",
    "Commit rate": "Entries committed per second.",
    "Member roles": "Whether each member is the leader, is a follower, or knows of no leader.",
    "Apply backlog": "Entries that are committed but not yet applied to the state machine.",
    "Size by group": "All groups share the budget, except that `limits` has as much for itself.",
    "Evictions": "Keys evicted per second. This is normal for a cache.",
    "Losses": "Sessions evicted while in use, task results evicted, and hits refused for lack of space, per second.",
    "WAL fsync rate": "Log syncs per second.",
    "Session usage": "Client sessions as a share of the session limit.",
    "CPU usage (cores)": "CPU seconds used per second. Near 1, the member is CPU-bound.",
    "File descriptor usage": "Open file descriptors as a share of the limit.",
    "Network traffic": "Bytes per second sent to and received from members and clients.",
    "Snapshots": "Snapshots taken, sent, installed and refused since the member started.",
    "Start time": "When the member's process started.",
    "Version": "The versions of Quorate and Python that each member runs.",
}

ROWS = {
    "Overview": (
        number("Leader", "server_is_leader{all} == 1", legend="{{node}}", text="name"),
        number("Members up", 'sum(up{job="$job"}) or vector(0)'),
        number("Failure tolerance", "max(cluster_failure_tolerance{all})", thresholds=GOOD_FROM_1),
        number("Firing alerts", 'count(ALERTS{alertstate="firing", job="$job"}) or vector(0)', thresholds=BAD_FROM_1),
        number("Term", "max(raft_term{all})"),
        number("Commit rate", "max(rate(server_proposals_committed_total{all}[$__rate_interval]))", "ops"),
        Panel(
            "Member roles",
            "none",
            {"{{node}}": "server_has_leader{} + server_is_leader{}"},
            "state-timeline",
            {"showValue": "never", "mergeValues": True, "rowHeight": 0.8},
            {"mappings": [{"type": "value", "options": ROLES}]},
            width=12,
        ),
        Panel("Leader changes", "none", {"{{node}}": "server_leader_changes_seen_total{}"}, width=6),
        Panel("Elections started", "ops", {"{{node}} {{kind}}": rate("raft_elections_total{}", "node, kind")}, width=6),
    ),
    "Replication": (
        Panel("Commit rate", "ops", {"{{node}}": rate("server_proposals_committed_total{}")}),
        Panel(
            "Commit latency",
            "s",
            {
                "p50": quantile(0.5, "raft_commit_duration_seconds"),
                "p99": quantile(0.99, "raft_commit_duration_seconds"),
            },
        ),
        Panel("Pending proposals", "none", {"{{node}}": "server_proposals_pending{}"}),
        Panel("Follower lag", "none", {"{{follower}}": "max by (follower) (raft_follower_lag_entries{all})"}),
        Panel("Follower last contact", "s", {"{{follower}}": "max by (follower) (raft_follower_silent_seconds{all})"}),
        Panel("Read staleness", "s", {"{{node}}": "server_staleness_seconds{}"}),
        Panel("Apply backlog", "none", {"{{node}}": "raft_commit_index{} - raft_applied_index{}"}),
        Panel(
            "Average batch size",
            "none",
            {"{{node}}": f"{rate('raft_batch_entries_sum{}')} / {rate('raft_batch_entries_count{}')}"},
        ),
        Panel(
            "Snapshots",
            "none",
            {
                f"{{{{node}}}} {what}": f"snapshot_{what}_total{{}}"
                for what in ("taken", "sent", "installed", "refused")
            },
        ),
    ),
    "Key-value store": (
        Panel("Quota usage", "percentunit", {"{{node}}": "store_quota_usage_ratio{}"}, width=6),
        Panel(
            "Store size",
            "bytes",
            {"{{node}}": "store_size_bytes{}", "quota": "max(store_quota_bytes{all}) > 0"},
            width=6,
        ),
        Panel("Keys", "none", {"{{node}}": "store_keys{}"}, width=6),
        Panel("Leases", "none", {"{{node}}": "store_leases{}"}, width=6),
    ),
    "Evictable keys": (
        Panel(
            "Size by group",
            "bytes",
            {"{{group}}": "max by (group) (group_size_bytes{all})", "budget": "max(group_budget_bytes{all})"},
        ),
        Panel("Evictions", "ops", {"{{group}}": replicated_rate("group_evictions_total{all}")}),
        Panel("Losses", "ops", {"{{group}}": replicated_rate("group_losses_total{all}")}),
    ),
    "Storage": (
        Panel(
            "WAL fsync latency (p99)", "s", {"{{node}}": quantile(0.99, "disk_wal_fsync_duration_seconds", ", node")}
        ),
        Panel("WAL fsync rate", "ops", {"{{node}}": rate("disk_wal_fsync_duration_seconds_count{}")}),
        Panel("Free disk space", "percentunit", {"{{node}}": "disk_free_bytes{} / disk_size_bytes{}"}, defaults=SHARE),
        Panel("Data directory size", "bytes", {"{{node}}": "disk_data_bytes{}"}),
        Panel("Log size", "bytes", {"{{node}}": "disk_log_bytes{}"}),
        Panel("Log entries", "none", {"{{node}}": "raft_log_entries{}"}),
    ),
    "Bucket": (
        Panel("Unsaved changes", "s", {"{{node}}": "bucket_unsaved_seconds{}"}, width=12),
        Panel("Backup age", "s", {"{{node}}": "bucket_backup_age_seconds{}"}, width=12),
    ),
    "Clients": (
        Panel("Request rate", "reqps", {"{{node}}": rate("client_requests_total{}")}),
        Panel(
            "Request latency",
            "s",
            {
                "{{kind}} p50": quantile(0.5, "client_request_duration_seconds", ", kind"),
                "{{kind}} p99": quantile(0.99, "client_request_duration_seconds", ", kind"),
            },
        ),
        Panel(
            "Error rate", "ops", {"{{node}} {{error}}": f"{rate('client_requests_failed_total{}', 'node, error')} > 0"}
        ),
        Panel(
            "Requests in flight",
            "none",
            {"{{node}} all": "client_requests_pending{}", "{{node}} watches": "client_watches{}"},
            width=6,
        ),
        Panel("Connections", "none", {"{{node}}": "client_connections{}"}, width=6),
        Panel(
            "Session usage",
            "percentunit",
            {"{{node}}": "client_sessions{} / client_sessions_limit{}"},
            defaults=SHARE,
            width=6,
        ),
        Panel(
            "Refused frames and connections",
            "ops",
            {"{{node}} {{reason}}": f"{rate('network_frames_refused_total{}', 'node, reason')} > 0"},
            width=6,
        ),
    ),
    "Runtime": (
        Panel("Event loop lag (p99)", "s", {"{{node}}": quantile(0.99, "event_loop_lag_seconds", ", node")}),
        Panel("Mailbox depth", "none", {"{{node}}": "mailbox_messages{}"}),
        Panel("CPU usage (cores)", "none", {"{{node}}": rate("process_cpu_seconds_total{}")}),
        Panel("Memory (RSS)", "bytes", {"{{node}}": "process_resident_memory_bytes{}"}),
        Panel(
            "File descriptor usage",
            "percentunit",
            {"{{node}}": "process_open_fds{} / process_max_fds{}"},
            defaults=SHARE,
        ),
        Panel(
            "Network traffic",
            "Bps",
            {
                "{{node}} sent": rate("network_sent_bytes_total{}"),
                "{{node}} received": rate("network_received_bytes_total{}"),
            },
        ),
        Panel("Start time", "dateTimeAsIso", {"{{node}}": "process_start_time_seconds{} * 1000"}, "stat", width=12),
        Panel(
            "Version",
            "none",
            {"{{node}}: {{version}}, Python {{python}}": "build_info{}"},
            "stat",
            {"textMode": "name", "graphMode": "none"},
            width=12,
        ),
    ),
}


def series_of(query):
    """(name of the metric, its series) for each metric of the catalogue that a query asks for."""
    return [(HISTOGRAM_SERIES.sub("", found[1]), found[1]) for found in METRIC.finditer(query)]


def written(query):
    """Expand a query's metric names and label selectors."""
    return METRIC.sub(lambda found: f"{PREFIX}{found[1]}{{{ALL if found[2] else CHOSEN}}}", query)


def help_of(panel):
    names = [name for query in panel.queries.values() for name, _ in series_of(query)]
    return DESCRIPTIONS.get(panel.title) or METRICS[names[0]].meaning


def panel_json(id, panel, x, y):
    is_stat = panel.kind == "stat"
    return {
        "id": id,
        "type": panel.kind,
        "title": panel.title,
        "description": help_of(panel),
        "datasource": SOURCE,
        "gridPos": {"x": x, "y": y, "w": panel.width, "h": STAT_HEIGHT if is_stat else HEIGHT},
        "targets": [
            {
                "refId": letter,
                "datasource": SOURCE,
                "expr": written(query),
                "legendFormat": legend or "__auto",
                "instant": is_stat,
                "range": not is_stat,
            }
            for letter, (legend, query) in zip(ascii_uppercase, panel.queries.items(), strict=False)
        ],
        "options": panel.options or (LEGEND if panel.kind == "timeseries" else {}),
        "fieldConfig": {"defaults": {"unit": panel.unit, "min": 0, **panel.defaults}, "overrides": []},
    }


def panels_json():
    """All panels, row by row, from left to right as they fit."""
    made, y = [], 0
    for title, panels in ROWS.items():
        made.append({"id": len(made) + 1, "type": "row", "title": title, "collapsed": False, "panels": []})
        made[-1]["gridPos"] = {"x": 0, "y": y, "w": COLUMNS, "h": 1}
        x, y, height = 0, y + 1, 0
        for panel in panels:
            if x + panel.width > COLUMNS:
                x, y, height = 0, y + height, 0
            made.append(panel_json(len(made) + 1, panel, x, y))
            x += panel.width
            height = max(height, made[-1]["gridPos"]["h"])
        y += height
    return made


def variable(name, label, query, **more):
    """A dashboard variable."""
    return {
        "name": name,
        "label": label,
        "type": "query",
        "datasource": SOURCE,
        "query": {"query": query, "refId": name},
        "refresh": 2,  # whenever the time range changes
        "sort": 1,
        **more,
    }


def dashboard():
    """The text of the file."""
    content = {
        "uid": "quorate",
        "title": "Quorate",
        "tags": ["quorate"],
        "schemaVersion": 39,
        "editable": True,
        "graphTooltip": 1,  # the time under the pointer is shown in all panels
        "refresh": "30s",
        "time": {"from": "now-1h", "to": "now"},
        "templating": {
            "list": [
                {"name": "datasource", "label": "Prometheus", "type": "datasource", "query": "prometheus"},
                variable("job", "Cluster", f"label_values({PREFIX}build_info, job)"),
                variable(
                    "node",
                    "Members",
                    f'label_values({PREFIX}build_info{{job="$job"}}, node)',
                    multi=True,
                    includeAll=True,
                    allValue=".*",
                    current={"text": ["All"], "value": ["$__all"]},
                ),
            ]
        },
        "panels": panels_json(),
    }
    return json.dumps(content, indent=2) + "\n"


if __name__ == "__main__":
    FILE.write_text(dashboard(), encoding="utf-8")
