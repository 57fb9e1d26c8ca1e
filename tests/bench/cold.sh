#!/bin/bash
# tests/bench/cold.sh - do reads of cold data hold up Raft or other clients?
#
#   cold.sh [KVD...]             (the one of BIN); several: in turn, on the same data
#
# A cluster of its own is filled and stopped, the page cache of its files dropped, and it
# is started again. Then one client reads a few warm keys and one writes a few, at a fixed
# rate, first alone, then beside others that read random cold keys.
# Prints the latency of the two, where the longest is also the longest gap, how often a
# leader was elected, how often a node's loop itself waited for the disk to read a page, and
# how many reads waited for that elsewhere. On a busy machine the last but one is what
# can be compared.
#
# Env: KEYS (10000000; 1200000 is the least with a state that kvd takes for large),
# VALUE_BYTES (256), SECONDS_EACH (10), COLD (5000 reads a second of cold keys, over 64
# clients; 512 under way at most), RATE (100 a second, of reader and writer each), BENCH_NODES (3), READS_PER_S
# (the disk gives each node so many; needs root and cgroups of version 1; as it is).
. "$(dirname "$0")/../e2e/lib.sh"

keys=${KEYS:-10000000}
bytes=${VALUE_BYTES:-256}
seconds=${SECONDS_EACH:-10}
nodes=${BENCH_NODES:-3}
programs=$BIN
limit=/sys/fs/cgroup/blkio/kvd-cold-$$
[ $# -gt 0 ] || set -- "$BIN/kvd"
export KVD_ARGS="--scrub-bytes-per-s 0 ${KVD_ARGS:-}" # Reading over everything would warm it.

end() {
  cluster wipe > /dev/null 2>&1
  [ ! -d "$limit" ] || rmdir "$limit"/* "$limit" 2> /dev/null
}
at_exit end

# Files that nobody has mapped leave the page cache.
drop() {
  local file
  sync
  find "$CLUSTER_DIR"/n*/data -type f | while read -r file; do
    dd if="$file" iflag=nocache count=0 status=none
  done
}

# Bounds what each node reads from the disk.
slow_down() {
  local device i
  device=$(stat -c '%Hd:0' "$CLUSTER_DIR")
  for ((i = 1; i <= nodes; i++)); do
    mkdir -p "$limit/n$i" &&
      echo "$device $READS_PER_S" > "$limit/n$i/blkio.throttle.read_iops_device" &&
      cat "$CLUSTER_DIR/n$i/pid" > "$limit/n$i/cgroup.procs" || return 1
  done
}

# Sums a counter over groups and nodes.
counter() {
  local i
  for ((i = 1; i <= nodes; i++)); do
    curl -s "http://127.0.0.1:$(http_port $i)/metrics"
  done | awk -v name="kvd_$1{" 'index($1, name) == 1 { n += $2 } END { printf "%d\n", n }'
}

# Pages that the disk had to be asked for, by the first thread of each node: its loop.
loop_reads() {
  cat "$CLUSTER_DIR"/n*/pid | while read -r pid; do
    sed 's/.*) //' "/proc/$pid/task/$pid/stat"
  done | awk '{ n += $10 } END { printf "%d\n", n }'
}

bench() {
  "$programs/kvctl" --endpoints "$(endpoints)" -o simple bench --bytes "$bytes" "$@"
}

# row KVD WHAT: the two clients beside whatever else goes on.
row() {
  local elected cold reads op
  elected=$(counter group_elections_won_total)
  cold=$(counter group_reads_cold_total)
  reads=$(loop_reads)
  local benches=()
  for op in get put; do
    # The reader's keys are others than those that the writer has in memory.
    bench --mix $op --clients 1 --flight 1000 --rate "${RATE:-100}" --keys "$([ $op = get ] && echo 200 || echo 20)" \
      --warmup 1s --duration "${seconds}s" > "$work/$op" &
    benches+=($!)
  done
  wait "${benches[@]}"
  reads=$(($(loop_reads) - reads))
  elected=$(($(counter group_elections_won_total) - elected))
  cold=$(($(counter group_reads_cold_total) - cold))
  for op in get put; do
    # shellcheck disable=SC2046,SC2059
    printf "$format" "$1" "$2" $op $(numbers "$work/$op") $elected $reads $cold
  done
}

# Of kvctl bench: done, p50, p99.9, longest, refused or unknown.
numbers() {
  awk 'NR == 2 { print $2, $4, $7, $8, $9 + $10 }' "$1"
}
format='%-10s %-10s %-4s %7s %8s %8s %8s %6s %9s %10s %10s\n'

up "$nodes" > "$work/up.out" 2>&1 || { cat "$work/up.out"; exit 1; }
bench --fill --keys "$keys" --clients 64 --flight 16 --mix get --warmup 0s --count 1 > "$work/fill" ||
  { cat "$work/fill"; exit 1; }
sleep 3 # Until all of it is in the state's file.
# shellcheck disable=SC2059
printf "$format" kvd beside op done p50_ms p99.9_ms max_ms failed elections loop_reads cold_reads
for kvd in "$@"; do
  cluster down > /dev/null
  mkdir -p "$work/bin" && cp "$kvd" "$work/bin/kvd" && cp "$programs/kvctl" "$work/bin/" || exit 2
  export BIN=$work/bin
  drop
  up "$nodes" > "$work/up.out" 2>&1 || { cat "$work/up.out"; exit 1; }
  [ -z "${READS_PER_S:-}" ] || slow_down || { echo "cold: READS_PER_S cannot be enforced on this machine" >&2; exit 2; }
  name=${kvd##*/}
  sleep 12 # Leaders go home.
  row "$name" nothing
  bench --mix get --clients 64 --flight 8 --rate "${COLD:-5000}" --keys "$keys" --warmup 0s \
    --duration "$((seconds + 2))s" > "$work/cold" &
  others=$!
  row "$name" cold
  wait $others
  # shellcheck disable=SC2046,SC2059
  printf "$format" "$name" '' cold $(numbers "$work/cold") '' '' ''
done
