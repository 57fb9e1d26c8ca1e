#!/bin/bash
# tests/e2e/171_bench_fleet.sh - bench-fleet measures each row at a small size, and its bank detects mixed versions.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 5

export CLIENTS=20 KEYS=300 WATCHERS=100 ROUNDS=1 SECONDS_EACH=4 AGE_S=1 SLOW_S=5
ETCD=$(command -v "${ETCD:-$tools/etcd-3.5/usr/bin/etcd}" "$tools/etcd/usr/bin/etcd" etcd | head -n 1)
export ETCD
[ "$(stat -f -c %T "$work")" != tmpfs ] || ETCD=

fleet() {
  ROWS=$1 tests/bench/fleet.sh > "$work/table"
  [ $? -le 1 ] || { cat "$work/table"; return 1; } # A busy machine can miss a target.
}
rows_with() {
  grep -E "\| ($1) \|\$" "$work/table" | cut -d ' ' -f 2 | sort -u | paste -sd ' '
}
must fleet "quick receipts ${ETCD:+disk}"
sed 's/^/# /' "$work/table"
is "each row has a verdict" "bank cache-bytes cache-entries ${ETCD:+disk }event-cpu frames idle-caches receipts waiters watchers" \
  rows_with 'met|MISSED'
is "the caches and the watchers meet their targets" 7 grep -cE '^\| (bank|cache-[a-z]+|watchers) .* met \|$' "$work/table"
exits "an unknown row is refused" 2 env ROWS=typo tests/bench/fleet.sh
exits "a row without a result fails" 2 env ROWS=cache-bytes KVD_ARGS=--typo tests/bench/fleet.sh

# Without marks, the parts of a transaction arrive separately.
must up 4
must "$BIN/kvbank" "$(endpoints)" write 1 1
"$BIN/kvbank" "$(endpoints)" watch 4 > "$work/caches" &
caches=$!
must within 30 grep -q ready "$work/caches"
must "$BIN/kvbank" "$(endpoints)" write 100 1
must wait $caches
ok "plain watches have mixed versions" grep -Eq '^[0-9]+ [1-9]' "$work/caches"
done_testing
