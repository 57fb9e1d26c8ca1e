#!/bin/bash
# tests/e2e/045_log_in_lmdb.sh - the Raft log is in LMDB when a node is idle or stopped, or has no journal.
# Tier: test, asan-long
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 22

if ! command -v mdb_stat > /dev/null; then
  skip_all 22 "the log is in LMDB" "needs mdb_stat (Debian: lmdb-utils)"
  done_testing
fi
data=$CLUSTER_DIR/n1/data
export NGROUPS=2

# puts PREFIX: writes 10 keys, each with a log entry of its own.
puts() {
  local i
  for i in $(seq 10); do
    ctl put "$1$i" "value-$1$i" > /dev/null || return 1
  done
}

# lmdb_has DATABASE COUNT: does a database of the log have at least COUNT rows?
lmdb_has() {
  [ "$(mdb_stat -s "$1" "$data/log" | awk '/Entries:/ { print $2 }')" -ge "$2" ]
}

# lmdb_has_value TEXT: does an entry in LMDB contain TEXT?
lmdb_has_value() { mdb_dump -p -s entries "$data/log" | grep -F "$1"; }
journals() { find "$data/log" -name '*.journal' | wc -l; }
keys() { ctl -o simple range --prefix key | grep -c value-key; }
start_with() { KVD_ARGS="--reserve-bytes 1M $*" up 1; }

refused_without_journal() {
  cp -r "$data" "$work/copy" && rm "$work"/copy/log/*.journal || return 1
  ! "$BIN/kvd" --data-dir "$work/copy" --report 2> "$work/refusal" &&
    grep 'the journal with the newest commits is missing' "$work/refusal"
}

ok "a node starts" start_with --journal-bytes 16M
ok "it takes writes" puts key-a
ok "once the node is idle, the last entry is in LMDB" within 60 lmdb_has_value value-key-a10
ok "so are term and vote of all three groups" lmdb_has heads 4 # One row is LMDB's mark.

ok "it takes more writes" puts key-b
ok "it stops" cluster stop 1
ok "all entries are in LMDB" lmdb_has entries 20
rm "$data"/log/*.journal
ok "it starts without its journal" start_with
is "it has every key" 20 keys
is "it has a new journal" 1 journals

must cluster stop 1
ok "it starts after another clean stop" start_with
ok "it takes writes and is killed" eval 'puts key-c && cluster kill 1'
ok "now a missing journal is refused" refused_without_journal

ok "the killed node starts with --journal-bytes 0" start_with --journal-bytes 0
is "there is no journal" 0 journals
ok "it takes writes and is killed again" eval 'puts key-d && cluster kill 1'
ok "the last entry is in LMDB" lmdb_has_value value-key-d10
ok "it starts without the setting" start_with
is "there is still no journal" 0 journals

must cluster stop 1
ok "it starts with a journal again" start_with --journal-bytes 1M
is "there is a journal" 1 journals
is "it has every key" 40 keys
done_testing
