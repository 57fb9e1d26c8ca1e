#!/bin/bash
# tests/e2e/095_monitoring_port.sh - the monitoring port answers while the client port is exhausted.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 4

# probed FILES RESOURCE FLAG...: runs exhaust.py on a new node that may open FILES files.
probed() {
  local node status
  rm -rf "$work/data"
  (ulimit -n "$1" && exec "$BIN/kvd" --id 1 --data-dir "$work/data" "${@:3}" --http "127.0.0.1:$(http_port 1)" \
    --initial-cluster "1=127.0.0.1:$(client_port 1):$(peer_port 1)") &
  node=$!
  within 10 ctl_at 1 put ready yes && within 10 curl -fsS --max-time 60 "http://127.0.0.1:$(http_port 1)/readyz" &&
    "$python" "$e2e/exhaust.py" "$2" "$(client_port 1)" "$(http_port 1)"
  status=$?
  kill "$node"
  wait "$node"
  return "$status"
}

ok "probes are answered when clients have used up their connections" probed 1024 connections --max-connections 8
ok "their file descriptors" probed 80 connections
ok "their memory for requests" probed 1024 input --memory-bytes 16M
ok "and their memory for replies" probed 1024 output --memory-bytes 16M
done_testing
