#!/bin/bash
# tests/e2e/504_rebuild_state.sh - a node rebuilds a damaged state file from the others.
# Tier: ci
. "$(dirname "$0")/lib.sh"
. "$e2e/rebuild_lib.sh"

kinds=(leaf)
[ -z "${KV_TEST_LONG:-}" ] || kinds+=(branch freelist meta notes)
plan $((2 * ${#kinds[@]} + 8))
must up 3
must fill k/

for kind in "${kinds[@]}"; do
  rm -f "$(data 1)/REPAIRED"
  must damage 1 "$kind"
  ok "a zeroed $kind page is repaired" within 10 is_rebuilt 1 1
  exits "the node does not take its directory for a copy" 1 logged 1 data=copied
done

must cluster stop 1
must cluster start 1
ok "kvctl check reports the repair after a restart" within 5 check_says "node 1 has set aside a damaged state file 1 time"
ok "so does the metric" metric_is 1 kvd_state_repairs 1
rm "$(data 1)/REPAIRED"
ok "deleting REPAIRED clears the report" within 5 metric_is 1 kvd_state_repairs 0

# ---- two of three, while the third is down ----

must damage 2 notes
must damage 1 meta
must cluster stop 3
before=$(cksum < "$(data 1)/state/data.mdb")
supervise 1 2
ok "kvctl check says why the rebuild waits" within 5 check_says "node 1 is waiting: its state is damaged, and no reachable node has a usable copy"
is "the damaged file is unchanged" "$before" cksum < "$(data 1)/state/data.mdb"
must cluster start 3
ok "both are rebuilt from the third" within 10 is_rebuilt 1 1 2
must cluster stop 3
ok "they form a majority" until_known ctl put after rebuild
ok "and have every key" has_all_keys 2

done_testing
