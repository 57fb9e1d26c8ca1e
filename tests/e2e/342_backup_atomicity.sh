#!/bin/bash
# tests/e2e/342_backup_atomicity.sh - cross-group transactions stay atomic in backups, and after a restore or a rescue.
# Tier: long
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 16

py() { "$python" -B "$e2e/backup.py" "$@"; }
has_lines() { [ "$(wc -l < "$1")" -ge "$2" ]; }
move_begin() {
  : > "$work/moved" # The job may open it only after the first check.
  "$python" -B "$e2e/backup.py" move "$(endpoints)" > "$work/moved" &
  movers=$!
  within 60 has_lines "$work/moved" 50
}
move_end() {
  kill "$movers"
  wait "$movers"
}
# backups NAME N: takes N concurrent backups, whose barriers compete.
backups() {
  local i pids=() rc=0
  for i in $(seq "$2"); do
    ctl backup "$work/$1-$i" --fast &
    pids+=($!)
  done
  for i in "${pids[@]}"; do wait "$i" || rc=1; done
  return "$rc"
}
round_count=3
[ "${KV_TEST_LONG:-}" != 1 ] || round_count=8
rounds() {
  local round
  for round in $(seq "$round_count"); do backups "round$round" 2 || return 1; done
}
# A range waits for every part that is prepared.
money_now() { ctl export > "$work/export" && py money "$work/export"; }

NGROUPS=6 ok "three nodes start" up 3
ok "money moves between accounts of all groups" move_begin
ok "$((2 * round_count)) backups are made meanwhile, two at a time" rounds
is "the sum is right in each" 0 py money "$work"/round*
must cluster kill 1
ok "more are made as a node dies" backups dying 2
is "and are right" 0 py money "$work"/dying*

# ---- a rescue of nodes that were killed during transactions ----

ok "money still moves" within 60 has_lines "$work/moved" $(($(wc -l < "$work/moved") + 50))
must cluster kill 2
no_leader() {
  ctl --timeout 1s backup "$work/never" > "$work/said" 2>&1
  cat "$work/said"
  [ "$(wc -l < "$work/said")" = 1 ] && grep -q 'group [0-9]' "$work/said" && [ ! -e "$work/never" ]
}
ok "without a majority there is no backup, and a line names a group" within 60 no_leader
must cluster kill 3
move_end
rescue() {
  local data=$CLUSTER_DIR/n3/data
  "$BIN/kvd" --data-dir "$data" --report > "$work/n3.json" &&
    "$BIN/kvctl" rescue plan --lost 1,2 "$work/n3.json" > "$work/plan" &&
    "$BIN/kvd" --data-dir "$data" --rescue "$work/plan" && cluster start 3
}
ok "the last node is rescued" rescue
ok "no key stays locked" within 60 money_now
ok "no commit decision remains either, so a backup succeeds" ctl backup "$work/rescued"
must cluster wipe

# ---- a restore ----

NGROUPS=3 ok "another cluster starts" up 1
ok "a backup is restored" ctl restore "$work/round$round_count-1"
is "with the right sum" 0 money_now
ok "transfers continue" move_begin
move_end
is "and the sum stays" 0 money_now
done_testing
