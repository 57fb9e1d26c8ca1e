#!/bin/bash
# tests/e2e/262_failover.sh - every kvctl command and every method succeeds if any listed node can serve it.
# Tier: ci
#
# Runs a sample of the table in failover/. ROWS is a pattern that selects trials instead, such as
# '^split: kvctl lock'; ROWS=. selects all. PYTHON_CLIENT is the directory of another Python client.
. "$(dirname "$0")/lib.sh"

export TMPDIR=$work PYTHONPATH=$e2e:${PYTHON_CLIENT:-$checkout/client/python}
table() { "$python" -B "$e2e/failover/run.py" "$1" "${ROWS:-}"; }
sanitize=()
[ "${BIN##*/}" != asan ] || sanitize=('-fsanitize=address,undefined')

trials=$(table list) || {
  echo "no trial matches ROWS=${ROWS:-}" >&2
  exit 1
}
plan $((1 + $(wc -l <<< "$trials")))
ok "each command, method and operation of libkv has a row" table check
must gcc -I. "${sanitize[@]}" "$e2e/failover/call.c" "$BIN/libkv.a" -o "$work/call" -luv -lmsgpackc -lssl -lcrypto
run_clients table run
done_testing
