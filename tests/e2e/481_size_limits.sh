#!/bin/bash
# tests/e2e/481_size_limits.sh - the size limits of docs/limits.md hold with the smallest budget and with many groups.
# Tier: long
#
# Each group has two replicas on three nodes, so a request that is sent to all nodes meets a leader, a follower and a
# node without the replica. KV_TEST_LONG=1 uses 512 groups and, if it may create them, memory cgroups and default settings.
# Env: NGROUPS, REPLICAS (2), LIMIT_MB (256), ONLY (a pattern of the checks in size_limits.py).
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/memory_lib.sh"

groups=32 limit_mb=${LIMIT_MB:-256} is_limited='' slow=redis_keys
if [ "${KV_TEST_LONG:-}" = 1 ]; then
  groups=512 slow=none
  ! memory_cgroups_create "$limit_mb" 2> /dev/null || is_limited=1
fi
groups=${NGROUPS:-$groups}
# A busy machine must not cause elections or timeouts, because no request is retried.
export KVD_ARGS="--election-timeout-ms 3000 --heartbeat-ms 250 --request-deadline-ms 60000 --redis-deadline-ms 60000"
[ -n "$is_limited" ] || KVD_ARGS+=" --memory-bytes 16M"

mapfile -t checks < <("$python" "$e2e/size_limits.py" | grep -E "${ONLY:-.}" | grep -vx "$slow")
plan ${#checks[@]}

NGROUPS=$groups REPLICAS=${REPLICAS:-2} must up 3
if [ -n "$is_limited" ]; then
  must cluster down
  for i in 1 2 3; do must start_limited $i; done
  must cluster wait
fi

check() {
  "$python" "$e2e/size_limits.py" "$1" "$groups" "$(client_port 1)" "$(client_port 2)" "$(client_port 3)"
}
for name in "${checks[@]}"; do
  peak=$(set -o pipefail && { check "$name" > "$work/check.out" 2>&1 && all_ready; } | peak_mb)
  status=$?
  tail -n 8 "$work/check.out" | cut -c -300 | sed 's/^/# /'
  ok "${name//_/ }: $peak MiB" test $status = 0 -a "$peak" -lt $((limit_mb * 8 / 10))
done
done_testing
