#!/bin/bash
# tests/bench/services.sh - the cost of service heartbeats; checks that no instance expires.
#
# INSTANCES keys of 100 services are touched three times per TTL_S, as `kvctl service join`
# does without a lease, for three times that long. Half-way node 3 is killed.
#
# Env: INSTANCES (10000), TTL_S (15).
# shellcheck source=tests/bench/lib.sh
. "$(dirname "$0")/lib.sh"

quietly up 3
leaders_rest
mapfile -t pids < <(node_pids)
PYTHONPATH=tests/e2e "$python" -B tests/bench/services.py "$(client_port 1)" "${INSTANCES:-10000}" \
  "${TTL_S:-15}" "${pids[@]}"
