#!/bin/bash
# tests/e2e/246_clone_and_restore_volumes.sh - a cluster is cloned, and its volumes are restored, with the commands of docs/recovery.md.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 17

# told HEADING CLUSTER_DIR: runs the section's command on each node.
told() {
  local line i
  line=$(sed -n "/^### $1/,/^##/p" docs/recovery.md | grep -m 1 '^kvd ') || return
  for i in 1 2 3; do
    PATH=$BIN:$PATH bash -c "${line//DIR/\"$2/n$i/data\"}" || return
  done
}
copy() { # FROM TO
  local i
  for i in 1 2 3; do
    mkdir -p "$2/n$i" && rm -rf "$2/n$i/data" && cp -a "$1/n$i/data" "$2/n$i/" || return
  done
}
token() { ctl lock l -- sh -c 'echo ${KVCTL_FENCE##*:}'; }
staging() { CLUSTER_DIR=$work/staging PORT_BASE=$((PORT_BASE + 40)) "$@"; }
cluster_id() { ctl check -o json | grep -o '"cluster":"[0-9a-f]*"'; }

must up 3
must ctl put k original
must cluster down
must copy "$CLUSTER_DIR" "$work/volumes"
at_exit staging cluster wipe
must staging up 3 # Only for the files of cluster.sh.
must staging cluster down
must copy "$CLUSTER_DIR" "$work/staging"
must up 3

ok "the copies become a clone" told "Clone a cluster" "$work/staging"
ok "a repetition is pointed out" grep "already belongs" <(told "Clone a cluster" "$work/staging" 2>&1 | tac)
ok "the clone starts beside the original" staging up 3
is "it has the data" original staging ctl get k
ok "it accepts writes" staging ctl put k clone
is "which the original does not see" original ctl get k
ok "it has another cluster id" test "$(staging cluster_id)" != "$(cluster_id)"
ok "both are healthy" within 20 staging ctl check --without 1
ok "also the original" within 20 ctl check --without 1
must staging cluster down

for _ in 1 2 3; do
  old_token=$(token)
done
must ctl put k lost --token "$work/position"
must cluster down
must copy "$work/volumes" "$CLUSTER_DIR"
ok "the older volumes are declared restored" told "Restore all volumes" "$CLUSTER_DIR"
ok "the cluster starts" up 3
is "it has the data of the copies" original ctl get k
ok "fencing tokens are not reused" test "$(token)" -gt "$old_token"
exits "a watch from a lost position is refused" 4 ctl watch --count 1 --from "$(cat "$work/position")" k
cp "$work/exits.out" "$work/said"
ok "with COMPACTED" grep COMPACTED "$work/said"
exits "a running node's directory is refused" 7 told "Restore all volumes" "$CLUSTER_DIR"
must within 20 test -s "$CLUSTER_DIR/n1/data/kvd.level"
must sed -i 's/$/0/' "$CLUSTER_DIR/n1/data/kvd.level"
ok "kvd --check refuses the data of a later feature level" grep "^NO data.*feature level" \
  <("$BIN/kvd" --id 1 --data-dir "$CLUSTER_DIR/n1/data" --check 2>&1)
done_testing
