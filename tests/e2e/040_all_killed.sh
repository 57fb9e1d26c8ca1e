#!/bin/bash
# tests/e2e/040_all_killed.sh - no write is lost when all nodes are killed at once under load.
. "$(dirname "$0")/lib.sh"
plan 12

ok "three nodes start" up 3
for round in 1 2 3; do
  load_begin --deadline-ms 1000
  load_goes_on 1000
  kills=()
  for i in 1 2 3; do
    cluster kill $i &
    kills+=($!)
  done
  wait "${kills[@]}"
  load_end
  ok "round $round: the writers end by themselves" test $? -eq 0
  tail -n 3 "$work/load.err" | sed "s/^/# /"
  ok "round $round: all three, killed at once, start again" up 3
  ok "round $round: every acknowledged write is there" load verify
done
ok "writes were acknowledged before the kills" test "$(wc -l < "$work/acked")" -gt 300
ok "the cluster takes new writes" ctl put after all
done_testing
