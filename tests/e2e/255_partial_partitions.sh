#!/bin/bash
# tests/e2e/255_partial_partitions.sh - every kind of request succeeds through every node in seven partial partitions.
# Tier: long
#
# The comments of the output have the time from the cut to the last success.
# Env: LIMIT_S (120), for the requests; KVD, another release to measure.
. "$(dirname "$0")/lib.sh"
. "$e2e/hosts_lib.sh"
plan 28
if ! bridge_create; then
  skip_all 28 "partial partitions" "needs root, bridges and nftables"
  done_testing
fi
for i in 1 2 3 4 5; do must host_create $i; done
at_exit nodes_kill_all

# shape "name" NODES LINK...
shape() {
  local i since
  must nodes_plan "$2" "$security"
  for i in $(seq "$2"); do node_start "$i" --replicas "$2" --journal-bytes 16M; done
  must within 60 nodes_are_settled
  if [ "$1" = "stale star" ]; then
    must links_cut {1..4}-5
    must env PYTHONPATH=client/python "$python" -B "$e2e/every_request.py" 120 1
    must links_cut "${@:3}" {1..4}-5
    for i in 1 2 3 4 5; do must within 30 leads_nothing $i; done
  fi
  since=$EPOCHREALTIME
  must links_cut "${@:3}"
  SINCE=$since ok "$1, $security: every node serves" nodes_serve "${LIMIT_S:-120}" && sed 's/^/# /' "$work/ok.out"
  must links_cut
  ok "the direct links return" within 60 are_direct "$2"
}
leads_nothing() { [ "$(metric_on "$1" kvd_groups_led)" = 0 ]; }
are_direct() { for i in $(seq "$1"); do has_links "$i" $(($1 - 1)) 0 || return; done; }

for security in plain tls; do
  shape link 3 1-2
  shape one-way 3 2:1
  shape "link of five" 5 1-2
  shape bridge 5 {1,2}-{4,5}
  shape ring 5 1-3 1-4 2-4 2-5 3-5
  shape star 5 1-{2,3,4} 2-{3,4} 3-4
  shape "stale star" 5 1-{2,3,4} 2-{3,4} 3-4
done
done_testing
