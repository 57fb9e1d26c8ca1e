#!/bin/bash
# tests/e2e/253_long_pause.sh - no client's write is applied again after a real pause of six minutes.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/paused_lib.sh"
. "$e2e/clients_lib.sh"
. "$e2e/released.sh"

clients_need_tools
KV_TEST_RELEASES=0.6.0 released_or_skip # The last release whose clients send no stamp.
plan $((paused_checks + 4))

# go_build NAME TREE
go_build() (
  cp -RL "$e2e/paused_client" "$work/$1" && cd "$work/$1" &&
    go mod edit -replace "kvd=$2/client/go" && go build -o client .
)

clients=()
for version in current 0.6.0; do
  tree=$checkout
  [ $version = current ] || tree=$(dirname "${release_bin[$version]}")
  must go_build "go-$version" "$tree"
  clients+=("go-$version=$work/go-$version/client")
  clients+=("python-$version=PYTHONPATH=$tree/client/python $python -B $e2e/paused_client.py")
done
paused_nodes_up
paused_run 360 "${clients[@]}"
done_testing
