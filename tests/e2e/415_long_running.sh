#!/bin/bash
# tests/e2e/415_long_running.sh - each long-running kvctl command handles each event in the table of docs/recipes.md.
# Tier: long, asan-long
# long_running.py runs all of them concurrently.
. "$(dirname "$0")/lib.sh"
plan "$("$python" "$e2e/long_running.py" count)"

run_clients "$python" "$e2e/long_running.py" "$BIN" "$work" "$PORT_BASE"
done_testing
