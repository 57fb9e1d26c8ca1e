#!/bin/bash
# tests/e2e/135_disk_faults.sh - data that is removed or replaced under a running node, a
# frozen file system, and a full btrfs. The last two need root and loop devices.
. "$(dirname "$0")/lib.sh"
plan 9

disk=$work/disk
export NGROUPS=2 KVD_ARGS="--reserve-bytes 1M --journal-bytes 4M"

# start DATA LOG: starts a single node outside the cluster, and waits until it takes writes.
start() {
  # shellcheck disable=SC2086
  "$BIN/kvd" --id 1 --data-dir "$1" --listen "127.0.0.1:$(client_port 5)" $KVD_ARGS > "$2" 2>&1 &
  pid=$!
  within 30 ctl_at 5 put key value --timeout 1s
}
has_exited() { ! kill -0 "$1"; }

# exits_with STATUS TEXT: the single node exits with STATUS, and has logged TEXT.
exits_with() {
  within 1 has_exited "$pid" || kill -KILL "$pid"
  wait "$pid"
  [ $? -eq "$1" ] && grep -F "$2" "$work/log" && return
  cat "$work/log"
  return 1
}

ok "three nodes start" up 3
cluster stop 3 > /dev/null
ok "two of them take writes" within 30 ctl put key value
removed() {
  local node
  node=$(cat "$CLUSTER_DIR/n2/pid")
  rm -r "$CLUSTER_DIR/n2/data" && within 1 grep -F "was removed" "$CLUSTER_DIR/n2/log" &&
    grep -F "kvctl help node" "$CLUSTER_DIR/n2/log" && within 30 is_gone "$node"
}
is_gone() { ! grep -q . "/proc/$1/cmdline"; }
ok "a node exits when its data directory is removed, and names the remedy" removed
refused() { ! ctl put key other --timeout 300ms; }
ok "no write is acknowledged with one copy" refused
cluster kill 1 > /dev/null

renamed() {
  start "$work/data" "$work/log" && mv "$work/data" "$work/away" &&
    within 1 grep -F data_dir=moved "$work/log" && ctl_at 5 put key value
}
ok "a node whose directory is only renamed warns and continues" renamed
replaced() { mkdir "$work/data" && exits_with 7 "data/ was replaced"; }
ok "it exits when another directory takes the name" replaced
stopped() {
  start "$work/data" "$work/log" && rm "$work"/data/log/*.journal && kill -TERM "$pid" &&
    exits_with 7 ".journal was removed"
}
ok "a stop right after a removal is not clean" stopped
done_testing
