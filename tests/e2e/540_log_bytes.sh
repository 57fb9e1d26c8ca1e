#!/bin/bash
# tests/e2e/540_log_bytes.sh - --log-bytes holds for a node that restarts often.
# Tier: long
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
plan 4

head -c 50000 /dev/zero | tr '\0' v > "$work/value"
start() { KVD_ARGS="--log-bytes $1 --journal-bytes 16M" NGROUPS=1 up 1; }
# Each round stays below half of --log-bytes, so only the sum of the rounds reaches it.
write_round() {
  for _ in {1..8}; do
    until_known ctl put config "$(cat "$work/value")" > /dev/null || return
  done
}
# rounds kill|stop LIMIT
rounds() {
  for _ in {1..6}; do
    write_round && cluster "$1" 1 && start "$2" || return
  done
}
# The log keeps at least half of the limit, and 1 MiB holds 20 of the values.
log_is_bounded() {
  local count
  ctl put last "" && cluster stop 1 || return
  count=$("$BIN/kvd" --data-dir "$CLUSTER_DIR/n1/data" --dump-log 1 | grep -c value_bytes=50000)
  echo "the log has $count values"
  start 1M && [ "$count" -ge 10 ] && [ "$count" -le 32 ]
}

must start 1M
must rounds stop 1M
ok "the log is bounded after clean stops" within 20 log_is_bounded
must rounds kill 1M
ok "and after kill -9" within 20 log_is_bounded
must rounds stop 1G
must cluster stop 1
must start 1M
ok "a log that grew under a higher limit is compacted" within 20 log_is_bounded
is "the value is intact" "$(cat "$work/value")" ctl get config
done_testing
