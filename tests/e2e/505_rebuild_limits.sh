#!/bin/bash
# tests/e2e/505_rebuild_limits.sh - rebuilds with TLS and users, without the copy of the
# notes, on a disk that keeps failing, and of the only copy.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/rebuild_lib.sh"

plan 17

has_exited() { ! runs "$1" 2> /dev/null; }

# ---- TLS and users: the table of users is in the lost state of meta ----

SECURE=1 must up 3
must fill k/
must ctl user add ann
must damage 1 branch
ok "a node with TLS is rebuilt" within 10 is_rebuilt 1 1
ok "it knows the users" grep -q ann <(ctl_at 1 user list)

# ---- a replaced disk has another replica id, which only its notes and the map tell ----

must cluster stop 2
rm -r "$(data 2)"
must cluster start 2
must within 10 ctl node replace 2 --wait 60s
must damage 2 notes
rm "$(data 2)/log/notes"
ok "a node without either copy of its notes is rebuilt" within 10 is_rebuilt 1 2
ok "it has counted as a copy" logged 2 data=copied
must within 10 logged 2 data=whole
must cluster stop 2
must cluster start 2
must cluster stop 3
ok "after a restart it votes under its own replica id" within 10 ctl user add bob

# ---- a suspicion outlives the damage ----

must damage 2 meta
must cluster start 3
must within 10 is_rebuilt 2 2
must cluster stop 3
must cluster stop 2
cp -a "$(data 2)" "$work/copy" && rm -r "$(data 2)" && mv "$work/copy" "$(data 2)"
must cluster start 2
must within 5 metric_is 2 kvd_rollback_suspected 1
must damage 2 leaf
must cluster start 2
ok "a suspected copy with a damaged state waits" within 5 check_says "node 2 is waiting"
ok "it is still suspected" metric_is 2 kvd_rollback_suspected 1
must cluster start 3
ok "it is rebuilt once all nodes run" within 10 is_rebuilt 3 2

# ---- the fourth damage in a day ----

must damage 2 leaf
must cluster start 2
ok "a disk that keeps failing stops its node" within 5 has_exited 2
ok "with the command that replaces it" logged 2 "kvctl node replace 2"
rm "$(data 2)/REPAIRED"
ok "deleting REPAIRED allows another rebuild" within 10 is_rebuilt 1 2

# ---- all replicas are damaged ----

for i in 1 2 3; do
  must damage $i freelist
done
supervise 1 2 3
ok "every node waits, and names the remedies" within 5 check_says "--keep-damaged-state"
exits "no file is set aside" 2 ls "$CLUSTER_DIR"/n*/data/state/damaged-*

# ---- a single node ----

must cluster wipe
must up 1
must fill k/
must damage 1 branch
cluster start 1 || true # It may exit before it is seen to run.
ok "a single node names the remedy" within 5 logged 1 "has the only copy of group.*restore a backup"
must within 5 has_exited 1
exits "it sets nothing aside" 2 ls "$(data 1)"/state/damaged-*

must cluster wipe
KVD_ARGS="--checkpoint-ms 200 --journal-bytes 8M"
must up 1
must fill k/
must damage 1 branch
ok "a single node whose logs are not compacted replays them" within 10 is_rebuilt 1 1
ok "and takes writes" ctl put after rebuild

done_testing
