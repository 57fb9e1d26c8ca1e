#!/bin/bash
# tests/e2e/506_rebuild_situations.sh - rebuilds after other faults, on five nodes, on a tight
# disk, and offline commands in the middle of one.
# Tier: long
if [ "${KV_TEST_MOUNTS:-}" != entered ] && unshare -m true 2> /dev/null; then
  KV_TEST_MOUNTS=entered exec unshare -m "$0"
fi
. "$(dirname "$0")/lib.sh"
. "$e2e/rebuild_lib.sh"

plan 12
offline() { "$BIN/kvd" --data-dir "$(data "$1")" "${@:2}"; }
state() { echo "$(data "$1")/state/data.mdb"; }

must up 5
must fill old/
must cluster stop 1
cp "$(state 1)" "$work/older.mdb"
must cluster start 1
must fill k/
must within 5 is_checkpointed 1
must cluster stop 1
cp "$work/older.mdb" "$(state 1)"
ok "a state that is older than its log is rebuilt" within 10 is_rebuilt 1 1

must cluster stop 2
truncate -s 16K "$(state 2)"
ok "a truncated state is rebuilt" within 10 is_rebuilt 1 2

# ---- the replicas move away while their node is damaged ----

must damage 5 leaf
must ctl cluster set-replicas 3
must within 10 ctl node remove 5
must cluster start 5
ok "a node that is being removed can be damaged" within 30 logged 5 "was removed"

# ---- too little space for both files ----

must cluster wipe
must up 3
must fill k/
must ctl bench --spread sequential --keys 400 --bytes 30000 --count 400 --clients 4 --warmup 0
must fill more/
must damage 1 branch
if [ "${KV_TEST_MOUNTS:-}" = entered ]; then
  mv "$(data 1)" "$work/n1"
  mkdir "$(data 1)"
  must mount -t tmpfs none "$(data 1)"
  unmount() { umount -l "$(data 1)"; }
  at_exit unmount
  rm -rf "$work/n1/history" "$work/n1/snap"
  cp -a --sparse=never "$work/n1/." "$(data 1)"
  must mount -o "remount,size=$(($(du -sk "$(data 1)" | cut -f1) + 3000))k" "$(data 1)"
  supervise 1
  ok "a rebuild that does not fit says so" within 10 check_says "node 1 lacks the space to rebuild"
  ok "it keeps the damaged file" ls "$(data 1)"/state/damaged-*.mdb
  ok "the others serve" until_known ctl put tight disk
else
  for _ in 1 2 3; do skip "a tight disk" "needs a mount namespace"; done
fi

# ---- offline commands ----

must cluster stop 1
ok "--report works in the middle" offline 1 --report
[ "${KV_TEST_MOUNTS:-}" != entered ] || must mount -o remount,size=1g "$(data 1)"
for i in 2 3; do must cluster stop $i; done
for i in 1 2 3; do must offline $i --restored; done
supervise 1 2 3
ok "so does --restored, and the rebuild then completes" within 10 is_rebuilt 1 1
must within 10 logged 2 generation=
must damage 2 notes
: > "$CLUSTER_DIR/n2/log"
ok "a node of a later generation is rebuilt" within 10 is_rebuilt 1 2
exits "it keeps that generation" 1 logged 2 "generation=\|data=copied"

# ---- every replica is damaged ----

for i in 1 2 3; do must damage $i leaf; done
supervise 1 2 3
must within 5 check_says "--keep-damaged-state"
must cluster stop 3
KVD_ARGS+=" --keep-damaged-state" must cluster start 3
ok "--keep-damaged-state opens the damaged file" within 5 logged 3 "state=damaged rebuild=no"
ok "and sets nothing aside" test ! -e "$(data 3)/REPAIRED"

done_testing
