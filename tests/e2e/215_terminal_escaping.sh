#!/bin/bash
# tests/e2e/215_terminal_escaping.sh - kvctl shows control characters in data as text on a terminal.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 52

ok "a node starts" up 1
run_clients "$python" "$e2e/terminal.py" "$BIN/kvctl" "$(endpoints)"
done_testing
