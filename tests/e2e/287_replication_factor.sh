#!/bin/bash
# tests/e2e/287_replication_factor.sh - the replication factor follows the number of nodes unless it is set.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/replicas.sh"
plan 37

export NGROUPS=2
up_with() { env "$@" scripts/cluster.sh up; }
add() { ctl --timeout 60s node add "$1" --listen "127.0.0.1:$(client_port "$1")" "${@:2}"; }
remove() { ctl --timeout 60s node remove "$@" --wait 2m; }

for wrong in 0 4 three 1,2; do
  exits_with "REPLICAS=$wrong is refused in one line" 2 \
    "REPLICAS=$wrong: with NODES=3 a group can have 1 to 3 replicas" \
    bash -c "REPLICAS=$wrong scripts/cluster.sh up 2>&1"
done
ok "and nothing is created" test ! -e "$CLUSTER_DIR"

# Never set: one node, three, five, and back.
ok "one node starts" up 1
must keys_find
ok "node add announces two replicas" says "factor rises from 1 to 2" add 2
ok "and three" says "factor rises from 1 to 3" add 3
ok "nodes that have not started cost no availability" every_group_serves
ok "the nodes start" up 3
ok "each group has three voters" within 60 groups_have "2 of 3"
ok "the first node may die" survives 1
ok "three nodes grow to five" says "the replication factor is 5" up 5
ok "and two may die at once" survives 1 2
ok "each group has five voters" within 60 groups_have "3 of 5"
ok "node remove lowers the factor" says "factor drops from 5 to 3" remove 5
ok "down to the single node that the cluster began with" says "drops from 3 to 1, which tolerates no node failure" remove 2 3 4
ok "which has all keys" every_group_serves
must cluster wipe

# REPLICAS on a new cluster, then on the running one.
ok "five nodes start with REPLICAS=3" up_with NODES=5 REPLICAS=3
ok "each group has three voters" within 60 groups_have "2 of 3"
ok "check names set-replicas, and exits 0" \
  within 60 says "kvctl --endpoints $(endpoints) cluster set-replicas 5" ctl check
ok "node add names it too" says "stays 3; to raise it once all nodes are up: kvctl --endpoints $(endpoints) --dry-run cluster set-replicas 5" \
  add 6 --dry-run
restart() { cluster down && cluster up && within 60 groups_have "2 of 3"; }
ok "the factor is remembered" restart
must keys_find
ok "REPLICAS=5 raises it" up_with REPLICAS=5
ok "and two nodes may die at once" survives 4 5
no_warning() { grep ' ignored=' "$CLUSTER_DIR"/n*/log; [ $? -eq 1 ]; }
ok "no node restarted with other flags" no_warning
must cluster wipe

# A factor that was set stays when the cluster grows.
ok "three nodes start" up 3
ok "they grow to five with REPLICAS=3" up_with NODES=5 REPLICAS=3
ok "each group has three voters" within 60 groups_have "2 of 3"
ok "and a sixth node without it" up 6
ok "each group still has three" within 60 groups_have "2 of 3"
must cluster wipe

ok "three nodes start" up 3
ok "set-replicas fixes the factor that they have" \
  says "stops following the cluster's size" ctl --timeout 60s cluster set-replicas 3
ok "they grow to five" says "the replication factor is 3" up 5
ok "each group has three voters" within 60 groups_have "2 of 3"
must cluster wipe

ok "a node starts with --replicas 1" up_with NODES=1 KVD_ARGS="--replicas 1"
ok "it grows to three, with one replica and a warning" \
  says $'the replication factor is 1\nwarning: with fewer than 3 replicas no node may fail' \
  up_with NODES=3 KVD_ARGS="--replicas 1"
done_testing
