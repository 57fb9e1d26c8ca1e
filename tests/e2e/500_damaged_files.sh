#!/bin/bash
# tests/e2e/500_damaged_files.sh - files without data never block a start, and a damaged log names its file.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 5

export NGROUPS=2 KVD_ARGS="--journal-bytes 1M --reserve-bytes 1M"
data=$CLUSTER_DIR/n3/data

zeroed() { head -c "$(stat -c %s "$1")" /dev/zero | dd of="$1" conv=notrunc status=none; }
truncated() { truncate -s 1 "$1"; }
overwritten() { seq -s x 900 2000 | dd of="$1" conv=notrunc status=none; }

# serves_with FAULT: node 3 crashes, every file without data gets the fault, and the node catches up.
serves_with() {
  local file
  cluster kill 3 || return
  mkdir -p "$data"/{history,log/defrag,log/next,state/defrag}
  for file in NEW STOPPED kvd.level snap/1-00000000000000aa.{snap,tmp,recv} history/000000000000001.changes \
    log/next/data.mdb {log,state}/{lock.mdb,defrag/data.mdb}; do
    [ -e "$data/$file" ] || seq 100 > "$data/$file"
  done
  for file in "$data"/{LOCK,PLACE,NEW,STOPPED,kvd.level,ballast,snap/*,history/*,log/next/*,*/lock.mdb,*/defrag/*}; do
    "$1" "$file" || return
  done
  until_known ctl put fault "$1" && cluster start 3 && within 10 has_fault "$1"
}
has_fault() { [ "$(ctl_at 3 -o simple get fault --level stale)" = "$1" ]; }

must up
for fault in zeroed truncated overwritten; do
  ok "a node starts although its files without data are $fault" serves_with $fault
done
ok "the cluster is healthy" within 10 ctl check

must cluster kill 3
zeroed "$data"/log/*.journal
cluster start 3 > /dev/null 2>&1
ok "a zeroed journal stops the node with the file and the remedy" \
  within 5 grep -q '[0-9a-f]\.journal: .*kvctl node replace 3' "$CLUSTER_DIR/n3/log"
done_testing
