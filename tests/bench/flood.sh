#!/bin/bash
# tests/bench/flood.sh - overloads the nodes until they shed load, while other clients hold locks.
#
# The flood goes to all three nodes, and does not back off after BUSY (tests/e2e/flood.py).
# Fails if a lease expires, if an urgent request gets BUSY, or if nothing is refused.
#
# Env: TIME_S (20), CONNECTIONS (64, each with 1,024 requests in flight), LOCKS (50),
#      TTL_MS (2000), MEMORY (16M per node).
# shellcheck source=tests/bench/lib.sh
. "$(dirname "$0")/lib.sh"

export KVD_ARGS="--memory-bytes ${MEMORY:-16M} ${KVD_ARGS:-}"
quietly up 3
"$python" -B "$e2e/flood.py" "$(client_port 1),$(client_port 2),$(client_port 3)" "${TIME_S:-20}" \
  "${CONNECTIONS:-64}" "${LOCKS:-50}" "${TTL_MS:-2000}" > "$work/flood" || die "the flood gave no numbers"
tr _ ' ' < "$work/flood"
node_metrics sum | grep '^kvd_lane_busy_total' | sort
awk '{ v[$1] = $2 } END { exit !(v["requests_refused"] > 0 && v["leases_ended"] + v["urgent_refused"] == 0) }' \
  "$work/flood" || die "a lease expired, an urgent request was refused, or the flood was too small"
