#!/bin/bash
# tests/e2e/260_kvctl_faults.sh - kvctl's errors while nodes are paused or down.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 11

ok "three nodes start" up 3
ok "a key is there" ctl put k 1
first=$(cat "$CLUSTER_DIR/n1/pid")
kill -STOP "$first"
is "a first endpoint that stands still does not keep a read from the others" 1 ctl --timeout 1m get k
is "nor a quorum read" 1 ctl --timeout 1m get --level quorum k
ok "nor a write" ctl --timeout 1m put k 2
(sleep 7 && kill -CONT "$first") &
is "the only endpoint has the whole timeout to respond" 2 ctl_at 1 --timeout 30s get k
wait $!
must cluster kill 1 2
# timed STATUSES COMMAND...: one of these exit statuses, and not before the deadline of 2 s:
# a node is there and says that there is no leader.
timed() {
  local want=$1 begin rc ms
  shift
  begin=$(date +%s%3N)
  "$@"
  rc=$?
  ms=$(($(date +%s%3N) - begin))
  echo "exit status $rc after $ms ms"
  [[ $want == *$rc* ]] && [ "$ms" -ge 1400 ]
}
ok "with one of three a read is certainly refused, at the deadline" timed 4 ctl --timeout 2s get k
ok "so is a quorum read" timed 4 ctl --timeout 2s get --level quorum k
# 5 where it was sent to a leader whose death was not known yet.
ok "a write ends at the deadline" timed "4 5" ctl --timeout 2s put k 3
must cluster kill 3
exits "with none of three no endpoint can be reached" 3 ctl --timeout 1s get k
ok "they come back" up 3
done_testing
