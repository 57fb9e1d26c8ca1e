#!/bin/bash
# tests/e2e/510_stale_rows.sh - conditional writes meet an older row in their leader's state file.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 5

# Only the writes may find the stale rows.
export KVD_ARGS="--checkpoint-ms 100 --scrub-bytes-per-s 0"
ok "three nodes start" up 3
run_clients "$e2e/stale_rows.py" "$CLUSTER_DIR" "$(client_port 1)" "$(client_port 2)" "$(client_port 3)"
done_testing
