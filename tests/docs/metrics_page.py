"""Writes docs/metrics.md from the catalogue in the code: `python -m tests.docs.metrics_page`."""

from quorate.actors.metrics.catalogue import PREFIX, SECTIONS
from tests.docs.pages import CHECKOUT
from tests.docs.settings_page import cell

PAGE = CHECKOUT / "docs" / "metrics.md"

HEAD = """\
# Metrics

<!-- Written by `python -m tests.docs.metrics_page` from the code. Change the texts there. -->

Every member exports metrics. Metrics that have an etcd equivalent use etcd's name, with the prefix `quorate_`.

## Prometheus

Each member serves its metrics at `/metrics` of its [HTTP address](daemon.md#http). Add these addresses to Prometheus
as scrape targets.

```sh
curl http://127.0.0.1:7301/metrics
```

If Prometheus reaches the members by public host names, [list them](daemon.md#http) in `http-hosts`.

## Dashboard and alerts

Both are in [`ops/`](../ops).

- **Alerts** for Prometheus: [`quorate.rules.yml`](../ops/helm/quorate/files/prometheus/quorate.rules.yml). The
  [runbook](runbook.md) says what to do when one fires.
  [`prometheus.yml`](../ops/helm/quorate/files/prometheus/prometheus.yml) is an example that loads them. Use one job per
  cluster, with a name that starts with `quorate`.
- **A dashboard** for Grafana: copy the content of [`ops/grafana/`](../ops/helm/quorate/files/grafana) to
  `/etc/grafana/provisioning`, and set your Prometheus URL in `datasources/prometheus.yml`; or import
  [`quorate.json`](../ops/helm/quorate/files/grafana/dashboards/quorate.json) by hand.

## Queues and schedules

Every replica reports the [metrics of jobs](#jobs) for the whole cluster, so take their maximum, not their sum. For
example, this finds a daily schedule that has not succeeded for 25 hours:
`time() - max(quorate_schedule_last_success_timestamp_seconds{schedule="report"}) > 25 * 3600`.

- With `Member(registry=...)`, every worker process of a host reports them, so a scrape may reach any. Guests and
  witnesses report none.
- They are computed at each scrape, by the host's clock.
- A member that has been out of date for a minute omits them, because every job would look stuck to it.
- Up to 1,000 queues are reported by name, with those that have dead or waiting jobs first. The rest are added up as
  `/others`.
- Anyone who reaches the HTTP port sees the names of queues and schedules, but no job's value or error.

## Evictions

The [metrics of evictable keys](#evictable-keys) have a series for each [group](clients.md#evictable-keys), such as
`cache`, `sessions`, `tasks` or `limits`. `quorate status` and the live page show the same figures.

Evictions are normal for a cache. *Losses* are what your users notice: sessions evicted while in use, task results
evicted, and hits of rate limits refused for lack of space. They raise an [alert](runbook.md#eviction-losses), and each
member logs a warning, at most every ten minutes for each group.

- As with queues, every replica and worker process reports them for the whole cluster, unless it is out of date.
- The counters survive restarts. Statsd gets only what they gain while a member runs.
- Keys without a group, groups with unprintable or very long names, and those that are too many to list are added up
  as `/others`.
- Anyone who reaches the HTTP port sees the names of groups, but not their keys.

## Statsd

`quorate serve --statsd HOST:PORT` sends the metrics by UDP, every ten seconds and at shutdown. Each statsd name
consists of the prefix `quorate.`, the metric name listed below, and the label values, as in `quorate.raft_term.n1`.
Characters that statsd does not allow become `_`. With `--statsd-tags`, labels are sent as tags, for DogStatsD and the
CloudWatch agent.

Counters are sent as increments, and only when they change; counters that measure seconds are sent as gauges. For a
histogram, statsd gets the number of new observations, `…_count`, and their mean, `…_mean`.

A member stops sending the metrics of a peer that was removed; the gauges of a former follower, release, queue,
schedule or group end with a 0. The statsd daemon repeats a gauge's last value forever unless you set its
`deleteGauges`.

If you pay per metric, select the ones you need: `--statsd-metrics 'server_has_leader,disk_*'`.

## Local clusters

```python
from quorate import LocalCluster, Metrics

metrics = Metrics()  # or Metrics(statsd="127.0.0.1:8125")
with LocalCluster(3, metrics=metrics) as cluster:
    cluster.put("greeting", "hello")
    print(metrics.text())  # for Prometheus
```

A local cluster has no client, network, job or eviction metrics, and has disk metrics only if it uses a data directory.

## All metrics

Every metric has the label `node`, the id of the member. In a local cluster this label is empty for the process and
event loop metrics, which all members share. Counters start at 0 for all of Quorate's own reasons and errors, so that
Prometheus sees the first one as an increase.
"""


def page():
    """The text of the page."""
    text = HEAD
    for title, metrics in SECTIONS.items():
        text += f"\n### {title}\n\n| `{PREFIX}…` | kind | labels | |\n|---|---|---|---|\n"
        for metric in metrics:
            labels = ", ".join(f"`{label}`" for label in metric.labels)
            text += f"| `{metric.name}` | {metric.kind} | {labels} | {cell(metric.meaning)} |\n"
    return text


if __name__ == "__main__":
    PAGE.write_text(page(), encoding="utf-8")
