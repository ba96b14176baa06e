# `promtool test rules` on the rules as they are shipped: when each alert fires, and that it ends.
rule_files:
  - ../../ops/helm/quorate/files/prometheus/quorate.rules.yml

evaluation_interval: 15s

tests:
  - name: no leader, after a minute; and members that answer nobody know of none
    interval: 15s
    input_series:
      - { series: 'quorate_server_has_leader{job="quorate", instance="a", node="n1"}', values: "1x20 0x20 1x20" }
      - { series: 'quorate_server_has_leader{job="quorate", instance="b", node="n2"}', values: "1x20 stale _x19 1x20" }
      - { series: 'up{job="quorate", instance="a"}', values: "1x60" }
      - { series: 'up{job="quorate", instance="b"}', values: "1x20 0x20 1x20" }
      - { series: 'up{job="quorate-lost", instance="c"}', values: "1x60" }
      - { series: 'quorate_server_has_leader{job="quorate-lost", instance="c", node="n1"}', values: "1x4 stale" }
      - { series: 'up{job="other", instance="d"}', values: "0x60" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing", job="quorate"}', eval_time: 6m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateNoLeader", alertstate="firing", job="quorate", severity="critical"}', value: 1 }
          - { labels: 'ALERTS{alertname="QuorateNoLeader", alertstate="firing", job="quorate-lost", severity="critical"}', value: 1 }
      - { expr: 'ALERTS{job="quorate"}', eval_time: 11m, exp_samples: [] }

  - name: flapping leadership, from the fourth change in a quarter of an hour on
    interval: 15s
    input_series:
      - { series: 'quorate_server_leader_changes_seen_total{job="quorate", instance="a", node="n1"}', values: "1x60 2 3x20 4x100" }
      - { series: 'quorate_server_leader_changes_seen_total{job="quorate2", instance="b", node="n1"}', values: "1x60 2 3 4x20 5x100" }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 23m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateLeadershipFlaps", alertstate="firing", job="quorate2", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 40m, exp_samples: [] }

  - name: one failure from losing the quorum, but not where that is always so
    interval: 15s
    input_series:
      - { series: 'quorate_cluster_failure_tolerance{job="quorate", instance="a", node="n1"}', values: "1x20 0x20 1x20" }
      - { series: 'quorate_cluster_members{job="quorate", instance="a", node="n1", kind="voter"}', values: "2x60" }
      - { series: 'quorate_cluster_members{job="quorate", instance="a", node="n1", kind="witness"}', values: "1x60" }
      - { series: 'quorate_cluster_failure_tolerance{job="two", instance="b", node="n1"}', values: "0x60" }
      - { series: 'quorate_cluster_members{job="two", instance="b", node="n1", kind="voter"}', values: "2x60" }
      - { series: 'quorate_cluster_members{job="two", instance="b", node="n1", kind="learner"}', values: "1x60" }
      - { series: 'quorate_cluster_members{job="two", instance="b", node="n2", kind="voter"}', values: "2x60" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 7m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateQuorumAtRisk", alertstate="firing", job="quorate", severity="critical"}', value: 1 }
      - { expr: ALERTS, eval_time: 11m, exp_samples: [] }

  - name: a follower that is stuck, or far behind, for five minutes
    interval: 15s
    input_series:
      - { series: 'quorate_raft_follower_stuck{job="quorate", instance="a", node="n1", follower="n2"}', values: "0x20 1x10 stale" }
      - { series: 'quorate_raft_follower_stuck{job="quorate", instance="b", node="n4", follower="n2"}', values: "_x31 1x29 0x20" }
      - { series: 'quorate_raft_follower_lag_entries{job="quorate", instance="a", node="n1", follower="n2"}', values: "10x80" }
      - { series: 'quorate_raft_follower_stuck{job="quorate", instance="a", node="n1", follower="n3"}', values: "0x80" }
      - { series: 'quorate_raft_follower_lag_entries{job="quorate", instance="a", node="n1", follower="n3"}', values: "10000x20 10001x40 10x20" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateFollowerLags", alertstate="firing", job="quorate", follower="n2", severity="warning"}', value: 1 }
          - { labels: 'ALERTS{alertname="QuorateFollowerLags", alertstate="firing", job="quorate", follower="n3", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 16m, exp_samples: [] }

  - name: slow syncs, if more than one in a hundred takes half a second
    interval: 15s
    input_series:
      - { series: 'quorate_disk_wal_fsync_duration_seconds_bucket{job="quorate", instance="a", node="n1", le="0.5"}', values: "0+98x60 5880+100x60" }
      - { series: 'quorate_disk_wal_fsync_duration_seconds_bucket{job="quorate", instance="a", node="n1", le="1.0"}', values: "0+100x60 6000+100x60" }
      - { series: 'quorate_disk_wal_fsync_duration_seconds_bucket{job="quorate", instance="a", node="n1", le="+Inf"}', values: "0+100x60 6000+100x60" }
      - { series: 'quorate_disk_wal_fsync_duration_seconds_bucket{job="quorate", instance="b", node="n2", le="0.5"}', values: "0+100x120" }
      - { series: 'quorate_disk_wal_fsync_duration_seconds_bucket{job="quorate", instance="b", node="n2", le="+Inf"}', values: "0+100x120" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateSlowSyncs", alertstate="firing", job="quorate", instance="a", node="n1", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 21m, exp_samples: [] }

  - name: a disk that is nearly full, and one that soon will be, but not one that fills slowly
    interval: 1m
    input_series:
      - { series: 'quorate_disk_size_bytes{job="quorate", instance="a", node="n1"}', values: "1000x180" }
      - { series: 'quorate_disk_free_bytes{job="quorate", instance="a", node="n1"}', values: "99x60 900x120" }
      - { series: 'quorate_disk_size_bytes{job="quorate", instance="b", node="n2"}', values: "1000x180" }
      - { series: 'quorate_disk_free_bytes{job="quorate", instance="b", node="n2"}', values: "450-2x60 900x120" }
      - { series: 'quorate_disk_size_bytes{job="quorate", instance="c", node="n3"}', values: "100000x180" }
      - { series: 'quorate_disk_free_bytes{job="quorate", instance="c", node="n3"}', values: "45000-120x180" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 9m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateDiskFilling", alertstate="firing", job="quorate", instance="a", node="n1", severity="warning"}', value: 1 }
          - { labels: 'ALERTS{alertname="QuorateDiskFilling", alertstate="firing", job="quorate", instance="b", node="n2", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 70m, exp_samples: [] }

  - name: a store that is nearly full, then full, but not one without a quota
    interval: 1m
    input_series:
      - { series: 'quorate_store_quota_usage_ratio{job="quorate", instance="a", node="n1"}', values: "0.8x14 0.9x14 0.995x9 0.5x10" }
      - { series: 'quorate_store_quota_usage_ratio{job="quorate", instance="b", node="n2"}', values: "0x50" }
      - { series: 'quorate_store_quota_usage_ratio{job="unlimited", instance="c", node="n1"}', values: "0x50" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 24m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 26m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateStoreNearlyFull", alertstate="firing", job="quorate", severity="warning"}', value: 1 }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 32m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateStoreNearlyFull", alertstate="firing", job="quorate", severity="warning"}', value: 1 }
          - { labels: 'ALERTS{alertname="QuorateStoreFull", alertstate="firing", job="quorate", severity="critical"}', value: 1 }
      - { expr: ALERTS, eval_time: 41m, exp_samples: [] }

  - name: a machine beyond its quota is only full once it refuses commands
    interval: 1m
    input_series:
      - { series: 'quorate_machine_quota_usage_ratio{job="quorate", instance="a", node="n1"}', values: "1.1x19 0.5x10" }
      - { series: 'quorate_machine_full{job="quorate", instance="a", node="n1"}', values: "0x14 1x4 0x10" }
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateMachineNearlyFull", alertstate="firing", job="quorate", severity="warning"}', value: 1 }
      - expr: ALERTS{alertstate="firing", severity="critical"}
        eval_time: 18m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateMachineFull", alertstate="firing", job="quorate", severity="critical"}', value: 1 }
      - { expr: ALERTS, eval_time: 22m, exp_samples: [] }

  - name: diverged replicas, at once and across a change of leader
    interval: 15s
    input_series:
      - { series: 'quorate_machine_diverged_members{job="quorate", instance="a", node="n1"}', values: "0x8 2x8 stale" }
      - { series: 'quorate_machine_diverged_members{job="quorate", instance="b", node="n2"}', values: "_x18 0x4 2x4 0x60" }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 1m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateReplicasDiverged", alertstate="firing", job="quorate", severity="critical"}', value: 1 }
      - { expr: ALERTS, eval_time: 15m, exp_samples: [] }

  - name: a healed replica, for a quarter of an hour
    interval: 15s
    input_series:
      - { series: 'quorate_machine_heals_total{job="quorate", instance="a", node="n1"}', values: "0x8 1x100" }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 1m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateReplicaHealed", alertstate="firing", job="quorate", instance="a", node="n1", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 20m, exp_samples: [] }

  - name: a rollout that stays mixed for a quarter of an hour, across a restart
    interval: 15s
    input_series:
      - { series: 'quorate_release_other_code_members{job="quorate", instance="a", node="n1"}', values: "1x20 stale _x8 1x50 0x20" }
      - { series: 'quorate_release_other_code_members{job="quorate", instance="b", node="n2"}', values: "1x80 0x20" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 14m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateRolloutStalled", alertstate="firing", job="quorate", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 23m, exp_samples: [] }

  - name: changes that are unsaved for a quarter of an hour, also before the first backup; not if idle or cut off
    interval: 1m
    input_series:
      - { series: 'quorate_bucket_unsaved_seconds{job="quorate", instance="a", node="n1"}', values: "0+60x20 0x5" }
      - { series: 'quorate_bucket_unsaved_seconds{job="quorate", instance="b", node="n2"}', values: "0+60x20 0x5" }
      - { series: 'quorate_server_has_leader{job="quorate", instance="a", node="n1"}', values: "1x26" }
      - { series: 'quorate_server_has_leader{job="quorate", instance="b", node="n2"}', values: "1x26" }
      - { series: 'quorate_bucket_unsaved_seconds{job="quorate-idle", instance="c", node="n1"}', values: "0x26" }
      - { series: 'quorate_bucket_backup_age_seconds{job="quorate-idle", instance="c", node="n1"}', values: "86400+60x26" }
      - { series: 'quorate_server_has_leader{job="quorate-idle", instance="c", node="n1"}', values: "1x26" }
      - { series: 'quorate_bucket_unsaved_seconds{job="quorate-idle", instance="d", node="n2"}', values: "86400+60x26" }
      - { series: 'quorate_server_has_leader{job="quorate-idle", instance="d", node="n2"}', values: "0x26" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 16m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 17m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateChangesUnsaved", alertstate="firing", job="quorate", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 22m, exp_samples: [] }

  - name: new losses, once for all replicas; not old ones, after a restart or a restore, and not mere evictions
    interval: 1m
    input_series:
      - { series: 'quorate_group_losses_total{job="quorate", instance="a", node="n1", group="sessions"}', values: "7x4 8x20" }
      - { series: 'quorate_group_losses_total{job="quorate", instance="b", node="n2", group="sessions"}', values: "7x4 8x20" }
      - { series: 'quorate_group_losses_total{job="quorate", instance="a", node="n1", group="limits"}', values: "9 stale _ 9x22" }
      - { series: 'quorate_group_losses_total{job="quorate", instance="c", node="n3", group="limits"}', values: "_x3 9x22" }
      - { series: 'quorate_group_losses_total{job="quorate", instance="a", node="n1", group="tasks"}', values: "9x2 5x22" }
      - { series: 'quorate_group_evictions_total{job="quorate", instance="a", node="n1", group="cache"}', values: "0+99x25" }
    promql_expr_test:
      - { expr: ALERTS, eval_time: 4m, exp_samples: [] }
      - expr: ALERTS
        eval_time: 5m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateEvictionLosses", alertstate="firing", job="quorate", group="sessions", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 20m, exp_samples: [] }

  - name: dead letters, once for all replicas
    interval: 1m
    input_series:
      - { series: 'quorate_queue_dead_jobs{job="quorate", instance="a", node="n1", queue="mail"}', values: "1x20 0x5" }
      - { series: 'quorate_queue_dead_jobs{job="quorate", instance="b", node="n2", queue="mail"}', values: "1x20 0x5" }
      - { series: 'quorate_queue_dead_jobs{job="quorate", instance="a", node="n1", queue="other"}', values: "0x25" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 1m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateDeadLetters", alertstate="firing", job="quorate", queue="mail", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 22m, exp_samples: [] }

  - name: a job that has waited for a quarter of an hour
    interval: 1m
    input_series:
      - { series: 'quorate_queue_oldest_job_age_seconds{job="quorate", instance="a", node="n1", queue="mail"}', values: "0+60x20 0x5" }
      - { series: 'quorate_queue_oldest_job_age_seconds{job="quorate", instance="b", node="n2", queue="mail"}', values: "0+60x20 0x5" }
      - { series: 'quorate_queue_oldest_job_age_seconds{job="quorate", instance="a", node="n1", queue="other"}', values: "590x25" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateQueueStalled", alertstate="firing", job="quorate", queue="mail", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 22m, exp_samples: [] }

  - name: a tick that is unfinished after a quarter of an hour
    interval: 1m
    input_series:
      - { series: 'quorate_schedule_lateness_seconds{job="quorate", instance="a", node="n1", schedule="mail"}', values: "0+60x20 0x5" }
      - { series: 'quorate_schedule_lateness_seconds{job="quorate", instance="b", node="n2", schedule="mail"}', values: "0+60x20 0x5" }
      - { series: 'quorate_schedule_lateness_seconds{job="quorate", instance="a", node="n1", schedule="other"}', values: "0+60x13 0x11" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 15m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateScheduleLate", alertstate="firing", job="quorate", schedule="mail", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 22m, exp_samples: [] }

  - name: a failed tick, unless another soon succeeds
    interval: 1m
    input_series:
      - { series: 'quorate_schedule_failing{job="quorate", instance="a", node="n1", schedule="mail"}', values: "1x20 0x5" }
      - { series: 'quorate_schedule_failing{job="quorate", instance="b", node="n2", schedule="mail"}', values: "1x20 0x5" }
      - { series: 'quorate_schedule_failing{job="quorate", instance="a", node="n1", schedule="other"}', values: "1x3 0x21" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 4m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateScheduleFailing", alertstate="firing", job="quorate", schedule="mail", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 22m, exp_samples: [] }

  - name: refused frames, if they go on for ten minutes
    interval: 15s
    input_series:
      - { series: 'quorate_network_frames_refused_total{job="quorate", instance="a", node="n1", reason="unknown key"}', values: "0+1x80 80x60" }
      - { series: 'quorate_network_frames_refused_total{job="quorate", instance="a", node="n1", reason="malformed"}', values: "0x20 1x120" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 10m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 11m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateFramesRefused", alertstate="firing", job="quorate", instance="a", node="n1", reason="unknown key", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 26m, exp_samples: [] }

  - name: loop lag, if more than one timer in a hundred is late by a quarter of a second
    interval: 15s
    input_series:
      - { series: 'quorate_event_loop_lag_seconds_bucket{job="quorate", instance="a", node="n1", le="0.25"}', values: "0+145x60 8700+150x60" }
      - { series: 'quorate_event_loop_lag_seconds_bucket{job="quorate", instance="a", node="n1", le="0.5"}', values: "0+150x60 9000+150x60" }
      - { series: 'quorate_event_loop_lag_seconds_bucket{job="quorate", instance="a", node="n1", le="+Inf"}', values: "0+150x60 9000+150x60" }
    promql_expr_test:
      - { expr: 'ALERTS{alertstate="firing"}', eval_time: 5m, exp_samples: [] }
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - { labels: 'ALERTS{alertname="QuorateLoopLag", alertstate="firing", job="quorate", instance="a", node="n1", severity="warning"}', value: 1 }
      - { expr: ALERTS, eval_time: 21m, exp_samples: [] }
