#!/bin/bash
# tests/e2e/310_redis_failover.sh - kill -9 of the leader while Redis libraries write.
# Tier: long, asan-long
#
# Each client uses a node that is not killed. In round I it sends SET LIBRARY:I I and INCR
# {count}LIBRARY, and prints "set I", "incr SUM" or "error TEXT" for each answer. The
# leader of all groups is killed.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
if ! command -v redis-cli > /dev/null; then
  plan 1
  skip "redis-cli" "redis-tools is not installed"
  done_testing
fi
plan 18

victim=1 stays=2
export LEAD=$victim
ok "three nodes start" up 3

leads_all() {
  "$python" "$e2e/rpc.py" leaders "$(endpoints)" |
    awk -v node="$victim" '$1 > 0 && $2 != node { other = 1 } END { exit other || !NR }'
}

declare -A pids
for library in python ioredis redis hiredis; do
  has_library $library || continue
  touch "$work/$library.out"
  with_library $library writes "$(client_port $stays)" "$work/stop" > "$work/$library.out" 2>&1 &
  pids[$library]=$!
done

# Waits until each client has 200 more answers.
all_go_on() {
  local library want
  more() { [ "$(wc -l < "$work/$library.out")" -ge "$want" ]; }
  for library in "${!pids[@]}"; do
    want=$(($(wc -l < "$work/$library.out") + 200))
    within 90 more || { tail "$work/$library.out" && return 1; }
  done
}
ok "the clients write through node $stays" all_go_on
must within 60 leads_all
ok "node $victim leads all groups and is killed" cluster kill "$victim"
ok "the clients keep writing" all_go_on
ok "the node comes back" up 3
ok "the clients still write" all_go_on
touch "$work/stop"

# The receiving node retries writes with deduplication, so no outcome is unknown.
has_no_error() { ! grep -vE '^(set|incr) [0-9]+$' "$1" && [ "$2" -eq 0 ]; }
counted_once() {
  local acked
  acked=$(grep -c '^incr ' "$2")
  sed -n 's/^incr //p' "$2" | diff - <(seq "$acked") &&
    diff <(redis_at "$victim" get "{count}$1") <(echo "$acked")
}
all_there() {
  sed -n 's/^set //p' "$2" > "$work/sets"
  [ -s "$work/sets" ] && sed "s/^/$1:/" "$work/sets" |
    xargs -n 1000 redis-cli -h 127.0.0.1 -p "$(client_port "$victim")" mget | diff - "$work/sets"
}
for library in python ioredis redis hiredis; do
  if [ -z "${pids[$library]:-}" ]; then
    skip_all 3 $library "the library is not installed"
    continue
  fi
  wait "${pids[$library]}"
  status=$? out=$work/$library.out
  echo "# $library: $(wc -l < "$out") answers"
  ok "$library: no command has failed" has_no_error "$out" $status
  ok "$library: each INCR counted once, in order" counted_once $library "$out"
  ok "$library: every acknowledged SET is there" all_there $library "$out"
done
done_testing
