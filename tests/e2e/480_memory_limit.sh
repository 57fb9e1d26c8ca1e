#!/bin/bash
# tests/e2e/480_memory_limit.sh - with default settings, three nodes stay below 0.6 of their memory cgroups' limit.
# Tier: ci
#
# Needs KV_TEST_LONG=1 and the privilege to create memory cgroups.
# The bounds are meant for 256 MiB; other limits serve to measure.
# Env: LIMIT_MB (256), KEYS (200000), LOAD_S (6).
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/memory_lib.sh"
count=11
plan $count

limit_mb=${LIMIT_MB:-256} keys=${KEYS:-200000}
if [ "${KV_TEST_LONG:-}" != 1 ] || ! memory_cgroups_create "$limit_mb" 2> /dev/null; then
  skip_all $count "memory limit" "needs KV_TEST_LONG=1 and a memory cgroup"
  done_testing
fi

metric() { curl -fsS --max-time 60 "http://127.0.0.1:$(http_port 1)/metrics" | awk -v name="$1" '$1 == name { print $2 }'; }
puts() { ctl -o simple bench --warmup 0s --connections shared --clients 64 --duration "${LOAD_S:-6}s" "$@"; }
small_puts() { puts --flight 4 --bytes 1000 --keys "$keys" "$@"; }

# fits "sentence" COMMAND...: the command succeeds, all nodes serve, and none took too much.
fits() {
  local sentence=$1 peak status
  shift
  peak=$(set -o pipefail && { "$@" > "$work/load.out" 2>&1 && all_ready; } | peak_mb)
  status=$?
  tail -n 4 "$work/load.out" | sed 's/^/# /'
  ok "$sentence: $peak MiB" test $status = 0 -a "$peak" -lt $((limit_mb * 6 / 10))
}
is_below() { [ "$(peak_mb < /dev/null)" -lt "$1" ]; }

catch_up() { cluster kill 3 && small_puts --count 20000 && start_limited 3 && small_puts; }
install_snapshots() {
  cluster stop 3 && ctl bench --warmup 0s --connections shared --flight 16 --bytes 8 --keys 1000 --count 400000 &&
    start_limited 3 && small_puts && within 60 grep -q snapshot=installed "$CLUSTER_DIR/n3/log"
}
add_group() { ctl group add && small_puts && ctl group set-count 9 --wait 10m; }
replay() { small_puts && cluster kill 1 2 3 && start_limited 1 && start_limited 2 && start_limited 3; }

must up 3
must cluster down
for i in 1 2 3; do must start_limited $i; done
must all_ready
is "a node finds its limit" $((limit_mb << 20)) metric kvd_memory_limit_bytes
fits "puts of 1,000 bytes" small_puts --fill
fits "a follower catches up" catch_up
fits "a follower installs snapshots" install_snapshots
fits "a group is added" add_group
fits "the log is replayed after SIGKILL" replay
fits "puts of 100 KB" puts --flight 4 --bytes 100000 --keys 2000
fits "puts of 1 MiB" puts --flight 1 --bytes 1048576 --keys 200
# LMDB keeps the pages of its largest commit, and the journal its cache.
ok "idle nodes give memory back" within 120 is_below $((limit_mb / 8 + 48))
echo "# idle: $(peak_mb < /dev/null) MiB"

must cluster stop 3
KVD_ARGS="--memory-bytes ${limit_mb}M" must start_limited 3
must all_ready
ok "the log warns of a budget that is too large" grep -q memory_limit=too_small "$CLUSTER_DIR/n3/log"
check_warns() { ctl check | grep "node 3 may be killed"; }
ok "and so does kvctl check" within 10 check_warns
done_testing
