#!/bin/bash
# tests/bench/churn.sh - costs that must not grow with deleted keys or with restarts.
#
# Prints a Markdown table for one node: the CPU time for the first key of a prefix, the
# longest iteration under polls of an empty queue, the CPU time to expire an idempotency
# key, and the size of the log.
# shellcheck source=tests/bench/lib.sh
. "$(dirname "$0")/lib.sh"

churn() { PYTHONPATH=tests/e2e "$python" -B tests/bench/churn.py "$(client_port 1)" "$(node_pids)" "$@" || exit 1; }
start_small() { KVD_ARGS="--log-bytes 4M --journal-bytes 16M" NGROUPS=1 quietly up 1; }

# log_mib none|stop|kill: the log's size after 12 rounds of 3 MB, each with such a restart.
log_mib() {
  quietly cluster wipe
  start_small
  for _ in {1..12}; do
    churn write
    if [ "$1" != none ]; then
      quietly cluster "$1" 1
      start_small
    fi
  done
  sleep 1
  quietly cluster stop 1
  "$BIN/kvd" --data-dir "$CLUSTER_DIR/n1/data" --dump-log 1 | grep -c value_bytes=100000 |
    awk -v how="$1" '{ printf "| Log with `--log-bytes 4M` after 36 MB, restarts: %s | %.1f MiB |\n", how, $1 * 1e5 / 2^20 }'
}

printf '| Measure | Result |\n|---|---|\n'
quietly up 1
churn ranges
churn expiry
for how in none stop kill; do
  log_mib $how
done
