# Alerts for coordd. docs/monitoring.md says how to scrape the nodes, and what to do about each alert.
#
# The rules expect a job whose name begins with "coordd". If one Prometheus scrapes several clusters,
# they also need a label "cluster". Text and thresholds are meant to be changed.
groups:
  - name: coordd
    rules:
      - alert: CoorddUnavailable
        expr: max by (job, cluster) (coord_node_ready) == 0 or max by (job, cluster) (up{job=~"coordd.*"}) == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: 'No node of coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} serves clients'
          description: 'None of the nodes{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in {{ $labels.job }} is ready. Nobody can take a lock, or renew a lease.'
          runbook: docs/monitoring.md#coorddunavailable

      # A pod that is gone is no target, so its "up" ends instead of becoming 0.
      - alert: CoorddAbsent
        expr: (max by (job, cluster) (max_over_time(up{job=~"coordd.*"}[1d])) unless on (job, cluster) up{job=~"coordd.*"}) or on () absent(up{job=~"coordd.*"})
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: 'All nodes of coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} are gone'
          description: 'Prometheus finds no node{{ with $labels.cluster }} of cluster {{ . }}{{ end }} to scrape. Either none runs, or nobody monitors them.'
          runbook: docs/monitoring.md#coorddabsent

      - alert: CoorddNodeDown
        expr: up{job=~"coordd.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} is down'
          description: 'Prometheus has not reached {{ $labels.instance }} for 5 minutes. The cluster works only while most of its nodes run.'
          runbook: docs/monitoring.md#coorddnodedown

      - alert: CoorddNodeNotReady
        expr: coord_node_ready == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} is not ready'
          description: '{{ $labels.instance }} runs, but clients have not been able to use it for 5 minutes. Its /readyz says why.'
          runbook: docs/monitoring.md#coorddnodenotready

      - alert: CoorddMemberUnreachable
        expr: coord_members_unreachable > 0 unless on (job, cluster) up{job=~"coordd.*"} == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'The coordd leader {{ $labels.instance }} cannot reach a member'
          description: 'Members that have not answered the leader {{ $labels.instance }} for 5 minutes: {{ $value }}. Prometheus reaches all nodes that it knows.'
          runbook: docs/monitoring.md#coorddmemberunreachable

      - alert: CoorddNodeBehind
        expr: coord_raft_behind > 1000
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} is behind the leader'
          description: '{{ $labels.instance }} is {{ $value }} log entries behind, and has been more than 1000 behind for 5 minutes. If the leader fails, it cannot take over before it has caught up.'
          runbook: docs/monitoring.md#coorddnodebehind

      - alert: CoorddLeaderChanges
        expr: max by (job, cluster) (increase(coord_raft_leader_changes_total[15m])) > 6
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} often changes its leader'
          description: 'The nodes{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in {{ $labels.job }} have seen {{ $value | printf "%.0f" }} new leaders in 15 minutes. All calls wait during a change.'
          runbook: docs/monitoring.md#coorddleaderchanges

      - alert: CoorddSlowCommits
        expr: histogram_quantile(0.99, sum by (job, cluster, instance, le) (rate(coord_raft_commit_duration_seconds_bucket[5m]))) > 0.25
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'coordd commits slowly: {{ $value | humanizeDuration }} on leader {{ $labels.instance }}'
          description: 'One of a hundred commits on the leader {{ $labels.instance }} takes {{ $value | humanizeDuration }} or longer. Every lock waits for a commit, which waits for the disks of a majority.'
          runbook: docs/monitoring.md#coorddslowcommits

      - alert: CoorddLogGrows
        expr: coord_raft_log_entries > 100000 and time() - coord_raft_snapshot_timestamp_seconds > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'The log of coordd node {{ $labels.instance }} grows without a snapshot'
          description: 'The log of {{ $labels.instance }} has {{ $value }} entries, and the newest snapshot is more than an hour old. The log fills the disk, and the next start takes long.'
          runbook: docs/monitoring.md#coorddloggrows

      - alert: CoorddDiskFills
        expr: coord_disk_available_bytes < 0.3 * coord_disk_size_bytes and predict_linear(coord_disk_available_bytes[6h], 24 * 3600) < 0
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'The disk of coordd node {{ $labels.instance }} will be full within a day'
          description: 'The file system with the data of {{ $labels.instance }} has {{ $value | humanize1024 }}B left, and shrinks so fast that nothing is left tomorrow.'
          runbook: docs/monitoring.md#coordddiskfills

      - alert: CoorddDiskAlmostFull
        expr: coord_disk_available_bytes / coord_disk_size_bytes < 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: 'The disk of coordd node {{ $labels.instance }} is almost full'
          description: 'The file system with the data of {{ $labels.instance }} has only {{ $value | humanizePercentage }} left. The node stops when it cannot write its log.'
          runbook: docs/monitoring.md#coordddiskalmostfull

      - alert: CoorddBackupOld
        expr: time() - max by (job, cluster) (coord_backup_timestamp_seconds) > 2 * min by (job, cluster) (coord_backup_interval_seconds > 0)
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} has no recent backup'
          description: 'No node{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in {{ $labels.job }} has written a good backup for more than twice its --backup-interval.'
          runbook: docs/monitoring.md#coorddbackupold

      - alert: CoorddBackupFails
        expr: coord_backup_failing == 1
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'The backups of coordd node {{ $labels.instance }} fail'
          description: 'The scheduled backups of {{ $labels.instance }} have failed for 15 minutes. coordctl status says why.'
          runbook: docs/monitoring.md#coorddbackupfails

      - alert: CoorddCertificateExpires
        expr: coord_certificate_expiry_timestamp_seconds - time() < 14 * 86400 >= 2 * 86400
        for: 1h
        labels: {severity: warning}
        annotations:
          summary: 'A certificate of coordd node {{ $labels.instance }} expires in {{ $value | humanizeDuration }}'
          description: 'The certificate of the {{ $labels.coord_port }} port of {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}.'
          runbook: docs/monitoring.md#coorddcertificateexpires

      - alert: CoorddCertificateExpiresSoon
        expr: coord_certificate_expiry_timestamp_seconds - time() < 2 * 86400
        for: 10m
        labels: {severity: critical}
        annotations:
          summary: 'A certificate of coordd node {{ $labels.instance }} expires in less than two days, or has expired'
          description: 'The certificate of the {{ $labels.coord_port }} port of {{ $labels.instance }}, or its CA, expires in {{ $value | humanizeDuration }}. After that nobody can connect to the port.'
          runbook: docs/monitoring.md#coorddcertificateexpiressoon

      - alert: CoorddRefusals
        expr: increase(coord_refusals_total[10m]) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd node {{ $labels.instance }} refuses clients because of the limit "{{ $labels.coord_limit }}"'
          description: '{{ $labels.instance }} has refused {{ $value | printf "%.0f" }} connections, streams or calls in 10 minutes because of the limit "{{ $labels.coord_limit }}".'
          runbook: docs/monitoring.md#coorddrefusals

      - alert: CoorddQuotaHigh
        expr: max by (job, cluster, client, resource) (coord_quota_used / coord_quota_limit) >= 0.8
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }}: "{{ $labels.client }}" uses {{ $value | humanizePercentage }} of its limit {{ $labels.resource }}'
          description: 'Calls that add to {{ $labels.resource }} are refused at the limit. Run "coordctl usage": it shows who uses how much, and the command that cleans up.'
          runbook: docs/monitoring.md#coorddquotahigh

      # Only the leader reports queues. last_over_time keeps these alerts firing while the leader changes.
      - alert: CoorddQueueAlmostFull
        expr: max by (job, cluster, channel) (last_over_time(coord_queue_utilization_ratio[2m])) >= 0.8
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Channel {{ $labels.channel }} of coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} is {{ $value | humanizePercentage }} full'
          description: 'Senders wait when {{ $labels.channel }} is full. Add receivers, or make room with "coordctl send --resize" or "coordctl purge".'
          runbook: docs/monitoring.md#coorddqueuealmostfull

      - alert: CoorddQueueElementOld
        expr: max by (job, cluster, channel) (last_over_time(coord_queue_oldest_age_seconds[2m])) > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: 'An element in channel {{ $labels.channel }} of coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} has waited for {{ $value | humanizeDuration }}'
          description: 'The receivers of {{ $labels.channel }} are gone or too slow. "coordctl describe channel" shows them.'
          runbook: docs/monitoring.md#coorddqueueelementold

      - alert: CoorddDeadLetters
        expr: max by (job, cluster, channel) (last_over_time(coord_queue_dead_letters[2m])) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: 'Channel {{ $labels.channel }} of coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} has dead letters'
          description: 'Dead letters in {{ $labels.channel }}: {{ $value }}. Read them in the console, and send them back with "coordctl redrive".'
          runbook: docs/monitoring.md#coordddeadletters

      - alert: CoorddSessionsExpire
        expr: sum by (job, cluster) (increase(coord_sessions_expired_total[10m])) > 20
        for: 1m
        labels: {severity: warning}
        annotations:
          summary: 'Many clients of coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} lose their sessions'
          description: 'The leases of {{ $value | printf "%.0f" }} sessions{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in {{ $labels.job }} have run out in 10 minutes. Their locks went to others.'
          runbook: docs/monitoring.md#coorddsessionsexpire

      - alert: CoorddLongWaits
        expr: histogram_quantile(0.9, sum by (job, cluster, le) (rate(coord_lock_wait_duration_seconds_bucket{coord_kind="lock"}[10m]))) > 60
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: 'Clients of coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} wait long for locks'
          description: 'One of ten locks{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in {{ $labels.job }} is granted only after {{ $value | humanizeDuration }} or longer.'
          runbook: docs/monitoring.md#coorddlongwaits

      - alert: CoorddVersionsDiffer
        expr: count by (job, cluster) (count by (job, cluster, service_version) (target_info{job=~"coordd.*"})) > 1
        for: 6h
        labels: {severity: warning}
        annotations:
          summary: 'The nodes of coordd{{ with $labels.cluster }} cluster {{ . }}{{ end }} have different versions'
          description: 'The nodes{{ with $labels.cluster }} of cluster {{ . }}{{ end }} in {{ $labels.job }} have run {{ $value }} versions of coordd for 6 hours. An upgrade was probably not finished.'
          runbook: docs/monitoring.md#coorddversionsdiffer
