# Alerts for Reckon's servers, which must be scraped as the job `reckon`. alerts.test.yaml tests them.
groups:
- name: reckon-availability
  rules:
  - alert: ReckonDown
    expr: absent(up{job="reckon"} == 1)
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: No server can be scraped.
      description: Run `reckon status`, and check Prometheus' targets.
  - alert: ReckonNoLeader
    expr: sum by (job) (reckon_raft_leads) < 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: No server leads with a majority, so writes fail.
      description: Start the servers that are down, or repair the network between them.
  - alert: ReckonServerUnreachable
    expr: max by (job, peer) (reckon_raft_peer_answers) == 0
    for: 2m
    labels: {severity: warning}
    annotations:
      summary: Server {{ $labels.peer }} does not answer the leader.
      description: The cluster tolerates one failure less. Start the server, or replace it.
  # A cluster of one or two voters can never lose one.
  - alert: ReckonCannotLoseServer
    expr: min by (job, voter) (reckon_raft_can_lose) == 0 and on (job) count by (job) (count by (job, voter) (reckon_raft_can_lose)) > 2
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: Writes would stop without server {{ $labels.voter }}.
      description: >-
        Do not restart it.
        {{ range printf "max by (voter, reason) (reckon_raft_voter_not_counted{job=%q})" $labels.job | query -}}
        Server {{ .Labels.voter }} does not count ({{ .Labels.reason }}).
        {{ end -}}
        `reckon status` has the details, and names any broken link or server that is down.
  # Discovery drops a server that is down, fenced or far behind, so `up == 0` would miss it. The leader knows the number of members.
  - alert: ReckonServerNotScraped
    expr: sum by (job) (up{job="reckon"}) < count by (job) (count by (job, peer) (reckon_raft_peer_answers)) + 1
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Fewer servers are scraped than the cluster has.
      description: Run `reckon status` to see which is down, fenced or behind.
  - alert: ReckonFrequentLeaderChanges
    expr: max by (job) (increase(reckon_raft_leader_changes_total[15m])) > 4
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The leader changed more than four times in 15 minutes.
      description: Look for slow disks, overloaded servers and packet loss.
  - alert: ReckonReplicationLag
    expr: max by (job, peer) (reckon_raft_replication_lag_entries) > 5000
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Server {{ $labels.peer }} is {{ $value }} log entries behind.
      description: Check its disk and its network.

- name: reckon-requests
  rules:
  - alert: ReckonRequestErrors
    expr: sum by (job) (rate(reckon_api_requests_total{code=~"5.."}[5m])) / sum by (job) (rate(reckon_api_requests_total[5m])) > 0.05
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value | humanizePercentage }} of API requests fail."
      description: The dashboard shows the codes and resources.
  - alert: ReckonRequestsThrottled
    expr: sum by (job) (rate(reckon_api_requests_total{code="429"}[5m])) / sum by (job) (rate(reckon_api_requests_total[5m])) > 0.05
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: "{{ $value | humanizePercentage }} of API requests are answered with 429."
      description: A client overloads its priority level, or repeats evictions that a budget refuses.
  - alert: ReckonSlowCommits
    expr: histogram_quantile(0.99, sum by (job, le) (rate(reckon_commit_duration_seconds_bucket[5m]))) > 0.5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The 99th percentile of commits takes {{ $value | humanizeDuration }}.
      description: Check the servers' disks and the network between them.
  - alert: ReckonWebhookFailing
    expr: sum by (job, name) (rate(reckon_admission_webhook_calls_total{outcome=~"failed|ignored"}[5m])) > 0
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: Calls of the admission webhook {{ $labels.name }} fail.
      description: Depending on its failure policy, writes are refused or go unchecked.
  - alert: ReckonControllerPanicked
    expr: reckon_reconciler_broken_decisions > 0
    labels: {severity: warning}
    annotations:
      summary: A controller panicked on an object, and skips it until it changes.
      description: The log of {{ $labels.instance }} names the object.
  - alert: ReckonControllersUnhealthy
    expr: reckon_controllers_healthy == 0
    for: 2m
    labels: {severity: critical}
    annotations:
      summary: The controllers of {{ $labels.instance }} hang, have panicked or are turned off.
      description: reckon status gives the cause and the remedy.
  - alert: ReckonObjectSetAside
    expr: max by (job) (reckon_reconciler_set_aside_decisions) > 0
    labels: {severity: warning}
    annotations:
      summary: Servers hung or repeatedly died while reconciling an object, which is now set aside.
      description: reckon status names the object. Edit or delete it.
  - alert: ReckonAuditEventsLost
    expr: increase(reckon_audit_dropped_events_total[10m]) > 0
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} loses audit events."
      description: Its audit backend fails or is too slow.
  - alert: ReckonSettingsOverride
    expr: reckon_settings_override == 1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The flag --{{ $labels.flag }} of {{ $labels.instance }} differs from the cluster's settings.
      description: Run `reckon status` for the command that ends the difference.

- name: reckon-storage
  rules:
  - alert: ReckonServerFenced
    expr: reckon_fenced == 1
    labels: {severity: critical}
    annotations:
      summary: The history of {{ $labels.instance }} has diverged, and it serves no clients.
      description: See docs/operate/damaged-servers.md.
  - alert: ReckonHistoriesDiffer
    expr: reckon_digest_unclear == 1
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: The servers' histories differ, and no majority agrees on one.
      description: See docs/operate/damaged-servers.md.
  - alert: ReckonDataCorrupt
    expr: reckon_damaged_reads_total > 0
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.instance }} has read corrupt data from its disk."
      description: See docs/operate/damaged-servers.md.
  - alert: ReckonServerRebuilt
    expr: increase(reckon_rebuilds_total{result="succeeded"}[1d]) > 0
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} has replaced its damaged state with another server's. Check its disk."
      description: See docs/operate/damaged-servers.md.
  - alert: ReckonScrubOverdue
    expr: time() - reckon_scrub_last_pass_timestamp_seconds > 2 * 86400
    for: 5d
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} has not completed a background check of its data for a week."
      description: See "The background check" in docs/reference/disks.md.
  - alert: ReckonDiskAlmostFull
    expr: reckon_disk_free_bytes < 2 * reckon_disk_reserve_bytes
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} has {{ $value | humanize1024 }}B of disk space left."
      description: See docs/operate/disks.md.
  - alert: ReckonDiskFull
    expr: reckon_disk_free_bytes < reckon_disk_reserve_bytes
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.instance }} is below its disk reserve. As leader it refuses users' writes."
      description: See docs/operate/disks.md.
  - alert: ReckonSlowDisk
    expr: histogram_quantile(0.99, rate(reckon_raft_log_sync_duration_seconds_bucket[5m])) > 0.25
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The 99th percentile of log syncs on {{ $labels.instance }} takes {{ $value | humanizeDuration }}.
      description: Give the data directory a faster disk, or one of its own.
  - alert: ReckonWriteStall
    expr: rate(reckon_database_write_stall_seconds_total[5m]) > 0.05
    for: 1m
    labels: {severity: warning}
    annotations:
      summary: RocksDB on {{ $labels.instance }} delays or stops writes {{ $value | humanizePercentage }} of the time.
      description: Its flushes or compactions are behind. Check the load on the host's disk and CPU.
  - alert: ReckonArchiveBehind
    expr: max by (job) (reckon_archive_lag_seconds) > 60
    for: 5m
    labels: {severity: warning}
    annotations:
      summary: The archive is {{ $value | humanizeDuration }} behind.
      description: A restore would lose that much. `reckon status` gives the cause.
  - alert: ReckonNotRecoverable
    expr: max by (job) (reckon_recoverable) == 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: The archive and the recovery key would not bring the cluster back.
      description: Run `reckon status` for the cause.
  - alert: ReckonKeyFileLost
    expr: reckon_lost_key_files > 0
    for: 1m
    labels: {severity: critical}
    annotations:
      summary: "{{ $labels.instance }} has lost a key file."
      description: Do not restart it. `reckon status` gives the remedy.
  - alert: ReckonHistoryShort
    # The second condition leaves out a reach that is short because the retention is.
    expr: >-
      min by (job) (reckon_history_reach_seconds < 7 * 86400
      and reckon_history_reach_seconds * reckon_history_growth_bytes_per_day / 86400 > 0.95 * reckon_history_max_bytes)
    for: 1h
    labels: {severity: warning}
    annotations:
      summary: At its present growth, the size bound leaves only {{ $value | humanizeDuration }} of history.
      description: "`reckon usage` shows what grows. Shorten its retention, or raise the bound."
  - alert: ReckonHistoryOverBound
    expr: max by (job) (reckon_history_retained_bytes / reckon_history_max_bytes) > 1.1
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: History takes {{ $value | humanizePercentage }} of its size bound.
      description: "`reckon status` names the hold or the archive that keeps it."
  - alert: ReckonNamespaceThrottled
    expr: sum by (job) (rate(reckon_history_throttled_writes_total[5m])) > 0
    for: 15m
    labels: {severity: warning}
    annotations:
      summary: A namespace is over its history budget, and its writes are refused.
      description: "`reckon usage` names the namespace and the writer."
  - alert: ReckonHistoryCompactionFailing
    expr: increase(reckon_history_prune_failures_total[15m]) > 0
    for: 30m
    labels: {severity: warning}
    annotations:
      summary: "{{ $labels.instance }} fails to compact its history, which keeps growing."
      description: Its log gives the cause.
  - alert: ReckonClockSkew
    expr: abs(reckon_clock_offset_seconds) > 5
    for: 10m
    labels: {severity: warning}
    annotations:
      summary: The clock of {{ $labels.instance }} is {{ $value | humanizeDuration }} off the cluster's.
      description: Check its time synchronization.
