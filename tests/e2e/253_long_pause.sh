#!/bin/bash
# tests/e2e/253_long_pause.sh - no client's write is applied again after a real pause of six minutes.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/paused_lib.sh"
. "$e2e/clients_lib.sh"

clients_need_tools
plan $((paused_checks + 2))

go_build() (
  cp -RL "$e2e/paused_client" "$work/go" && cd "$work/go" &&
    go mod edit -replace "kvd=$checkout/client/go" && go build -o client .
)

must go_build
paused_nodes_up
paused_run 360 "go=$work/go/client" "python=PYTHONPATH=$checkout/client/python $python -B $e2e/paused_client.py"
done_testing
