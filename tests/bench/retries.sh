#!/bin/bash
# tests/bench/retries.sh - the extra load from client retries when a leader dies.
#
#   retries.sh [RUNS] [SECONDS]       (3 5)
#
# Starts its own cluster. First 64 clients with sessions, each with 4 puts in flight, measure
# the peak rate. The usual load is a quarter of that, as on a cluster with spare capacity.
# Each run offers three times the usual load at a fixed rate (kvctl bench --rate), and kills
# the node that leads the most groups after two fifths of the time. Prints the attempts per
# success, and the longest delay of a write from its scheduled time, which bounds how long
# any group was unavailable. Fails at 1.2 attempts per success, or if a write fails.
#
# Env: USUAL (puts per second; skips the measurement).
. "$(dirname "$0")/lib.sh"

runs=${1:-3}
seconds=${2:-5}
usual=${USUAL:-}
[[ $runs =~ ^[1-9][0-9]{0,2}$ && $seconds =~ ^[1-9][0-9]{0,2}$ && $usual =~ ^([1-9][0-9]{0,5})?$ ]] ||
  die "the arguments must be positive integers; usage: [USUAL=N] retries.sh [RUNS] [SECONDS]"

puts() {
  ctl bench --session on --clients 64 -o json "$@" > "$work/bench.json" || die "kvctl bench failed"
}
# Prints the integer part of a field of the last report.
field() {
  grep -o "\"$1\":[0-9]*" "$work/bench.json" | cut -d : -f 2
}

quietly up 3
if [ -z "$usual" ]; then
  puts --flight 4 --warmup 500ms --duration 3s
  usual=$(($(field per_s) / 4 + 1))
  echo "most=$(field per_s)/s"
fi
echo "usual=$usual/s load=$((3 * usual))/s"
status=0
for ((run = 1; run <= runs; run++)); do
  victim=$(busiest)
  puts --flight 256 --rate $((3 * usual)) --warmup 500ms --duration "${seconds}s" &
  writers=$!
  sleep "$(awk -v s="$seconds" 'BEGIN { print 0.5 + 0.4 * s }')"
  quietly cluster kill "$victim"
  wait $writers || exit 1
  awk -v run="$run" -v node="$victim" -v good="$(field 'done')" -v sendings="$(field sendings)" \
    -v failed=$(($(field not_done) + $(field unknown))) -v missed="$(field missed)" -v gap="$(field gap_ms)" '
    BEGIN {
      printf "run=%d killed=%d done=%d failed=%d never_begun=%d sendings_per_success=%.3f longest_wait_ms=%d\n",
        run, node, good, failed, missed, sendings / good, gap
      exit failed > 0 || sendings >= 1.2 * good
    }' || status=1
  [ "$run" -eq "$runs" ] || quietly up 3
done
exit $status
