#!/bin/bash
# tests/e2e/482_memory_uses.sh - whichever table or buffer clients fill, a node stays below 0.8 of its memory cgroup's limit.
# Tier: long
#
# Needs the privilege to create memory cgroups. Each load gets a new cluster with default settings. A single
# node is the worst case for most loads, because it leads all groups.
# Env: LIMIT_MB (256), NODES (1, at most 3), LOAD_S (20), ROWS (a pattern of the loads in memory_uses.py; only `locks` by default).
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/memory_lib.sh"

limit_mb=${LIMIT_MB:-256} nodes=${NODES:-1}
mapfile -t loads < <("$python" "$e2e/memory_uses.py" | grep -E "${ROWS:-^locks$}")
must test ${#loads[@]} -gt 0
plan ${#loads[@]}
if ! memory_cgroups_create "$limit_mb" 2> /dev/null; then
  skip_all ${#loads[@]} "uses of memory" "needs a memory cgroup"
  done_testing
fi

fill() { "$python" "$e2e/memory_uses.py" "$1" "$(client_port 1)"; }
for name in "${loads[@]}"; do
  must up "$nodes"
  must cluster down
  for i in $(seq "$nodes"); do must start_limited "$i"; done
  must cluster wait
  peak=$(set -o pipefail && { fill "$name" > "$work/load.out" 2>&1 && cluster wait > /dev/null; } | peak_mb)
  status=$?
  tail -n 8 "$work/load.out" | cut -c -300 | sed 's/^/# /'
  ok "${name//_/ }: $peak MiB" test $status = 0 -a "$peak" -lt $((limit_mb * 8 / 10))
  must cluster down
  must cluster wipe
done
done_testing
