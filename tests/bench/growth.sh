#!/bin/bash
# tests/bench/growth.sh - `make bench-growth`: what more keys, groups and nodes cost.
#
#   growth.sh [PART...]        (keys groups nodes idle)
#
#   keys     puts per second and bytes written per put with KEYS keys, three nodes, 8 groups
#   groups   the same with 8 and with 64 groups
#   nodes    the same on three and on five nodes; a group has three replicas on either
#   idle     1,000 groups that nobody asks: share of a processor that each node takes
#
# Bytes are those that all nodes together wrote to the disk, with the checkpoint behind the
# puts. Writes OUT.tsv, OUT.json and a picture of the curves.
#
# Env: ROUNDS (3), SECONDS_EACH (5), KEYS ("100000 1000000 10000000"; groups and nodes are
#      compared with the first), VALUE_BYTES (256), CLIENTS (64), FLIGHT (16), IDLE_GROUPS
#      (1000), OUT (build/growth), SVG (OUT.svg).
. "$(dirname "$0")/lib.sh"

rounds=${ROUNDS:-3}
seconds=${SECONDS_EACH:-5}
read -ra keys <<< "${KEYS:-100000 1000000 10000000}"
bytes=${VALUE_BYTES:-256}
out=${OUT:-${BUILD:-build}/growth}
svg=${SVG:-$out.svg}
[ $# -gt 0 ] || set -- keys groups nodes idle
for part in "$@"; do
  [[ $part =~ ^(keys|groups|nodes|idle)$ ]] || die "$part: keys, groups, nodes or idle"
done
for count in "${keys[@]}"; do
  [[ $count =~ ^[1-9][0-9]{0,8}$ ]] || die "KEYS=$KEYS: numbers, as in \"100000 1000000\""
done

# afresh NODES GROUPS: a new cluster, empty.
afresh() {
  quietly cluster wipe
  NGROUPS=$2 quietly up "$1"
}

# Waits until the disk is at rest: less than 64 KB in 2 s; five minutes at most.
disk_rest() {
  local before now tries
  now=$(disk_bytes)
  for ((tries = 0; tries < 150; tries++)); do
    before=$now
    sleep 2
    now=$(disk_bytes)
    [ $((now - before)) -ge 65536 ] || return 0
  done
  echo "growth: the disk did not become idle" >&2
}

fill() {
  local began
  began=$(date +%s)
  quietly ctl --timeout 60s bench --fill --keys "$1" --bytes "$bytes" --warmup 0s --count 1
  echo "filled $1 keys in $(($(date +%s) - began)) s" >&2
  leaders_rest
  disk_rest
}

# row PART X ROUND PER_S BYTES_PER_PUT SHARE: one line of the results; - for what is none.
row() {
  local IFS=$'\t'
  echo "$*" >> "$out.tsv"
}

# measure PART X KEYS
measure() {
  local round before puts per_s
  for ((round = 1; round <= rounds; round++)); do
    before=$(disk_bytes)
    read -r puts per_s < <(ctl -o simple bench --clients "${CLIENTS:-64}" --flight "${FLIGHT:-16}" \
      --warmup 0s --duration "${seconds}s" --keys "$3" --bytes "$bytes" | awk 'NR == 2 { print $2, $3 }')
    [ "${puts:-0}" -gt 0 ] || die "no puts were done"
    disk_rest
    row "$1" "$2" $round "$per_s" $((($(disk_bytes) - before) / puts)) -
  done
}

part_keys() {
  local count
  afresh 3 8
  for count in "${keys[@]}"; do
    fill "$count"
    measure keys "$count" "$count"
  done
}

part_groups() {
  local count
  for count in 8 64; do
    afresh 3 $count
    fill "${keys[0]}"
    measure groups $count "${keys[0]}"
  done
}

part_nodes() {
  local count
  for count in 3 5; do
    REPLICAS=3 afresh $count 8
    fill "${keys[0]}"
    measure nodes $count "${keys[0]}"
  done
}

part_idle() {
  local round before pid groups=${IDLE_GROUPS:-1000}
  afresh 3 "$groups"
  leaders_rest
  for ((round = 1; round <= rounds; round++)); do
    declare -A before=()
    for pid in $(node_pids); do
      before[$pid]=$(cpu_us "$pid")
    done
    sleep "$seconds"
    for pid in $(node_pids); do
      row idle "$groups" $round - - "$(awk -v us=$(($(cpu_us "$pid") - before[$pid])) \
        -v s="$seconds" 'BEGIN { printf "%.5f", us / s / 1e6 }')"
    done
  done
}

mkdir -p "$(dirname "$out")"
: > "$out.tsv"
for part in "$@"; do
  "part_$part"
  echo "$part done, load average $(cut -d' ' -f1-3 /proc/loadavg)" >&2
done
awk -f tests/bench/plot.awk -f tests/bench/growth.awk -v seconds="$seconds" -v bytes="$bytes" \
  -v when="$(date -u +%Y-%m-%dT%H:%MZ)" -v cores="$(nproc)" -v json="$out.json" -v svg="$svg" "$out.tsv"
