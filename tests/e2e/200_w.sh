#!/bin/bash
# tests/e2e/200_w.sh - write quorums: kvctl cluster set-w and the option w.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 16

ok "three nodes start" up 3
set_all() { until_known ctl cluster set-w 3 > "$work/set.out" 2> "$work/set.err" || ! cat "$work/set.err"; }
ok "W of all groups is 3" set_all
ok "which says so" grep "group 1: W 3 of 3" "$work/set.out"
ok "and warns" grep "one failed node blocks the group's writes" "$work/set.err"
shows() { ctl status | grep -q "3 of 3"; }
ok "kvctl status shows it" within 10 shows
ok "a write is taken" ctl put k 1
is "one replica is enough for a quorum read" 1 ctl get --level quorum k
exits "a W below the majority is refused" 4 ctl cluster set-w 1 --group 1
exits "there is no such group" 2 ctl cluster set-w 2 --group 999
must cluster kill 2
unacknowledged() { ctl --timeout 2s put "$@"; [[ $? == [45] ]]; }
ok "with a node down nothing is acknowledged" unacknowledged k 2
ok "the node comes back" up 3
ok "W goes down again" until_known ctl cluster set-w majority
ok "a write can ask for all three" ctl --timeout 1m put --w 3 k 3
must cluster kill 2
must ctl --timeout 1m put k 3
ok "which it does not get with a node down" unacknowledged --w 3 k 4
# The deadline may pass before even two replicas have the write.
applied_by_two() { ctl --timeout 1s put --w 3 k 4 2> "$work/err"; [ $? -eq 5 ] && grep "only 2 confirmed" "$work/err"; }
ok "and is told how many hold it" within 10 applied_by_two
is "but it is applied, and others go on" 4 ctl --timeout 1m get k
done_testing
