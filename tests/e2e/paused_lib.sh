#!/bin/bash
# tests/e2e/paused_lib.sh - the nodes for paused_node.py: a cluster, and a single node with TLS.
#
# Sourced after lib.sh.
# shellcheck disable=SC2154  # $work, $e2e and $python are from lib.sh

# shellcheck disable=SC2034  # For the plan of the caller.
paused_checks=14

paused_nodes_up() {
  local certs=$work/certs
  NGROUPS=2 must up 3
  must "$BIN/kvctl" cert create "$certs" "127.0.0.1:$(client_port 5)" --context none
  "$BIN/kvd" --id 1 --data-dir "$work/single" --groups 1 --journal-bytes 8M --reserve-bytes 1M \
    --listen "127.0.0.1:$(client_port 5)" --tls "$certs/node1" 2> "$work/single.log" &
  single=$!
  at_exit single_end
  must within 30 "$BIN/kvctl" --context "$certs/root" put ready 1
}

single_end() {
  kill -KILL "$single"
  wait "$single" 2> /dev/null
}

# paused_run ARG...: the arguments are those of paused_node.py after the first three.
paused_run() {
  run_clients "$python" -B "$e2e/paused_node.py" "$(cat "$CLUSTER_DIR/n1/pid")" "$single" "$work/certs" "$@"
}
