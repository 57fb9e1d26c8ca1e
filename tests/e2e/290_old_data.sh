#!/bin/bash
# tests/e2e/290_old_data.sh - a data directory of kvd 0.1.0 is migrated, and converted back with --back-to-0.1.
#
# If OLD_KVD names a kvd 0.1.0, that program must start on the converted directory.
. "$(dirname "$0")/lib.sh"
plan 10

node=("--id" 1 "--data-dir" "$work/d" "--initial-cluster"
  "1=127.0.0.1:$((PORT_BASE + 10)):$((PORT_BASE + 11))" "--http" "127.0.0.1:$((PORT_BASE + 12))" "--groups" 3)
one() { "$BIN/kvctl" --endpoints "127.0.0.1:$((PORT_BASE + 10))" "$@"; }
# start KVD: starts a node on that data directory.
start() {
  "$1" "${node[@]}" > "$work/log" 2>&1 &
  pid=$!
  within 30 one put greeting hello
}
stop() { kill "$pid" && wait "$pid"; }
same() { one export | grep -v '^{"key":"greeting"' | diff - "$work/keys.jsonl"; }
segments() { find "$work/d/log" -name '*.log' | wc -l; }

tar xzf tests/data/0.1.0/one.tar.gz -C "$work" --no-same-owner
ok "a node starts on the old data directory" start "$BIN/kvd"
ok "every key is there" same
is "the old log is gone" 0 segments
ok "it stops" stop
ok "the data directory is converted back" "$BIN/kvd" "${node[@]}" --back-to-0.1
is "the old log is there again" 1 segments
ok "the old version starts on it" start "${OLD_KVD:-$BIN/kvd}"
ok "every key is there" same
ok "it stops" stop
ok "the data directory is migrated again" start "$BIN/kvd"
stop
done_testing
