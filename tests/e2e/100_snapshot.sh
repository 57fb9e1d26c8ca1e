#!/bin/bash
# tests/e2e/100_snapshot.sh - a node that falls behind the log window catches up from a snapshot.
. "$(dirname "$0")/lib.sh"
plan 8

export KVD_ARGS="--log-window 100 --checkpoint-ms 200"
ok "three nodes with a short log start" up 3
ok "a key is written before" ctl put before yes
cluster stop 3
load_begin --bytes 200
must load_goes_on 8000
load_end
ok "several windows of writes go by without node 3" test "$(wc -l < "$work/acked")" -gt 2400
sleep 2
load_begin --writers 16
ok "node 3 comes back while the others serve" up 3
installed() { [ "$(grep -c 'snapshot=installed' "$CLUSTER_DIR/n3/log")" -ge 8 ]; }
ok "node 3 installed a snapshot of every group" within 20 installed
must load_goes_on 1000
load_end
ok "they served without a gap of a second" test "$(load_gap)" -lt 1000
cluster stop 1
ok "with node 3 in the majority every acknowledged write is there" load verify
is "and the oldest key too" yes ctl get before
done_testing
