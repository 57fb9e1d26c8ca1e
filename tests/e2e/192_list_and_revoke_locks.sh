#!/bin/bash
# tests/e2e/192_list_and_revoke_locks.sh - kvctl locks lists held locks, and releases a stuck one.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 18

NGROUPS=4 ok "a node with four groups starts" up 1
# field PREFIX EXPRESSION: the Python expression for each lock l of the list.
field() {
  ctl locks -o json -- "$1" | "$python" -c '
import json, sys
for l in map(json.loads, sys.stdin):
    print(eval(sys.argv[1]))' "$2"
}
is "an empty list prints nothing" "" ctl locks

must "$python" -c '
import sys
sys.path.insert(0, sys.argv[1])
import rpc
conn = rpc.Conn(int(sys.argv[2]))
for i in range(300):
    conn.call("lock.acquire", b"many/%03d" % i, {"owner": b"worker", "ttl_ms": 600000})
for owner in b"ann", b"bob":
    conn.call("sem.acquire", b"cpu", 3, {"owner": owner, "ttl_ms": 600000})' "$e2e" "$(client_port 1)"
is "more locks than one page holds are listed in order" "$(seq -f 'many/%03g' 0 299)" field many/ 'l["name"]'
row_fits() { ctl locks cpu | grep -E '^cpu +bob +[0-9]+ +[0-9]+ m.* +2/3 +0$'; }
ok "a semaphore has a row for each holder" row_fits
is "the list shows the remaining lease" True field many/299 '0 < l["holders"][0]["left_ms"] < 600000'
exits "releasing one of several holders needs the token" 2 ctl locks release cpu
ok "with the token it is released" ctl locks release cpu "$(field cpu 'l["holders"][0]["token"]')"
is "and the other holder stays" "['bob']" field cpu '[h["owner"] for h in l["holders"]]'

hold() { exec "$BIN/kvctl" --endpoints "$(endpoints)" lock deploy --ttl 15s --wait 1m -- sleep 600 2> /dev/null; }
has_waiters() { [ "$(field deploy 'l["waiting"]')" = "$1" ]; }
hold &
stuck=$!
ok "a held lock appears" within 30 has_waiters 0
old=$(field deploy 'l["holders"][0]["token"]')
hold &
next=$!
ok "and so does its waiter" within 30 has_waiters 1
is "release names the holder" "released deploy: token $old of $(field deploy 'l["holders"][0]["value"]')" \
  ctl locks release deploy
is_fenced() {
  for i in 1 2 3 4 5 6 7 8; do
    ctl put "key$i" late --fence "deploy:$old"
    [ $? -eq 4 ] || return 1
  done
}
ok "the old token is refused in every group" is_fenced
has_ended() { ! kill -0 "$1"; }
ok "the old holder's kvctl exits" within 30 has_ended $stuck
exits "the old token does not release the next holder" 1 ctl locks release deploy "$old"
is "which still holds the lock" True field deploy "l['holders'][0]['token'] > $old"
kill $next
wait

exits "a free lock is not released" 1 ctl locks release free
exits "release needs a name" 2 ctl locks release
exits "a token is a number" 2 ctl locks release deploy soon
done_testing
