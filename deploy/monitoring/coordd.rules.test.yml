# Tests of coordd.rules.yml. Run them with: promtool test rules coordd.rules.test.yml
#
# Each alert must fire just past its threshold, but only after its "for" duration has elapsed. It must not fire
# for the node or cluster named "below", which stays just within the threshold.
rule_files: [coordd.rules.yml]
evaluation_interval: 1m
tests:
  # No node is ready in "prod", none can be scraped in "gone", and one is ready in "below". The single node in
  # coordd-test has no cluster label.
  - name: CoorddUnavailable
    interval: 1m
    input_series:
      - {series: 'coord_node_ready{job="coordd", cluster="prod", instance="n1:7602"}', values: '1 0x10'}
      - {series: 'up{job="coordd", cluster="prod", instance="n1:7602"}', values: '1x11'}
      - {series: 'up{job="coordd", cluster="gone", instance="n1:7602"}', values: '1 0x10'}
      - {series: 'up{job="coordd-test", instance="n1:7602"}', values: '1 0x10'}
      - {series: 'coord_node_ready{job="coordd", cluster="below", instance="n1:7602"}', values: '1 0x10'}
      - {series: 'coord_node_ready{job="coordd", cluster="below", instance="n2:7602"}', values: '1x11'}
    alert_rule_test:
      - {alertname: CoorddUnavailable, eval_time: 1m, exp_alerts: []}
      - alertname: CoorddUnavailable
        eval_time: 2m
        exp_alerts:
          - exp_labels: {cluster: gone, job: coordd, severity: critical}
            exp_annotations:
              summary: 'coordd cluster gone is unavailable'
              description: 'None of the nodes of cluster gone in job coordd is ready. Clients cannot acquire locks or renew leases.'
              runbook: 'docs/monitoring.md#coorddunavailable'
          - exp_labels: {cluster: prod, job: coordd, severity: critical}
            exp_annotations:
              summary: 'coordd cluster prod is unavailable'
              description: 'None of the nodes of cluster prod in job coordd is ready. Clients cannot acquire locks or renew leases.'
              runbook: 'docs/monitoring.md#coorddunavailable'
          - exp_labels: {job: "coordd-test", severity: critical}
            exp_annotations:
              summary: 'coordd is unavailable'
              description: 'None of the nodes in job coordd-test is ready. Clients cannot acquire locks or renew leases.'
              runbook: 'docs/monitoring.md#coorddunavailable'

  # All pods in "prod" disappear, while one remains in "below".
  - name: CoorddAbsent
    interval: 1m
    input_series:
      - {series: 'up{job="coordd", cluster="prod", instance="n1:7602"}', values: '1 stale'}
      - {series: 'up{job="coordd", cluster="below", instance="n1:7602"}', values: '1 stale'}
      - {series: 'up{job="coordd", cluster="below", instance="n2:7602"}', values: '1x10'}
    alert_rule_test:
      - {alertname: CoorddAbsent, eval_time: 3m, exp_alerts: []}
      - alertname: CoorddAbsent
        eval_time: 4m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: critical}
            exp_annotations:
              summary: 'coordd cluster prod has no scrape targets'
              description: 'Prometheus cannot find any nodes of cluster prod to scrape. They are either not running or not being monitored.'
              runbook: 'docs/monitoring.md#coorddabsent'

  - name: no target at all
    interval: 1m
    alert_rule_test:
      - alertname: CoorddAbsent
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: 'coordd has no scrape targets'
              description: 'Prometheus cannot find any nodes to scrape. They are either not running or not being monitored.'
              runbook: 'docs/monitoring.md#coorddabsent'

  # In "below", one of two nodes has a backup that is just recent enough. "off" has no backup schedule.
  - name: CoorddBackupOld
    interval: 1m
    input_series:
      - {series: 'coord_backup_interval_seconds{job="coordd", cluster="prod", instance="n1:7602"}', values: '3600x160'}
      - {series: 'coord_backup_timestamp_seconds{job="coordd", cluster="prod", instance="n1:7602"}', values: '30x160'}
      - {series: 'coord_backup_interval_seconds{job="coordd", cluster="below", instance="n1:7602"}', values: '3600x160'}
      - {series: 'coord_backup_timestamp_seconds{job="coordd", cluster="below", instance="n1:7602"}', values: '90x160'}
      - {series: 'coord_backup_interval_seconds{job="coordd", cluster="below", instance="n2:7602"}', values: '0x160'}
      - {series: 'coord_backup_timestamp_seconds{job="coordd", cluster="below", instance="n2:7602"}', values: '0x160'}
      - {series: 'coord_backup_interval_seconds{job="coordd", cluster="off", instance="n1:7602"}', values: '0x160'}
      - {series: 'coord_backup_timestamp_seconds{job="coordd", cluster="off", instance="n1:7602"}', values: '0x160'}
    alert_rule_test:
      - {alertname: CoorddBackupOld, eval_time: 150m, exp_alerts: []}
      - alertname: CoorddBackupOld
        eval_time: 151m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd cluster prod has no recent backup'
              description: 'No node of cluster prod in job coordd has completed a backup within the last two backup intervals (--backup-interval).'
              runbook: 'docs/monitoring.md#coorddbackupold'

  # Node "below" succeeds on a later attempt.
  - name: CoorddBackupFails
    interval: 1m
    input_series:
      - {series: 'coord_backup_failing{job="coordd", cluster="prod", instance="n1:7602"}', values: '0 1x20'}
      - {series: 'coord_backup_failing{job="coordd", cluster="prod", instance="below:7602"}', values: '0 1x14 0x5'}
    alert_rule_test:
      - {alertname: CoorddBackupFails, eval_time: 15m, exp_alerts: []}
      - alertname: CoorddBackupFails
        eval_time: 16m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'Backups are failing on coordd node n1:7602'
              description: 'Scheduled backups on n1:7602 have been failing for 15 minutes. Run "coordctl status" to see the error.'
              runbook: 'docs/monitoring.md#coorddbackupfails'

  # The file is fixed after three minutes.
  - name: CoorddFileRejected
    interval: 1m
    input_series:
      - {series: 'coord_file_rejected{job="coordd", cluster="prod", instance="n1:7602", coord_file="credentials"}', values: '0 1x2 0'}
      - {series: 'coord_file_rejected{job="coordd", cluster="prod", instance="below:7602", coord_file="credentials"}', values: '0x4'}
    alert_rule_test:
      - {alertname: CoorddFileRejected, eval_time: 0m, exp_alerts: []}
      - alertname: CoorddFileRejected
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: prod, coord_file: credentials, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd node n1:7602 has rejected a changed credentials file'
              description: 'The change is not in effect on n1:7602, and the node may be unable to restart. Its log and "coordd check" say what to fix.'
              runbook: 'docs/monitoring.md#coorddfilerejected'
      - {alertname: CoorddFileRejected, eval_time: 4m, exp_alerts: []}

  # Node "below" comes back after almost five minutes.
  - name: CoorddNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="coordd", cluster="prod", instance="n1:7602"}', values: '1 0x10'}
      - {series: 'up{job="coordd", cluster="prod", instance="below:7602"}', values: '1 0x4 1x6'}
    alert_rule_test:
      - {alertname: CoorddNodeDown, eval_time: 5m, exp_alerts: []}
      - alertname: CoorddNodeDown
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd node n1:7602 is down'
              description: 'Prometheus has been unable to scrape n1:7602 for 5 minutes. The cluster needs a majority of its nodes to remain available.'
              runbook: 'docs/monitoring.md#coorddnodedown'

  - name: CoorddNodeNotReady
    interval: 1m
    input_series:
      - {series: 'coord_node_ready{job="coordd", cluster="prod", instance="n1:7602"}', values: '1 0x10'}
      - {series: 'coord_node_ready{job="coordd", cluster="prod", instance="below:7602"}', values: '1 0x4 1x6'}
    alert_rule_test:
      - {alertname: CoorddNodeNotReady, eval_time: 5m, exp_alerts: []}
      - alertname: CoorddNodeNotReady
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd node n1:7602 is not ready'
              description: 'n1:7602 is running but has been unable to serve clients for 5 minutes. Check its /readyz endpoint for the reason.'
              runbook: 'docs/monitoring.md#coorddnodenotready'

  # In "below" Prometheus cannot reach the member either, so CoorddNodeDown is enough.
  - name: CoorddMemberUnreachable
    interval: 1m
    input_series:
      - {series: 'coord_members_unreachable{job="coordd", cluster="prod", instance="n1:7602"}', values: '0 1x10'}
      - {series: 'up{job="coordd", cluster="prod", instance="n1:7602"}', values: '1x11'}
      - {series: 'coord_members_unreachable{job="coordd", cluster="below", instance="n1:7602"}', values: '0 1x10'}
      - {series: 'up{job="coordd", cluster="below", instance="n2:7602"}', values: '1 0x10'}
    alert_rule_test:
      - {alertname: CoorddMemberUnreachable, eval_time: 5m, exp_alerts: []}
      - alertname: CoorddMemberUnreachable
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'The coordd leader n1:7602 cannot reach a member'
              description: 'Leader n1:7602 has been unable to reach 1 member(s) for 5 minutes, although Prometheus can scrape all of its coordd targets.'
              runbook: 'docs/monitoring.md#coorddmemberunreachable'

  - name: CoorddNodeBehind
    interval: 1m
    input_series:
      - {series: 'coord_raft_behind{job="coordd", cluster="prod", instance="n1:7602"}', values: '0 1001x10'}
      - {series: 'coord_raft_behind{job="coordd", cluster="prod", instance="below:7602"}', values: '0 1000x10'}
    alert_rule_test:
      - {alertname: CoorddNodeBehind, eval_time: 5m, exp_alerts: []}
      - alertname: CoorddNodeBehind
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd node n1:7602 is behind the leader'
              description: 'n1:7602 has lagged by more than 1000 log entries for 5 minutes (currently 1001). It must catch up before it can take over from a failed leader.'
              runbook: 'docs/monitoring.md#coorddnodebehind'

  - name: CoorddLeaderChanges
    interval: 1m
    input_series:
      - {series: 'coord_raft_leader_changes_total{job="coordd", cluster="prod", instance="n1:7602"}', values: '1x5 2 3 4 5 6 7 8x20'}
      - {series: 'coord_raft_leader_changes_total{job="coordd", cluster="below", instance="n1:7602"}', values: '1x5 2 3 4 5 6 6x20'}
    alert_rule_test:
      - {alertname: CoorddLeaderChanges, eval_time: 10m, exp_alerts: []}
      - alertname: CoorddLeaderChanges
        eval_time: 20m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd cluster prod has frequent leader changes'
              description: 'The nodes of cluster prod in job coordd have seen 7 leader changes in the last 15 minutes. All calls block during a leader change.'
              runbook: 'docs/monitoring.md#coorddleaderchanges'

  # 2% of commits take longer than 250 ms, compared with 1% on "below".
  - name: CoorddSlowCommits
    interval: 1m
    input_series:
      - {series: 'coord_raft_commit_duration_seconds_bucket{job="coordd", cluster="prod", instance="n1:7602", le="0.25"}', values: '0+98x30'}
      - {series: 'coord_raft_commit_duration_seconds_bucket{job="coordd", cluster="prod", instance="n1:7602", le="0.5"}', values: '0+100x30'}
      - {series: 'coord_raft_commit_duration_seconds_bucket{job="coordd", cluster="prod", instance="n1:7602", le="+Inf"}', values: '0+100x30'}
      - {series: 'coord_raft_commit_duration_seconds_bucket{job="coordd", cluster="prod", instance="below:7602", le="0.25"}', values: '0+99x30'}
      - {series: 'coord_raft_commit_duration_seconds_bucket{job="coordd", cluster="prod", instance="below:7602", le="0.5"}', values: '0+100x30'}
      - {series: 'coord_raft_commit_duration_seconds_bucket{job="coordd", cluster="prod", instance="below:7602", le="+Inf"}', values: '0+100x30'}
    alert_rule_test:
      - {alertname: CoorddSlowCommits, eval_time: 10m, exp_alerts: []}
      - alertname: CoorddSlowCommits
        eval_time: 15m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd commit latency is high: 375ms on leader n1:7602'
              description: 'The 99th percentile commit latency on leader n1:7602 is 375ms. Acquiring a lock requires a commit, which waits for disk writes on a quorum of nodes.'
              runbook: 'docs/monitoring.md#coorddslowcommits'

  # The log on "below" is equally long, but its snapshot is more recent.
  - name: CoorddLogGrows
    interval: 1m
    input_series:
      - {series: 'coord_raft_log_entries{job="coordd", cluster="prod", instance="n1:7602"}', values: '100001x120'}
      - {series: 'coord_raft_snapshot_timestamp_seconds{job="coordd", cluster="prod", instance="n1:7602"}', values: '0x120'}
      - {series: 'coord_raft_log_entries{job="coordd", cluster="prod", instance="below:7602"}', values: '100001x120'}
      - {series: 'coord_raft_snapshot_timestamp_seconds{job="coordd", cluster="prod", instance="below:7602"}', values: '0x60 3600x60'}
      - {series: 'coord_raft_log_entries{job="coordd", cluster="prod", instance="short:7602"}', values: '100000x120'}
      - {series: 'coord_raft_snapshot_timestamp_seconds{job="coordd", cluster="prod", instance="short:7602"}', values: '0x120'}
      - {series: 'coord_raft_log_entries{job="coordd", cluster="prod", instance="large:7602"}', values: '250000x120'}
      - {series: 'coord_raft_snapshot_timestamp_seconds{job="coordd", cluster="prod", instance="large:7602"}', values: '0x120'}
      - {series: 'coord_raft_snapshot_size_bytes{job="coordd", cluster="prod", instance="large:7602"}', values: '1e9x120'}
    alert_rule_test:
      - {alertname: CoorddLogGrows, eval_time: 1h10m, exp_alerts: []}
      - alertname: CoorddLogGrows
        eval_time: 1h12m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd node n1:7602 is not compacting its log'
              description: 'The log on n1:7602 has 100001 entries, and the latest snapshot is more than an hour old. A growing log fills the disk and slows down restarts.'
              runbook: 'docs/monitoring.md#coorddloggrows'

  # n1 has 29% free and loses 1.25% per hour. "below" loses 1.1% per hour.
  - name: CoorddDiskFills
    interval: 1m
    input_series:
      - {series: 'coord_disk_size_bytes{job="coordd", cluster="prod", instance="n1:7602"}', values: '100e9x100'}
      - {series: 'coord_disk_available_bytes{job="coordd", cluster="prod", instance="n1:7602"}', values: '29e9-20833333x100'}
      - {series: 'coord_disk_size_bytes{job="coordd", cluster="prod", instance="below:7602"}', values: '100e9x100'}
      - {series: 'coord_disk_available_bytes{job="coordd", cluster="prod", instance="below:7602"}', values: '29e9-18333333x100'}
    alert_rule_test:
      - {alertname: CoorddDiskFills, eval_time: 1h, exp_alerts: []}
      - alertname: CoorddDiskFills
        eval_time: 1h30m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'The disk on coordd node n1:7602 is predicted to fill up within a day'
              description: 'The data file system on n1:7602 has 25.26GiB free. At the current rate, it will be full within 24 hours.'
              runbook: 'docs/monitoring.md#coordddiskfills'

  - name: CoorddDiskAlmostFull
    interval: 1m
    input_series:
      - {series: 'coord_disk_size_bytes{job="coordd", cluster="prod", instance="n1:7602"}', values: '1000x20'}
      - {series: 'coord_disk_available_bytes{job="coordd", cluster="prod", instance="n1:7602"}', values: '60 49x19'}
      - {series: 'coord_disk_size_bytes{job="coordd", cluster="prod", instance="below:7602"}', values: '1000x20'}
      - {series: 'coord_disk_available_bytes{job="coordd", cluster="prod", instance="below:7602"}', values: '60 50x19'}
    alert_rule_test:
      - {alertname: CoorddDiskAlmostFull, eval_time: 5m, exp_alerts: []}
      - alertname: CoorddDiskAlmostFull
        eval_time: 6m
        exp_alerts:
          - exp_labels: {cluster: prod, instance: "n1:7602", job: coordd, severity: critical}
            exp_annotations:
              summary: 'The disk on coordd node n1:7602 is almost full'
              description: 'The data file system on n1:7602 has only 4.9% free. When the disk is full, the node stops replicating and serving clients until there is space.'
              runbook: 'docs/monitoring.md#coordddiskalmostfull'

  # The certificate of "below" is valid for another 14 days after the last evaluation.
  - name: CoorddCertificateExpires
    interval: 1m
    input_series:
      - {series: 'coord_certificate_expiry_timestamp_seconds{job="coordd", cluster="prod", instance="n1:7602", coord_port="client"}', values: '1209600x90'}
      - {series: 'coord_certificate_expiry_timestamp_seconds{job="coordd", cluster="prod", instance="below:7602", coord_port="client"}', values: '1214000x90'}
      - {series: 'coord_certificate_lifetime_seconds{job="coordd", cluster="prod", instance="below:7602", coord_port="client"}', values: '31536000x90'}
    alert_rule_test:
      - {alertname: CoorddCertificateExpires, eval_time: 1m, exp_alerts: []}
      - alertname: CoorddCertificateExpires
        eval_time: 1h10m
        exp_alerts:
          - exp_labels: {cluster: prod, coord_port: client, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'A certificate on coordd node n1:7602 expires in 13d 22h 50m 0s'
              description: 'The client port certificate on n1:7602, or its CA, expires in 13d 22h 50m 0s.'
              runbook: 'docs/monitoring.md#coorddcertificateexpires'

  - name: CoorddCertificateExpiresSoon
    interval: 1m
    input_series:
      - {series: 'coord_certificate_expiry_timestamp_seconds{job="coordd", cluster="prod", instance="n1:7602", coord_port="peer"}', values: '172800x20'}
      - {series: 'coord_certificate_expiry_timestamp_seconds{job="coordd", cluster="prod", instance="below:7602", coord_port="peer"}', values: '173700x20'}
    alert_rule_test:
      - {alertname: CoorddCertificateExpiresSoon, eval_time: 1m, exp_alerts: []}
      - alertname: CoorddCertificateExpiresSoon
        eval_time: 15m
        exp_alerts:
          - exp_labels: {cluster: prod, coord_port: peer, instance: "n1:7602", job: coordd, severity: critical}
            exp_annotations:
              summary: 'A certificate on coordd node n1:7602 has expired or is about to expire'
              description: 'The peer port certificate on n1:7602, or its CA, expires in 1d 23h 45m 0s. New connections to the port will then fail.'
              runbook: 'docs/monitoring.md#coorddcertificateexpiressoon'

  # "below" is renewed after two thirds of the lifetime, and the new file arrives five minutes later.
  - name: Certificates that last an hour
    interval: 1m
    input_series:
      - {series: 'coord_certificate_expiry_timestamp_seconds{job="coordd", cluster="prod", instance="n1:7602", coord_port="client"}', values: '3600x70'}
      - {series: 'coord_certificate_lifetime_seconds{job="coordd", cluster="prod", instance="n1:7602", coord_port="client"}', values: '3600x70'}
      - {series: 'coord_certificate_expiry_timestamp_seconds{job="coordd", cluster="prod", instance="below:7602", coord_port="client"}', values: '3600x45 6000x25'}
      - {series: 'coord_certificate_lifetime_seconds{job="coordd", cluster="prod", instance="below:7602", coord_port="client"}', values: '3600x70'}
    alert_rule_test:
      - {alertname: CoorddCertificateExpires, eval_time: 45m, exp_alerts: []}
      - alertname: CoorddCertificateExpires
        eval_time: 53m
        exp_alerts:
          - exp_labels: {cluster: prod, coord_port: client, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'A certificate on coordd node n1:7602 expires in 7m 0s'
              description: 'The client port certificate on n1:7602, or its CA, expires in 7m 0s.'
              runbook: 'docs/monitoring.md#coorddcertificateexpires'
      - {alertname: CoorddCertificateExpiresSoon, eval_time: 53m, exp_alerts: []}
      - {alertname: CoorddCertificateExpires, eval_time: 58m, exp_alerts: []}
      - alertname: CoorddCertificateExpiresSoon
        eval_time: 58m
        exp_alerts:
          - exp_labels: {cluster: prod, coord_port: client, instance: "n1:7602", job: coordd, severity: critical}
            exp_annotations:
              summary: 'A certificate on coordd node n1:7602 has expired or is about to expire'
              description: 'The client port certificate on n1:7602, or its CA, expires in 2m 0s. New connections to the port will then fail.'
              runbook: 'docs/monitoring.md#coorddcertificateexpiressoon'

  - name: CoorddIssuerKeysOld
    interval: 1m
    input_series:
      - {series: 'coord_issuer_keys_timestamp_seconds{job="coordd", cluster="prod", instance="n1:7602", issuer="k8s"}', values: '60x30'}
      - {series: 'coord_issuer_keys_timestamp_seconds{job="coordd", cluster="prod", instance="n2:7602", issuer="k8s"}', values: '0x30'}
      - {series: 'coord_issuer_keys_timestamp_seconds{job="coordd", cluster="prod", instance="below:7602", issuer="k8s"}', values: '60x10 600x20'}
    alert_rule_test:
      - {alertname: CoorddIssuerKeysOld, eval_time: 4m, exp_alerts: []}
      - alertname: CoorddIssuerKeysOld
        eval_time: 30m
        exp_alerts:
          - exp_labels: {cluster: prod, issuer: k8s, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd node n1:7602 cannot fetch the keys of issuer k8s'
              description: 'The keys were last fetched 29m 0s ago. Run "coordctl status" to see the error.'
              runbook: 'docs/monitoring.md#coorddissuerkeysold'
          - exp_labels: {cluster: prod, issuer: k8s, instance: "n2:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd node n2:7602 cannot fetch the keys of issuer k8s'
              description: 'The node has no keys, so it cannot verify tokens from this issuer. Run "coordctl status" to see the error.'
              runbook: 'docs/monitoring.md#coorddissuerkeysold'

  - name: CoorddRefusals
    interval: 1m
    input_series:
      - {series: 'coord_refusals_total{job="coordd", cluster="prod", instance="n1:7602", coord_limit="streams"}', values: '0x5 0+2x30'}
      - {series: 'coord_refusals_total{job="coordd", cluster="prod", instance="below:7602", coord_limit="streams"}', values: '0x5 0+1x30'}
    alert_rule_test:
      - {alertname: CoorddRefusals, eval_time: 10m, exp_alerts: []}
      - alertname: CoorddRefusals
        eval_time: 20m
        exp_alerts:
          - exp_labels: {cluster: prod, coord_limit: streams, instance: "n1:7602", job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd node n1:7602 is rejecting clients because of the "streams" limit'
              description: 'n1:7602 has rejected 20 connections, streams or calls in the last 10 minutes because of the "streams" limit.'
              runbook: 'docs/monitoring.md#coorddrefusals'

  - name: CoorddSessionsExpire
    interval: 1m
    input_series:
      - {series: 'coord_sessions_expired_total{job="coordd", cluster="prod", instance="n1:7602"}', values: '0x5 0+3x30'}
      - {series: 'coord_sessions_expired_total{job="coordd", cluster="below", instance="n1:7602"}', values: '0x5 0+2x30'}
    alert_rule_test:
      - {alertname: CoorddSessionsExpire, eval_time: 5m, exp_alerts: []}
      - alertname: CoorddSessionsExpire
        eval_time: 16m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning}
            exp_annotations:
              summary: 'Many sessions are expiring in coordd cluster prod'
              description: '30 sessions of cluster prod in job coordd have expired in the last 10 minutes. Their locks were released.'
              runbook: 'docs/monitoring.md#coorddsessionsexpire'

  # 20% of lock waits take more than a minute, compared with 10% in "below".
  - name: CoorddLongWaits
    interval: 1m
    input_series:
      - {series: 'coord_lock_wait_duration_seconds_bucket{job="coordd", cluster="prod", instance="n1:7602", coord_kind="lock", le="60"}', values: '0+8x40'}
      - {series: 'coord_lock_wait_duration_seconds_bucket{job="coordd", cluster="prod", instance="n1:7602", coord_kind="lock", le="300"}', values: '0+10x40'}
      - {series: 'coord_lock_wait_duration_seconds_bucket{job="coordd", cluster="prod", instance="n1:7602", coord_kind="lock", le="+Inf"}', values: '0+10x40'}
      - {series: 'coord_lock_wait_duration_seconds_bucket{job="coordd", cluster="below", instance="n1:7602", coord_kind="lock", le="60"}', values: '0+9x40'}
      - {series: 'coord_lock_wait_duration_seconds_bucket{job="coordd", cluster="below", instance="n1:7602", coord_kind="lock", le="300"}', values: '0+10x40'}
      - {series: 'coord_lock_wait_duration_seconds_bucket{job="coordd", cluster="below", instance="n1:7602", coord_kind="lock", le="+Inf"}', values: '0+10x40'}
    alert_rule_test:
      - {alertname: CoorddLongWaits, eval_time: 10m, exp_alerts: []}
      - alertname: CoorddLongWaits
        eval_time: 15m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning}
            exp_annotations:
              summary: 'Lock wait times are high in coordd cluster prod'
              description: 'The 90th percentile lock wait time of cluster prod in job coordd is 3m 0s.'
              runbook: 'docs/monitoring.md#coorddlongwaits'

  # The upgrade of "below" finishes within six hours.
  - name: CoorddVersionsDiffer
    interval: 5m
    input_series:
      - {series: 'target_info{job="coordd", cluster="prod", instance="n1:7602", service_version="1.0"}', values: '1x80'}
      - {series: 'target_info{job="coordd", cluster="prod", instance="n2:7602", service_version="1.1"}', values: '1x80'}
      - {series: 'target_info{job="coordd", cluster="below", instance="n1:7602", service_version="1.0"}', values: '1x70 _x10'}
      - {series: 'target_info{job="coordd", cluster="below", instance="n1:7602", service_version="1.1"}', values: '_x71 1x9'}
      - {series: 'target_info{job="coordd", cluster="below", instance="n2:7602", service_version="1.1"}', values: '1x80'}
    alert_rule_test:
      - {alertname: CoorddVersionsDiffer, eval_time: 5h50m, exp_alerts: []}
      - alertname: CoorddVersionsDiffer
        eval_time: 6h10m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd cluster prod is running mixed versions'
              description: 'The nodes of cluster prod in job coordd have been running 2 different coordd versions for 6 hours. An upgrade may be incomplete.'
              runbook: 'docs/monitoring.md#coorddversionsdiffer'

  - name: CoorddQuotaHigh
    interval: 1m
    input_series:
      - {series: 'coord_quota_used{job="coordd", cluster="prod", instance="n1:7602", client="principal team-a", resource="maps"}', values: '80x20'}
      - {series: 'coord_quota_used{job="coordd", cluster="prod", instance="n2:7602", client="principal team-a", resource="maps"}', values: '_x4 80x16'}
      - {series: 'coord_quota_used{job="coordd", cluster="below", instance="n1:7602", client="principal team-a", resource="maps"}', values: '79x20'}
      - {series: 'coord_quota_limit{job="coordd", cluster="prod", instance="n1:7602", client="principal team-a", resource="maps"}', values: '100x20'}
      - {series: 'coord_quota_limit{job="coordd", cluster="prod", instance="n2:7602", client="principal team-a", resource="maps"}', values: '_x4 100x16'}
      - {series: 'coord_quota_limit{job="coordd", cluster="below", instance="n1:7602", client="principal team-a", resource="maps"}', values: '100x20'}
    alert_rule_test:
      - {alertname: CoorddQuotaHigh, eval_time: 4m, exp_alerts: []}
      - alertname: CoorddQuotaHigh
        eval_time: 5m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning, client: principal team-a, resource: maps}
            exp_annotations:
              summary: 'coordd cluster prod: "principal team-a" is using 80% of its maps limit'
              description: 'Once the maps limit is reached, calls that increase usage are rejected. Run "coordctl usage" to see usage per client and a suggested cleanup command.'
              runbook: 'docs/monitoring.md#coorddquotahigh'

  - name: CoorddEtcdSpaceLow
    interval: 1m
    input_series:
      - {series: 'coord_quota_used{job="coordd", cluster="prod", instance="n1:7602", client="cluster", resource="etcd_database_bytes"}', values: '80x20'}
      - {series: 'coord_quota_limit{job="coordd", cluster="prod", instance="n1:7602", client="cluster", resource="etcd_database_bytes"}', values: '100x20'}
      - {series: 'up{job="coordd", cluster="prod", instance="n1:7602"}', values: '1x20'}
      - {series: 'coord_quota_used{job="coordd", cluster="unnamed", instance="n1:7602", client="cluster", resource="etcd_database_bytes"}', values: '80x20'}
      - {series: 'coord_quota_limit{job="coordd", cluster="unnamed", instance="n1:7602", client="cluster", resource="etcd_database_bytes"}', values: '100x20'}
      - {series: 'up{job="coordd", cluster="unnamed", instance="n1:7602"}', values: '1x20'}
      - {series: 'coord_quota_used{job="coordd", cluster="below", instance="n1:7602", client="cluster", resource="etcd_database_bytes"}', values: '79x20'}
      - {series: 'coord_quota_limit{job="coordd", cluster="below", instance="n1:7602", client="cluster", resource="etcd_database_bytes"}', values: '100x20'}
      - {series: 'up{job="coordd", cluster="below", instance="n1:7602"}', values: '1x20'}
      - {series: 'coord_etcd_member{job="coordd", cluster="prod", instance="n1:7602", member="e2"}', values: '1x20'}
    alert_rule_test:
      - {alertname: CoorddEtcdSpaceLow, eval_time: 0m, exp_alerts: []}
      - {alertname: CoorddQuotaHigh, eval_time: 10m, exp_alerts: []}
      - alertname: CoorddEtcdSpaceLow
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: prod, member: e2, job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd cluster prod: etcd member e2 is at 80% of the size that coordd allows'
              description: 'At 100%, channel elements and map values are rejected until etcd compacts its history. Run "coordctl status" to see the sizes.'
              runbook: 'docs/monitoring.md#coorddetcdspacelow'
          - exp_labels: {cluster: unnamed, job: coordd, severity: warning}
            exp_annotations:
              summary: 'coordd cluster unnamed: etcd is at 80% of the size that coordd allows'
              description: 'At 100%, channel elements and map values are rejected until etcd compacts its history. Run "coordctl status" to see the sizes.'
              runbook: 'docs/monitoring.md#coorddetcdspacelow'

  - name: CoorddCapacityLow
    interval: 1m
    input_series:
      - {series: 'coord_quota_used{job="coordd", cluster="prod", instance="n1:7602", client="cluster", resource="memory_bytes"}', values: '80x20'}
      - {series: 'coord_quota_used{job="coordd", cluster="below", instance="n1:7602", client="cluster", resource="memory_bytes"}', values: '79x20'}
      - {series: 'coord_quota_limit{job="coordd", cluster="prod", instance="n1:7602", client="cluster", resource="memory_bytes"}', values: '100x20'}
      - {series: 'coord_quota_limit{job="coordd", cluster="below", instance="n1:7602", client="cluster", resource="memory_bytes"}', values: '100x20'}
      - {series: 'coord_quota_used{job="coordd", cluster="prod", instance="n1:7602", client="cluster", resource="smallest_disk_bytes"}', values: '90x20'}
      - {series: 'coord_quota_limit{job="coordd", cluster="prod", instance="n1:7602", client="cluster", resource="smallest_disk_bytes"}', values: '100x20'}
    alert_rule_test:
      - {alertname: CoorddCapacityLow, eval_time: 0m, exp_alerts: []}
      - {alertname: CoorddQuotaHigh, eval_time: 10m, exp_alerts: []}
      - alertname: CoorddCapacityLow
        eval_time: 1m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning, resource: memory_bytes}
            exp_annotations:
              summary: 'coordd cluster prod is using 80% of the memory_bytes that its nodes can hold'
              description: 'At 100%, new channel elements and map values are rejected. Run "coordctl usage" to see which node is affected and what to clean up.'
              runbook: 'docs/monitoring.md#coorddcapacitylow'
          - exp_labels: {cluster: prod, job: coordd, severity: warning, resource: smallest_disk_bytes}
            exp_annotations:
              summary: 'coordd cluster prod is using 90% of the smallest_disk_bytes that its nodes can hold'
              description: 'At 100%, the node with the smallest disk may stop replicating. Run "coordctl usage" to see which node is affected and what to clean up.'
              runbook: 'docs/monitoring.md#coorddcapacitylow'

  # "prod" has a leader change during the test.
  - name: CoorddQueueAlmostFull
    interval: 1m
    input_series:
      - {series: 'coord_queue_utilization_ratio{job="coordd", cluster="prod", instance="n1:7602", channel="jobs"}', values: '0.8x2 stale'}
      - {series: 'coord_queue_utilization_ratio{job="coordd", cluster="prod", instance="n2:7602", channel="jobs"}', values: '_x4 0.8x16'}
      - {series: 'coord_queue_utilization_ratio{job="coordd", cluster="below", instance="n1:7602", channel="jobs"}', values: '0.79x20'}
    alert_rule_test:
      - {alertname: CoorddQueueAlmostFull, eval_time: 14m, exp_alerts: []}
      - alertname: CoorddQueueAlmostFull
        eval_time: 15m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning, channel: jobs}
            exp_annotations:
              summary: 'Channel jobs in coordd cluster prod is 80% full'
              description: 'Senders block when jobs is full. Run "coordctl explain channel" to see why. Add receivers, or make room with "coordctl send --resize".'
              runbook: 'docs/monitoring.md#coorddqueuealmostfull'

  # Only the channels in "prod" have stopped moving.
  - name: CoorddQueueStalled
    interval: 1m
    input_series:
      # No workers, and a leader change.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="prod", instance="n1:7602", channel="unserved"}', values: '0+60x8 stale'}
      - {series: 'coord_queue_running{job="coordd", cluster="prod", instance="n1:7602", channel="unserved"}', values: '0x8 stale'}
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="prod", instance="n2:7602", channel="unserved"}', values: '_x10 600+60x20'}
      - {series: 'coord_queue_running{job="coordd", cluster="prod", instance="n2:7602", channel="unserved"}', values: '_x10 0x20'}
      # A worker fails its attempts and backs off.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="prod", instance="n1:7602", channel="failing"}', values: '0+60x30'}
      - {series: 'coord_queue_running{job="coordd", cluster="prod", instance="n1:7602", channel="failing"}', values: '0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1 0 0 1'}
      # Attempts time out, so some are always running.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="prod", instance="n1:7602", channel="timeouts"}', values: '0+60x30'}
      - {series: 'coord_queue_running{job="coordd", cluster="prod", instance="n1:7602", channel="timeouts"}', values: '9 10 10 8 10 9 10 10 8 10 9 10 10 8 10 9 10 10 8 10 9 10 10 8 10 9 10 10 8 10'}
      # Just within the threshold.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="below", instance="n1:7602", channel="slow"}', values: '300x30'}
      - {series: 'coord_queue_running{job="coordd", cluster="below", instance="n1:7602", channel="slow"}', values: '0x30'}
      # Only delayed jobs. An empty channel has no series at all.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="below", instance="n1:7602", channel="idle"}', values: '0x30'}
      - {series: 'coord_queue_running{job="coordd", cluster="below", instance="n1:7602", channel="idle"}', values: '0x30'}
      # An old backlog drains.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="below", instance="n1:7602", channel="draining"}', values: '0 2 1 0 2 1 0 2 1 0 2 1 0 2 1 0 2 1 0 2 1 0 2 1 0 2 1 0 2 1'}
      - {series: 'coord_queue_running{job="coordd", cluster="below", instance="n1:7602", channel="draining"}', values: '4 0 3 4 0 3 4 0 3 4 0 3 4 0 3 4 0 3 4 0 3 4 0 3 4 0 3 4 0 3'}
      # Dead letters do not count as ready jobs.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="below", instance="n1:7602", channel="jobs.dead"}', values: '0x30'}
      - {series: 'coord_queue_running{job="coordd", cluster="below", instance="n1:7602", channel="jobs.dead"}', values: '0x30'}
      # Healthy workers run long jobs, and more workers are added.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="below", instance="n1:7602", channel="long"}', values: '0+60x30'}
      - {series: 'coord_queue_running{job="coordd", cluster="below", instance="n1:7602", channel="long"}', values: '0 2x14 4x14'}
      # Such workers are restarted once.
      - {series: 'coord_queue_stalled_seconds{job="coordd", cluster="below", instance="n1:7602", channel="restarted"}', values: '0+60x30'}
      - {series: 'coord_queue_running{job="coordd", cluster="below", instance="n1:7602", channel="restarted"}', values: '4x9 0 0 4x18'}
    alert_rule_test:
      - {alertname: CoorddQueueStalled, eval_time: 15m, exp_alerts: []}
      - alertname: CoorddQueueStalled
        eval_time: 16m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning, channel: unserved}
            exp_annotations:
              summary: 'coordd cluster prod: channel unserved has finished no job for 16m 0s'
              description: 'Channel unserved has jobs ready, but it has no workers or their attempts are failing. Run "coordctl explain channel" to see the cause and the next step.'
              runbook: 'docs/monitoring.md#coorddqueuestalled'
          - exp_labels: {cluster: prod, job: coordd, severity: warning, channel: failing}
            exp_annotations:
              summary: 'coordd cluster prod: channel failing has finished no job for 16m 0s'
              description: 'Channel failing has jobs ready, but it has no workers or their attempts are failing. Run "coordctl explain channel" to see the cause and the next step.'
              runbook: 'docs/monitoring.md#coorddqueuestalled'
          - exp_labels: {cluster: prod, job: coordd, severity: warning, channel: timeouts}
            exp_annotations:
              summary: 'coordd cluster prod: channel timeouts has finished no job for 16m 0s'
              description: 'Channel timeouts has jobs ready, but it has no workers or their attempts are failing. Run "coordctl explain channel" to see the cause and the next step.'
              runbook: 'docs/monitoring.md#coorddqueuestalled'
    promql_expr_test:
      - expr: count_over_time(ALERTS{alertname="CoorddQueueStalled", alertstate="firing", cluster="below"}[30m])
        eval_time: 29m
        exp_samples: []

  # "prod" has a leader change during the test.
  - name: CoorddQueueElementOld
    interval: 1m
    input_series:
      - {series: 'coord_queue_oldest_age_seconds{job="coordd", cluster="prod", instance="n1:7602", channel="jobs"}', values: '3601x2 stale'}
      - {series: 'coord_queue_oldest_age_seconds{job="coordd", cluster="prod", instance="n2:7602", channel="jobs"}', values: '_x4 3601x16'}
      - {series: 'coord_queue_oldest_age_seconds{job="coordd", cluster="below", instance="n1:7602", channel="jobs"}', values: '3600x20'}
    alert_rule_test:
      - {alertname: CoorddQueueElementOld, eval_time: 4m, exp_alerts: []}
      - alertname: CoorddQueueElementOld
        eval_time: 5m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning, channel: jobs}
            exp_annotations:
              summary: 'coordd cluster prod: an element in channel jobs has been waiting for 1h 0m 1s'
              description: 'Channel jobs has no receivers, or they are not keeping up. Run "coordctl explain channel" to see why.'
              runbook: 'docs/monitoring.md#coorddqueueelementold'

  # "prod" has a leader change during the test.
  - name: CoorddDeadLetters
    interval: 1m
    input_series:
      - {series: 'coord_queue_dead_letters{job="coordd", cluster="prod", instance="n1:7602", channel="jobs.dead"}', values: '1x2 stale'}
      - {series: 'coord_queue_dead_letters{job="coordd", cluster="prod", instance="n2:7602", channel="jobs.dead"}', values: '_x4 1x16'}
      - {series: 'coord_queue_dead_letters{job="coordd", cluster="below", instance="n1:7602", channel="jobs.dead"}', values: '0x20'}
    alert_rule_test:
      - {alertname: CoorddDeadLetters, eval_time: 14m, exp_alerts: []}
      - alertname: CoorddDeadLetters
        eval_time: 15m
        exp_alerts:
          - exp_labels: {cluster: prod, job: coordd, severity: warning, channel: jobs.dead}
            exp_annotations:
              summary: 'Channel jobs.dead in coordd cluster prod has dead letters'
              description: 'Channel jobs.dead contains 1 dead letter(s). Inspect them in the console, and retry them with "coordctl redrive".'
              runbook: 'docs/monitoring.md#coordddeadletters'

  # A rolling upgrade restarts a three-node cluster and a single-node cluster. Each restart takes up to two
  # minutes, causes a leader change, and leaves the node briefly lagging. No alert should fire during or after
  # the upgrade.
  - name: rolling upgrade
    interval: 1m
    input_series:
      - {series: 'up{job="coordd", cluster="prod", instance="n1:7602"}', values: '1x10 0x1 1x50'}
      - {series: 'coord_node_ready{job="coordd", cluster="prod", instance="n1:7602"}', values: '1x10 _x2 0 1x50'}
      - {series: 'coord_raft_behind{job="coordd", cluster="prod", instance="n1:7602"}', values: '0x10 _x2 4000 0x50'}
      - {series: 'target_info{job="coordd", cluster="prod", instance="n1:7602", service_version="1.0"}', values: '1x10 _x52'}
      - {series: 'target_info{job="coordd", cluster="prod", instance="n1:7602", service_version="1.1"}', values: '_x13 1x50'}
      - {series: 'up{job="coordd", cluster="prod", instance="n2:7602"}', values: '1x14 0x1 1x46'}
      - {series: 'coord_node_ready{job="coordd", cluster="prod", instance="n2:7602"}', values: '1x14 _x2 0 1x46'}
      - {series: 'coord_raft_behind{job="coordd", cluster="prod", instance="n2:7602"}', values: '0x14 _x2 4000 0x46'}
      - {series: 'target_info{job="coordd", cluster="prod", instance="n2:7602", service_version="1.0"}', values: '1x14 _x48'}
      - {series: 'target_info{job="coordd", cluster="prod", instance="n2:7602", service_version="1.1"}', values: '_x17 1x46'}
      - {series: 'up{job="coordd", cluster="prod", instance="n3:7602"}', values: '1x18 0x1 1x42'}
      - {series: 'coord_node_ready{job="coordd", cluster="prod", instance="n3:7602"}', values: '1x18 _x2 0 1x42'}
      - {series: 'coord_raft_behind{job="coordd", cluster="prod", instance="n3:7602"}', values: '0x18 _x2 4000 0x42'}
      - {series: 'target_info{job="coordd", cluster="prod", instance="n3:7602", service_version="1.0"}', values: '1x18 _x44'}
      - {series: 'target_info{job="coordd", cluster="prod", instance="n3:7602", service_version="1.1"}', values: '_x21 1x42'}
      - {series: 'coord_raft_leader_changes_total{job="coordd", cluster="prod", instance="n1:7602"}', values: '3x10 _x2 1x3 2x3 3x50'}
      - {series: 'coord_raft_leader_changes_total{job="coordd", cluster="prod", instance="n2:7602"}', values: '3x10 4x3 _x2 1x3 2x50'}
      - {series: 'coord_raft_leader_changes_total{job="coordd", cluster="prod", instance="n3:7602"}', values: '3x10 4x3 5x3 _x2 1x50'}
      - {series: 'coord_members_unreachable{job="coordd", cluster="prod", instance="n2:7602"}', values: '0x10 1x2 0x50'}
      - {series: 'coord_members_unreachable{job="coordd", cluster="prod", instance="n3:7602"}', values: '0x14 1x2 0x50'}
      - {series: 'coord_members_unreachable{job="coordd", cluster="prod", instance="n1:7602"}', values: '0x10 _x2 0x5 1x2 0x50'}
      - {series: 'coord_sessions_expired_total{job="coordd", cluster="prod", instance="n1:7602"}', values: '5x10 _x2 0x3 2x50'}
      - {series: 'up{job="coordd", cluster="single", instance="n1:7602"}', values: '1x10 0 1x60'}
      - {series: 'coord_node_ready{job="coordd", cluster="single", instance="n1:7602"}', values: '1x10 _ 1x60'}
      - {series: 'coord_raft_leader_changes_total{job="coordd", cluster="single", instance="n1:7602"}', values: '1x10 _ 1x60'}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS{alertstate="firing"}[1h])', eval_time: 1h, exp_samples: []}
      - expr: count(max_over_time(ALERTS{alertstate="pending"}[1h])) > bool 0 # the series above do reach the rules
        eval_time: 1h
        exp_samples: [{value: 1}]
