#!/bin/bash
# tests/e2e/256_indirect_links.sh - indirect links with other faults, the manual's procedures, and a large snapshot.
# Tier: long
#
# Env: SNAPSHOT_MB (300).
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/hosts_lib.sh"
. "$e2e/memory_lib.sh"
count=22
plan $count
if ! bridge_create; then
  skip_all $count "indirect links" "needs root, bridges and nftables"
  done_testing
fi
for i in 1 2 3; do must host_create $i; done
memory_cgroups_create 256 2> /dev/null || cgroup=
at_exit nodes_kill_all

# begin plain|tls
begin() {
  must nodes_plan 3 "$1"
  for i in 1 2 3; do node_start $i; done
  must within 60 nodes_are_settled
}
restart() { nodes_kill "$1" && node_start "$@"; }
is_indirect() { has_links 1 2 1 && has_links 2 2 1 && [ "$(metric_on 3 kvd_tunnels)" = 2 ]; }
serves_indirectly() { within 10 is_indirect && nodes_serve 120; }
check_says() { ctl_on 3 check "${@:2}" | grep "$1"; }

# ---- signals, and firewalls that do not drop everything ----

begin plain
VERDICT='meta l4proto tcp reject with tcp reset' must links_cut 1-2
ok "a firewall that resets connections is bypassed" serves_indirectly
ok "check names the three nodes" within 10 check_says "nodes 1 and 2 have lost their direct link.* node 3"
exits "and fails" 1 ctl_on 1 check
ok "it advises against stopping the third node" check_says "Do not stop node 3" --without 3
for i in 1 2 3; do
  restart $i
  ok "the link returns after a restart of node $i" serves_indirectly
done
restart 3 --disable-indirect-links
ok "with --disable-indirect-links, check reports the link as down" within 10 check_says "node 1 cannot reach node 2"

begin plain
VERDICT='meta length > 1400 drop' must links_cut 1-2
large_puts() { for i in {1..16}; do ctl_on 1 --timeout 2s put "large$i" "$(printf '%020000d' 0)" || return; done; }
has_moved() { large_puts && is_indirect; }
ok "a path that drops only large packets is replaced" within 20 has_moved
# Counts the tests of the direct path, of which four successes would end the tunnel.
dials() { on 2 cat /proc/net/snmp | awk '/^Tcp: [0-9]/ { print $6 }'; }
has_tested() { [ "$(dials)" -ge "$1" ]; }
must within 20 has_tested $(($(dials) + 6))
exits "and does not pass for healed" 1 grep link=direct "$work/n2.log"

# ---- certificates ----

must nodes_plan 3 tls
mv "$work/prod" "$work/later" && mkdir "$work/prod"
for i in 1 2 3; do node_start $i; done
must within 60 nodes_are_settled
must links_cut 1-2
for i in 2 1 3; do
  mv "$work/later/node$i" "$work/prod/"
  restart $i --insecure
  KVCTL_CONTEXT='' ok "the link returns when node $i enables TLS" serves_indirectly
done
mv "$work/later/"* "$work/prod/"
for i in 1 2 3; do restart $i; done
ok "and when all nodes require it" serves_indirectly

rotate() { "$BIN/kvctl" cert rotate "$work/prod" --yes 2>&1 | grep "^step $1 of 3"; }
have_reloaded() { [ "$(cat "$work"/n?.log | grep -c tls=reloaded)" -ge $((3 * $1)) ]; }
for step in 1 2 3; do
  must within 30 rotate $step
  kill -HUP "${node_pids[@]}"
  must within 10 have_reloaded $step
  ok "it serves after step $step of a CA rotation" serves_indirectly
done

is_excluded() { has_links 1 1 0 && has_links 2 0 0 && [ "$(metric_on 3 kvd_tunnels)" = 0 ]; }
must ctl_on 3 user cut node/2
ok "a revoked node loses its indirect link too" within 10 is_excluded

# ---- a snapshot in 256 MiB ----

if [ -z "$cgroup" ]; then
  skip_all 4 "a snapshot" "needs memory cgroups"
  done_testing
fi
mb=${SNAPSHOT_MB:-300}
start_small() {
  CGROUP=$cgroup-$1 node_start "$@" --groups 1 --election-timeout-ms 3000
  mkdir -p "$CLUSTER_DIR/n$1" && echo "${node_pids[$1]}" > "$CLUSTER_DIR/n$1/pid"
}
must nodes_plan 3 tls
start_small 1 && start_small 2 --lead && start_small 3
leads_data() { [ "$(metric_on 2 'kvd_group_is_leader.group="1"')" = 1 ]; } # --lead does not move meta.
must within 60 leads_data
nodes_kill 1
must ctl_on 2 bench --warmup 0s --clients 16 --bytes 100000 --keys 100000000 --count $((10 * mb + 10))
must links_cut 1-2
sent_mb() { on 3 cat /proc/net/dev | awk '$1 == "eth0:" { print int($10 / 1e6) }'; }
has_carried() { [ $(($(sent_mb) - before)) -ge "$mb" ] && leads_data; }
before=$(sent_mb) since=$SECONDS
start_small 1
peak=$(within 300 grep -q snapshot=installed "$work/n1.log" | peak_mb)
ok "a snapshot of $mb MB is installed: $((SECONDS - since)) s" grep snapshot=installed "$work/n1.log"
ok "node 3 has carried it: $(($(sent_mb) - before)) MB" has_carried
ok "all nodes stay below 0.6 of their limit: $peak MiB" test "$peak" -lt 153
ok "and serve" serves_indirectly
done_testing
