#!/bin/bash
# tests/bench/stalls.sh - `make bench-stalls`: do writers notice what nodes do on the side?
#
#   stalls.sh [CASE...]        quiet is always there
#
#   quiet        nothing but puts: no checkpoint, no compaction
#   checkpoints  each group writes one every 2 s
#   snapshot     kvd's defaults, and a node that was away for longer than the log window
#                comes back: checkpoints, compactions, and a snapshot of each group
#   restart      a node that leads nothing ends and comes back, again and again
#
# Puts are due RATE times a second, whether earlier ones have ended or not, and their
# latency counts from there: a stall is in p99.9 with all that it held up, and the longest
# gap is what the unluckiest writer waited. Ratios to the quiet run are taken within a
# round. Fails when the median ratio is above 2 or the median gap above 50 ms.
#
# Env: ROUNDS (5), SECONDS_EACH (6), RATE (5000), KEYS (1000000), VALUE_BYTES (256),
#      LOG_WINDOW (32768, of the case snapshot).
. "$(dirname "$0")/lib.sh"

rounds=${ROUNDS:-5}
seconds=${SECONDS_EACH:-6}
window=${LOG_WINDOW:-32768}
load=(--keys "${KEYS:-1000000}" --bytes "${VALUE_BYTES:-256}")
still="--checkpoint-ms 3600000 --delta-bytes 16G --log-window 100000000 --log-bytes 1024G"
[ $# -gt 0 ] || set -- checkpoints snapshot restart
for name in "$@"; do
  [[ $name =~ ^(checkpoints|snapshot|restart)$ ]] || die "$name: checkpoints, snapshot or restart"
done

# begin FLAGS: all nodes afresh with these flags, their leaders spread and at rest.
begin() {
  [ ! -f "$CLUSTER_DIR/params" ] || quietly cluster down
  KVD_ARGS="--spread-leaders $1" quietly up 3
  leaders_rest
}

# What happens beside the puts. Node 3 was away and leads nothing; leaders come back to
# it 5 s after the last node came or went.
beside_quiet() { :; }
beside_checkpoints() { :; }
beside_snapshot() {
  sleep 1
  cluster start 3
}
beside_restart() {
  local left
  for ((left = seconds; left >= 3; left -= 3)); do
    sleep 1
    cluster stop 3
    sleep 0.5
    cluster start 3
    sleep 1.5
  done
}

# measure CASE: prints round, case, per_s, p50, p99.9, gap, failed and what happened.
measure() {
  local beside
  node_metrics sum > "$work/before"
  { sleep 1; "beside_$1"; } > "$work/beside.out" 2>&1 &
  beside=$!
  # In the first second clients connect: up to 100 ms that say nothing of the nodes.
  ctl -o json bench --clients 64 --flight 16 --rate "${RATE:-5000}" --warmup 1s \
    --duration "${seconds}s" "${load[@]}" > "$work/bench.json" || die "no puts were done"
  wait $beside
  within 10 cluster wait
  node_metrics sum > "$work/after"
  "$python" - "$round" "$1" "$work/bench.json" "$work/before" "$work/after" << 'EOF_ROW'
import json, sys

def total(path, name):
    with open(path) as lines:
        return sum(float(line.split()[1]) for line in lines if line.startswith("kvd_group_%s_total{" % name))

run = json.load(open(sys.argv[3]))
put = run["ops"]["put"]
row = [put["per_s"], put["latency_ms"]["p50"], put["latency_ms"]["p99.9"], run["gap_ms"],
       put["not_done"] + put["unknown"]]
row += [max(0, total(sys.argv[5], name) - total(sys.argv[4], name))
        for name in ("checkpoints", "compactions", "snapshots_installed", "elections_won")]
print("\t".join(sys.argv[1:3] + ["%.6g" % value for value in row]))
EOF_ROW
}

KVD_ARGS=$still quietly up 3
quietly ctl bench --fill --duration 1s "${load[@]}"
for ((round = 1; round <= rounds; round++)); do
  for name in quiet "$@"; do
    case $name in
      quiet) begin "$still" ;;
      checkpoints) begin "$still --checkpoint-ms 2000" ;;
      snapshot)
        begin "--log-window $window"
        quietly cluster stop 3
        quietly ctl bench --flight 16 --warmup 0s --count $((window * 12)) "${load[@]}"
        ;;
      restart)
        begin "$still"
        quietly cluster stop 3
        quietly cluster start 3
        quietly cluster wait
        ;;
    esac
    measure "$name" >> "$work/rows"
  done
  echo "round $round of $rounds done, load average $(cut -d' ' -f1-3 /proc/loadavg)" >&2
done
awk -f tests/bench/plot.awk -f tests/bench/stalls.awk "$work/rows"
