# ops/alerts.yml - Prometheus rules for kvd; docs/monitoring.md explains them.
#
# Scrape /metrics of every node, once a minute or more often. `severity: page` should
# wake somebody, `ticket` can wait for the morning.
groups:
- name: kvd
  rules:

  # The second half is for jobs of any name, and for targets that vanish (Kubernetes).
  - alert: KvdNobodyAnswers
    expr: |
      max by (job) (up{job=~".*kvd.*"}) == 0
      or (count by (job) (last_over_time(kvd_node_info[6h])) unless count by (job) (kvd_node_info))
    for: 2m
    labels: {severity: page}
    annotations:
      summary: "no node of {{ $labels.job }} answers"
      action: "systemctl status kvd; journalctl -u kvd -p err"

  # A node that is cut off knows no leader; it is enough that another one does.
  - alert: KvdGroupWithoutLeader
    expr: |
      max by (cluster, group) (kvd_group_has_leader * on (job, instance) group_left (cluster) kvd_node_info) == 0
    for: 2m
    labels: {severity: page}
    annotations:
      summary: "group {{ $labels.group }} has no leader: its keys cannot be written"
      action: "kvctl check"

  # Believes the node that sees most. Silent where it is always so: one node, W = N.
  - alert: KvdNextFailureIsFatal
    expr: max by (cluster) (kvd_spare_nodes) < 1 and max by (cluster) (kvd_spare_nodes_whole) > 0
    for: 15m
    labels: {severity: page}
    annotations:
      summary: "cluster {{ $labels.cluster }} cannot lose another node"
      action: "kvctl check"

  - alert: KvdNoSpace
    expr: kvd_disk_no_space * on (job, instance) group_left (cluster) kvd_node_info == 1
    for: 1m
    labels: {severity: page}
    annotations:
      summary: "{{ $labels.instance }} is full and refuses writes"
      action: "delete keys, or give it more disk or quota"

  # The second line is for what a node found before it was scraped for the first time.
  - alert: KvdDamageFound
    expr: |
      ( increase(kvd_damages_found_total[1h]) > 0
        or (kvd_damages_found_total > 0 and kvd_uptime_seconds < 3600)
        or kvd_groups_differing > 0
      ) * on (job, instance) group_left (cluster) kvd_node_info
    labels: {severity: page}
    annotations:
      summary: "{{ $labels.instance }} found damaged data, or replicas that differ"
      action: "kvctl check"

  - alert: KvdNodeDown
    expr: max by (cluster, node) (kvd_hears) == 0
    for: 15m
    labels: {severity: ticket}
    annotations:
      summary: "nobody hears node {{ $labels.node }}"
      action: "start it; if its disk is lost: kvctl node replace {{ $labels.node }}"

  # Not while more than 30 % are free: an import is no trend.
  - alert: KvdDiskFillsUp
    expr: |
      predict_linear(kvd_store_free_bytes[6h], 86400) < 0
      and kvd_store_free_bytes < 0.3 * (kvd_store_free_bytes + on (job, instance, env) group_left kvd_store_used_bytes)
    for: 30m
    labels: {severity: ticket}
    annotations:
      summary: "the {{ $labels.env }} of {{ $labels.instance }} is full within a day"
      action: "delete keys, or give it more disk or quota"

  - alert: KvdSlowDisk
    expr: |
      rate(kvd_log_commit_duration_seconds_sum[5m]) / rate(kvd_log_commit_duration_seconds_count[5m])
      * on (job, instance) group_left (cluster) kvd_node_info > 0.05
    for: 10m
    labels: {severity: ticket}
    annotations:
      summary: "a sync of the disk of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
      action: "iostat -x 1; move it to another disk"

  # The median of what all nodes see names the one that is wrong.
  - alert: KvdClockOff
    expr: abs(quantile by (cluster, node) (0.5, kvd_clock_offset_seconds)) > 0.5
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "the clock of node {{ $labels.node }} is off by {{ $value | humanizeDuration }}"
      action: "timedatectl status"

  # A leader that hands over, to spread the load or to stop, is no trouble.
  - alert: KvdElectionsOften
    expr: |
      sum by (cluster, group) (
        (increase(kvd_group_elections_won_total[1h]) - increase(kvd_group_elections_asked_total[1h]))
        * on (job, instance) group_left (cluster) kvd_node_info
      ) >= 6
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "group {{ $labels.group }} loses its leader again and again"
      action: "kvctl check; look for lost packets, and for nodes that stand still"

  # 8 days, as in `kvctl check`. With daily backups, 26 * 3600 tells sooner.
  - alert: KvdBackupTooOld
    expr: time() - max by (cluster) (kvd_note_timestamp_seconds{note="backup"}) > 8 * 86400
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "cluster {{ $labels.cluster }} has no backup of the last 8 days"
      action: "kvctl backup FILE"

  - alert: KvdCertificateEnds
    # Older nodes lack kvd_certificate_warning_seconds; for them the period is 60 days.
    expr: |
      (kvd_certificate_seconds < (kvd_certificate_warning_seconds or kvd_certificate_seconds * 0 + 60 * 86400))
        * on (job, instance) group_left (cluster) kvd_node_info
    for: 5m
    labels: {severity: ticket}
    annotations:
      summary: "{{ $labels.file }} of {{ $labels.instance }} expires soon, or has expired"
      action: "kvctl check"
