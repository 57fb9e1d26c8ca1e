#!/bin/bash
# tests/e2e/190_lock.sh - kvctl lock, sem and election, and fencing tokens.
# Tier: test
. "$(dirname "$0")/lib.sh"
plan 39

ok "a node starts" up 1 # A refusal is definite only while leaders stay.
KVCTL_ENDPOINTS=$(endpoints)
kvctl=$BIN/kvctl
export KVCTL_ENDPOINTS kvctl

exits "a command's status is handed on" 7 ctl lock l --wait 2m -- sh -c 'exit 7'
is "it gets the fence" l ctl lock l --wait 2m -- sh -c 'echo "${KVCTL_FENCE%%:*}"'
exits "a command that does not exist" 127 ctl lock l --wait 2m -- /no/such/command

must ctl put c 0
worker() {
  for _ in 1 2 3 4 5; do
    ctl lock l --wait 2m -- sh -c 'v=$("$kvctl" get c) && "$kvctl" put c $((v + 1)) > /dev/null' || return 1
  done
}
workers() {
  local pids=() status=0
  for _ in 1 2 3 4; do
    worker &
    pids+=($!)
  done
  for pid in "${pids[@]}"; do wait "$pid" || status=1; done
  return "$status"
}
ok "four processes count under a lock" workers
is "and lose nothing" 20 ctl get c

old=$(ctl lock l --wait 2m -- sh -c 'echo "$KVCTL_FENCE"')
ok "a newer holder reads and writes" ctl lock l --wait 2m -- sh -c '"$kvctl" get c && "$kvctl" put c x'
exits "the older token is refused for a read" 4 ctl get c --fence "$old"
exits "and for a write" 4 ctl put c y --fence "$old"
exits "whose idempotency key is as good as new" 4 ctl put c y --fence "$old" --idem job
ok "for who holds the lock" ctl lock l --wait 2m -- "$BIN/kvctl" put c x --idem job
exits "a token that nobody was ever given is refused" 4 ctl put c y --fence "l:$((${old##*:} + 1000000))"
ok "and shuts nobody out" ctl lock l --wait 2m -- "$BIN/kvctl" put c x
# The revision of a put in the lock's group is no token. Eight keys reach other groups.
mistyped() {
  ctl lock '{m}l' --wait 2m -- sh -c '
    "$kvctl" put "{m}k" v || exit 1
    for i in 1 2 3 4 5 6 7 8; do
      "$kvctl" put m$i wrong --fence "{m}l:$((${KVCTL_FENCE##*:} + 1))"
      [ $? -eq 4 ] && "$kvctl" put m$i right || exit 1
    done'
}
ok "nor does one just above the holder's" mistyped
exits "the fence of a lock that nobody got is refused" 2 ctl put c y --fence ""
is "which changed nothing" x ctl get c
exits "and for a transaction" 4 ctl txn then put c y --fence "$old"
is "one that asks for the token sees it held" 1 \
  ctl lock '{t}l' --wait 2m -- sh -c '"$kvctl" txn if lock "{t}l" = "${KVCTL_FENCE##*:}" then incr "{t}n" 1'

exits "who does not wait is told so" 1 ctl lock l --wait 2m -- "$kvctl" lock l --wait 0 -- true
exits "a semaphore has as many holders as permits" 1 \
  ctl sem s 2 --wait 2m -- "$kvctl" sem s 2 --wait 2m -- "$kvctl" sem s 2 --wait 0 -- true
both_write() {
  ctl sem s 2 --wait 2m -- sh -c '
    "$kvctl" sem s 2 --wait 2m -- sh -c "for i in 1 2 3 4 5 6 7 8; do \"\$kvctl\" put s\$i new || exit 1; done" &&
    for i in 1 2 3 4 5 6 7 8; do "$kvctl" put s$i old || exit 1; done'
}
ok "whose writes do not shut each other out" both_write

# Somebody else releases the lock NAME, whose token is in $work/token.
steal() {
  "$python" -c 'import sys; sys.path.insert(0, sys.argv[1]); import rpc
rpc.Conn(int(sys.argv[2])).call("lock.release", sys.argv[3], int(open(sys.argv[4]).read()))' \
    "$e2e" "$(client_port 1)" "$1" "$work/token"
}
export work
"$kvctl" lock g --wait 2m -- sh -c 'echo "${KVCTL_FENCE##*:}" > "$work/token"
  sleep 600 & echo $! > "$work/started"; wait' 2> /dev/null &
holder=$!
must within 20 test -s "$work/started"
gone() { ! kill -0 "$(cat "$work/started")" 2> /dev/null; }
ends_all() { steal g && { wait "$holder"; [ $? -eq 143 ]; } && gone; }
ok "a command ends with all that it started when its lock is lost" ends_all
"$kvctl" lock g --wait 2m -- sh -c 'sleep 600 & echo $! > "$work/started"; echo $$ > "$work/ready"; wait' &
holder=$!
must within 20 test -s "$work/ready"
told_to_end() { kill "$holder" && { wait "$holder"; [ $? -eq 143 ]; } && within 5 gone; }
ok "and when kvctl is told to end" told_to_end
rm "$work/started"
"$kvctl" lock g --wait 2m -- sh -c 'echo $$ > "$work/started"; exec sleep 600' &
holder=$!
must within 20 test -s "$work/started"
kill -9 $holder
ok "and when kvctl is killed" within 10 gone

waiting() { ctl -o json lock info "$1" | grep "\"waiting\":$2[,}]"; }
"$kvctl" lock q --ttl 1h --wait 2m -- sleep 600 &
holder=$!
must within 20 ctl lock info q # It has an owner.
"$kvctl" lock q --wait 1h -- sh -c 'printf first >> "$work/order"' &
first=$!
must within 20 waiting q 1
"$kvctl" lock q --wait 1h -- sh -c 'printf " second" >> "$work/order"' &
second=$!
must within 20 waiting q 2
[ -z "${KV_TEST_LONG:-}" ] || sleep 11 # Waiters keep their places for longer than their TTL.
kill $holder
both_end() { wait "$first" && wait "$second"; }
ok "a lock goes to each of two waiters" both_end
is "and first to who came first" "first second" cat "$work/order"

"$kvctl" lock w --wait 2m -- sleep 600 &
holder=$!
must within 20 ctl lock info w # It has an owner.
"$kvctl" lock w --ttl 1h -- true &
waiter=$!
ok "another one waits" within 20 waiting w 1
kill $waiter
ended() { wait "$waiter"; [ $? -eq 143 ]; }
ok "and ends by a signal" ended
ok "which gives its place back" within 20 waiting w 0
killed_leaves() {
  setsid "$kvctl" "$@" --ttl 1h -- true &
  waiter=$!
  within 20 waiting w 1 && kill -9 -- "-$waiter" && within 20 waiting w 0
}
ok "so does a waiter whose process group is killed" killed_leaves lock w
ok "and a killed candidate" killed_leaves election w me
ok "while the holder keeps the lock" ctl lock info w
kill $holder
wait $holder
# A session of its own: not in the foreground of the terminal that runs this test.
setsid env --default-signal=INT "$kvctl" lock w --wait 2m -- sh -c 'echo > "$work/int"; exec sleep 600' &
holder=$!
must within 20 test -e "$work/int"
kill -INT $holder
interrupted() { ! kill -0 "$holder" 2> /dev/null; }
ok "SIGINT to kvctl alone ends the command" within 20 interrupted
is "a command has no broken pipes of ours" "" sh -c '"$kvctl" lock w --wait 2m -- sh -c "yes | head -1" 2>&1 > /dev/null'
exits "behind -- stands the command" 2 ctl election e -- true
leader() { ctl election e here --wait 2m -- "$kvctl" election e | grep -q here; }
ok "an election shows who leads" leader

must nodes_end
NGROUPS=1 must up 3
ctl lock l --ttl 5s --wait 2m -- sh -c 'trap "exit 9" TERM; echo > "$work/trapped"; while :; do sleep 0.1; done' 2> /dev/null &
holder=$!
must within 20 test -e "$work/trapped"
must cluster kill 1 2
lost() { wait "$holder"; [ $? -eq 9 ]; }
ok "a command ends when nobody confirms its lock" lost
gives_up() { ctl lock l --timeout 1s -- true; [[ $? == [345] ]]; }
ok "without a leader it gives up" gives_up
"$kvctl" lock l --timeout 1s --wait 1h -- true 2> "$work/err" &
waiter=$!
must within 20 grep "waiting for l" "$work/err"
sleep 2 # Further attempts fail meanwhile.
is "with --wait it says once what it waits for" 1 grep -c "waiting for l" "$work/err"
kill $waiter
done_testing
