#!/bin/bash
# tests/e2e/130_lost_directory.sh - kvctl node replace admits an empty disk in place of a lost one while the cluster serves.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 15

keys() { ctl --timeout 1m count --prefix user/; }
lose() { # NODE: its disk is gone, and it was started with an empty one.
  cluster stop "$1" && rm -rf "$CLUSTER_DIR/n$1/data" && cluster start "$1"
}
status_says() { [[ $(ctl status) = *"$1"* ]]; }
waits() { grep -q "kvctl node replace $1" "$CLUSTER_DIR/n$1/log"; }

ok "three nodes start" up 3
seq 300 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "keys are written" ctl --timeout 1m import "$work/users.jsonl"
exits "a node that is well is not replaced" 4 ctl node replace 2
must lose 2
ok "a node with an empty directory says what to do" within 15 waits 2
is "the other two serve" 300 keys
ok "and say what is wrong with it" within 15 status_says "empty disk (mounted?): kvctl --endpoints $(endpoints) node replace 2"
ok "what would be done is only told" within 30 ctl node replace 2 --dry-run
ok "the empty disk is let in, and gets everything" within 30 ctl node replace 2 --wait 1m
ok "again: nothing is to be done" ctl node replace 2

must cluster stop 1
is "it stands in for the next one that fails" 300 keys
ok "and takes writes" ctl --timeout 1m put user/301 301
must cluster start 1
must lose 1
ok "the next disk is lost" within 15 waits 1
# The node that leads `meta` may meet the empty disk later than the one that refused it.
ok "and replaced" within 30 ctl node replace 1 --wait 1m
must cluster stop 3
is "the new disks have it all" 301 keys
must cluster start 3
ok "the cluster is whole" within 15 ctl status
done_testing
