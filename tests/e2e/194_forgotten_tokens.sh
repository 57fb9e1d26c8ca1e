#!/bin/bash
# tests/e2e/194_forgotten_tokens.sh - holders write through every protocol while more locks are used than a group remembers.
# Tier: long
# shellcheck disable=SC2016  # for the shell under the election
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 5

NGROUPS=3 ok "three nodes start" up 3 || done_testing
PATH=$BIN:$PATH
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS

# All locks have the tag {l}, and so share a slot. The keys are in the two other groups.
group_of() { kvctl ring "$1" | sed -n 's/.*, group \([0-9]*\).*/\1/p'; }
home=$(group_of '{l}')
declare -A key_in=()
for i in $(seq 30); do
  group=$(group_of "key$i")
  [ "$group" = "$home" ] || key_in[$group]=key$i
done
keys=("${key_in[@]}")
must test "${#keys[@]}" -eq 2

former=$(kvctl lock '{l}former' -- sh -c 'kvctl put "$0" former > /dev/null && echo "$KVCTL_FENCE"' "${keys[0]}")
must kvctl lock '{l}former' -- kvctl put "${keys[0]}" successor

kvctl election '{l}leader' me --ttl 1m -- sh -c \
  'until [ -e "$1/done" ]; do kvctl put "$0" leader > /dev/null || exit; touch "$1/leads"; sleep 0.1; done; kvctl put "$0" last' \
  "${keys[0]}" "$work" > "$work/leader.log" 2>&1 &
leader=$!
at_exit touch "$work/done"
must within 60 test -e "$work/leads"

ok "no holder is refused, and each write is applied once, beside 25,000 other locks" \
  "$e2e/forgotten_tokens.py" "$(client_port 1)" "${keys[@]}"
touch "$work/done"
ok "the command under kvctl election has written throughout" wait $leader
says "a superseded token is still refused" 4 '*FENCED*' kvctl put "${keys[0]}" late --fence "$former"
is "and has changed nothing" last kvctl get "${keys[0]}"
done_testing
