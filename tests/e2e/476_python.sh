#!/bin/bash
# tests/e2e/476_python.sh - what only the Python client has: asyncio, cancellation, signals, fork() and its HTTP parser.
# Tier: ci
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"

plan 6
NGROUPS=2 must up 1
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS PYTHONPATH=$checkout/client/python PYTHONUNBUFFERED=1
ok "the tests in python_test.py pass" "$python" -B tests/clients/python_test.py
ok "the tests in python_fences_test.py pass" "$python" -B tests/clients/python_fences_test.py

awk '/^```/ { on = 0 } /^# tasks.py$/ { on = 1 } on' docs/python.md > "$work/tasks.py"
"$python" -B -X dev "$work/tasks.py" ann > "$work/out" 2> "$work/err" &
program=$!
is_leading() { grep 'the leader is ann' "$work/out" && kvctl get '{cron}address'; }
ok "the manual's asyncio program becomes the leader" within 30 is_leading
kill -TERM $program
wait $program
is "it exits cleanly on SIGTERM" 0 echo "$?$(grep -v '^Executing .* seconds$' "$work/err")"
says "and has resigned" 1 '*' kvctl election '{cron}'

serves() { [ "$(curl -sS "http://127.0.0.1:$(http_port 9)/tea")" = "$1" ]; }
follows() { within 30 serves unknown && kvctl put price/tea 3 && within 30 serves 3; }
if command -v gunicorn > /dev/null; then
  awk '/^```/ { on = 0 } /^# shop.py$/ { on = 1 } on' docs/python.md > "$work/shop.py"
  (cd "$work" && exec gunicorn --config python:shop --preload --bind "127.0.0.1:$(http_port 9)" shop:app 2> gunicorn.log) &
  at_exit kill $!
  ok "the manual's gunicorn worker follows a change" follows
else
  skip "the manual's gunicorn worker follows a change" "gunicorn is not installed"
fi
done_testing
