#!/bin/bash
# tests/bench/tls.sh - the cost of TLS and permission checks: a plain against a secure cluster.
#
#   tls.sh              `make bench-tls`
#
# Both clusters have three nodes and the same keys; locked.sh defines `open`, `root` and
# `user`. Each round runs one shape in each way with `kvctl bench`. Its warm-up, which includes
# the handshakes, is not counted (storm.sh measures those). The table has medians; ratios are
# taken within a round. CPU time is that of the nodes. A failed request stops the script.
# Before the rounds, CONNS clients each get one key from one node and stay connected, which
# gives the memory per idle connection. No figure has a target.
#
# Env: ROUNDS (7), WARMUP (4 seconds; all handshakes must fit in it), SECONDS_EACH (1),
#      KEYS (100000), VALUE_BYTES (256), CONNS (10000),
#      SHAPES ("get:64:1 ...": op, clients, requests in flight per client).
# shellcheck source=tests/bench/locked.sh
. "$(dirname "$0")/locked.sh"

rounds=${ROUNDS:-7}
warmup=${WARMUP:-4}
seconds=${SECONDS_EACH:-1}
keys=(--keys "${KEYS:-100000}" --bytes "${VALUE_BYTES:-256}")
conns=${CONNS:-10000}
shapes=${SHAPES:-get:64:1 put:64:1 get:64:16 put:64:16}
ways=(open root user)

# measure SHAPE. Prints: per_s us_per_op
measure() {
  local op clients flight before count per_s failed
  local -a pids
  mapfile -t pids < <(node_pids)
  IFS=: read -r op clients flight <<< "$1"
  "$BIN/kvctl" -o simple bench --mix "$op" --clients "$clients" --flight "$flight" \
    --warmup "${warmup}s" --duration "${seconds}s" "${keys[@]}" > "$work/bench" &
  sleep "$warmup"
  before=$(cpu_us "${pids[@]}")
  wait $!
  read -r count per_s failed < <(awk 'NR == 2 { print $2, $3, $9 + $10 }' "$work/bench")
  [ "${count:-0}" -gt 0 ] || die "no numbers for $1"
  [ "$failed" -eq 0 ] || die "$1: $failed requests failed, $count were done"
  awk -v per_s="$per_s" -v us=$(($(cpu_us "${pids[@]}") - before)) -v count="$count" \
    'BEGIN { print per_s, us / count }'
}

# Prints the KB that an idle connection costs a node.
idle_kb() {
  local failed kb
  read -r _ failed _ _ _ _ _ kb < <("$BIN/kvstorm" "$conns" 0 0 "$(first_pid)")
  [ "${failed:-1}" -eq 0 ] || die "not all of $conns clients connected"
  echo "$kb"
}

both_up "$conns"
# First, while the nodes have no freed memory that connections could take.
open_kb=$(at open idle_kb) && tls_kb=$(at user idle_kb) || exit
for way in open user; do
  quietly at $way "$BIN/kvctl" bench --fill "${keys[@]}" --duration 1s
done
at open leaders_rest
at user leaders_rest
for shape in $shapes; do
  for ((round = 1; round <= rounds; round++)); do
    for way in "${ways[@]}"; do
      row=$(at "$way" measure "$shape") || exit
      echo "$round $shape $way $row" >> "$work/rows"
      # An idle second triggers checkpoints, on the disk that the other cluster needs.
      [[ $shape != put* ]] || sleep 2.5
    done
    mapfile -t ways < <(shuf -e "${ways[@]}")
  done
  echo "$shape done, load average $(cut -d' ' -f1-3 /proc/loadavg)" >&2
done
awk -f tests/bench/tls.awk "$work/rows"
echo
echo "$conns idle connections: $open_kb KB each without TLS, $tls_kb KB with it"
