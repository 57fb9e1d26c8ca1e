#!/bin/bash
# tests/e2e/286_operator.sh - what an operator types and reads, word for word: docs/membership.md.
. "$(dirname "$0")/lib.sh"
plan 31

size='[0-9.]+ [kMG]?B'
span='[0-9.]+ (s|min)'
address() { echo "127.0.0.1:$((PORT_BASE + $1))"; }
prints() { # STATUS PATTERN COMMAND...: it ends so, and a whole line of its output is that.
  local wanted=$1 pattern=$2 status=0
  shift 2
  "$@" > "$work/said" 2>&1 || status=$?
  cat "$work/said"
  [ "$status" -eq "$wanted" ] && grep -qxE "$pattern" "$work/said"
}
keys() { ctl count --prefix user/; }
lose() { # NODE: its disk is gone, and it was started with an empty one.
  cluster stop "$1"
  rm -rf "$CLUSTER_DIR/n$1/data"
  cluster start "$1"
}
gone() { echo 3 | ctl node replace 3 --disk-is-gone --wait 2m; }

ok "three nodes start" up 3
seq 300 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "keys are written" ctl import "$work/users.jsonl"

ok "a node that is well is not replaced" within 15 prints 4 \
  "refused: node 3 is up with its data intact \(last contact $span ago\); to move its replicas away, run: kvctl node remove 3" \
  ctl node replace 3
ok "nor removed, if nobody can take its replicas" prints 4 \
  "refused: 3 nodes for 3 replicas: no other node can take the replicas of node 2; first run kvctl node add, or: kvctl cluster set-replicas 1" \
  ctl node remove 2
lose 3
ok "status shows an empty disk" within 30 prints 1 \
  "3 +$(address 30) +empty disk \(mounted\?\): kvctl node replace 3 .*" ctl status
ok "one command lets it in" within 30 prints 0 \
  "node 3: new disk admitted; 9 replicas \($size\) are copied to it, 2 at a time, in about $span; see: kvctl moves" \
  ctl node replace 3 --timeout 30s
ok "the moves end" prints 0 "done" ctl moves --wait 2m
ok "and none is left" within 15 prints 0 "no replica moves in progress" ctl moves

# Two more nodes, and each write on all replicas.
ok "the cluster grows to five" env NODES=5 REPLICAS=3 scripts/cluster.sh up
ok "until all is in its place" ctl moves --wait 2m
ok "what a removal takes is told" prints 0 \
  "moves [4-7] of 24 replicas \([0-9]+ %, $size\) to nodes? [1345 ]+ and transfers [0-9] leaders?; then node 2 may be stopped" \
  ctl node remove 2 --dry-run
ok "W is set by hand" ctl cluster set-w 3 --timeout 30s
ok "and not guessed for five" within 15 prints 4 \
  "refused: W is explicitly set to 3 of 3 in groups 1 to 8; choose W for 5 replicas with --w majority \| 3 \| 4 \| 5" \
  ctl cluster set-replicas 5 --dry-run
lose 3
ok "a disk that writes need is not given up unasked" within 30 prints 4 \
  "refused: W is 3 of 3 in groups .*: kvctl node replace 3 --disk-is-gone" ctl node replace 3
ok "but by the operator's word" gone
ok "W is the majority again" ctl cluster set-w majority --timeout 30s

# Node 3 goes to another machine.
cluster stop 3
ok "another machine takes over the id" within 30 prints 0 \
  "start there:  kvd --data-dir DIR --listen $(address 70) --join 3\.[0-9a-f]{8}@$(address 11),$(address 21),$(address 41),$(address 51)" \
  ctl node replace 3 --with "$(address 70)" --timeout 30s
line=$(ctl node replace 3 --with "$(address 70)")
is "asked again, the line is the same" "$line" cat "$work/said"
ok "a move that is stuck says why" within 60 prints 1 \
  "r[1-8] +replica of group [1-8] +- +n3 +- +- +STUCK for $span: node 3 has not joined yet; start it" ctl moves
read -r -a words <<< "${line#*kvd }"
"$BIN/kvd" "${words[@]/DIR/$work/n3}" 2> "$work/n3.log" &
three=$!
ok "it comes, and gets everything" ctl moves --wait 2m
ok "status has its new address" within 15 prints 0 "3 +$(address 70) +up .*" ctl status

# It fails there, and nobody comes to help.
ok "healing is set" prints 0 "the replicas of a node that is unreachable for 30 min are rebuilt on other nodes" \
  ctl cluster set-heal 30m --timeout 30s
kill -9 $three
wait $three 2> /dev/null
ok "status says when" within 30 prints 1 \
  "3 +$(address 70) +down for $span, healing starts in 29 min \(set-heal 30 min\) .*" ctl status
ok "sooner" ctl cluster set-heal 2s --timeout 30s
ok "its replicas are made elsewhere" within 60 prints 1 "3 +$(address 70) +down, replicas moved to other nodes; .*" ctl status
ok "until all are whole" ctl moves --wait 2m
ok "off" ctl cluster set-heal off --timeout 30s
ok "it is forgotten" ctl node remove 3 --wait 2m --timeout 30s
is "all keys are there" 300 keys

for node in 2 4 5; do cluster stop $node; done
ok "without a majority the refusal names the last resort" within 60 prints 4 \
  "refused: meta and groups .* have only 1 of 4 voters; start node 2 or 4 or 5 with its old disk or, if all are lost, see: kvctl help rescue" \
  ctl node replace 2 --timeout 2s
ok "metrics count moves" prints 0 'kvd_moves\{state="stuck"\} 0' curl -fsS "http://$(address 12)/metrics"
done_testing
