#!/bin/bash
# tests/e2e/290_old_data.sh - a data directory of kvd 0.1.0 is migrated.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 7

node=("--id" 1 "--data-dir" "$work/d" "--initial-cluster"
  "1=127.0.0.1:$((PORT_BASE + 10)):$((PORT_BASE + 11))" "--http" "127.0.0.1:$((PORT_BASE + 12))" "--groups" 3)
one() { ctl_at 1 --timeout 60s "$@"; }
start() {
  "$BIN/kvd" "${node[@]}" > "$work/log" 2>&1 &
  pid=$!
  within 30 one put greeting hello
}
stop() { kill "$pid" && wait "$pid"; }
same() { one export > "$work/export" && grep -v '^{"key":"greeting"' "$work/export" | diff - "$work/keys.jsonl"; }
segments() { find "$work/d/log" -name '*.log' -printf x; }

must tar xzf tests/data/0.1.0/one.tar.gz -C "$work" --no-same-owner
ok "a node starts on the old data directory" start
ok "every key is there" same
is "the old log is gone" "" segments
ok "it stops" stop
ok "it starts again" start
ok "every key is there" same
ok "it stops" stop
done_testing
