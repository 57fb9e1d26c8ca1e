#!/bin/bash
# tests/e2e/415_long_running.sh - the table of docs/recipes.md: each long-running kvctl
# command against each event. long_running.py runs all of them at the same time.
. "$(dirname "$0")/lib.sh"
plan "$("$python" "$e2e/long_running.py" count)"

run_clients "$python" "$e2e/long_running.py" "$BIN" "$work" "$PORT_BASE"
done_testing
