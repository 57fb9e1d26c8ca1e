#!/bin/bash
# tests/e2e/534_jepsen_pauses.sh - kvjepsen does not report its own waiting or suspension as an outage.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 7

common=(--nodes 3 --env proxy --rate-min 0 --no-progress --store "$work/store")
shows() { grep -e "$1" "$work/out" || ! cat "$work/out"; }

# paused WHO: stops kvjepsen or its keeper for longer than --recovery-max, while a node is down.
paused() {
  local harness pid
  "$BIN/kvjepsen" "${common[@]}" --nemesis kill:one --rate 300 --time 20 --clean 2 --interval 60 --fault-ms 59s \
    --recovery-max 5000 > "$work/out" 2>&1 &
  harness=$!
  pid=$harness
  within 20 grep -q '#1 kill' "$work/out"
  [ "$1" = kvjepsen ] || pid=$(pgrep -P "$harness")
  kill -STOP "$pid"
  sleep 6 # The length of the fault under test.
  kill -CONT "$pid"
  wait "$harness" || ! cat "$work/out"
}

for who in kvjepsen keeper; do
  ok "a run is valid although its $who process was stopped" paused $who
  ok "it has judged availability" shows '^  availability valid'
  ok "it reports the pause" shows 'kvjepsen was paused from'
done

# The writes that the old leader has received are lost, and their deadline follows the end of the partition.
"$BIN/kvjepsen" "${common[@]}" --nemesis partition:leaders --groups 1 --keys 1 --rate 300 --time 19 --clean 3 \
  --interval 8 --fault-ms 3000 --deadline 4000 > "$work/out" 2>&1
blames_nothing() { shows '^VALID' && ! grep 'did not resume' "$work/out"; }
ok "writers that wait for their deadline are no outage" blames_nothing
done_testing
