#!/bin/bash
# tests/e2e/508_stale_rows_in_move.sh - groups are added while the source's leader has older rows in its state file.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
plan 4

values() { ctl export | jq -r 'select(.key | startswith("k/")).value' | sort | uniq -c | xargs; }
damages() { curl -fsS "http://127.0.0.1:$(http_port "$1")/metrics" | awk '/^kvd_damages_found_total/ { print $2 }'; }

# Only the move may find the stale rows.
export KVD_ARGS+=" --checkpoint-ms 100 --scrub-bytes-per-s 0"
NGROUPS=1 LEAD=1 must up 3
leads() { [ "$(busiest)" = 1 ]; }
must within 30 leads
must "$python" "$e2e/lose_write.py" "$CLUSTER_DIR/n1/data/state/data.mdb" "$(client_port 1)" k/{10..29}

is "the leader has stale rows" older ctl_at 1 get k/10
ok "the job ends without an operator" ctl group add 2 --wait 120s
is "only that node has found damage" "1 0 0" echo "$(damages 1) $(damages 2) $(damages 3)"
must cluster kill 1
is "the other nodes have the acknowledged values" "20 newer" values
done_testing
