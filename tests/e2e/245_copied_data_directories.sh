#!/bin/bash
# tests/e2e/245_copied_data_directories.sh - nodes start from data directories that were copied to another disk or rolled back.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 16

keys=20
write() { # PREFIX: writes keys with this prefix and waits for each acknowledgment.
  local i
  for ((i = 1; i <= keys; i++)); do
    within 60 ctl put "$1/$i" x || return 1
  done
}
count() { ctl --timeout 1m count --prefix "$1/"; }
# put_back FROM I: replaces node I's data directory with a copy of FROM.
put_back() { rm -rf "$CLUSTER_DIR/n$2/data" && cp -a "$1" "$CLUSTER_DIR/n$2/data"; }
# whole I...: these nodes have logged that they caught up after a suspected rollback.
whole() {
  local i
  for i; do
    grep -o 'data=[a-z]*' "$CLUSTER_DIR/n$i/log" | tail -n 1 | grep whole || return 1
  done
}

ok "three nodes start" up 3
ok "keys are written" write moved
must cluster down
for i in 1 2 3; do
  mv "$CLUSTER_DIR/n$i/data" "$work/disk$i"
  put_back "$work/disk$i" $i
  rm -rf "$work/disk$i"
done
ok "all three start from copies of their data directories" up 3
is "everything is there" $keys count moved
ok "all three clear the suspected rollback" within 60 whole 1 2 3

# The same command with another --data-dir.
mapfile -d '' -t command < "/proc/$(cat "$CLUSTER_DIR/n2/pid")/cmdline"
must cluster stop 2
mv "$CLUSTER_DIR/n2/data" "$work/old2"
cp -a "$work/old2" "$work/disk2"
: > "$CLUSTER_DIR/n2/log"
"${command[@]/#$CLUSTER_DIR\/n2\/data/$work/disk2}" > "$CLUSTER_DIR/n2/log" 2>&1 &
moved=$!
ok "a node continues from another disk" within 60 whole 2
must cluster stop 1
ok "and its vote and its disk count: two nodes take writes" write disk
kill $moved
wait $moved
must put_back "$work/disk2" 2
ok "its data directory moves back" up 3
is "everything is there" $keys count disk
ok "it clears the suspected rollback again" within 60 whole 2

# Node 3 is rolled back and loses writes that only node 1 also has.
must cluster stop 3
cp -a "$CLUSTER_DIR/n3/data" "$work/backup"
ok "node 3 has a backup" up 3
must cluster stop 2
ok "nodes 1 and 3 take writes" write acked
must cluster stop 3
must cluster stop 1
must put_back "$work/backup" 3
must cluster start 3
must cluster start 2
# Reads may fail while node 1 is down, but a result must be complete.
never_incomplete() {
  local got
  for _ in 1 2 3; do
    got=$(ctl --timeout 1s range --prefix acked/ --keys-only)
    case $? in
      0) [ "$(grep -c . <<< "$got")" -eq "$keys" ] || return ;;
      3 | 4) ;;
      *) return 1 ;;
    esac
  done
}
ok "a rolled-back node and a lagging node never serve an incomplete result" never_incomplete
ok "all three are back" up 3
is "everything is there" $keys count acked
ok "and the cluster takes writes" write after
done_testing
