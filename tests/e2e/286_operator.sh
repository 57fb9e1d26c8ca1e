#!/bin/bash
# tests/e2e/286_operator.sh - the membership commands of docs/membership.md and their exact output.
. "$(dirname "$0")/lib.sh"
plan 31

size='[0-9.]+ [kMG]?B'
span='[0-9.]+ (s|min)'
address() { echo "127.0.0.1:$((PORT_BASE + $1))"; }
prints() { # STATUS PATTERN COMMAND...: exits with STATUS and prints a line that matches PATTERN.
  local wanted=$1 pattern=$2 status=0
  shift 2
  "$@" > "$work/said" 2>&1 || status=$?
  cat "$work/said"
  [ "$status" -eq "$wanted" ] && grep -qxE "$pattern" "$work/said"
}
keys() { ctl count --prefix user/; }
lose() { # NODE: restarts the node with an empty data directory.
  cluster stop "$1"
  rm -rf "$CLUSTER_DIR/n$1/data"
  cluster start "$1"
}
gone() { echo 3 | ctl node replace 3 --disk-is-gone --wait 2m; }

ok "three nodes start" up 3
seq 300 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "keys are written" ctl import "$work/users.jsonl"

ok "replacing a healthy node is rejected" within 15 prints 4 \
  "refused: node 3 is up with its data intact \(last contact $span ago\); to move its replicas away, run: kvctl node remove 3" \
  ctl node replace 3
ok "removing a node is rejected if no other node can take its replicas" prints 4 \
  "refused: 3 nodes for 3 replicas: no other node can take the replicas of node 2; first run kvctl node add, or: kvctl cluster set-replicas 1" \
  ctl node remove 2
lose 3
ok "status shows an empty disk" within 30 prints 1 \
  "3 +$(address 30) +empty disk \(mounted\?\): kvctl node replace 3 .*" ctl status
ok "node replace admits the empty disk" within 30 prints 0 \
  "node 3: new disk admitted; 9 replicas \($size\) are copied to it, 2 at a time, in about $span; see: kvctl moves" \
  ctl node replace 3 --timeout 30s
ok "the moves complete" prints 0 "done" ctl moves --wait 2m
ok "and none is left" within 15 prints 0 "no replica moves in progress" ctl moves

# Two more nodes, and each write on all replicas.
ok "the cluster grows to five" env NODES=5 REPLICAS=3 scripts/cluster.sh up
ok "the rebalancing completes" ctl moves --wait 2m
ok "--dry-run reports the moves of a removal" prints 0 \
  "moves [4-7] of 24 replicas \([0-9]+ %, $size\) to nodes? [1345 ]+ and transfers [0-9] leaders?; then node 2 may be stopped" \
  ctl node remove 2 --dry-run
ok "W is set explicitly" ctl cluster set-w 3 --timeout 30s
ok "set-replicas then requires a new W" within 15 prints 4 \
  "refused: W is explicitly set to 3 of 3 in groups 1 to 8; choose W for 5 replicas with --w majority \| 3 \| 4 \| 5" \
  ctl cluster set-replicas 5 --dry-run
lose 3
ok "replacing a disk that the write quorum needs is rejected" within 30 prints 4 \
  "refused: W is 3 of 3 in groups .*: kvctl node replace 3 --disk-is-gone" ctl node replace 3
ok "--disk-is-gone confirms the replacement" gone
ok "W is the majority again" ctl cluster set-w majority --timeout 30s

# Node 3 goes to another machine.
cluster stop 3
ok "another machine takes over the id" within 30 prints 0 \
  "start there:  kvd --data-dir DIR --listen $(address 70) --join 3\.[0-9a-f]{8}@$(address 11),$(address 21),$(address 41),$(address 51)" \
  ctl node replace 3 --with "$(address 70)" --timeout 30s
line=$(ctl node replace 3 --with "$(address 70)")
is "repeating the command prints the same line" "$line" cat "$work/said"
ok "a stuck move reports its cause" within 60 prints 1 \
  "r[1-8] +replica of group [1-8] +- +n3 +- +- +STUCK for $span: node 3 has not joined yet; start it" ctl moves
read -r -a words <<< "${line#*kvd }"
"$BIN/kvd" "${words[@]/DIR/$work/n3}" 2> "$work/n3.log" &
three=$!
ok "the node joins and receives its replicas" ctl moves --wait 2m
ok "status has its new address" within 15 prints 0 "3 +$(address 70) +up .*" ctl status

# Node 3 fails and stays down.
ok "healing is set" prints 0 "the replicas of a node that is unreachable for 30 min are rebuilt on other nodes" \
  ctl cluster set-heal 30m --timeout 30s
kill -9 $three
wait $three 2> /dev/null
ok "status shows when healing starts" within 30 prints 1 \
  "3 +$(address 70) +down for $span, healing starts in 29 min \(set-heal 30 min\) .*" ctl status
ok "the healing delay is shortened" ctl cluster set-heal 2s --timeout 30s
ok "its replicas are rebuilt on other nodes" within 60 prints 1 "3 +$(address 70) +down, replicas moved to other nodes; .*" ctl status
ok "the rebuild completes" ctl moves --wait 2m
ok "healing is turned off" ctl cluster set-heal off --timeout 30s
ok "the failed node is removed" ctl node remove 3 --wait 2m --timeout 30s
is "all keys are there" 300 keys

for node in 2 4 5; do cluster stop $node; done
ok "without a majority the error points to kvctl rescue" within 60 prints 4 \
  "refused: meta and groups .* have only 1 of 4 voters; start node 2 or 4 or 5 with its old disk or, if all are lost, see: kvctl help rescue" \
  ctl node replace 2 --timeout 2s
ok "metrics count moves" prints 0 'kvd_moves\{state="stuck"\} 0' curl -fsS "http://$(address 12)/metrics"
done_testing
