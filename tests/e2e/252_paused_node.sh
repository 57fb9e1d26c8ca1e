#!/bin/bash
# tests/e2e/252_paused_node.sh - a node refuses the writes that waited during a pause, which shifted clocks make long.
# Tier: ci
. "$(dirname "$0")/lib.sh"
. "$e2e/paused_lib.sh"
plan $paused_checks

must gcc -Wall -Wextra -Werror -shared -fPIC -o "$work/shift.so" "$e2e/shift_clocks.c"
export KV_SHIFT_FILE=$work/shift
LD_PRELOAD=$work/shift.so paused_nodes_up
paused_run 360
done_testing
