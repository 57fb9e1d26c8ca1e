#!/bin/bash
# tests/e2e/050_sizes.sh - five nodes tolerate any two failures; make down keeps data, make wipe deletes it.
# Tier: test
. "$(dirname "$0")/lib.sh"
. "$e2e/replicas.sh"

# The two nodes that fail together.
pairs=(12 34 15)
[ -z "${KV_TEST_LONG:-}" ] || pairs=(12 13 14 15 23 24 25 34 35 45)
plan $((19 + ${#pairs[@]}))

exits "down without a cluster says so" 1 cluster down
ok "wipe without a cluster is fine" cluster wipe
ok "five nodes start" up 5
ok "a key is written" ctl put greeting hello
for i in 1 2 3 4 5; do
  is "it is read through node $i" hello ctl_at $i get greeting
done
exits "another NODES is refused" 2 up 3
ok "with a hint" grep -q "make wipe" "$work/exits.out"
ok "up again changes nothing" up 5
ok "each group has five voters and W=3" within 60 groups_have "3 of 5"
must keys_find
is "the test keys cover all groups" "$(seq 8)" groups_of_keys
for pair in "${pairs[@]}"; do
  ok "without nodes ${pair:0:1} and ${pair:1} every group is read and written" survives "${pair:0:1}" "${pair:1}"
done
exits "a REPLICAS above the number of nodes is refused" 2 env REPLICAS=6 scripts/cluster.sh up
ok "down stops all" cluster down
no_process() { pgrep -af -- "$CLUSTER_DIR/n[0-9]/data"; [ $? -eq 1 ]; }
ok "no process is left" no_process
data_back() { cluster up && [ "$(ctl get greeting)" = hello ]; }
ok "up brings the data back" data_back
wiped() { cluster wipe && [ ! -e "$CLUSTER_DIR" ] && no_process; }
ok "wipe deletes it" wiped
done_testing
