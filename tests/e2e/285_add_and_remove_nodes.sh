#!/bin/bash
# tests/e2e/285_add_and_remove_nodes.sh - nodes are added and removed while the cluster serves.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 24

keys() { ctl --timeout 1m count --prefix user/; }
status_says() { [[ $(ctl status) = *"$1"* ]]; }
says() { # WORDS COMMAND...: the command's output contains WORDS.
  local words=$1
  shift
  [[ $("$@") = *"$words"* ]]
}
up_again() { env -u NODES scripts/cluster.sh up; }
ends() { [ "$(cluster table | awk -v n="$1" '$1 == n { print $5 }')" = - ]; }

ok "three nodes start" up 3
seq 300 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "keys are written" ctl --timeout 1m import "$work/users.jsonl"

# By hand, as an operator does it.
ok "--dry-run only reports the change" says "node 4 could be added" ctl --timeout 1m node add --listen "127.0.0.1:$((PORT_BASE + 40))" --dry-run
line=$(ctl --timeout 1m node add --listen "127.0.0.1:$((PORT_BASE + 40))" --zone b | sed -n 's/^start there:  kvd //p')
ok "status shows a node that has not joined yet" within 15 status_says "added, not joined yet"
read -r -a words <<< "${line/DIR/$work/n4}"
"$BIN/kvd" "${words[@]}" 2> "$work/n4.log" &
four=$!
ok "the printed command starts the node, and it joins" within 30 status_says "127.0.0.1:$((PORT_BASE + 40))  up"
is "all keys are there" 300 keys
ok "the node is removed again" ctl --timeout 1m node remove 4 --wait 1m
ok "its process exits by itself" wait $four
ok "it logs the reason" grep -q "node 4 was removed from the cluster" "$work/n4.log"
is "all keys are there still" 300 keys

# On one machine, make up adds the nodes.
ok "a cluster of three grows to five" env NODES=5 REPLICAS=3 scripts/cluster.sh up
ok "five nodes are up" within 15 status_says "5     127.0.0.1:$((PORT_BASE + 50))  up"
ok "each group can have five replicas" ctl --timeout 1m cluster set-replicas 5 --wait 1m
ok "status shows the new write quorum" within 15 status_says "3 of 5"
ok "and three again" ctl --timeout 1m cluster set-replicas 3 --wait 1m
exits "the replication factor cannot exceed the number of nodes" 4 ctl --timeout 1m cluster set-replicas 7
exits "removing an unknown node is rejected" 4 ctl --timeout 1m node remove 9

# Node 1 is in the --initial-cluster of all the others.
ok "a bootstrap node is removed" ctl --timeout 1m node remove 1 --wait 1m
ok "its process exits" within 15 ends 1
ok "another node stops" cluster stop 2
ok "it restarts without the removed node" up_again
is "all keys are there" 300 keys
ok "and writes are taken" ctl --timeout 1m put user/301 301
ok "the cluster is healthy" within 15 ctl status
done_testing
