# ops/alerts_test.yml - tests each alert firing and not firing: promtool test rules ops/alerts_test.yml
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:

- name: one node is reachable, then none; the targets of another job disappear
  interval: 1m
  input_series:
  - {series: 'up{job="kvd",instance="n1"}', values: '1x10 0x10'}
  - {series: 'up{job="kvd",instance="n2"}', values: '1 0x20'}
  - {series: 'up{job="web",instance="w"}', values: '0x20'}
  - {series: 'kvd_node_info{job="store",cluster="d",node="1",instance="m1"}', values: '1x10 stale'}
  alert_rule_test:
  - {eval_time: 10m, alertname: KvdNobodyAnswers, exp_alerts: []}
  - eval_time: 15m
    alertname: KvdNobodyAnswers
    exp_alerts:
    - exp_labels: {severity: page, job: kvd}
      exp_annotations:
        summary: "no node of kvd is reachable"
        action: "systemctl status kvd; journalctl -u kvd -p err"
    - exp_labels: {severity: page, job: store}
      exp_annotations:
        summary: "no node of store is reachable"
        action: "systemctl status kvd; journalctl -u kvd -p err"

- name: a scrape during an election, and a partitioned node; then one of two clusters loses its leader
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x130'}
  - {series: 'kvd_node_info{cluster="c",node="2",instance="n2"}', values: '1x130'}
  - {series: 'kvd_node_info{cluster="d",node="1",instance="m1"}', values: '1x130'}
  - {series: 'kvd_group_has_leader{group="3",instance="n1"}', values: '1 0 1x5 0x12'}
  - {series: 'kvd_group_has_leader{group="3",instance="n2"}', values: '0x20'}
  - {series: 'kvd_group_has_leader{group="3",instance="m1"}', values: '1x20'}
  alert_rule_test:
  - {eval_time: 1m, alertname: KvdGroupWithoutLeader, exp_alerts: []}
  - {eval_time: 6m, alertname: KvdGroupWithoutLeader, exp_alerts: []}
  - eval_time: 12m
    alertname: KvdGroupWithoutLeader
    exp_alerts:
    - exp_labels: {severity: page, cluster: c, group: "3"}
      exp_annotations:
        summary: "group 3 has no leader: its keys cannot be written"
        action: "kvctl check"

- name: a node restarts and later stays down; a partitioned node reports -1; a single-node cluster
  interval: 1m
  input_series:
  - {series: 'kvd_spare_nodes{cluster="c",instance="n1"}', values: '1x4 0x4 1x10 0x20'}
  - {series: 'kvd_spare_nodes{cluster="c",instance="n2"}', values: '-1x40'}
  - {series: 'kvd_spare_nodes_whole{cluster="c",instance="n1"}', values: '1x40'}
  - {series: 'kvd_spare_nodes{cluster="d",instance="m1"}', values: '0x40'}
  - {series: 'kvd_spare_nodes_whole{cluster="d",instance="m1"}', values: '0x40'}
  alert_rule_test:
  - {eval_time: 9m, alertname: KvdNextFailureIsFatal, exp_alerts: []}
  - {eval_time: 20m, alertname: KvdNextFailureIsFatal, exp_alerts: []}
  - eval_time: 38m
    alertname: KvdNextFailureIsFatal
    exp_alerts:
    - exp_labels: {severity: page, cluster: c}
      exp_annotations:
        summary: "cluster c cannot tolerate another node failure"
        action: "kvctl check"

- name: full at one scrape, then permanently
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x130'}
  - {series: 'kvd_disk_no_space{instance="n1"}', values: '0 1 0x3 1x5'}
  alert_rule_test:
  - {eval_time: 1m, alertname: KvdNoSpace, exp_alerts: []}
  - {eval_time: 5m, alertname: KvdNoSpace, exp_alerts: []}
  - eval_time: 8m
    alertname: KvdNoSpace
    exp_alerts:
    - exp_labels: {severity: page, cluster: c, instance: n1}
      exp_annotations:
        summary: "n1 is out of space"
        action: "delete keys, add disk space or raise --quota-bytes"

- name: expiry is briefly late, and then stays late across a leader change
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x20'}
  - {series: 'kvd_node_info{cluster="c",node="2",instance="n2"}', values: '1x20'}
  - {series: 'kvd_group_expiry_overdue_seconds{instance="n1",group="3"}', values: '40x2 9x6 40x2 0x7'}
  - {series: 'kvd_group_expiry_overdue_seconds{instance="n2",group="3"}', values: '0x12 40x7'}
  alert_rule_test:
  - {eval_time: 9m, alertname: KvdExpiryOverdue, exp_alerts: []}
  - eval_time: 16m
    alertname: KvdExpiryOverdue
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, group: "3"}
      exp_annotations:
        summary: "keys of group 3 outlive their TTL or lease by 10 s or more"
        action: "kvctl check"

- name: old corruption; new corruption, corruption found at startup, diverging replicas
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x130'}
  - {series: 'kvd_node_info{cluster="c",node="2",instance="n2"}', values: '1x130'}
  - {series: 'kvd_node_info{cluster="c",node="3",instance="n3"}', values: '1x130'}
  - {series: 'kvd_damages_found_total{instance="n1"}', values: '1x9 2x120'}
  - {series: 'kvd_uptime_seconds{instance="n1"}', values: '90000+60x130'}
  - {series: 'kvd_damages_found_total{instance="n2"}', values: '_x10 1x120'}
  - {series: 'kvd_uptime_seconds{instance="n2"}', values: '_x10 20+60x120'}
  - {series: 'kvd_groups_differing{instance="n3"}', values: '0x9 1x5 0x115'}
  - {series: 'kvd_replicas_damaged{instance="n3"}', values: '0x99 1x30'}
  alert_rule_test:
  - {eval_time: 9m, alertname: KvdDamageFound, exp_alerts: []}
  - eval_time: 11m
    alertname: KvdDamageFound
    exp_alerts:
    - exp_labels: {severity: page, cluster: c, instance: n1}
      exp_annotations:
        summary: "n1 found corrupt data or diverging replicas"
        action: "kvctl check"
    - exp_labels: {severity: page, cluster: c, instance: n2}
      exp_annotations:
        summary: "n2 found corrupt data or diverging replicas"
        action: "kvctl check"
    - exp_labels: {severity: page, cluster: c, instance: n3}
      exp_annotations:
        summary: "n3 found corrupt data or diverging replicas"
        action: "kvctl check"
  - {eval_time: 80m, alertname: KvdDamageFound, exp_alerts: []}
  - eval_time: 120m
    alertname: KvdDamageFound
    exp_alerts:
    - exp_labels: {severity: page, cluster: c, instance: n3}
      exp_annotations:
        summary: "n3 found corrupt data or diverging replicas"
        action: "kvctl check"

- name: a repair is reported until it is cleared
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x200'}
  - {series: 'kvd_state_repairs{instance="n1"}', values: '0x9 1x170 0x20'}
  alert_rule_test:
  - {eval_time: 9m, alertname: KvdStateRepaired, exp_alerts: []}
  - eval_time: 170m
    alertname: KvdStateRepaired
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, instance: n1}
      exp_annotations:
        summary: "n1 has set aside a damaged state file; replace its disk"
        action: "kvctl check"
  - {eval_time: 190m, alertname: KvdStateRepaired, exp_alerts: []}

- name: one link is broken, then the node is down
  interval: 1m
  input_series:
  - {series: 'kvd_hears{cluster="c",node="3",instance="n1"}', values: '0x40'}
  - {series: 'kvd_hears{cluster="c",node="3",instance="n2"}', values: '1x19 0x20'}
  alert_rule_test:
  - {eval_time: 19m, alertname: KvdNodeDown, exp_alerts: []}
  - {eval_time: 30m, alertname: KvdNodeDown, exp_alerts: []}
  - eval_time: 36m
    alertname: KvdNodeDown
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, node: "3"}
      exp_annotations:
        summary: "node 3 is unreachable from all other nodes"
        action: "check the network, or start the node; if its disk is lost, follow: kvctl check"

- name: one link is indirect with an interruption, another only briefly
  interval: 1m
  input_series:
  - {series: 'kvd_link_indirect{cluster="c",peer="2",instance="n1"}', values: '1x7 0 1x10 0x10'}
  - {series: 'kvd_link_indirect{cluster="c",peer="3",instance="n1"}', values: '1x5 0x25'}
  alert_rule_test:
  - {eval_time: 14m, alertname: KvdLinkIndirect, exp_alerts: []}
  - eval_time: 16m
    alertname: KvdLinkIndirect
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, peer: "2", instance: n1}
      exp_annotations:
        summary: "n1 reaches node 2 only through a third node"
        action: "check the network and firewalls between their peer ports; see: kvctl check"
  - {eval_time: 25m, alertname: KvdLinkIndirect, exp_alerts: []}

- name: a node is impaired with an interruption; another cluster has one impaired link, and a second one briefly
  interval: 1m
  input_series:
  - {series: 'kvd_peer_impaired{cluster="c",peer="1",instance="n2"}', values: '1x5 0 1x10 0x10'}
  - {series: 'kvd_peer_impaired{cluster="c",peer="1",instance="n3"}', values: '1x5 0 1x10 0x10'}
  - {series: 'kvd_link_impaired{cluster="c",peer="1",instance="n2"}', values: '1x5 0 1x10 0x10'}
  - {series: 'kvd_peer_impaired{cluster="d",peer="2",instance="m1"}', values: '0x30'}
  - {series: 'kvd_link_impaired{cluster="d",peer="2",instance="m1"}', values: '1x5 0 1x10 0x10'}
  - {series: 'kvd_link_impaired{cluster="d",peer="3",instance="m1"}', values: '1x3 0x25'}
  alert_rule_test:
  - {eval_time: 9m, alertname: KvdNodeImpaired, exp_alerts: []}
  - {eval_time: 9m, alertname: KvdLinkImpaired, exp_alerts: []}
  - eval_time: 12m
    alertname: KvdNodeImpaired
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, peer: "1"}
      exp_annotations:
        summary: "the network of node 1 is slow or loses packets"
        action: "check its network for packet loss, bandwidth and MTU; see: kvctl check"
  - eval_time: 12m
    alertname: KvdLinkImpaired
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: d, peer: "2", instance: m1}
      exp_annotations:
        summary: "the link from m1 to node 2 is slow or loses packets"
        action: "check the network between them for packet loss, bandwidth and MTU; see: kvctl check"
  - {eval_time: 25m, alertname: KvdNodeImpaired, exp_alerts: []}
  - {eval_time: 25m, alertname: KvdLinkImpaired, exp_alerts: []}

- name: requests fail briefly and then for long; other clusters have clients' errors, rare errors, or hardly any requests
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x40'}
  - {series: 'kvd_node_info{cluster="c",node="2",instance="n2"}', values: '1x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="ok",instance="n1"}', values: '0+450x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="ok",instance="n2"}', values: '0+450x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="UNKNOWN",instance="n1"}', values: '0 500x15 560+60x24'}
  - {series: 'kvd_requests_total{method="kv.get",outcome="BUSY",instance="n2"}', values: '0x16 40+40x24'}
  - {series: 'kvd_limited_total{instance="n1"}', values: '0+500x40'}
  - {series: 'kvd_node_info{cluster="d",node="1",instance="m1"}', values: '1x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="BAD_REQUEST",instance="m1"}', values: '0+500x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="FENCED",instance="m1"}', values: '0+500x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="BUSY",instance="m1"}', values: '0+500x40'}
  - {series: 'kvd_limited_total{instance="m1"}', values: '0+500x40'}
  - {series: 'kvd_node_info{cluster="e",node="1",instance="k1"}', values: '1x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="ok",instance="k1"}', values: '0+990x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="NO_LEADER",instance="k1"}', values: '0+10x40'}
  - {series: 'kvd_node_info{cluster="f",node="1",instance="j1"}', values: '1x40'}
  - {series: 'kvd_requests_total{method="kv.put",outcome="TIMEOUT",instance="j1"}', values: '0+1x40'}
  alert_rule_test:
  - {eval_time: 4m, alertname: KvdRequestsFail, exp_alerts: []}
  - {eval_time: 14m, alertname: KvdRequestsFail, exp_alerts: []}
  - eval_time: 35m
    alertname: KvdRequestsFail
    exp_alerts:
    - exp_labels: {severity: page, cluster: c}
      exp_annotations:
        summary: "10% of the requests to cluster c fail"
        action: "kvctl check; see kvd_requests_total by instance and outcome"

- name: a disk fills up; another is nearly full and stays so
  interval: 1m
  input_series:
  - {series: 'kvd_store_free_bytes{cluster="c",env="state",instance="n1"}', values: '1000-5x190'}
  - {series: 'kvd_store_used_bytes{env="state",instance="n1"}', values: '0+5x190'}
  - {series: 'kvd_store_free_bytes{cluster="c",env="state",instance="n2"}', values: '100x190'}
  - {series: 'kvd_store_used_bytes{env="state",instance="n2"}', values: '900x190'}
  alert_rule_test:
  - {eval_time: 2h, alertname: KvdDiskFillsUp, exp_alerts: []}
  - eval_time: 3h
    alertname: KvdDiskFillsUp
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, env: state, instance: n1}
      exp_annotations:
        summary: "the state storage of n1 will be full within a day"
        action: "delete keys, add disk space or raise --quota-bytes"

- name: a disk becomes slow; another is idle
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x130'}
  - {series: 'kvd_node_info{cluster="c",node="2",instance="n2"}', values: '1x130'}
  - {series: 'kvd_log_commit_duration_seconds_sum{instance="n1"}', values: '0+1x20 104+84x20'}
  - {series: 'kvd_log_commit_duration_seconds_count{instance="n1"}', values: '0+1000x41'}
  - {series: 'kvd_log_commit_duration_seconds_sum{instance="n2"}', values: '9x41'}
  - {series: 'kvd_log_commit_duration_seconds_count{instance="n2"}', values: '9x41'}
  alert_rule_test:
  - {eval_time: 28m, alertname: KvdSlowDisk, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdSlowDisk
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, instance: n1}
      exp_annotations:
        summary: "fsync on n1 takes 84ms"
        action: "iostat -x 1; move the data directory to a faster disk"

- name: one of three clocks falls behind, and its node reports the others as ahead
  interval: 1m
  input_series:
  - {series: 'kvd_clock_offset_seconds{cluster="c",node="1",instance="n1"}', values: '0x20'}
  - {series: 'kvd_clock_offset_seconds{cluster="c",node="1",instance="n2"}', values: '0x20'}
  - {series: 'kvd_clock_offset_seconds{cluster="c",node="1",instance="n3"}', values: '0.1x9 2x10'}
  - {series: 'kvd_clock_offset_seconds{cluster="c",node="3",instance="n1"}', values: '-0.1x9 -2x10'}
  - {series: 'kvd_clock_offset_seconds{cluster="c",node="3",instance="n2"}', values: '-0.1x9 -2x10'}
  - {series: 'kvd_clock_offset_seconds{cluster="c",node="3",instance="n3"}', values: '0x20'}
  alert_rule_test:
  - {eval_time: 12m, alertname: KvdClockOff, exp_alerts: []}
  - eval_time: 18m
    alertname: KvdClockOff
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, node: "3"}
      exp_annotations:
        summary: "the clock of node 3 is off by 2s"
        action: "timedatectl status"

- name: group 1 has many leadership transfers; group 2 has many elections, won by two nodes
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x130'}
  - {series: 'kvd_node_info{cluster="c",node="2",instance="n2"}', values: '1x130'}
  - {series: 'kvd_group_elections_won_total{group="1",instance="n1"}', values: '0+1x70'}
  - {series: 'kvd_group_elections_asked_total{group="1",instance="n1"}', values: '0+1x70'}
  - {series: 'kvd_group_elections_won_total{group="2",instance="n1"}', values: '0x49 1+1x3 4x17'}
  - {series: 'kvd_group_elections_asked_total{group="2",instance="n1"}', values: '0x70'}
  - {series: 'kvd_group_elections_won_total{group="2",instance="n2"}', values: '0x49 1+1x3 4x17'}
  - {series: 'kvd_group_elections_asked_total{group="2",instance="n2"}', values: '0x70'}
  alert_rule_test:
  - {eval_time: 51m, alertname: KvdElectionsOften, exp_alerts: []}
  - eval_time: 65m
    alertname: KvdElectionsOften
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, group: "2"}
      exp_annotations:
        summary: "group 2 has frequent leader elections"
        action: "kvctl check; look for packet loss and stalled nodes"

- name: a resharding job is stuck; in another cluster only a partitioned node reports that
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x30'}
  - {series: 'kvd_node_info{cluster="d",node="1",instance="m1"}', values: '1x30'}
  - {series: 'kvd_node_info{cluster="d",node="2",instance="m2"}', values: '1x30'}
  - {series: 'kvd_reshard_stuck{instance="n1"}', values: '1x30'}
  - {series: 'kvd_reshard_stuck{instance="m1"}', values: '1x30'}
  - {series: 'kvd_reshard_stuck{instance="m2"}', values: '0x30'}
  alert_rule_test:
  - {eval_time: 10m, alertname: KvdReshardingStuck, exp_alerts: []}
  - eval_time: 20m
    alertname: KvdReshardingStuck
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c}
      exp_annotations:
        summary: "the resharding job of cluster c makes no progress"
        action: "kvctl moves"

- name: backups have stopped; in another cluster only one node has missed the latest backup
  interval: 1m
  input_series:
  - {series: 'kvd_note_timestamp_seconds{cluster="c",note="backup",instance="n1"}', values: '-690600x30'}
  - {series: 'kvd_note_timestamp_seconds{cluster="d",note="backup",instance="m1"}', values: '-900000x30'}
  - {series: 'kvd_note_timestamp_seconds{cluster="d",note="backup",instance="m2"}', values: '0x30'}
  - {series: 'kvd_note_timestamp_seconds{cluster="d",note="drill",instance="m2"}', values: '-900000x30'}
  alert_rule_test:
  - {eval_time: 10m, alertname: KvdBackupTooOld, exp_alerts: []}
  - eval_time: 20m
    alertname: KvdBackupTooOld
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c}
      exp_annotations:
        summary: "cluster c has not been backed up for 8 days"
        action: "kvctl backup FILE"

- name: recovery points stop in cluster c; d has a lagging node, e a long interval, and a node of f missed --unmonitor
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="c1"}', values: '1x30'}
  - {series: 'kvd_recovery_point_timestamp_seconds{cluster="c",instance="c1"}', values: '0+60x10 600x19'}
  - {series: 'kvd_recovery_point_interval_seconds{cluster="c",instance="c1"}', values: '10x30'}
  - {series: 'kvd_node_info{cluster="d",node="1",instance="d1"}', values: '1x30'}
  - {series: 'kvd_recovery_point_timestamp_seconds{cluster="d",instance="d1"}', values: '0x30'}
  - {series: 'kvd_recovery_point_interval_seconds{cluster="d",instance="d1"}', values: '10x30'}
  - {series: 'kvd_node_info{cluster="d",node="2",instance="d2"}', values: '1x30'}
  - {series: 'kvd_recovery_point_timestamp_seconds{cluster="d",instance="d2"}', values: '-50+60x30'}
  - {series: 'kvd_recovery_point_interval_seconds{cluster="d",instance="d2"}', values: '10x30'}
  - {series: 'kvd_node_info{cluster="e",node="1",instance="e1"}', values: '1x30'}
  - {series: 'kvd_recovery_point_timestamp_seconds{cluster="e",instance="e1"}', values: '0x30'}
  - {series: 'kvd_recovery_point_interval_seconds{cluster="e",instance="e1"}', values: '600x30'}
  - {series: 'kvd_node_info{cluster="f",node="1",instance="f1"}', values: '1x30'}
  - {series: 'kvd_recovery_point_timestamp_seconds{cluster="f",instance="f1"}', values: '0x30'}
  - {series: 'kvd_recovery_point_interval_seconds{cluster="f",instance="f1"}', values: '10x30'}
  - {series: 'kvd_node_info{cluster="f",node="2",instance="f2"}', values: '1x30'}
  - {series: 'kvd_node_info{cluster="f",node="3",instance="f3"}', values: '1x30'}
  alert_rule_test:
  - {eval_time: 16m, alertname: KvdRecoveryPointTooOld, exp_alerts: []}
  - eval_time: 18m
    alertname: KvdRecoveryPointTooOld
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c}
      exp_annotations:
        summary: "the continuous backup of cluster c makes no recovery points"
        action: "start kvctl backup DIR/ --follow again; if it was ended on purpose: kvctl backup --unmonitor"

- name: a certificate approaches expiry
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x130'}
  - {series: 'kvd_certificate_seconds{file="tls.crt",instance="n1"}', values: '5184600-60x30'}
  - {series: 'kvd_certificate_seconds{file="ca.crt",instance="n1"}', values: '600000000x30'}
  alert_rule_test:
  - {eval_time: 10m, alertname: KvdCertificateEnds, exp_alerts: []}
  - eval_time: 20m
    alertname: KvdCertificateEnds
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, file: tls.crt, instance: n1}
      exp_annotations:
        summary: "tls.crt of n1 expires soon, or has expired"
        action: "kvctl check"

- name: client credentials enter their warning period, and one is renewed
  interval: 1m
  input_series:
  - {series: 'kvd_client_credential_seconds{cluster="c",kind="certificate",user="shop",instance="n1"}', values: '5184600-60x30 31536000x20'}
  - {series: 'kvd_client_credential_warning_seconds{cluster="c",kind="certificate",user="shop",instance="n1"}', values: '5184000x50'}
  - {series: 'kvd_client_credential_seconds{cluster="c",kind="certificate",user="shop",instance="n2"}', values: '5184600-60x30 31536000x20'}
  - {series: 'kvd_client_credential_warning_seconds{cluster="c",kind="certificate",user="shop",instance="n2"}', values: '5184000x50'}
  - {series: 'kvd_client_credential_seconds{cluster="c",kind="certificate",user="root",instance="n3"}', values: '604800-60x50'}
  - {series: 'kvd_client_credential_warning_seconds{cluster="c",kind="certificate",user="root",instance="n3"}', values: '151200x50'}
  alert_rule_test:
  - {eval_time: 10m, alertname: KvdClientCredentialEnds, exp_alerts: []}
  - eval_time: 20m
    alertname: KvdClientCredentialEnds
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, kind: certificate, user: shop}
      exp_annotations:
        summary: "the certificate of shop expires soon, or has expired"
        action: "renew it and reconnect the client; kvctl check names user and address to an administrator"
  - {eval_time: 32m, alertname: KvdClientCredentialEnds, exp_alerts: []}

- name: group ids run out
  interval: 1m
  input_series:
  - {series: 'kvd_resource_left{cluster="c",resource="group_ids",instance="n1"}', values: '203x20 202x30'}
  - {series: 'kvd_resource_warning_left{cluster="c",resource="group_ids",instance="n1"}', values: '203x50'}
  alert_rule_test:
  - {eval_time: 20m, alertname: KvdRunningOut, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdRunningOut
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, resource: group_ids}
      exp_annotations:
        summary: "cluster c is running out of group_ids"
        action: "kvctl check"

- name: a 30-day certificate is reported in its last quarter
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x130'}
  - {series: 'kvd_certificate_seconds{file="tls.crt",instance="n1"}', values: '648600-60x30'}
  - {series: 'kvd_certificate_warning_seconds{file="tls.crt",instance="n1"}', values: '648000x30'}
  alert_rule_test:
  - {eval_time: 10m, alertname: KvdCertificateEnds, exp_alerts: []}
  - eval_time: 20m
    alertname: KvdCertificateEnds
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, file: tls.crt, instance: n1}
      exp_annotations:
        summary: "tls.crt of n1 expires soon, or has expired"
        action: "kvctl check"

- name: each condition holds at one scrape, and from minute 20 on
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x50'}
  - {series: 'kvd_spare_nodes{cluster="c",instance="n1"}', values: '0 -1 0x17 -1x30'}
  - {series: 'kvd_spare_nodes{cluster="c",instance="n2"}', values: '-1x50'}
  - {series: 'kvd_cluster_closed{instance="n1"}', values: '0 1 0x17 1x30'}
  - {series: 'kvd_disk_hung{instance="n1"}', values: '0 1 0x17 1x30'}
  - {series: 'kvd_rollback_suspected{instance="n1"}', values: '0 1 0x17 1x30'}
  - {series: 'kvd_twins{instance="n1"}', values: '0 1 0x17 1x30'}
  - {series: 'kvd_tls_files_rejected{instance="n1"}', values: '0 1 0x17 1x30'}
  - {series: 'kvd_slow_lookup_seconds{cluster="c",instance="n1"}', values: '0 2 0x17 2x30'}
  alert_rule_test:
  - {eval_time: 1m, alertname: KvdNoWriteQuorum, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdNoWriteQuorum, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdNoWriteQuorum
    exp_alerts:
    - exp_labels: {severity: page, cluster: c}
      exp_annotations:
        summary: "a group of cluster c has too few healthy replicas for writes"
        action: "kvctl check"
  - {eval_time: 1m, alertname: KvdClusterClosed, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdClusterClosed, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdClusterClosed
    exp_alerts:
    - exp_labels: {severity: page, cluster: c}
      exp_annotations:
        summary: "cluster c refuses requests until its restore completes"
        action: "kvctl check; if the restore has ended, repeat it"
  - {eval_time: 1m, alertname: KvdDiskHung, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdDiskHung, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdDiskHung
    exp_alerts:
    - exp_labels: {severity: page, cluster: c, instance: n1}
      exp_annotations:
        summary: "the disk of n1 does not complete writes"
        action: "dmesg; check the volume"
  - {eval_time: 1m, alertname: KvdRollbackSuspected, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdRollbackSuspected, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdRollbackSuspected
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, instance: n1}
      exp_annotations:
        summary: "n1 does not vote, because its data may be an older copy"
        action: "start all other nodes; kvctl check"
  - {eval_time: 1m, alertname: KvdTwin, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdTwin, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdTwin
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c}
      exp_annotations:
        summary: "a second process runs on a copy of a node of cluster c"
        action: "stop it before that node restarts; kvctl check names its address"
  - {eval_time: 1m, alertname: KvdCertificateRejected, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdCertificateRejected, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdCertificateRejected
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, instance: n1}
      exp_annotations:
        summary: "n1 could not restart with its certificate files"
        action: "copy tls.crt, tls.key and ca.crt completely"
  - {eval_time: 1m, alertname: KvdSlowLookup, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdSlowLookup, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdSlowLookup
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, instance: n1}
      exp_annotations:
        summary: "host name lookups on n1 take over a second"
        action: "check the name servers in /etc/resolv.conf"

- name: conditions of a node, from minute 20 on; cluster d has an older node, and e a single node
  interval: 1m
  input_series:
  - {series: 'kvd_node_info{cluster="c",node="1",instance="n1"}', values: '1x40'}
  - {series: 'kvd_connections{instance="n1"}', values: '80 90 80x17 81x20'}
  - {series: 'kvd_connections_limit{instance="n1"}', values: '100x40'}
  - {series: 'kvd_spare_nodes{cluster="c",instance="n1"}', values: '1x40'}
  - {series: 'kvd_node_info{cluster="c",node="2",instance="n2"}', values: '1x40'}
  - {series: 'kvd_connections{instance="n2"}', values: '60x40'}
  - {series: 'kvd_connections_limit{instance="n2"}', values: '100x40'}
  - {series: 'kvd_node_info{cluster="c",node="3",instance="n3"}', values: '1x40'}
  - {series: 'kvd_connections{instance="n3"}', values: '60x40'}
  - {series: 'kvd_connections_limit{instance="n3"}', values: '100x40'}
  - {series: 'kvd_node_info{cluster="d",node="1",instance="m1"}', values: '1x40'}
  - {series: 'kvd_connections{instance="m1"}', values: '60x40'}
  - {series: 'kvd_connections_limit{instance="m1"}', values: '100x40'}
  - {series: 'kvd_spare_nodes{cluster="d",instance="m1"}', values: '1x40'}
  - {series: 'kvd_node_info{cluster="d",node="2",instance="m2"}', values: '1x40'}
  - {series: 'kvd_connections{instance="m2"}', values: '60x40'}
  - {series: 'kvd_node_info{cluster="e",node="1",instance="s1"}', values: '1x40'}
  - {series: 'kvd_connections{instance="s1"}', values: '60x40'}
  - {series: 'kvd_connections_limit{instance="s1"}', values: '100x40'}
  - {series: 'kvd_spare_nodes{cluster="e",instance="s1"}', values: '0x40'}
  - {series: 'kvd_waiting{instance="n1"}', values: '0 1 0x17 1x20'}
  alert_rule_test:
  - {eval_time: 1m, alertname: KvdConnectionsHigh, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdConnectionsHigh, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdConnectionsHigh
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c, instance: n1}
      exp_annotations:
        summary: "n1 uses over 80% of its client connections"
        action: "raise --max-connections and the open file limit"
  - {eval_time: 1m, alertname: KvdNoSpareConnections, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdNoSpareConnections, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdNoSpareConnections
    exp_alerts:
    - exp_labels: {severity: ticket, cluster: c}
      exp_annotations:
        summary: "the clients of cluster c may not all get a connection if a node fails"
        action: "raise --max-connections and the open file limit"
  - {eval_time: 1m, alertname: KvdNodeWaiting, exp_alerts: []}
  - {eval_time: 19m, alertname: KvdNodeWaiting, exp_alerts: []}
  - eval_time: 40m
    alertname: KvdNodeWaiting
    exp_alerts:
    - exp_labels: {severity: ticket, instance: n1}
      exp_annotations:
        summary: "n1 is waiting to form or join its cluster"
        action: "kvctl check on that node"
