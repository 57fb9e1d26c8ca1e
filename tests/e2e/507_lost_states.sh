#!/bin/bash
# tests/e2e/507_lost_states.sh - the only undamaged replicas have the shortest logs.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/rebuild_lib.sh"

plan 8

# miss_and_damage LAGGARD I...: the laggard misses a few writes; the others lose their
# states. All stay stopped.
miss_and_damage() {
  local laggard=$1
  shift
  for i in "$laggard" "$@"; do
    within 5 is_checkpointed "$i" || return
  done
  cluster stop "$laggard" || return
  for key in a b c d; do
    until_known ctl put "late/$key" "$laggard" || return
  done
  damage_all "$@"
}

# No leader may be elected between the stops, or the logs would grow.
damage_all() {
  cluster kill "$@" || return
  for i in "$@"; do
    "$python" "$e2e/state_page.py" "$(data "$i")" meta || return
  done
}

has_late_keys() {
  [ "$(ctl range --prefix late/ | grep -c "$1\$")" = 4 ]
}

has_stored_gap() {
  [ "$(grep -aoE 'gap/[0-9]{3}' "$(data "$1")/state/data.mdb" | sort -u | wc -l)" = "$keys" ]
}

# Changes the values of a stopped node, so that its rows fail their checksums.
damage_rows() {
  "$python" - "$(data "$1")/state/data.mdb" << 'END'
import sys
with open(sys.argv[1], "r+b") as f:
    damaged = f.read().replace(b"v" * 160, b"w" * 160)
    f.seek(0)
    f.write(damaged)
END
}

has_no_leader() {
  ctl --timeout 1s range --prefix gap/ 2>&1 | grep NO_LEADER
}

must up 3
must fill k/
must miss_and_damage 3 1 2
must cluster start 3
ok "two of three are rebuilt from a third that was behind" within 20 is_rebuilt 1 1 2
ok "the writes that only their logs had are kept" within 5 has_late_keys 3

must cluster stop 1
for key in a b c d; do
  must until_known ctl put "late/$key" 1
done
must cluster kill 3
must damage_all 2
must cluster start 1
ok "the longest log loses its state while the third node is down" within 20 is_rebuilt 2 2
ok "its writes are kept" within 5 has_late_keys 1

must cluster wipe
must up 3
must fill k/
must within 5 is_checkpointed 3
must cluster stop 3
must fill gap/
must fill more/ # More entries than a leader keeps for a follower.
must within 5 has_stored_gap 1
must within 5 has_stored_gap 2
must cluster kill 1 2
must damage_rows 1
must damage_rows 2
must supervise 1 2 3
ok "kvctl check names the entries that no log has" \
  within 20 check_says "node 3 has a state, but entries"
ok "the old state is not served" has_no_leader

must cluster wipe
must up 5
must fill k/
must miss_and_damage 5 1 2 3 4
must cluster start 5
ok "four of five are rebuilt from the fifth" within 30 is_rebuilt 1 1 2 3 4
ok "with all writes" within 5 has_late_keys 5

done_testing
