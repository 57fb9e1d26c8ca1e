#!/bin/bash
# tests/bench/replace.sh - `make bench-replace`: the time to rebuild a lost disk.
#
# Fills three nodes. Node 3 then loses its disk, first on an idle cluster and then under
# puts from 64 clients. The time is that of `kvctl node replace 3 --wait`. The nodes' metrics
# give the put rate before the loss and during the copy. Exits 1 if a request failed.
#
# Env: KEYS (100000), VALUE_BYTES (1024), CLIENTS (64). KEYS=1000000 is 1 GB.
. "$(dirname "$0")/lib.sh"

keys=${KEYS:-100000}
bench=(bench --keys "$keys" --bytes "${VALUE_BYTES:-1024}" --clients "${CLIENTS:-64}" --session on)

now() { date +%s.%N; }
# Nodes 1 and 2 both have every group, so puts are half of their applied entries.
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
echo "$keys keys, idle: rebuilt after $idle s"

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
echo "under load: rebuilt after $loaded s; $meanwhile puts/s, $before before:" \
  "$(awk -v a="$meanwhile" -v b="$before" 'BEGIN { printf "%.2f", a / b }'); $failed failed"
[ "$failed" -eq 0 ]
