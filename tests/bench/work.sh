#!/bin/bash
# tests/bench/work.sh - how long each costly operation delays other clients.
#
# Runs the operations of work.py, or those whose name contains the argument, at their limits on
# one node, and prints a Markdown table.
#
# Env: CLIENTS (16), ROUNDS (3).
# shellcheck source=tests/bench/lib.sh
. "$(dirname "$0")/lib.sh"

quietly up 1
PYTHONPATH=tests/e2e "$python" -B tests/bench/work.py "$(client_port 1)" "${CLIENTS:-16}" \
  "${ROUNDS:-3}" "${1:-}"
