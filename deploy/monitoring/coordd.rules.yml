# Alerting rules for coordd. See docs/monitoring.md for scrape configuration and runbooks.
#
# The rules expect a job name that starts with "coordd". If Prometheus scrapes several clusters, add a "cluster"
# label to each target. Adjust the text and thresholds to suit your deployment.
groups:
  - name: coordd
    rules:
      - alert: CoorddUnavailable
        expr: max by (job, cluster) (coord_node_ready) == 0 or max by (job, cluster) (up{job=~"coordd.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} is unavailable'
          description: 'None of the nodes{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in job {{ $labels.job }} is ready. Clients cannot acquire locks or renew leases.'
          runbook: docs/monitoring.md#coorddunavailable

      # A deleted pod is no longer a scrape target, so its "up" series disappears instead of dropping to 0.
      - alert: CoorddAbsent
        expr: (max by (job, cluster) (max_over_time(up{job=~"coordd.*"}[1d])) unless on (job, cluster) up{job=~"coordd.*"}) or on () absent(up{job=~"coordd.*"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} has no scrape targets'
          description: 'Prometheus cannot find any nodes{{ with $labels.cluster }} of cluster {{ . }}{{ end }} to scrape. They are either not running or not being monitored.'
          runbook: docs/monitoring.md#coorddabsent

      - alert: CoorddNodeDown
        expr: up{job=~"coordd.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} is down'
          description: 'Prometheus has been unable to scrape {{ $labels.instance }} for 5 minutes. The cluster needs a majority of its nodes to remain available.'
          runbook: docs/monitoring.md#coorddnodedown

      - alert: CoorddNodeNotReady
        expr: coord_node_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} is not ready'
          description: '{{ $labels.instance }} is running but has been unable to serve clients for 5 minutes. Check its /readyz endpoint for the reason.'
          runbook: docs/monitoring.md#coorddnodenotready

      - alert: CoorddMemberUnreachable
        expr: coord_members_unreachable > 0 unless on (job, cluster) up{job=~"coordd.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The coordd leader {{ $labels.instance }} cannot reach a member'
          description: 'Leader {{ $labels.instance }} has been unable to reach {{ $value }} member(s) for 5 minutes, although Prometheus can scrape all of its coordd targets.'
          runbook: docs/monitoring.md#coorddmemberunreachable

      - alert: CoorddNodeBehind
        expr: coord_raft_behind > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} is behind the leader'
          description: '{{ $labels.instance }} has lagged by more than 1000 log entries for 5 minutes (currently {{ $value }}). It must catch up before it can take over from a failed leader.'
          runbook: docs/monitoring.md#coorddnodebehind

      - alert: CoorddLeaderChanges
        expr: max by (job, cluster) (increase(coord_raft_leader_changes_total[15m])) > 6
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} has frequent leader changes'
          description: 'The nodes{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in job {{ $labels.job }} have seen {{ $value | printf "%.0f" }} leader changes in the last 15 minutes. All calls block during a leader change.'
          runbook: docs/monitoring.md#coorddleaderchanges

      - alert: CoorddSlowCommits
        expr: histogram_quantile(0.99, sum by (job, cluster, instance, le) (rate(coord_raft_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'coordd commit latency is high: {{ $value | humanizeDuration }} on leader {{ $labels.instance }}'
          description: 'The 99th percentile commit latency on leader {{ $labels.instance }} is {{ $value | humanizeDuration }}. Acquiring a lock requires a commit, which waits for disk writes on a quorum of nodes.'
          runbook: docs/monitoring.md#coorddslowcommits

      # A node with a large state postpones its snapshot for up to one entry per 4 KiB of state.
      - alert: CoorddLogGrows
        expr: coord_raft_log_entries > 100000 and time() - coord_raft_snapshot_timestamp_seconds > 3600 unless coord_raft_log_entries < coord_raft_snapshot_size_bytes / 2048
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} is not compacting its log'
          description: 'The log on {{ $labels.instance }} has {{ $value }} entries, and the latest snapshot is more than an hour old. A growing log fills the disk and slows down restarts.'
          runbook: docs/monitoring.md#coorddloggrows

      - alert: CoorddDiskFills
        expr: coord_disk_available_bytes < 0.3 * coord_disk_size_bytes and predict_linear(coord_disk_available_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'The disk on coordd node {{ $labels.instance }} is predicted to fill up within a day'
          description: 'The data file system on {{ $labels.instance }} has {{ $value | humanize1024 }}B free. At the current rate, it will be full within 24 hours.'
          runbook: docs/monitoring.md#coordddiskfills

      - alert: CoorddDiskAlmostFull
        expr: coord_disk_available_bytes / coord_disk_size_bytes < 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'The disk on coordd node {{ $labels.instance }} is almost full'
          description: 'The data file system on {{ $labels.instance }} has only {{ $value | humanizePercentage }} free. When the disk is full, the node stops replicating and serving clients until there is space.'
          runbook: docs/monitoring.md#coordddiskalmostfull

      - alert: CoorddBackupOld
        expr: time() - max by (job, cluster) (coord_backup_timestamp_seconds) > 2 * min by (job, cluster) (coord_backup_interval_seconds > 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} has no recent backup'
          description: 'No node{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in job {{ $labels.job }} has completed a backup within the last two backup intervals (--backup-interval).'
          runbook: docs/monitoring.md#coorddbackupold

      - alert: CoorddBackupFails
        expr: coord_backup_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Backups are failing on coordd node {{ $labels.instance }}'
          description: 'Scheduled backups on {{ $labels.instance }} have been failing for 15 minutes. Run "coordctl status" to see the error.'
          runbook: docs/monitoring.md#coorddbackupfails

      - alert: CoorddCertificateExpires
        expr: (coord_certificate_expiry_timestamp_seconds - time() < 14 * 86400 unless coord_certificate_expiry_timestamp_seconds - time() >= coord_certificate_lifetime_seconds / 6) unless (coord_certificate_expiry_timestamp_seconds - time() < 2 * 86400 unless coord_certificate_expiry_timestamp_seconds - time() >= coord_certificate_lifetime_seconds / 12)
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'A certificate on coordd node {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: 'The {{ $labels.coord_port }} port certificate on {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}.'
          runbook: docs/monitoring.md#coorddcertificateexpires

      - alert: CoorddCertificateExpiresSoon
        expr: coord_certificate_expiry_timestamp_seconds - time() < 2 * 86400 unless coord_certificate_expiry_timestamp_seconds - time() >= coord_certificate_lifetime_seconds / 12
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'A certificate on coordd node {{ $labels.instance }} has expired or is about to expire'
          description: 'The {{ $labels.coord_port }} port certificate on {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}. New connections to the port will then fail.'
          runbook: docs/monitoring.md#coorddcertificateexpiressoon

      - alert: CoorddIssuerKeysOld
        expr: coord_issuer_keys_timestamp_seconds == 0 or time() - coord_issuer_keys_timestamp_seconds > 15 * 60
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} cannot fetch the keys of issuer {{ $labels.issuer }}'
          description: '{{ if eq $value 0.0 }}The node has no keys, so it cannot verify tokens from this issuer{{ else }}The keys were last fetched {{ $value | humanizeDuration }} ago{{ end }}. Run "coordctl status" to see the error.'
          runbook: docs/monitoring.md#coorddissuerkeysold

      # The node waits ten seconds before it reports a file.
      - alert: CoorddFileRejected
        expr: coord_file_rejected == 1
        for: 0s
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} has rejected a changed {{ $labels.coord_file }} file'
          description: 'The change is not in effect on {{ $labels.instance }}, and the node may be unable to restart. Its log and "coordd check" say what to fix.'
          runbook: docs/monitoring.md#coorddfilerejected

      - alert: CoorddRefusals
        expr: increase(coord_refusals_total[10m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} is rejecting clients because of the "{{ $labels.coord_limit }}" limit'
          description: '{{ $labels.instance }} has rejected {{ $value | printf "%.0f" }} connections, streams or calls in the last 10 minutes because of the "{{ $labels.coord_limit }}" limit.'
          runbook: docs/monitoring.md#coorddrefusals

      - alert: CoorddCapacityLow
        expr: max by (job, cluster, resource) (coord_quota_used{resource=~"(memory|disk|smallest_disk|etcd)_bytes"} / coord_quota_limit) >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} is using {{ $value | humanizePercentage }} of the {{ $labels.resource }} that its nodes can hold'
          description: 'At 100%, {{ if eq $labels.resource "smallest_disk_bytes" }}the node with the smallest disk may stop replicating{{ else }}new channel elements and map values are rejected{{ end }}. Run "coordctl usage" to see which node is affected and what to clean up.'
          runbook: docs/monitoring.md#coorddcapacitylow

      # A node reports no member if etcd does not let it list the members.
      - alert: CoorddEtcdSpaceLow
        expr: max by (job, cluster, member) (coord_quota_used{resource="etcd_database_bytes"} / coord_quota_limit * on (job, cluster, instance) group_left (member) (coord_etcd_member or on (job, cluster, instance) up)) >= 0.8
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }}: etcd{{ with $labels.member }} member {{ . }}{{ end }} is at {{ $value | humanizePercentage }} of the size that coordd allows'
          description: 'At 100%, channel elements and map values are rejected until etcd compacts its history. Run "coordctl status" to see the sizes.'
          runbook: docs/monitoring.md#coorddetcdspacelow

      - alert: CoorddQuotaHigh
        expr: max by (job, cluster, client, resource) (coord_quota_used{resource!~"(memory|disk|smallest_disk|etcd|etcd_database)_bytes"} / coord_quota_limit) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }}: "{{ $labels.client }}" is using {{ $value | humanizePercentage }} of its {{ $labels.resource }} limit'
          description: 'Once the {{ $labels.resource }} limit is reached, calls that increase usage are rejected. Run "coordctl usage" to see usage per client and a suggested cleanup command.'
          runbook: docs/monitoring.md#coorddquotahigh

      # Only the leader reports queue metrics. last_over_time keeps these alerts firing during a leader change.
      - alert: CoorddQueueAlmostFull
        expr: max by (job, cluster, channel) (last_over_time(coord_queue_utilization_ratio[2m])) >= 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Channel {{ $labels.channel }} in coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} is {{ $value | humanizePercentage }} full'
          description: 'Senders block when {{ $labels.channel }} is full. Run "coordctl explain channel" to see why. Add receivers, or make room with "coordctl send --resize".'
          runbook: docs/monitoring.md#coorddqueuealmostfull

      # Long jobs also finish rarely, but their number does not fall until one does. If it falls and no job has finished,
      # an attempt has failed. "for" is longer than the range, so a single restart of the workers does not fire the alert.
      - alert: CoorddQueueStalled
        expr: max by (job, cluster, channel) (last_over_time(coord_queue_stalled_seconds[2m])) > 300 and on (job, cluster, channel) (min_over_time(coord_queue_running[5m]) == 0 or resets(coord_queue_running[5m]) > 0)
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }}: channel {{ $labels.channel }} has finished no job for {{ $value | humanizeDuration }}'
          description: 'Channel {{ $labels.channel }} has jobs ready, but it has no workers or their attempts are failing. Run "coordctl explain channel" to see the cause and the next step.'
          runbook: docs/monitoring.md#coorddqueuestalled

      - alert: CoorddQueueElementOld
        expr: max by (job, cluster, channel) (last_over_time(coord_queue_oldest_age_seconds[2m])) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }}: an element in channel {{ $labels.channel }} has been waiting for {{ $value | humanizeDuration }}'
          description: 'Channel {{ $labels.channel }} has no receivers, or they are not keeping up. Run "coordctl explain channel" to see why.'
          runbook: docs/monitoring.md#coorddqueueelementold

      - alert: CoorddDeadLetters
        expr: max by (job, cluster, channel) (last_over_time(coord_queue_dead_letters[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Channel {{ $labels.channel }} in coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} has dead letters'
          description: 'Channel {{ $labels.channel }} contains {{ $value }} dead letter(s). Inspect them in the console, and retry them with "coordctl redrive".'
          runbook: docs/monitoring.md#coordddeadletters

      - alert: CoorddSessionsExpire
        expr: sum by (job, cluster) (increase(coord_sessions_expired_total[10m])) > 20
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Many sessions are expiring in coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }}'
          description: '{{ $value | printf "%.0f" }} sessions{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in job {{ $labels.job }} have expired in the last 10 minutes. Their locks were released.'
          runbook: docs/monitoring.md#coorddsessionsexpire

      - alert: CoorddLongWaits
        expr: histogram_quantile(0.9, sum by (job, cluster, le) (rate(coord_lock_wait_duration_seconds_bucket{coord_kind="lock"}[10m]))) > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Lock wait times are high in coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }}'
          description: 'The 90th percentile lock wait time{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in job {{ $labels.job }} is {{ $value | humanizeDuration }}.'
          runbook: docs/monitoring.md#coorddlongwaits

      - alert: CoorddVersionsDiffer
        expr: count by (job, cluster) (count by (job, cluster, service_version) (target_info{job=~"coordd.*"})) > 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} is running mixed versions'
          description: 'The nodes{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in job {{ $labels.job }} have been running {{ $value }} different coordd versions for 6 hours. An upgrade may be incomplete.'
          runbook: docs/monitoring.md#coorddversionsdiffer
