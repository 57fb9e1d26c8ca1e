#!/bin/bash
# tests/e2e/476_python.sh - what only the Python client has: asyncio, cancellation, signals, fork() and its HTTP parser.
# Tier: ci
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"

plan 4
NGROUPS=2 must up 1
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS PYTHONPATH=$checkout/client/python PYTHONUNBUFFERED=1
ok "the tests in python_test.py pass" "$python" -B tests/clients/python_test.py

awk '/^```/ { on = 0 } /^# tasks.py$/ { on = 1 } on' docs/python.md > "$work/tasks.py"
"$python" -B -X dev "$work/tasks.py" ann > "$work/out" 2> "$work/err" &
program=$!
is_leading() { grep 'the leader is ann' "$work/out" && kvctl get '{cron}address'; }
ok "the manual's asyncio program becomes the leader" within 30 is_leading
kill -TERM $program
wait $program
is "it exits cleanly on SIGTERM" 0 echo "$?$(grep -v '^Executing .* seconds$' "$work/err")"
says "and has resigned" 1 '*' kvctl election '{cron}'
done_testing
