# ops/alerts.yml - Prometheus alerting rules for kvd; see docs/monitoring.md.
#
# Scrape /metrics of every node, at least once a minute. `severity: page` needs
# immediate action; `ticket` can wait for working hours.
#
# If a target has a label with the name of one of kvd's, Prometheus renames kvd's label to
# exported_NAME, unless the job has `honor_labels: true`. Every rule works in both cases. A
# target's `cluster` and `env` stay beside kvd's, because alerts are often routed by them.
# Its `node` and `group` may differ within a cluster, so kvd's replace them in aggregations.
groups:
- name: kvd
  rules:

  # The second line covers jobs of any name, and targets that disappear (Kubernetes).
  - alert: KvdNobodyAnswers
    expr: |
      max by (job) (up{job=~".*kvd.*"}) == 0
      or (count by (job) (last_over_time(kvd_node_info[6h])) unless count by (job) (kvd_node_info))
    for: 2m
    labels: {severity: page}
    annotations:
      summary: "no node of {{ $labels.job }} is reachable"
      action: "systemctl status kvd; journalctl -u kvd -p err"

  # A partitioned node knows no leader, so the alert fires only if no replica knows one.
  - alert: KvdGroupWithoutLeader
    expr: |
      max by (cluster, exported_cluster, group) (
        label_replace(kvd_group_has_leader, "group", "$1", "exported_group", "(.+)")
        * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      ) == 0
    for: 2m
    labels: {severity: page}
    annotations:
      summary: "group {{ $labels.group }} has no leader: its keys cannot be written"
      action: "kvctl check"

  # A partitioned node underestimates the fault tolerance, so the maximum counts. Does not
  # fire for clusters that never tolerate a failure, such as a single node or W = N.
  - alert: KvdNextFailureIsFatal
    expr: |
      max by (cluster, exported_cluster) (kvd_spare_nodes) < 1
      and max by (cluster, exported_cluster) (kvd_spare_nodes_whole) > 0
    for: 15m
    labels: {severity: page}
    annotations:
      summary: "cluster {{ or $labels.exported_cluster $labels.cluster }} cannot tolerate another node failure"
      action: "kvctl check"

  - alert: KvdNoWriteQuorum
    expr: max by (cluster, exported_cluster) (kvd_spare_nodes) < 0
    for: 2m
    labels: {severity: page}
    annotations:
      summary: "a group of cluster {{ or $labels.exported_cluster $labels.cluster }} has too few healthy replicas for writes"
      action: "kvctl check"

  # Counts the errors that are the cluster's, if there are at least 10 in 5 minutes. A user's
  # rate limit also yields BUSY, so BUSY does not count on a node that enforces such a limit.
  - alert: KvdRequestsFail
    expr: |
      ( sum by (cluster, exported_cluster) (
          ( increase(kvd_requests_total{outcome=~"NO_LEADER|TIMEOUT|UNKNOWN|NO_SPACE|DAMAGED|INTERNAL"}[5m])
            or increase(kvd_requests_total{exported_outcome=~"NO_LEADER|TIMEOUT|UNKNOWN|NO_SPACE|DAMAGED|INTERNAL"}[5m])
            or (increase(kvd_requests_total{outcome="BUSY"}[5m]) or increase(kvd_requests_total{exported_outcome="BUSY"}[5m]))
              unless on (job, instance) increase(kvd_limited_total[5m]) > 0
          ) * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
        ) >= 10
      ) / sum by (cluster, exported_cluster) (
        increase(kvd_requests_total[5m]) * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      ) > 0.02
    for: 10m
    labels: {severity: page}
    annotations:
      summary: "{{ $value | humanizePercentage }} of the requests to cluster {{ or $labels.exported_cluster $labels.cluster }} fail"
      action: "kvctl check; see kvd_requests_total by instance and outcome"

  # If a restore takes longer than this, silence the alert meanwhile.
  - alert: KvdClusterClosed
    expr: |
      max by (cluster, exported_cluster) (
        kvd_cluster_closed * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      ) == 1
    for: 15m
    labels: {severity: page}
    annotations:
      summary: "cluster {{ or $labels.exported_cluster $labels.cluster }} refuses requests until its restore completes"
      action: "kvctl check; if the restore has ended, repeat it"

  - alert: KvdDiskHung
    expr: kvd_disk_hung * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info == 1
    for: 1m
    labels: {severity: page}
    annotations:
      summary: "the disk of {{ $labels.instance }} does not complete writes"
      action: "dmesg; check the volume"

  - alert: KvdNoSpace
    expr: kvd_disk_no_space * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info == 1
    for: 1m
    labels: {severity: page}
    annotations:
      summary: "{{ $labels.instance }} is out of space"
      action: "delete keys, add disk space or raise --quota-bytes"

  # The second line covers corruption that a node found before its first scrape.
  - alert: KvdDamageFound
    expr: |
      ( increase(kvd_damages_found_total[1h]) > 0
        or (kvd_damages_found_total > 0 and kvd_uptime_seconds < 3600)
        or kvd_groups_differing > 0
        or kvd_replicas_damaged > 0
      ) * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
    labels: {severity: page}
    annotations:
      summary: "{{ $labels.instance }} found corrupt data or diverging replicas"
      action: "kvctl check"

  # Fires until the disk is replaced, or REPAIRED is deleted from the data directory.
  - alert: KvdStateRepaired
    expr: (kvd_state_repairs > 0) * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
    labels: {severity: ticket}
    annotations:
      summary: "{{ $labels.instance }} has set aside a damaged state file; replace its disk"
      action: "kvctl check"

  - alert: KvdNodeDown
    expr: |
      max by (cluster, exported_cluster, node) (label_replace(kvd_hears, "node", "$1", "exported_node", "(.+)")) == 0
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: "node {{ $labels.node }} is unreachable from all other nodes"
      action: "check the network, or start the node; if its disk is lost, follow: kvctl check"

  # A flapping link is direct for a few seconds each minute.
  - alert: KvdLinkIndirect
    expr: max_over_time(kvd_link_indirect[3m]) == 1
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: "{{ $labels.instance }} reaches node {{ or $labels.exported_peer $labels.peer }} only through a third node"
      action: "check the network and firewalls between their peer ports; see: kvctl check"

  # The peers report it, because the node itself may be hard to scrape. The window bridges
  # the short recoveries of a node that keeps relapsing.
  - alert: KvdNodeImpaired
    expr: |
      max by (cluster, exported_cluster, peer) (
        label_replace(max_over_time(kvd_peer_impaired[3m]), "peer", "$1", "exported_peer", "(.+)")
      ) == 1
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: "the network of node {{ $labels.peer }} is slow or loses packets"
      action: "check its network for packet loss, bandwidth and MTU; see: kvctl check"

  # KvdNodeImpaired stands for all the links of an impaired node.
  - alert: KvdLinkImpaired
    expr: |
      max_over_time(kvd_link_impaired[3m]) == 1
      unless on (cluster, exported_cluster) max_over_time(kvd_peer_impaired[3m]) == 1
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: "the link from {{ $labels.instance }} to node {{ or $labels.exported_peer $labels.peer }} is slow or loses packets"
      action: "check the network between them for packet loss, bandwidth and MTU; see: kvctl check"

  - alert: KvdRollbackSuspected
    expr: kvd_rollback_suspected * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info == 1
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: "{{ $labels.instance }} does not vote, because its data may be an older copy"
      action: "start all other nodes; kvctl check"

  - alert: KvdTwin
    expr: |
      max by (cluster, exported_cluster) (
        kvd_twins * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      ) > 0
    for: 1m
    labels: {severity: ticket}
    annotations:
      summary: "a second process runs on a copy of a node of cluster {{ or $labels.exported_cluster $labels.cluster }}"
      action: "stop it before that node restarts; kvctl check names its address"

  - alert: KvdCertificateRejected
    expr: kvd_tls_files_rejected * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info == 1
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "{{ $labels.instance }} could not restart with its certificate files"
      action: "copy tls.crt, tls.key and ca.crt completely"

  - alert: KvdSlowLookup
    expr: max_over_time(kvd_slow_lookup_seconds[5m]) > 0
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "host name lookups on {{ $labels.instance }} take over a second"
      action: "check the name servers in /etc/resolv.conf"

  # A partitioned node sees no progress, so the alert fires only if all nodes agree.
  - alert: KvdReshardingStuck
    expr: |
      min by (cluster, exported_cluster) (
        kvd_reshard_stuck * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      ) == 1
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: "the resharding job of cluster {{ or $labels.exported_cluster $labels.cluster }} makes no progress"
      action: "kvctl moves"

  # Only the leader reports the age, so the maximum lasts across leader changes.
  - alert: KvdExpiryOverdue
    expr: |
      max by (cluster, exported_cluster, group) (
        label_replace(kvd_group_expiry_overdue_seconds, "group", "$1", "exported_group", "(.+)")
        * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      ) >= 10
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "keys of group {{ $labels.group }} outlive their TTL or lease by 10 s or more"
      action: "kvctl check"

  # Does not fire while more than 30% is free, so that a bulk import is not extrapolated.
  - alert: KvdDiskFillsUp
    expr: |
      predict_linear(kvd_store_free_bytes[6h], 86400) < 0
      and kvd_store_free_bytes < 0.3 * (
        kvd_store_free_bytes + on (job, instance, env, exported_env) group_left kvd_store_used_bytes
      )
    for: 30m
    labels: {severity: ticket}
    annotations:
      summary: "the {{ or $labels.exported_env $labels.env }} storage of {{ $labels.instance }} will be full within a day"
      action: "delete keys, add disk space or raise --quota-bytes"

  - alert: KvdSlowDisk
    expr: |
      rate(kvd_log_commit_duration_seconds_sum[5m]) / rate(kvd_log_commit_duration_seconds_count[5m])
      * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info > 0.05
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: "fsync on {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
      action: "iostat -x 1; move the data directory to a faster disk"

  # The median of all nodes' measurements identifies the clock that is wrong.
  - alert: KvdClockOff
    expr: |
      abs(quantile by (cluster, exported_cluster, node) (
        0.5, label_replace(kvd_clock_offset_seconds, "node", "$1", "exported_node", "(.+)")
      )) > 0.5
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "the clock of node {{ $labels.node }} is off by {{ $value | humanizeDuration }}"
      action: "timedatectl status"

  # Leadership transfers, for balancing or before a shutdown, are not counted.
  - alert: KvdElectionsOften
    expr: |
      sum by (cluster, exported_cluster, group) (
        label_replace(
          increase(kvd_group_elections_won_total[1h]) - increase(kvd_group_elections_asked_total[1h]),
          "group", "$1", "exported_group", "(.+)")
        * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      ) >= 6
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "group {{ $labels.group }} has frequent leader elections"
      action: "kvctl check; look for packet loss and stalled nodes"

  # 8 days, as in `kvctl check`. With daily backups, use 26 * 3600 for an earlier alert.
  - alert: KvdBackupTooOld
    expr: |
      time() - max by (cluster, exported_cluster) (
        kvd_note_timestamp_seconds{note="backup", exported_note=""} or kvd_note_timestamp_seconds{exported_note="backup"}
      ) > 8 * 86400
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "cluster {{ or $labels.exported_cluster $labels.cluster }} has not been backed up for 8 days"
      action: "kvctl backup FILE"

  # The limit of `kvctl check`. The age is taken at the time of the scrape. Half of the nodes
  # must have the metric, because a node that is cut off misses `kvctl backup --unmonitor`.
  - alert: KvdRecoveryPointTooOld
    expr: |
      min by (cluster, exported_cluster) (
        timestamp(kvd_recovery_point_timestamp_seconds) - kvd_recovery_point_timestamp_seconds
      ) > clamp_min(3 * max by (cluster, exported_cluster) (kvd_recovery_point_interval_seconds), 60)
      and 2 * count by (cluster, exported_cluster) (kvd_recovery_point_timestamp_seconds)
        >= count by (cluster, exported_cluster) (kvd_node_info)
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "the continuous backup of cluster {{ or $labels.exported_cluster $labels.cluster }} makes no recovery points"
      action: "start kvctl backup DIR/ --follow again; if it was ended on purpose: kvctl backup --unmonitor"

  - alert: KvdCertificateEnds
    # Older nodes lack kvd_certificate_warning_seconds; for them the period is 60 days.
    expr: |
      (kvd_certificate_seconds < (kvd_certificate_warning_seconds or kvd_certificate_seconds * 0 + 60 * 86400))
        * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "{{ or $labels.exported_file $labels.file }} of {{ $labels.instance }} expires soon, or has expired"
      action: "kvctl check"

  # The label `user` is empty unless the scrape is local or an administrator's.
  - alert: KvdClientCredentialEnds
    expr: |
      min by (cluster, exported_cluster, kind, user) (
        label_replace(
          label_replace(
            kvd_client_credential_seconds < kvd_client_credential_warning_seconds,
            "kind", "$1", "exported_kind", "(.+)"),
          "user", "$1", "exported_user", "(.+)")
      )
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "the {{ $labels.kind }} of {{ or $labels.user \"a client\" }} expires soon, or has expired"
      action: "renew it and reconnect the client; kvctl check names user and address to an administrator"

  - alert: KvdRunningOut
    expr: |
      min by (cluster, exported_cluster, resource) (
        label_replace(kvd_resource_left < kvd_resource_warning_left, "resource", "$1", "exported_resource", "(.+)")
      )
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: "cluster {{ or $labels.exported_cluster $labels.cluster }} is running out of {{ $labels.resource }}"
      action: "kvctl check"

  - alert: KvdConnectionsHigh
    expr: |
      (kvd_connections > 0.8 * kvd_connections_limit)
      * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "{{ $labels.instance }} uses over 80% of its client connections"
      action: "raise --max-connections and the open file limit"

  # Older nodes lack kvd_connections_limit, so the last line excludes their clusters.
  - alert: KvdNoSpareConnections
    expr: |
      sum by (cluster, exported_cluster) (
        (kvd_connections_limit - kvd_connections) * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      ) < max by (cluster, exported_cluster) (
        kvd_connections_limit * on (job, instance) group_left (cluster, exported_cluster) kvd_node_info
      )
      and max by (cluster, exported_cluster) (kvd_spare_nodes) > 0
      unless count by (cluster, exported_cluster) (kvd_node_info unless on (job, instance) kvd_connections_limit)
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: "the clients of cluster {{ or $labels.exported_cluster $labels.cluster }} may not all get a connection if a node fails"
      action: "raise --max-connections and the open file limit"

  # A waiting node may not know its cluster yet.
  - alert: KvdNodeWaiting
    expr: kvd_waiting == 1
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: "{{ $labels.instance }} is waiting to form or join its cluster"
      action: "kvctl check on that node"

