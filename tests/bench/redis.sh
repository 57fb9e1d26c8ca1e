#!/bin/bash
# tests/bench/redis.sh - compares kvd over RESP, kvd over MessagePack, and redis-server.
#
#   redis.sh             `make bench-redis`; needs `make deps-bench`
#
#   resp    three kvd nodes; kvrival spreads its clients over them, and the nodes forward
#   any     the same program and nodes over MessagePack, without sessions
#   same    the same work as resp: `any` for gets; libkv with sessions, at any node, for puts
#   libkv   libkv's defaults: MessagePack to the leaders, with sessions
#   redis   one redis-server without a replica, which fsyncs each write before it replies
#
# All systems have the same keys. Each round runs one shape on each system. The table has
# medians. Ratios are taken within a round, and rounds are short, because the speed of a
# shared machine varies from second to second. CPU time is user plus system time of all
# servers. A failed request stops the script.
#
# Env: ROUNDS (41), SECONDS_EACH (0.25), KEYS (100000), VALUE_BYTES (256), SYSTEMS (all),
#      SHAPES ("get:1:1 ...": op, clients, requests in flight per client).
# shellcheck source=tests/bench/lib.sh
. "$(dirname "$0")/lib.sh"

rounds=${ROUNDS:-41}
seconds=${SECONDS_EACH:-0.25}
ms=$(awk -v s="$seconds" 'BEGIN { printf "%d", s * 1000 }')
keys=${KEYS:-100000}
bytes=${VALUE_BYTES:-256}
shapes=${SHAPES:-get:1:1 get:64:1 get:64:16 put:1:1 put:64:1 put:64:16}
read -ra systems <<< "${SYSTEMS:-resp any same libkv redis}"

[ -x "$BIN/kvrival" ] || die "$BIN/kvrival is not built; run: make $BIN/kvrival"
redis_needed

# rival WIRE ENDPOINTS OPTION...
rival() {
  "$BIN/kvrival" "$1" -e "$2" -k "$keys" -v "$bytes" "${@:3}"
}

# run_one SYSTEM OP CLIENTS FLIGHT. Prints: done per_s failed
run_one() {
  local -a load=(-m "$2" -c "$3" -f "$4" -w 0 -t "$seconds")
  local routing=leader
  [ "$1" != same ] || routing=endpoints
  if [ "$1" = libkv ] || [ "$1" = same ]; then
    ctl -o simple bench --mix "$2" --clients "$3" --flight "$4" --session on --warmup 0s \
      --routing $routing --duration "${ms}ms" --keys "$keys" --bytes "$bytes" |
      awk 'NR == 2 { print $2, $3, $9 + $10 }'
    return
  fi
  case $1 in
    resp) rival redis "$(endpoints)" "${load[@]}" ;;
    any) rival kvd "$(endpoints)" "${load[@]}" ;;
    redis) rival redis "127.0.0.1:$redis_port" "${load[@]}" ;;
  esac | awk '{ print $1, $2, $7 }'
}

# measure SYSTEM SHAPE. Prints: per_s us_per_op
measure() {
  local op clients flight before count per_s failed
  local -a pids=("$redis_pid")
  [ "$1" = redis ] || mapfile -t pids < <(node_pids)
  IFS=: read -r op clients flight <<< "$2"
  before=$(cpu_us "${pids[@]}")
  read -r count per_s failed <<< "$(run_one "$1" "$op" "$clients" "$flight")"
  [ "${count:-0}" -gt 0 ] || die "$1 gave no numbers for $2"
  [ "$failed" -eq 0 ] || die "$1, $2: $failed requests failed, $count were done"
  awk -v per_s="$per_s" -v us=$(($(cpu_us "${pids[@]}") - before)) -v count="$count" \
    'BEGIN { print per_s, us / count }'
}

quietly up 3
redis_start
quietly ctl bench --fill --keys "$keys" --bytes "$bytes" --duration 1s
quietly rival redis "127.0.0.1:$redis_port" -m fill
leaders_rest
for shape in $shapes; do
  for ((round = 1; round <= rounds; round++)); do
    for system in "${systems[@]}"; do
      [[ "$system $shape" != "same get"* ]] || continue
      row=$(measure "$system" "$shape") || exit
      echo "$round $shape $system $row" >> "$work/rows"
      [[ "$system $shape" != "any get"* ]] || echo "$round $shape same $row" >> "$work/rows"
    done
    # A run that follows puts pays for their checkpoints, so the order rotates.
    mapfile -t systems < <(shuf -e "${systems[@]}")
  done
  echo "$shape done, load average $(cut -d' ' -f1-3 /proc/loadavg)" >&2
done
awk -f tests/bench/redis.awk "$work/rows"
