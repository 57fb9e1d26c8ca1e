#!/bin/bash
# tests/bench/retries.sh - how much clients add to the load when a leader dies.
#
#   retries.sh [RUNS] [SECONDS]       (3 5)
#
# A cluster of its own. First 64 clients, each with 4 numbered puts under way, write as fast
# as they can. The usual load is a quarter of that, as for a cluster with room to spare.
# In each run three times the usual load comes at its own pace (kvctl bench --rate), and
# the node that leads most groups is killed after two fifths of the time. Prints sendings per
# success, and the longest time that a write waited from when it was due: no group was
# without a write for longer. Fails at 1.2 sendings per success, or when a write fails.
#
# Env: USUAL (puts a second, instead of measuring).
. "$(dirname "$0")/lib.sh"

runs=${1:-3}
seconds=${2:-5}
usual=${USUAL:-}
[[ $runs =~ ^[1-9][0-9]{0,2}$ && $seconds =~ ^[1-9][0-9]{0,2}$ && $usual =~ ^([1-9][0-9]{0,5})?$ ]] ||
  die "whole numbers above 0, please; usage: [USUAL=N] retries.sh [RUNS] [SECONDS]"

puts() {
  ctl bench --session on --clients 64 -o json "$@" > "$work/bench.json" || die "kvctl bench failed"
}
# The whole part of a number of the last report.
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
