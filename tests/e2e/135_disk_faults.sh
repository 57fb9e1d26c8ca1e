#!/bin/bash
# tests/e2e/135_disk_faults.sh - data removed or replaced under a running node, a frozen file system, and a full btrfs.
# Tier: ci
# The last two need root and loop devices.
. "$(dirname "$0")/lib.sh"
plan 11

disk=$work/disk
export NGROUPS=2 KVD_ARGS="--reserve-bytes 1M --journal-bytes 4M"

# start DATA LOG: starts a single node outside the cluster, and waits until it takes writes.
start() {
  # shellcheck disable=SC2086
  "$BIN/kvd" --id 1 --data-dir "$1" --listen "127.0.0.1:$(client_port 5)" $KVD_ARGS > "$2" 2>&1 &
  pid=$!
  within 30 ctl_at 5 put key value
}
has_exited() { ! kill -0 "$1"; }

# node_exits STATUS TEXT: the single node exits with STATUS, and has logged TEXT.
node_exits() {
  within 2 has_exited "$pid" || kill -KILL "$pid"
  wait "$pid"
  [ $? -eq "$1" ] && grep -F "$2" "$work/log" && return
  cat "$work/log"
  return 1
}

ok "three nodes start" up 3
must cluster stop 3
ok "two of them take writes" within 30 ctl put key value
removed() {
  local node
  node=$(cat "$CLUSTER_DIR/n2/pid")
  rm -r "$CLUSTER_DIR/n2/data" && within 2 grep -F "was removed" "$CLUSTER_DIR/n2/log" &&
    grep -F "kvctl help node" "$CLUSTER_DIR/n2/log" && within 30 is_gone "$node"
}
is_gone() { ! grep -q . "/proc/$1/cmdline"; }
ok "a node exits when its data directory is removed, and names the remedy" removed
# unacknowledged I: a write through node I is refused, or its outcome is unknown.
unacknowledged() { ctl_at "$1" put other value --timeout 2s; [[ $? == [45] ]]; }
ok "no write is acknowledged with one copy" unacknowledged 1
must cluster kill 1

renamed() {
  start "$work/data" "$work/log" && mv "$work/data" "$work/away" &&
    within 2 grep -F data_dir=moved "$work/log" && ctl_at 5 put key value
}
ok "a node whose directory is only renamed warns and continues" renamed
replaced() { mkdir "$work/data" && node_exits 7 "data/ was replaced"; }
ok "it exits when another directory takes the name" replaced
stopped() {
  start "$work/data" "$work/log" && rm "$work"/data/log/*.journal || return
  kill -TERM "$pid" # It may have noticed the removal already.
  node_exits 7 ".journal was removed"
}
ok "a stop right after a removal is not clean" stopped

# mount_image TYPE SIZE: mounts a new file system at $disk.
mount_image() {
  mkdir -p "$disk" && rm -f "$work/image" && truncate -s "$2" "$work/image" &&
    "mkfs.$1" -q "$work/image" && mount -o loop "$work/image" "$disk"
} > /dev/null 2>&1
unmount() {
  mountpoint -q "$disk" || return 0
  fsfreeze -u "$disk"
  kill -KILL "$pid"
  wait "$pid"
  umount "$disk"
} 2> /dev/null
at_exit unmount

# The log is on the frozen file system too, and gets a line for each request.
frozen() {
  local path
  KVD_ARGS+=" --log-level debug" start "$disk/data" "$disk/log" && fsfreeze -f "$disk" &&
    unacknowledged 5 || return 1
  for path in livez metrics; do
    curl -fsS --noproxy '*' --max-time 60 "http://127.0.0.1:$(http_port 5)/$path" || return 1
  done
  [ "$(ctl_at 5 get key --level stale --timeout 1m)" = value ]
}
thawed() { fsfreeze -u "$disk" && within 30 ctl_at 5 put other value; }
if command -v curl > /dev/null && mount_image ext4 64M; then
  ok "on a frozen file system, writes wait while HTTP and stale reads answer" frozen
  ok "writes continue after the thaw" thawed
else
  skip_all 2 "frozen file system" "needs root, a loop device, mkfs.ext4 and curl"
fi
unmount

# btrfs releases reservations in the background, so the disk is filled before each write.
# A write that only times out shows nothing.
fill_and_write() {
  local bytes
  for bytes in 65536 4096 4096; do
    dd if=/dev/zero of="$(mktemp -u "$disk/fillXXXXXX")" bs="$bytes"
    sync -f "$disk"
  done
  head -c 100000 /dev/zero | ctl_at 5 put big - --timeout 1s 2>&1 | grep -w NO_SPACE || has_exited "$pid"
}
# After a snapshot, btrfs needs new blocks even to overwrite the journal. The node exits at
# such a write, unless it has noticed the full disk before and refuses the request.
full() {
  start "$disk/data" "$work/log" && grep -F "is on btrfs" "$work/log" &&
    btrfs -q subvolume snapshot -r "$disk" "$disk/snapshot" && within 60 fill_and_write || return 1
  kill -KILL "$pid"
  wait "$pid"
  case $? in
    7) grep -F "No space left on device" "$work/log" && grep -F "free space" "$work/log" ;;
    137) echo "the node was still running" ;;
    *) ! cat "$work/log" ;;
  esac
}
freed() { rm "$disk"/fill* && sync -f "$disk" && start "$disk/data" "$work/log"; }
if mount_image btrfs 128M; then
  ok "on a full btrfs with a snapshot, the node has warned, and refuses the write or exits naming ENOSPC" full
  ok "it starts after space is freed" freed
else
  skip_all 2 "full btrfs" "needs root, a loop device and mkfs.btrfs"
fi
done_testing
