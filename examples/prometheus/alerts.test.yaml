# For `promtool test rules`. Each case names all alerts that fire, so it also shows that no other does. Samples are a minute apart.
rule_files: [alerts.yaml]
evaluation_interval: 1m
tests:
- name: a healthy cluster
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'up{job="reckon",instance="b"}', values: 1x40}
  - {series: 'reckon_raft_leads{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_raft_peer_answers{job="reckon",instance="a",peer="b"}', values: 1x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="a"}', values: 1x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="b"}', values: 1x30 0 1x8}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="c"}', values: 1x40}
  - {series: 'reckon_raft_leader_changes_total{job="reckon",instance="a"}', values: 1x30 2x10}
  - {series: 'reckon_raft_replication_lag_entries{job="reckon",instance="a",peer="b"}', values: 20x40}
  - {series: 'reckon_api_requests_total{job="reckon",instance="a",code="200"}', values: 0+100x40}
  - {series: 'reckon_api_requests_total{job="reckon",instance="a",code="503"}', values: 0+1x40}
  - {series: 'reckon_api_requests_total{job="reckon",instance="a",code="429"}', values: 0+1x40}
  - {series: 'reckon_commit_duration_seconds_bucket{job="reckon",instance="a",le="0.01"}', values: 0+60x40}
  - {series: 'reckon_commit_duration_seconds_bucket{job="reckon",instance="a",le="1"}', values: 0+60x40}
  - {series: 'reckon_commit_duration_seconds_bucket{job="reckon",instance="a",le="2.5"}', values: 0+60x40}
  - {series: 'reckon_commit_duration_seconds_bucket{job="reckon",instance="a",le="+Inf"}', values: 0+60x40}
  - {series: 'reckon_admission_webhook_calls_total{job="reckon",instance="a",name="w",outcome="denied"}', values: 0+9x40}
  - {series: 'reckon_reconciler_broken_decisions{job="reckon",instance="a"}', values: 0x40}
  - {series: 'reckon_audit_dropped_events_total{job="reckon",instance="a"}', values: 3x40}
  - {series: 'reckon_fenced{job="reckon",instance="a"}', values: 0x40}
  - {series: 'reckon_digest_unclear{job="reckon",instance="a"}', values: 0x40}
  - {series: 'reckon_damaged_reads_total{job="reckon",instance="a"}', values: 0x40}
  - {series: 'reckon_disk_free_bytes{job="reckon",instance="a"}', values: 201x40}
  - {series: 'reckon_disk_reserve_bytes{job="reckon",instance="a"}', values: 100x40}
  - {series: 'reckon_raft_log_sync_duration_seconds_bucket{job="reckon",instance="a",le="0.01"}', values: 0+60x40}
  - {series: 'reckon_raft_log_sync_duration_seconds_bucket{job="reckon",instance="a",le="1"}', values: 0+60x40}
  - {series: 'reckon_raft_log_sync_duration_seconds_bucket{job="reckon",instance="a",le="2.5"}', values: 0+60x40}
  - {series: 'reckon_raft_log_sync_duration_seconds_bucket{job="reckon",instance="a",le="+Inf"}', values: 0+60x40}
  - {series: 'reckon_archive_lag_seconds{job="reckon",instance="a"}', values: 10x40}
  - {series: 'reckon_history_prune_failures_total{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_clock_offset_seconds{job="reckon",instance="a"}', values: 0.2x40}
  promql_expr_test:
  - {expr: &firing 'count by (alertname) (ALERTS{alertstate="firing"})', eval_time: 40m, exp_samples: []}
- name: no target answers
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 0x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 1m, exp_samples: []}
  - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="ReckonDown"}', value: 1}]}
- name: an election is no alert, but a lasting loss of the leader is
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_raft_leads{job="reckon",instance="a"}', values: 1 0 1 0x9}
  promql_expr_test:
  - {expr: *firing, eval_time: 2m, exp_samples: []}
  - {expr: *firing, eval_time: 4m, exp_samples: [{labels: '{alertname="ReckonNoLeader"}', value: 1}]}
- name: the followers cannot reach each other
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="a"}', values: 0x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="b"}', values: 1x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="c"}', values: 1x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="b",voter="a"}', values: 0x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="b",voter="c"}', values: 1x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 4m, exp_samples: []}
  - {expr: *firing, eval_time: 5m, exp_samples: [{labels: '{alertname="ReckonCannotLoseServer"}', value: 1}]}
- name: a follower's disk is full
  interval: 1m
  input_series:
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="a"}', values: 0x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="b"}', values: 1x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="c"}', values: 1x40}
  - {series: 'reckon_raft_voter_not_counted{job="reckon",instance="a",voter="c",reason="LowOnSpace"}', values: 1x40}
  alert_rule_test:
  - eval_time: 5m
    alertname: ReckonCannotLoseServer
    exp_alerts:
    - exp_labels: {job: reckon, voter: a, severity: warning}
      exp_annotations:
        summary: Writes would stop without server a.
        description: >-
          Do not restart it. Server c does not count (LowOnSpace).
          `reckon status` has the details, and names any broken link or server that is down.
- name: two voters are not expected to survive a loss
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="a"}', values: 0x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="a",voter="b"}', values: 0x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="b",voter="a"}', values: 0x40}
  - {series: 'reckon_raft_can_lose{job="reckon",instance="b",voter="b"}', values: 0x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 40m, exp_samples: []}
- name: a server is down, and discovery has dropped it
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_raft_peer_answers{job="reckon",instance="a",peer="b"}', values: 0x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 1m, exp_samples: []}
  - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="ReckonServerUnreachable"}', value: 1}, {labels: '{alertname="ReckonServerNotScraped"}', value: 1}]}
- name: the leader keeps changing
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_raft_leader_changes_total{job="reckon",instance="a"}', values: 0+1x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 5m, exp_samples: []}
  - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="ReckonFrequentLeaderChanges"}', value: 1}]}
- name: a follower lags
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_raft_replication_lag_entries{job="reckon",instance="a",peer="b"}', values: 6000x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 9m, exp_samples: []}
  - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="ReckonReplicationLag"}', value: 1}]}
- name: requests fail
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_api_requests_total{job="reckon",instance="a",code="200"}', values: 0+90x40}
  - {series: 'reckon_api_requests_total{job="reckon",instance="a",code="503"}', values: 0+10x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 9m, exp_samples: []}
  - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="ReckonRequestErrors"}', value: 1}]}
- name: requests are throttled
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_api_requests_total{job="reckon",instance="a",code="200"}', values: 0+90x40}
  - {series: 'reckon_api_requests_total{job="reckon",instance="a",code="429"}', values: 0+10x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 14m, exp_samples: []}
  - {expr: *firing, eval_time: 17m, exp_samples: [{labels: '{alertname="ReckonRequestsThrottled"}', value: 1}]}
- name: commits and syncs are slow
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_commit_duration_seconds_bucket{job="reckon",instance="a",le="0.01"}', values: 0x40}
  - {series: 'reckon_commit_duration_seconds_bucket{job="reckon",instance="a",le="1"}', values: 0x40}
  - {series: 'reckon_commit_duration_seconds_bucket{job="reckon",instance="a",le="2.5"}', values: 0+60x40}
  - {series: 'reckon_commit_duration_seconds_bucket{job="reckon",instance="a",le="+Inf"}', values: 0+60x40}
  - {series: 'reckon_raft_log_sync_duration_seconds_bucket{job="reckon",instance="a",le="0.01"}', values: 0x40}
  - {series: 'reckon_raft_log_sync_duration_seconds_bucket{job="reckon",instance="a",le="1"}', values: 0x40}
  - {series: 'reckon_raft_log_sync_duration_seconds_bucket{job="reckon",instance="a",le="2.5"}', values: 0+60x40}
  - {series: 'reckon_raft_log_sync_duration_seconds_bucket{job="reckon",instance="a",le="+Inf"}', values: 0+60x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 9m, exp_samples: []}
  - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="ReckonSlowCommits"}', value: 1}, {labels: '{alertname="ReckonSlowDisk"}', value: 1}]}
- name: brief write stalls are no alert, but a long one is
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_database_write_stall_seconds_total{job="reckon",instance="a"}', values: 0+1x20 80+60x10}
  promql_expr_test:
  - {expr: *firing, eval_time: 20m, exp_samples: []}
  - {expr: *firing, eval_time: 23m, exp_samples: [{labels: '{alertname="ReckonWriteStall"}', value: 1}]}
- name: a webhook fails open
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_admission_webhook_calls_total{job="reckon",instance="a",name="w",outcome="ignored"}', values: 0+1x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 9m, exp_samples: []}
  - {expr: *firing, eval_time: 12m, exp_samples: [{labels: '{alertname="ReckonWebhookFailing"}', value: 1}]}
- name: a controller panics
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_reconciler_broken_decisions{job="reckon",instance="a"}', values: 0 1}
  promql_expr_test:
  - {expr: *firing, eval_time: 0m, exp_samples: []}
  - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="ReckonControllerPanicked"}', value: 1}]}
- name: an object is set aside
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_reconciler_set_aside_decisions{job="reckon",instance="a"}', values: 0 1}
  promql_expr_test:
  - {expr: *firing, eval_time: 0m, exp_samples: []}
  - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="ReckonObjectSetAside"}', value: 1}]}
- name: controllers have stopped
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_controllers_healthy{job="reckon",instance="a"}', values: 1 0x5}
  promql_expr_test:
  - {expr: *firing, eval_time: 0m, exp_samples: []}
  - {expr: *firing, eval_time: 4m, exp_samples: [{labels: '{alertname="ReckonControllersUnhealthy"}', value: 1}]}
- name: audit events are dropped
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_audit_dropped_events_total{job="reckon",instance="a"}', values: 0 0 5}
  promql_expr_test:
  - {expr: *firing, eval_time: 1m, exp_samples: []}
  - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="ReckonAuditEventsLost"}', value: 1}]}
- name: one flag overrides the cluster's settings, and another only during a rolling restart
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_settings_override{job="reckon",instance="a",flag="audit-policy-file"}', values: 1x40}
  - {series: 'reckon_settings_override{job="reckon",instance="b",flag="node-grace"}', values: 1x10 stale}
  promql_expr_test:
  - {expr: *firing, eval_time: 14m, exp_samples: []}
  - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="ReckonSettingsOverride"}', value: 1}]}
  alert_rule_test:
  - eval_time: 15m
    alertname: ReckonSettingsOverride
    exp_alerts:
    - exp_labels: {job: reckon, instance: a, flag: audit-policy-file, severity: warning}
      exp_annotations:
        summary: The flag --audit-policy-file of a differs from the cluster's settings.
        description: Run `reckon status` for the command that ends the difference.
- name: a server is damaged and fenced
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_fenced{job="reckon",instance="a"}', values: 0 1}
  - {series: 'reckon_damaged_reads_total{job="reckon",instance="a"}', values: 0 1}
  promql_expr_test:
  - {expr: *firing, eval_time: 0m, exp_samples: []}
  - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="ReckonServerFenced"}', value: 1}, {labels: '{alertname="ReckonDataCorrupt"}', value: 1}]}
- name: a server has rebuilt itself
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_rebuilds_total{job="reckon",instance="a",result="failed"}', values: 0 1 1}
  - {series: 'reckon_rebuilds_total{job="reckon",instance="a",result="succeeded"}', values: 0 0 1}
  promql_expr_test:
  - {expr: *firing, eval_time: 1m, exp_samples: []}
  - {expr: *firing, eval_time: 2m, exp_samples: [{labels: '{alertname="ReckonServerRebuilt"}', value: 1}]}
- name: the background check completes no pass
  interval: 4m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x2600}
  - {series: 'reckon_scrub_last_pass_timestamp_seconds{job="reckon",instance="a"}', values: 60x2600}
  promql_expr_test:
  - {expr: *firing, eval_time: 167h, exp_samples: []}
  - {expr: *firing, eval_time: 169h, exp_samples: [{labels: '{alertname="ReckonScrubOverdue"}', value: 1}]}
- name: no majority agrees on the history
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_digest_unclear{job="reckon",instance="a"}', values: 1x9}
  promql_expr_test:
  - {expr: *firing, eval_time: 0m, exp_samples: []}
  - {expr: *firing, eval_time: 1m, exp_samples: [{labels: '{alertname="ReckonHistoriesDiffer"}', value: 1}]}
- name: a disk fills
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_disk_free_bytes{job="reckon",instance="a"}', values: 150x5 90}
  - {series: 'reckon_disk_reserve_bytes{job="reckon",instance="a"}', values: 100x9}
  promql_expr_test:
  - {expr: *firing, eval_time: 4m, exp_samples: []}
  - {expr: *firing, eval_time: 6m, exp_samples: [{labels: '{alertname="ReckonDiskAlmostFull"}', value: 1}, {labels: '{alertname="ReckonDiskFull"}', value: 1}]}
- name: the archive stops
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_archive_lag_seconds{job="reckon",instance="a"}', values: 0+60x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 6m, exp_samples: []}
  - {expr: *firing, eval_time: 7m, exp_samples: [{labels: '{alertname="ReckonArchiveBehind"}', value: 1}]}
- name: a key file is lost, and the cluster is not recoverable
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_recoverable{job="reckon",instance="a"}', values: 1 0x40}
  - {series: 'reckon_lost_key_files{job="reckon",instance="a"}', values: 0 1x5 0x30}
  promql_expr_test:
  - {expr: *firing, eval_time: 3m, exp_samples: [{labels: '{alertname="ReckonKeyFileLost"}', value: 1}]}
  - {expr: *firing, eval_time: 15m, exp_samples: []}
  - {expr: *firing, eval_time: 16m, exp_samples: [{labels: '{alertname="ReckonNotRecoverable"}', value: 1}]}
- name: the size bound leaves two days of history
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x70}
  - {series: 'reckon_history_max_bytes{job="reckon",instance="a"}', values: 1000x70}
  - {series: 'reckon_history_retained_bytes{job="reckon",instance="a"}', values: 950x70}
  - {series: 'reckon_history_growth_bytes_per_day{job="reckon",instance="a"}', values: 500x70}
  - {series: 'reckon_history_reach_seconds{job="reckon",instance="a"}', values: 172800x70}
  promql_expr_test:
  - {expr: *firing, eval_time: 59m, exp_samples: []}
  - {expr: *firing, eval_time: 60m, exp_samples: [{labels: '{alertname="ReckonHistoryShort"}', value: 1}]}
- name: a retention of one day is no alert
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x70}
  - {series: 'reckon_history_max_bytes{job="reckon",instance="a"}', values: 1000x70}
  - {series: 'reckon_history_retained_bytes{job="reckon",instance="a"}', values: 500x70}
  - {series: 'reckon_history_growth_bytes_per_day{job="reckon",instance="a"}', values: 500x70}
  - {series: 'reckon_history_reach_seconds{job="reckon",instance="a"}', values: 86400x70}
  - {series: 'reckon_history_throttled_writes_total{job="reckon",instance="a"}', values: 4x70}
  promql_expr_test:
  - {expr: *firing, eval_time: 65m, exp_samples: []}
- name: a hold keeps history over its bound
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x70}
  - {series: 'reckon_history_max_bytes{job="reckon",instance="a"}', values: 1000x70}
  - {series: 'reckon_history_retained_bytes{job="reckon",instance="a"}', values: 1200x70}
  promql_expr_test:
  - {expr: *firing, eval_time: 14m, exp_samples: []}
  - {expr: *firing, eval_time: 15m, exp_samples: [{labels: '{alertname="ReckonHistoryOverBound"}', value: 1}]}
- name: a namespace floods history
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x70}
  - {series: 'reckon_history_throttled_writes_total{job="reckon",instance="a"}', values: 0+1x70}
  promql_expr_test:
  - {expr: *firing, eval_time: 15m, exp_samples: []}
  - {expr: *firing, eval_time: 17m, exp_samples: [{labels: '{alertname="ReckonNamespaceThrottled"}', value: 1}]}
- name: compaction keeps failing
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_history_prune_failures_total{job="reckon",instance="a"}', values: 0+1x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 29m, exp_samples: []}
  - {expr: *firing, eval_time: 32m, exp_samples: [{labels: '{alertname="ReckonHistoryCompactionFailing"}', value: 1}]}
- name: a clock is behind
  interval: 1m
  input_series:
  - {series: 'up{job="reckon",instance="a"}', values: 1x40}
  - {series: 'reckon_clock_offset_seconds{job="reckon",instance="a"}', values: -8x40}
  promql_expr_test:
  - {expr: *firing, eval_time: 9m, exp_samples: []}
  - {expr: *firing, eval_time: 10m, exp_samples: [{labels: '{alertname="ReckonClockSkew"}', value: 1}]}
