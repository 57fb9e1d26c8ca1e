#!/bin/bash
# tests/e2e/100_snapshot.sh - a node that falls behind the log window catches up from a snapshot.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 8

export KVD_ARGS="--log-window 100 --checkpoint-ms 200"
export KVD_ARGS+=" --spread-leaders" # So that node 3 answers from its snapshots.
ok "three nodes with a short log start" up 3
ok "a key is written before" ctl put before yes
must cluster stop 3
operations=()
for i in {1..64}; do operations+=("then" incr "counter$i" "$i"); done # In every group.
count_once() { ctl txn --idem once --idem-ttl 1h "${operations[@]}"; }
must count_once
load_begin --bytes 200
# compacted I: node I has compacted the log of each data group ten times.
compacted() {
  curl -fsS --max-time 60 "http://127.0.0.1:$(http_port "$1")/metrics" |
    awk '/^kvd_group_compactions_total/ && $2 >= 10 { n++ } END { exit n < 8 }'
}
must within 30 compacted 1
must within 30 compacted 2
ok "node 3 comes back while the others serve" up 3
installed() { [ "$(grep -c 'snapshot=installed' "$CLUSTER_DIR/n3/log")" -ge 8 ]; }
ok "node 3 installed a snapshot of every group" within 20 installed
ok "writes continue" load_goes_on
must load_end
must cluster stop 1
ok "with node 3 in the majority every acknowledged write is there" load verify
is "and the oldest key too" yes ctl get before
third_leads() { "$python" "$e2e/rpc.py" leaders "127.0.0.1:$(client_port 3)" | awk '$1 > 0 && $2 == 3 { n++ } END { exit !n }'; }
must within 30 third_leads
is "a retried transaction gets its results from the snapshots" "$(seq 64)" count_once
done_testing
