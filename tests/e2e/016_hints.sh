#!/bin/bash
# tests/e2e/016_hints.sh - every command and option that a hint names is accepted there.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 5
must up 1
mkdir "$work/hints"
run_clients "$python" -B "$e2e/hints.py" "$BIN" "$work/hints" "127.0.0.1:$(client_port 1)"
done_testing
