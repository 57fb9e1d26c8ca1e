#!/bin/bash
# tests/e2e/532_temporary_cluster.sh - kvjepsen --nemesis none gives a test a small kvd, and leaves nothing behind.
# Tier: ci
# shellcheck disable=SC2016  # for the programs' shells
. "$(dirname "$0")/lib.sh"
. "$e2e/program_lib.sh"
plan 21

mkdir "$work/tmp" "$work/cwd"
plain_command=(env -C "$work/cwd" "$run_mark" TMPDIR="$work/tmp" "$BIN/kvjepsen" --nemesis none)
plain() { "${plain_command[@]}" "$@"; }
is_clean() { none_survive && [ -z "$(find "$work/tmp" "$work/cwd" -mindepth 1)" ]; }

piped() { echo hello | plain -- sh -c 'kvctl put a "$(cat)" > /dev/null && kvctl get a' 2>&1; }
is "a passing test has the standard streams to itself" hello piped
exits "a failing test makes the run invalid" 1 plain -- sh -c 'exit 7'
ok "and its status is named" said "exited with status 7"
ok "the cluster takes at most 5 MB" plain -- sh -c 'kvctl put a b && test "$(du -sk "$TMPDIR" | cut -f 1)" -lt 5000'
exits "a test that never uses its node does not pass" 2 plain -- true
ok "and is told why" said "pass KVCTL_ENDPOINTS on to its clients (in tox, with passenv)"
exits "kvjepsen's setup and the check are no use" 2 plain --secure --nodes 3 --check 'kvctl put a b' -- true
# Sends a request to the last node, and waits for the response.
send='address=${KVCTL_ENDPOINTS##*,}; exec 3<> "/dev/tcp/${address%:*}/${address##*:}"; printf "$0" >&3; read -r _ <&3'
ok "a Redis command at any node is a use" plain --nodes 3 -- bash -c "$send" 'PING\r\n'
ok "and so is an HTTP request" plain -- bash -c "$send" 'GET /v1/kv/a HTTP/1.1\r\nHost: localhost\r\n\r\n'

# Each copy waits until all clusters are up.
several() {
  local pids=() pid status=0
  for _ in 1 2 3 4 5 6; do
    plain -- sh -c 'test "$(kvctl incr n)" = 1 || exit; echo >> "$0"; until [ "$(wc -l < "$0")" = 6 ]; do sleep 0.1; done' "$work/up" &
    pids+=($!)
  done
  for pid in "${pids[@]}"; do wait "$pid" || status=1; done
  return "$status"
}
ok "six runs at once have their own clusters" several
exits "a program that cannot be started is no verdict" 3 plain -- ./missing
ok "these runs have left no file or process" is_clean

"${plain_command[@]}" -- sh -c 'touch "$0"; exec sleep 3600' "$work/started" &
pid=$!
must within 60 test -e "$work/started"
kill -KILL $pid
wait $pid 2> /dev/null
ok "neither does a run that is killed" within 30 is_clean

# The shell waits for its child, so only a signal to the whole group ends this program.
teardown='import os, sys, time
try:
    open(sys.argv[1], "w").close()
    time.sleep(3600)
except KeyboardInterrupt:
    os.system("kvctl put a torn-down > /dev/null && kvctl get a")'
interrupted() {
  "${plain_command[@]}" -- sh -c 'python3 -c "$0" "$1"; exit' "$teardown" "$work/waits" &
  local pid=$!
  within 60 test -e "$work/waits"
  kill -INT "$pid"
  wait "$pid"
}
exits "Ctrl-C interrupts a run" 3 interrupted
ok "the program gets SIGINT, and its teardown reaches the node" said torn-down
ok "no healing is announced" said "kvjepsen: waiting for the program to exit"

exits "--store keeps the files" 1 plain --store "$store" -- false
ok "but not the data, because kvd has not failed" test -s "$latest/n1/log" -a ! -e "$latest/n1/data"
exits "a missing TMPDIR is refused" 3 env TMPDIR="$work/missing" "$BIN/kvjepsen" --nemesis none -- true
exits "a program without -- is refused" 3 "$BIN/kvjepsen" ./my-test
ok "with the remedy" said 'unknown command "./my-test"; to test a program, write -- before it'
done_testing
