# Alerts for clusters of Quorate. The jobs that scrape them have names that begin with `quorate`, one for each cluster.
# Each `runbook_url` is a page of this repository: put before it where your team reads the repository.
groups:
  - name: quorate
    rules:
      - alert: QuorateNoLeader
        # A member that cannot be scraped knows of no leader either.
        expr: >-
          max by (job) (
            quorate_server_has_leader or on (job, instance) 0 * up{job=~"quorate.*"}
          ) == 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} has no leader"
          description: No member knows of a leader. The cluster accepts no writes.
          runbook_url: docs/runbook.md#no-leader

      - alert: QuorateLeadershipFlaps
        expr: max by (job) (increase(quorate_server_leader_changes_seen_total[15m])) >= 4
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.job }} changes its leader again and again"
          description: The leader has changed {{ $value | humanize }} times in 15 minutes. Writes wait at each change.
          runbook_url: docs/runbook.md#flapping-leadership

      - alert: QuorateQuorumAtRisk
        # Clusters of one or two voters never survive a failure, so they are left out.
        expr: >-
          min by (job) (quorate_cluster_failure_tolerance) == 0
          and max by (job) (sum without (kind) (quorate_cluster_members{kind=~"voter|witness"})) > 2
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} is one failure away from losing its quorum"
          description: The leader hears no more voters than a quorum needs.
          runbook_url: docs/runbook.md#one-failure-from-losing-the-quorum

      - alert: QuorateFollowerLags
        # Without the labels of the leader: a change of the leader does not end the alert.
        expr: >-
          max by (job, follower) (quorate_raft_follower_stuck) == 1
          or max by (job, follower) (quorate_raft_follower_lag_entries) > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.follower }} of {{ $labels.job }} lags behind the leader"
          description: It makes no progress, or lacks more than 10,000 entries.
          runbook_url: docs/runbook.md#follower-lag

      - alert: QuorateSlowSyncs
        expr: histogram_quantile(0.99, rate(quorate_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.node }} of {{ $labels.job }} is slow"
          description: One sync in a hundred takes longer than {{ $value | humanizeDuration }}.
          runbook_url: docs/runbook.md#slow-syncs

      - alert: QuorateDiskFilling
        # Nearly full; or half full, and without space in four hours if it goes on like this.
        expr: >-
          quorate_disk_free_bytes / quorate_disk_size_bytes < 0.1
          or (
            quorate_disk_free_bytes / quorate_disk_size_bytes < 0.5
            and predict_linear(quorate_disk_free_bytes[1h], 4 * 3600) < 0
          )
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The disk of {{ $labels.node }} of {{ $labels.job }} fills up"
          description: "{{ $value | humanizePercentage }} of it are free. A member with a full disk accepts no commands."
          runbook_url: docs/runbook.md#disk-filling

      - alert: QuorateReplicasDiverged
        # Only the leader reports it, and a new one needs a minute to find out.
        expr: max by (job) (max_over_time(quorate_machine_diverged_members[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The replicas of {{ $labels.job }} have diverged"
          description: "The state of {{ $value }} member(s) differs from that of others, so reads may disagree."
          runbook_url: docs/runbook.md#diverged-replicas

      - alert: QuorateFramesRefused
        expr: increase(quorate_network_frames_refused_total[5m]) > 0
        for: 10m # whoever tries once is no reason to get up
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} of {{ $labels.job }} refuses frames or connections"
          description: "The reason: {{ $labels.reason }}."
          runbook_url: docs/runbook.md#refused-frames

      - alert: QuorateLoopLag
        expr: histogram_quantile(0.99, rate(quorate_event_loop_lag_seconds_bucket[5m])) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "The event loop of {{ $labels.node }} of {{ $labels.job }} is held up"
          description: One timer in a hundred is more than {{ $value | humanizeDuration }} late.
          runbook_url: docs/runbook.md#event-loop-lag
