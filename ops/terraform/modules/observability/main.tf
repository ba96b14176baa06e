# The alarms of `ops/prometheus/quorate.rules.yml`, as far as CloudWatch can tell. It gets the means of histograms.
# Those for a machine's quota, diverged or healed replicas, and stalled rollouts are left out.

locals {
  metrics = "Quorate/${var.name}"
  runbook = "See docs/runbook.md of Quorate"

  alarms = {
    no-leader = {
      text      = "No member reports a leader: the cluster accepts no writes, or no member reaches CloudWatch. ${local.runbook}#no-leader."
      metric    = "server_has_leader"
      statistic = "Maximum"
      fires     = "LessThanThreshold"
      threshold = 1
      minutes   = 2
      silence   = "breaching"
    }
    quorum-at-risk = {
      text      = "The next failure stops the cluster. ${local.runbook}#one-failure-from-losing-the-quorum."
      metric    = "cluster_failure_tolerance"
      statistic = "Minimum"
      fires     = "LessThanThreshold"
      threshold = 1
      minutes   = 3
      silence   = "missing" # only the leader tells
    }
    leadership-flaps = {
      text      = "The leader changes again and again, and writes wait at each change. ${local.runbook}#flapping-leadership."
      metric    = "server_leader_changes_seen_total"
      statistic = "Sum"
      fires     = "GreaterThanOrEqualToThreshold"
      threshold = 4 * var.members # each member sees each change
      minutes   = 1
      period_s  = 900
      silence   = "notBreaching"
    }
    follower-stuck = {
      text      = "A follower makes no progress. ${local.runbook}#follower-lag."
      metric    = "raft_follower_stuck"
      statistic = "Maximum"
      fires     = "GreaterThanOrEqualToThreshold"
      threshold = 1
      minutes   = 5
      silence   = "notBreaching"
    }
    follower-lags = {
      text      = "A follower lacks more than 10,000 entries. ${local.runbook}#follower-lag."
      metric    = "raft_follower_lag_entries"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 10000
      minutes   = 5
      silence   = "notBreaching"
    }
    disk-filling = {
      text      = "Less than a tenth of a volume is free. A member with a full disk accepts no commands. ${local.runbook}#disk-filling."
      metric    = "disk_free_bytes"
      statistic = "Minimum"
      fires     = "LessThanThreshold"
      threshold = floor(var.volume_gb * pow(2, 30) / 10)
      minutes   = 10
      silence   = "missing"
    }
    store-nearly-full = {
      text      = "The store uses more than 80 % of its quota. ${local.runbook}#store-full."
      metric    = "store_quota_usage_ratio"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 0.8
      minutes   = 10
      silence   = "notBreaching"
    }
    store-full = {
      text      = "The store is full. New keys, leases and locks that do not fit are refused. ${local.runbook}#store-full."
      metric    = "store_quota_usage_ratio"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 0.98
      minutes   = 2
      silence   = "notBreaching"
    }
    eviction-losses = {
      text      = "Sessions in use or task results were evicted, or hits of rate limits refused for lack of space. ${local.runbook}#eviction-losses."
      metric    = "group_losses_total"
      statistic = "Sum"
      fires     = "GreaterThanThreshold"
      threshold = 0
      minutes   = 1
      period_s  = 900
      silence   = "notBreaching"
    }
    dead-letters = {
      text      = "A queue has jobs that will not run until you requeue them. ${local.runbook}#dead-letters."
      metric    = "queue_dead_jobs"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 0
      minutes   = 2
      silence   = "notBreaching"
    }
    queue-stalled = {
      text      = "A job has waited for a worker for more than ten minutes. ${local.runbook}#stalled-queue."
      metric    = "queue_oldest_job_age_seconds"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 600
      minutes   = 5
      silence   = "notBreaching"
    }
    schedule-late = {
      text      = "A tick has not finished ten minutes after it was due. ${local.runbook}#late-schedule."
      metric    = "schedule_lateness_seconds"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 600
      minutes   = 5
      silence   = "notBreaching"
    }
    schedule-failing = {
      text      = "The last tick of a schedule was given up after three attempts. ${local.runbook}#failing-schedule."
      metric    = "schedule_failing"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 0
      minutes   = 5
      silence   = "notBreaching"
    }
    slow-syncs = {
      text      = "A sync of a disk takes more than 100 ms on average. ${local.runbook}#slow-syncs."
      metric    = "disk_wal_fsync_duration_seconds_mean"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 0.1
      minutes   = 5
      silence   = "notBreaching"
    }
    loop-lag = {
      text      = "The event loop of a member is held up for more than 50 ms on average. ${local.runbook}#event-loop-lag."
      metric    = "event_loop_lag_seconds_mean"
      statistic = "Maximum"
      fires     = "GreaterThanThreshold"
      threshold = 0.05
      minutes   = 5
      silence   = "notBreaching"
    }
    frames-refused = {
      text      = "A member refuses frames or connections. ${local.runbook}#refused-frames."
      metric    = "network_frames_refused_total"
      statistic = "Sum"
      fires     = "GreaterThanThreshold"
      threshold = 0
      minutes   = 10 # whoever tries once is no reason to get up
      silence   = "notBreaching"
    }
  }
}

resource "aws_cloudwatch_log_group" "this" {
  #checkov:skip=CKV_AWS_158: AWS encrypts it anyway, and members log neither keys nor values.
  #checkov:skip=CKV_AWS_338: `log_days` decides.
  name              = "/quorate/${var.name}"
  retention_in_days = var.log_days
}

resource "aws_cloudwatch_metric_alarm" "this" {
  # A cluster of one or two members never survives a failure.
  for_each = { for name, alarm in local.alarms : name => alarm if name != "quorum-at-risk" || var.members > 2 }

  alarm_name          = "${var.name}-${each.key}"
  alarm_description   = each.value.text
  namespace           = local.metrics
  metric_name         = "quorate_${each.value.metric}"
  statistic           = each.value.statistic
  comparison_operator = each.value.fires
  threshold           = each.value.threshold
  period              = lookup(each.value, "period_s", 60)
  evaluation_periods  = each.value.minutes
  treat_missing_data  = each.value.silence
  alarm_actions       = aws_sns_topic.alarms[*].arn
  ok_actions          = aws_sns_topic.alarms[*].arn
}

resource "aws_sns_topic" "alarms" {
  #checkov:skip=CKV_AWS_26: CloudWatch cannot write to a topic under the default key, and alarms go out by mail anyway.
  count = var.alarm_email == null ? 0 : 1

  name = "${var.name}-alarms"
}

resource "aws_sns_topic_subscription" "alarms" {
  count = var.alarm_email == null ? 0 : 1

  topic_arn = aws_sns_topic.alarms[0].arn
  protocol  = "email"
  endpoint  = var.alarm_email
}
