#!/bin/bash
# tests/e2e/430_deadlock.sh - deadlock detection for locks, kvctl waits, and kvctl election --follow.
# Tier: ci
# shellcheck disable=SC2016 # Commands under a lock read their own variables.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 23

ok "three nodes start" up 3
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS work

# party NAME 'FIRST' 'SECOND': holds FIRST, and requests SECOND once $work/NAME.go exists.
party() {
  local name=$1
  # shellcheck disable=SC2086 # Each is several words.
  {
    ctl $2 --ttl 1h --wait 5m -- sh -c '
      touch "$work/$0.holds"
      until [ -e "$work/$0.go" ]; do sleep 0.1; done
      exec kvctl $1 --ttl 1h --wait 5m -- true' "$name" "$3" 2> "$work/$name.err"
    echo $? > "$work/$name.status"
  } &
  within 60 test -e "$work/$name.holds"
}
waiting() { [ "$(ctl waits -o json | grep -o '"place"' | wc -l)" = "$1" ]; }
# All waits are older than a second.
aged() {
  ctl waits -o json > "$work/waits" && grep -q '"since_ms":[0-9]\{4,\}' "$work/waits" &&
    ! grep -q '"since_ms":[0-9]\{1,3\},' "$work/waits"
}
go() { touch "$work/$1.go"; }
ends() {
  local name
  for name in "$@"; do
    within 100 test -s "$work/$name.status" > /dev/null
    cat "$work/$name.status"
  done | paste -sd ' '
}
statuses() { ends "$@" | tr ' ' '\n' | sort | paste -sd ' '; }
plain() { sed -E "s/$(uname -n):[0-9]+/HOST:PID/g; s/[0-9.]+ s /1.2 s /; s/ +/ /g"; }
# victim NAME...: prints all exit statuses and the victim's message, with the locks numbered in order.
# The victim can vary, because a new leader restarts the timer of each wait.
victim() {
  local name
  statuses "$@"
  for name in "$@"; do grep deadlock "$work/$name.err"; done | plain |
    awk '{ for (i = 1; i <= NF; i++) if ($i ~ /^[a-z][:,]?$/) {
             l = substr($i, 1, 1); if (!(l in n)) n[l] = ++count; $i = "L" n[l] substr($i, 2) }
           print }'
}
table() { ctl waits | plain; }

is "kvctl waits reports no waiters" "no clients are waiting" ctl waits

must party one 'lock b' 'lock a'
must party two 'lock a' 'lock b'
go one
ok "a wait that is no deadlock stays" within 60 aged
ok "kvctl waits shows it" within 60 fits 0 "WHO WAITS FOR HELD BY SINCE HOLDS
HOST:PID lock, place 1 a HOST:PID 1.2 s b" table
go two
is "of two that wait for each other, one gives up and says why" '0 1
kvctl: lock L1: deadlock: L1 is held by "HOST:PID", who waits for L2, which you hold; stopped waiting' victim one two

must party x 'lock x' 'lock y'
must party y 'lock y' 'lock z'
must party z 'lock z' 'lock x'
must party behind 'lock other' 'lock x'
go x
go y
must within 60 waiting 2 && must within 60 aged
go z
go behind
is "a cycle of three has one victim, whose error lists the cycle" '0 0 1
kvctl: lock L1: deadlock: L1 is held by "HOST:PID", who waits for L2, held by "HOST:PID", who waits for L3, which you hold; stopped waiting' victim x y z
is "a waiter outside the cycle is not canceled" 0 ends behind

must party s1 'sem s 2' 'lock m'
must party s2 'sem s 2' 'lock m'
must party m 'lock m' 'sem s 2'
go m
go s1
must within 60 waiting 2 && must within 60 aged
ok "a semaphore with a holder that is not waiting is no deadlock" within 60 waiting 2
go s2
is "it is one when all its holders wait" "0 0 1" statuses s1 s2 m

self() { ctl lock "$1" -- kvctl lock "$1" --wait 5m -- true 2>&1; }
exits_with "a lock nested in itself is a deadlock, and its name is escaped" 1 'kvctl: lock a,1:\x1b[0m: deadlock: a,1:?[0m is held by you; stopped waiting' self $'a,1:\e[0m'
exits "an invalid KVCTL_UNDER is ignored" 0 env KVCTL_UNDER='7:zz,,:' kvctl lock a -- true

# ---- while nodes die ----

lines() { [ "$(wc -l < "$work/follow")" = "$1" ]; }
heard() { sed -E 's/^[1-9][0-9]* //' "$work/follow" | paste -sd ' '; }
campaign() {
  ctl election web "$1" --ttl 1h --wait 5m -- sh -c 'until [ -e "$work/$0.go" ]; do sleep 0.1; done' "$1" &
}
kvctl election web --follow --count 5 > "$work/follow" 2> "$work/follow.err" &
follower=$!
must within 60 lines 1
campaign ann
ok "a follower sees the first leader" within 60 lines 2
campaign bob
must within 60 waiting 1

meta_leader() { grep -h 'group=0 .*became=leader' "$CLUSTER_DIR"/n*/log | sort | sed -n '$s/.* leader=//p'; }
must party p 'lock p' 'lock q'
must party q 'lock q' 'lock p'
go p
must within 60 waiting 2 && must within 60 aged
dead=$(meta_leader)
ok "the leader of meta is killed" cluster kill "$dead"
go q
is "the next leader resolves the deadlock" "0 1" statuses p q

go ann
ok "the follower sees the next leader" within 60 lines 3
ok "the node is back" up 3
ok "another one is killed" cluster kill $((dead % 3 + 1))
campaign cat
must within 60 waiting 1
go bob
ok "the follower sees the third leader" within 60 lines 4
go cat
ok "the follower sees that there is no leader" within 60 lines 5
ok "--count makes it exit" wait "$follower"
is "each change was printed once, in order" "0 ann bob cat 0" heard
is "as JSON" '{"token":0}' ctl election web --follow --count 1 -o json
exits "--follow takes no command" 2 ctl election web me --follow -- true

done_testing
