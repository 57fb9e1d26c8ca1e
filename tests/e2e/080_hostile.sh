#!/bin/bash
# tests/e2e/080_hostile.sh - nodes survive malformed input on the client, peer and HTTP ports.
# Tier: ci, asan-ci, asan-long
. "$(dirname "$0")/lib.sh"
plan 22

# The witnesses do not retry, so leaders must stay.
export KVD_ARGS="--election-timeout-ms 2000"
ok "three nodes start" up 3
pid=$(< "$CLUSTER_DIR/n1/pid")
run_clients "$python" "$e2e/hostile.py" "$(client_port 1)" "$(peer_port 1)" "$(http_port 1)" "$(client_port 2)" "$pid"
ok "the node still runs" grep -a kvd "/proc/$pid/cmdline"
ok "and every group still has a leader" cluster wait
done_testing
