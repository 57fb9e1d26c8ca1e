#!/bin/bash
# tests/e2e/050_sizes.sh - five nodes tolerate any two failures; make down keeps data, make wipe deletes it.
. "$(dirname "$0")/lib.sh"
. "$e2e/replicas.sh"
plan 29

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
keys_find
is "the test keys cover all groups" "$(groups_of_ring)" groups_of_keys
for first in 1 2 3 4; do
  for ((second = first + 1; second <= 5; second++)); do
    ok "without nodes $first and $second every group is read and written" \
      survives "$first" "$second"
  done
done
exits "a REPLICAS above the number of nodes is refused" 2 env REPLICAS=6 scripts/cluster.sh up
ok "down stops all" cluster down
no_process() { ! pgrep -f -- "$CLUSTER_DIR/n[0-9]/data" > /dev/null; }
ok "no process is left" no_process
data_back() { cluster up && [ "$(ctl get greeting)" = hello ]; }
ok "up brings the data back" data_back
wiped() { cluster wipe && [ ! -e "$CLUSTER_DIR" ] && no_process; }
ok "wipe deletes it" wiped
done_testing
