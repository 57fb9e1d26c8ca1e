#!/bin/bash
# tests/bench/cross.sh - the cost of cross-group transactions, relative to puts and one-slot ones.
#
#   cross.sh                     `make bench-cross`
#   cross.sh OLD_KVD NEW_KVD     compares two builds on puts and one-slot transactions
#
# Three nodes. Each round runs all shapes in rotating order; cross.c describes the workloads.
# The table has medians; ratios are taken within a round. Fails if a request fails, if the
# accounts do not add up, or if a cross-group transfer takes longer than 3.5 puts.
#
# Env: ROUNDS (5), MS_EACH (1000), SHAPES ("two:64 ...": workload, clients).
. "$(dirname "$0")/lib.sh"

rounds=${ROUNDS:-5}
ms=${MS_EACH:-1000}
kvcross=$BIN/kvcross
[ -x "$kvcross" ] || die "$kvcross is not built; run: make $kvcross"
[[ $# == [02] ]] || die "usage: cross.sh [OLD_KVD NEW_KVD]"

# measure SHAPE. Prints: per_s p50_us p99_us
measure() { "$kvcross" "$(endpoints)" "${1%:*}" "${1#*:}" "$ms"; }

# with old|new COMMAND...: runs COMMAND against that build's cluster.
with() {
  local base=$PORT_BASE
  [ "$1" = old ] || base=$((PORT_BASE + 40))
  BIN=$work/$1 CLUSTER_DIR=$work/c_$1 PORT_BASE=$base "${@:2}"
}

# Prints: per_s p50_us p99_us, and the nodes' CPU time per request, in units of 0.01 us.
measure_cpu() {
  local before row
  local -a pids
  mapfile -t pids < <(node_pids)
  before=$(cpu_us "${pids[@]}")
  row=$(measure "$1") || return
  echo "$row $((($(cpu_us "${pids[@]}") - before) * 100 * 1000 * 5 / (${row%% *} * ms * 6 + 1)))"
}

wipe_both() {
  with old cluster wipe
  with new cluster wipe
} > /dev/null 2>&1

compare() {
  local -A kvd=([old]=$1 [new]=$2)
  local name shape round row per_s p50 p99 cpu order=(old new)
  at_exit wipe_both
  for name in old new; do
    mkdir "$work/$name"
    cp "${kvd[$name]}" "$work/$name/kvd" && cp "$BIN/kvctl" "$work/$name" || exit 2
    quietly with $name up 3
  done
  with new leaders_rest
  for ((round = 1; round <= rounds; round++)); do
    for shape in ${SHAPES:-put:1 slot:1 put:64 slot:64}; do
      for name in "${order[@]}"; do
        row=$(with "$name" measure_cpu "$shape") || exit
        read -r per_s p50 p99 cpu < <(awk '{ print $1, $2 / 1000, $3 / 1000, $4 }' <<< "$row")
        printf '%s\t' "$round" "$name" "$shape:1" "$per_s" "$p50" "$p99" 0 0 0 "$cpu" >> "$work/rows.$name"
        cut -d' ' -f1 /proc/loadavg >> "$work/rows.$name"
      done
    done
    order=("${order[1]}" "${order[0]}")
  done
  cat "$work/rows.new" "$work/rows.old" | awk -f tests/bench/plot.awk -f tests/bench/versus.awk
}

if [ $# -eq 2 ]; then
  compare "$1" "$2"
  exit
fi
read -ra shapes <<< "${SHAPES:-put:1 slot:1 two:1 read:1 put:64 slot:64 two:64 first:64 other:64}"
quietly up 3
leaders_rest
for ((round = 1; round <= rounds; round++)); do
  for shape in "${shapes[@]}"; do
    row=$(measure "$shape") || exit
    echo "$round $shape $row" >> "$work/rows"
  done
  mapfile -t shapes < <(shuf -e "${shapes[@]}")
done
sum=$("$kvcross" "$(endpoints)" sum) || exit
[ "$sum" = 0 ] || { echo "cross: the accounts add up to $sum, not 0" >&2; exit 1; }
awk -f tests/bench/plot.awk -f tests/bench/cross.awk "$work/rows"
