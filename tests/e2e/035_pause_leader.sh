#!/bin/bash
# tests/e2e/035_pause_leader.sh - SIGSTOP pauses the busiest node for 3 s while clients write.
#
# Unlike a killed process it keeps its connections, and believes for a moment after
# waking that it still leads: what it answers then must be true.
. "$(dirname "$0")/lib.sh"
plan 6

ok "three nodes start" up 3
ok "a counter is there" ctl put counter 0
# A write that was sent to the standing node ends as unknown after its deadline.
load_begin --deadline-ms 500
# Adds 1 over and over through one node, until there is a file `stop`; prints each exit
# status: 0 is acknowledged, 5 unknown.
count_up() {
  until [ -e "$work/stop" ]; do
    ctl_at "$1" --timeout 2s incr counter > /dev/null 2>&1
    echo $?
  done
}
counters=()
for i in 1 2 3; do
  count_up $i > "$work/count$i" &
  counters+=($!)
done
# counts_more I...: these counters have been acknowledged 20 times more.
counts_more() {
  local i had
  for i; do
    had=$(grep -cx 0 "$work/count$i")
    more_than() { [ "$(grep -cx 0 "$work/count$i")" -ge $((had + 20)) ]; }
    within 60 more_than
  done
}
counts_more 1 2 3
must load_goes_on 1000
victim=$(busiest)
pid=$(cat "$CLUSTER_DIR/n${victim:-1}/pid")
kill -STOP "$pid"
sleep 3
kill -CONT "$pid"
counts_more 1 2 3
must load_goes_on 1000
touch "$work/stop"
wait "${counters[@]}"
load_end
ok "the writers went on" test $? -eq 0
ok "no group was without a write for 2 s" test "$(load_gap)" -lt 2000
ok "every acknowledged write is there" load verify
in_bounds() {
  local sum acked unknown
  sum=$(ctl get counter)
  read -r acked unknown <<< "$(awk '{ a += $1 == 0; u += $1 == 5 } END { print a, u }' "$work"/count?)"
  echo "counter=$sum acknowledged=$acked unknown=$unknown"
  [ "$acked" -gt 50 ] && [ "$sum" -ge "$acked" ] && [ "$sum" -le $((acked + unknown)) ]
}
ok "a counter holds what was acknowledged, and at most the unknown ones besides" in_bounds
sed 's/^/# /' "$work/ok.out"
done_testing
