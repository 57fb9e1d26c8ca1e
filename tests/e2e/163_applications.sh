#!/bin/bash
# tests/e2e/163_applications.sh - kvjepsen's default run finds a bug in each language, and does not blame a corrected twin.
# Tier: ci
#
# A sample of tests/apps/; `make apps` runs all of it. The twin mostly waits for two minutes, so
# this script has a low number and runs beside the others.
. "$(dirname "$0")/lib.sh"
. "$e2e/clients_lib.sh"

clients_need_tools
plan 4

apps=("$python" tests/apps/run.py --keep "$BUILD/log/apps-kept")

"${apps[@]}" --bugs 0 --twins 1 invoices > "$work/twin" 2>&1 &
twin=$!
twin_is_valid() { wait "$twin" || ! cat "$work/twin"; }

# One run in five may miss a bug.
finds() { "${apps[@]}" --bugs 1 --twins 0 "$@" || "${apps[@]}" --bugs 5 --twins 0 "$@"; }

ok "a bug is found in Python, Go, C and shell" finds payments likes bank invoices backends
exits "a run that is invalid for another reason has not found its bug" 1 \
  "${apps[@]}" --bugs 1 --twins 0 --keep "$work/kept" --options='--nemesis none --time 1 --check false' backends
ok "and is reported" grep -F 'invalid, but should be found' "$work/exits.out"
ok "a corrected twin is valid" twin_is_valid
done_testing
