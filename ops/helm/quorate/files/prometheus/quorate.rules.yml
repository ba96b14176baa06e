# Alerts for Quorate. Use one scrape job per cluster, with a name that starts with `quorate`.
# Each `runbook_url` is relative to this repository: prefix it with the URL where your team browses it.
# The Helm chart limits these rules to one release, and adds its own: see its templates/_alerts.tpl.
groups:
  - name: quorate
    rules:
      - alert: QuorateNoLeader
        # A member that cannot be scraped counts as having no leader.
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
          summary: "{{ $labels.job }} has frequent leader changes"
          description: The leader has changed {{ $value | humanize }} times in 15 minutes. Each change pauses writes.
          runbook_url: docs/runbook.md#flapping-leadership

      - alert: QuorateQuorumAtRisk
        # Clusters of one or two voters never survive a failure, so they are excluded.
        expr: >-
          min by (job) (quorate_cluster_failure_tolerance) == 0
          and max by (job) (sum without (kind) (quorate_cluster_members{kind=~"voter|witness"})) > 2
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: "{{ $labels.job }} is one failure away from losing its quorum"
          description: The leader can reach only a bare quorum of voters.
          runbook_url: docs/runbook.md#one-failure-from-losing-the-quorum

      - alert: QuorateFollowerLags
        # Drops the leader's labels, so that a leader change does not resolve the alert.
        expr: >-
          max by (job, follower) (quorate_raft_follower_stuck) == 1
          or max by (job, follower) (quorate_raft_follower_lag_entries) > 10000
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Follower {{ $labels.follower }} in {{ $labels.job }} is lagging"
          description: The follower is making no progress, or is more than 10,000 entries behind.
          runbook_url: docs/runbook.md#follower-lag

      - alert: QuorateSlowSyncs
        expr: histogram_quantile(0.99, rate(quorate_disk_wal_fsync_duration_seconds_bucket[5m])) > 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "High fsync latency on {{ $labels.node }} in {{ $labels.job }}"
          description: The p99 fsync latency is {{ $value | humanizeDuration }}.
          runbook_url: docs/runbook.md#slow-syncs

      - alert: QuorateDiskFilling
        # Nearly full, or half full and predicted to run out of space within four hours.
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
          summary: "Disk is filling up on {{ $labels.node }} in {{ $labels.job }}"
          description: "{{ $value | humanizePercentage }} of the disk is free. A member with a full disk accepts no commands."
          runbook_url: docs/runbook.md#disk-filling

      - alert: QuorateStoreNearlyFull
        expr: max by (job) (quorate_store_quota_usage_ratio) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The store of {{ $labels.job }} is nearly full"
          description: The store uses {{ $value | humanizePercentage }} of its quota.
          runbook_url: docs/runbook.md#store-full

      - alert: QuorateStoreFull
        # A write that does not fit is refused whole, so a full store stays just below its quota.
        expr: max by (job) (quorate_store_quota_usage_ratio) > 0.98
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The store of {{ $labels.job }} is full"
          description: The store uses {{ $value | humanizePercentage }} of its quota. New keys, leases and locks that do not fit are refused.
          runbook_url: docs/runbook.md#store-full

      - alert: QuorateEvictionLosses
        # Not increase(): every replica reports the same count, which outlives its pod, and a restore may lower it.
        expr: >-
          max by (job, group) (quorate_group_losses_total)
          - min by (job, group) (min_over_time(quorate_group_losses_total[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: "The eviction budget of {{ $labels.job }} is too small for the group {{ $labels.group }}"
          description: "In 15 minutes, {{ $value }} session(s) in use or task result(s) were evicted, or hit(s) refused."
          runbook_url: docs/runbook.md#eviction-losses

      - alert: QuorateMachineNearlyFull
        expr: max by (job) (quorate_machine_quota_usage_ratio) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: "The state machine of {{ $labels.job }} is nearly full"
          description: Its state uses {{ $value | humanizePercentage }} of its quota.
          runbook_url: docs/runbook.md#machine-full

      - alert: QuorateMachineFull
        expr: max by (job) (quorate_machine_full) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: "The state machine of {{ $labels.job }} is full"
          description: Its state is beyond its quota, so it refuses all commands but those that delete data.
          runbook_url: docs/runbook.md#machine-full

      - alert: QuorateReplicasDiverged
        # Only the leader reports it, and a new leader takes a minute to detect it.
        expr: max by (job) (max_over_time(quorate_machine_diverged_members[5m])) > 0
        labels:
          severity: critical
        annotations:
          summary: "The replicas of {{ $labels.job }} have diverged"
          description: "The state of {{ $value }} member(s) differs from that of others, so reads may disagree."
          runbook_url: docs/runbook.md#diverged-replicas

      - alert: QuorateReplicaHealed
        expr: increase(quorate_machine_heals_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.job }} had diverged, and has healed itself"
          description: It took the state of a majority. The cause remains, and it stops if this keeps happening.
          runbook_url: docs/runbook.md#healed-replica

      - alert: QuorateRolloutStalled
        # Not release_mixed_seconds, which a restart may reset.
        expr: max by (job) (quorate_release_other_code_members) > 0
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: "The replicas of {{ $labels.job }} run different releases"
          description: "{{ $value }} replica(s) do not have the code in force. Finish the rollout, or roll it back."
          runbook_url: docs/runbook.md#stalled-rollout

      - alert: QuorateChangesUnsaved
        # Not the age of the newest backup, which also grows in an idle cluster, and is absent before the first one.
        # A member that is cut off hears of no backups. Raise the limit if a backup is larger than 400 MB.
        expr: max by (job) (quorate_bucket_unsaved_seconds and quorate_server_has_leader == 1) > 15 * 60
        for: 1m
        labels:
          severity: warning
        annotations:
          summary: "The backups of {{ $labels.job }} are not reaching its bucket"
          description: The bucket lacks the changes of the last {{ $value | humanizeDuration }}.
          runbook_url: docs/runbook.md#unsaved-changes

      - alert: QuorateDeadLetters
        # Every replica reports the same queues and schedules.
        expr: max by (job, queue) (quorate_queue_dead_jobs) > 0
        for: 2m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.job }} has dead letters"
          description: "{{ $value }} job(s) will not run until you requeue them."
          runbook_url: docs/runbook.md#dead-letters

      - alert: QuorateQueueStalled
        expr: max by (job, queue) (quorate_queue_oldest_job_age_seconds) > 600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Queue {{ $labels.queue }} in {{ $labels.job }} is not keeping up"
          description: The next job has waited for {{ $value | humanizeDuration }}.
          runbook_url: docs/runbook.md#stalled-queue

      - alert: QuorateScheduleLate
        # A tick counts until it has finished, so raise the limit for a schedule that rightly takes longer.
        expr: max by (job, schedule) (quorate_schedule_lateness_seconds) > 600
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Schedule {{ $labels.schedule }} in {{ $labels.job }} is late"
          description: A tick that was due {{ $value | humanizeDuration }} ago has not finished.
          runbook_url: docs/runbook.md#late-schedule

      - alert: QuorateScheduleFailing
        expr: max by (job, schedule) (quorate_schedule_failing) == 1
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "Schedule {{ $labels.schedule }} in {{ $labels.job }} is failing"
          description: Its last tick was given up after three attempts.
          runbook_url: docs/runbook.md#failing-schedule

      - alert: QuorateFramesRefused
        expr: increase(quorate_network_frames_refused_total[5m]) > 0
        for: 10m # a single attempt should not page anyone
        labels:
          severity: warning
        annotations:
          summary: "{{ $labels.node }} in {{ $labels.job }} is refusing frames or connections"
          description: "Reason: {{ $labels.reason }}."
          runbook_url: docs/runbook.md#refused-frames

      - alert: QuorateLoopLag
        expr: histogram_quantile(0.99, rate(quorate_event_loop_lag_seconds_bucket[5m])) > 0.25
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: "High event loop lag on {{ $labels.node }} in {{ $labels.job }}"
          description: The p99 event loop lag is {{ $value | humanizeDuration }}.
          runbook_url: docs/runbook.md#event-loop-lag
