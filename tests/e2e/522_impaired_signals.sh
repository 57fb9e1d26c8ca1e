#!/bin/bash
# tests/e2e/522_impaired_signals.sh - kvctl, /readyz and the metrics show a node that loses packets.
# Tier: long
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/hosts_lib.sh"
count=15
plan $count
if ! bridge_create; then
  skip_all $count "the signals of an impaired node" "needs root, bridges and nftables"
  done_testing
fi
for i in 1 2 3; do must host_create $i; done
at_exit nodes_kill_all

# says STATUS PATTERN COMMAND...: the command ends with STATUS, and a line of its output matches.
says() {
  "${@:3}" > "$work/said" 2>&1
  local status=$?
  cat "$work/said"
  [ "$status" = "$1" ] && grep -q "$2" "$work/said"
}
http_is() { [ "$(on "$1" curl -s --max-time 60 -o "$work/body" -w '%{http_code}' "http://127.0.0.1:7412/$2")" = "$3" ]; }
# loses I SOURCES: node I drops a fifth of the packets from these hosts.
loses() { on "$1" nft "table ip loss { chain i { type filter hook input priority 0; ip saddr { $2 } numgen random mod 5 0 drop; }; }"; }
mend() { for i in 1 2 3; do on "$i" nft delete table ip loss || return; done; }
names_only_the_node() {
  says 1 '"id":"node-impaired","severity":"warn","node":1,' ctl_on "$1" check -o json &&
    ! grep -E '"id":"(link-[a-z]+|no-answer|behind)"' "$work/said"
}
metric_is() { [ "$(metric_on "$1" "$2")" = "$3" ]; }

must nodes_plan 3 plain
for i in 1 2 3; do node_start $i; done
must within 60 nodes_are_settled
ok "without a fault, node 2 may be stopped" within 60 ctl_on 3 check --without 2

must loses 1 10.0.0.2,10.0.0.3
must loses 2 10.0.0.1
must loses 3 10.0.0.1
for i in 3 2 1; do
  ok "check through node $i names the impaired node, and none of its links" within 30 names_only_the_node $i
done
ok "status shows it, and fails" within 10 says 1 '^1 .* up, impaired ' ctl_on 3 status
ok "node 2 must not be stopped" says 1 "Do not stop node 2" ctl_on 3 check --without 2
ok "the impaired node may be stopped" within 10 says 0 "without node 1, which is impaired" ctl_on 3 check --without 1
ok "it is not ready" within 10 http_is 1 readyz 503
ok "but alive" http_is 1 livez 200
ok "its peers stay ready" within 10 http_is 2 readyz 200
ok "a peer's metrics name it" within 10 metric_is 3 'kvd_peer_impaired.*peer="1"' 1
ok "and count retransmissions to it" test "$(metric_on 3 'kvd_link_retransmissions_total.*peer="1"')" -gt 0

nodes_kill 2
ok "it is ready once the quorum needs it" within 30 http_is 1 readyz 200
ok "check says that the stopped node is already down" within 10 says 1 "Node 2 is already down" ctl_on 3 check --without 2

node_start 2
must mend
ok "the finding clears after the repair" within 120 says 0 "is healthy" ctl_on 3 check --without 2
done_testing
