#!/bin/bash
# tests/bench/replace.sh - `make bench-replace`: how long until a lost disk is mended?
#
# Three nodes are filled; node 3 loses its disk, first on an idle cluster, then under the
# puts of 64 clients. The time is that of `kvctl node replace 3 --wait`. Puts are counted by
# the nodes: before with all three, and while the copy runs. Exits 1 if a request failed.
#
# Env: KEYS (100000), VALUE_BYTES (1024), CLIENTS (64). KEYS=1000000 are 1 GB.
. "$(dirname "$0")/lib.sh"

keys=${KEYS:-100000}
bench=(bench --keys "$keys" --bytes "${VALUE_BYTES:-1024}" --clients "${CLIENTS:-64}" --session on)

now() { date +%s.%N; }
# Of nodes 1 and 2, which have each group: half the entries that they applied.
puts() {
  local i
  for i in 1 2; do curl -sf "http://127.0.0.1:$(http_port $i)/metrics"; done |
    awk '/^kvd_group_applied_total/ { sum += $2 } END { printf "%.0f\n", sum / 2 }'
}
lose() {
  cluster stop 3
  rm -rf "$CLUSTER_DIR/n3/data"
  cluster start 3
  quietly within 30 ctl node replace 3 --dry-run
}
# timed COMMAND...: prints its seconds, and the puts per second meanwhile.
timed() {
  local began before
  before=$(puts) began=$(now)
  quietly "$@"
  awk -v a="$began" -v b="$(now)" -v n=$(($(puts) - before)) 'BEGIN { printf "%.1f %.0f\n", b - a, n / (b - a) }'
}

quietly up 3
quietly ctl "${bench[@]}" --fill --flight 16 --count 1 --warmup 0 --timeout 1m
leaders_rest
lose
read -r idle _ <<< "$(timed ctl node replace 3 --wait 20m)"
echo "$keys keys, idle: whole after $idle s"

leaders_rest
"$BIN/kvctl" --endpoints "$(endpoints)" -o json "${bench[@]}" --duration 1h > "$work/bench.json" &
load=$!
sleep 5
read -r _ before <<< "$(timed sleep 10)"
lose
read -r loaded meanwhile <<< "$(timed ctl node replace 3 --wait 20m)"
kill -INT $load
wait $load
failed=$("$python" -c 'import json, sys; print(sum(json.load(sys.stdin)["errors"].values()))' < "$work/bench.json")
echo "under load: whole after $loaded s; $meanwhile puts/s, $before before:" \
  "$(awk -v a="$meanwhile" -v b="$before" 'BEGIN { printf "%.2f", a / b }'); $failed failed"
[ "$failed" -eq 0 ]
