#!/bin/bash
# tests/e2e/288_old_replication_factor.sh - clusters bootstrapped by a release without --replicas keep their replication factor and id.
# Tier: long
#
# Env: KV_TEST_RELEASES; see released.sh. The script does not apply to 0.1.0.
. "$(dirname "$0")/lib.sh"
. "$e2e/released.sh"
. "$e2e/replicas.sh"
set -o pipefail
released_or_skip
tests=0
for release in "${releases[@]}"; do
  case $release in
    0.1.0) ;;
    0.2.0) tests=$((tests + 29)) ;;
    *) tests=$((tests + 27)) ;;
  esac
done
plan $tests

old_cluster() { BIN=$old "$old/../scripts/cluster.sh" "$@"; }
cluster_id() { ctl_at "$1" --timeout 60s status -o json | grep -oE '"cluster":"[0-9a-f]{16}"'; }
# The first two phrases are those of kvd 0.2.0.
no_warning() {
  grep -E 'formed with another|another cluster| ignored=|the clusters differ' "$CLUSTER_DIR"/n*/log
  [ $? -eq 1 ]
}
upgrade() { cluster stop "$1" && cluster start "$1" && cluster wait && every_group_serves; }
replace() { # NODE: restarts it with an empty directory and unchanged flags.
  cluster stop "$1" && rm -r "$CLUSTER_DIR/n$1/data" && cluster start "$1" &&
    within 60 says "admitted" ctl node replace "$1" --wait 5m && cluster wait
}
restart() { every_group_serves && cluster down && cluster up; }

for release in "${releases[@]}"; do
  [ "$release" != 0.1.0 ] || continue
  old=${release_bin[$release]} quorum="3 of 5"
  [ "$release" != 0.2.0 ] || quorum="2 of 3"

  NODES=5 NGROUPS=2 ok "five nodes of kvd $release start" old_cluster up
  keys_find
  id=$(cluster_id 1)
  ok "their write quorum is $quorum" within 60 groups_have "$quorum"
  for node in 1 2 3; do
    ok "node $node restarts with the new kvd" upgrade $node
  done
  ok "a new kvd with an empty directory replaces node 4, beside an old node" replace 4
  ok "node 5 restarts with the new kvd" upgrade 5
  ok "the feature level is raised" within 60 ctl cluster upgrade --wait 5m
  ok "node 1 is replaced too" replace 1
  is "the cluster has its id" "${id:-none}" cluster_id 1
  NODES=5 ok "make up NODES=5 changes nothing" cluster up
  ok "the write quorum is still $quorum" within 60 groups_have "$quorum"
  ok "and all keys" every_group_serves
  ok "no node took the others for another cluster" no_warning
  if [ "$release" = 0.2.0 ]; then
    ok "check names set-replicas, and exits 0" \
      within 60 says "kvctl --endpoints $(endpoints) cluster set-replicas 5" ctl check
    ok "node add names it too" within 60 says "kvctl --endpoints $(endpoints) --dry-run cluster set-replicas 5" \
      ctl node add --listen "127.0.0.1:$(client_port 6)" --dry-run
  fi
  must cluster wipe

  # Bootstrap with both releases. The node that starts last is old, then new.
  for last in old_cluster cluster; do
    mkdir "$CLUSTER_DIR" && echo "5 2 $PORT_BASE" > "$CLUSTER_DIR/params"
    for node in 1 2 3 4; do
      if [ $last = cluster ]; then must old_cluster start $node; else must cluster start $node; fi
    done
    must $last start 5
    ok "old and new nodes form a cluster" cluster up
    ok "whose write quorum is $quorum" within 60 groups_have "$quorum"
    id=$(cluster_id 1)
    is "it has one id" "${id:-none}" cluster_id 5
    ok "and no node warns" no_warning
    must cluster wipe
  done

  NODES=3 NGROUPS=2 ok "three old nodes start" old_cluster up
  keys_find
  ok "they restart with the new kvd" restart
  ok "make up NODES=5 gives them five replicas" says "the replication factor is 5" up 5
  ok "and two nodes may die at once" survives 1 2
  ok "each group has five voters" within 60 groups_have "3 of 5"
  must nodes_end
done
done_testing
