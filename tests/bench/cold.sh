#!/bin/bash
# tests/bench/cold.sh - `make bench-cold`: three nodes whose data is larger than their memory.
#
#   cold.sh [PART...]        (waits scan add)
#
#   waits  the pages that the nodes read, and those for which their event loops wait, during
#          each kind of work
#   scan   a cold count against reading the state file; gets alone and beside counts
#   add    `kvctl group add` under 200 puts/s, with enough memory and with the limit
#
# Each node runs in a memory cgroup, and its files leave the page cache before each
# measurement. The scrubber is off, because its reads would be counted. Needs root.
#
# Env: LIMIT_MB (256), KEYS (600000, of 1,000 bytes), KVD_ARGS, TMPDIR (must be on a disk).
. "$(dirname "$0")/lib.sh"
. "$(dirname "$0")/../e2e/memory_lib.sh"

keys=${KEYS:-600000}
export KVD_ARGS="--scrub-bytes-per-s 0 ${KVD_ARGS:-}"
[ $# -gt 0 ] || set -- waits scan add
for part in "$@"; do
  [[ $part =~ ^(waits|scan|add)$ ]] || die "$part: expected waits, scan or add"
done
memory_cgroups_create "${LIMIT_MB:-256}" || die "cannot create memory cgroups; run as root"

bench() { ctl -o simple --timeout 30s bench --warmup 0s --connections shared --bytes 1000 --keys "$keys" "$@"; }
load() { quietly "$python" tests/bench/cold_load.py "$(client_port 1)" "$1" "$2" "$keys"; }
ms() { echo $((${EPOCHREALTIME/[.,]/} / 1000)); }
calc() { awk "BEGIN { printf \"%.1f\", $1 }"; }

evict() {
  find "$CLUSTER_DIR/n$1/data" -type f -exec sync {} \; -exec dd if={} iflag=nocache count=0 status=none \;
}

# restart stop|kill START: restarts all nodes without their page cache.
restart() {
  local i
  for i in 1 2 3; do quietly cluster "$1" $i; done
  for i in 1 2 3; do evict $i; done
  began=$(ms)
  for i in 1 2 3; do quietly "$2" $i; done
  quietly all_ready
}
start_unlimited() { cluster start "$1"; }

# Prints the pages that the nodes have read, and the major faults of their first threads.
counters() {
  local pid
  for pid in $(node_pids); do
    awk '/^read_bytes/ { printf "%d ", $2 / 4096 }' "/proc/$pid/io"
    sed 's/.*) //' "/proc/$pid/task/$pid/stat" | cut -d' ' -f10
  done | awk '{ pages += $1; faults += $2 } END { print pages, faults }'
}

# waits_row NAME PAGES FAULTS: prints the difference from those counters.
waits_row() {
  local pages faults
  read -r pages faults < <(counters)
  pages=$((pages - $2)) faults=$((faults - $3))
  printf '%-12s %7d pages read, %6d faults of event loops, %5s %%, %6s s\n' "$1" $pages $faults \
    "$(calc "100 * $faults / ($pages + 1)")" "$(calc "($(ms) - $began) / 1000")"
}

# waits NAME COMMAND...
waits() {
  local name=$1 before
  shift
  restart stop start_limited
  before=$(counters) began=$(ms)
  "$@"
  # shellcheck disable=SC2086
  waits_row "$name" $before
}

redis_keys() {
  local reply
  exec 3<> "/dev/tcp/127.0.0.1/$(client_port 1)"
  printf 'KEYS *nothing\r\n' >&3
  read -r -t 300 reply <&3
  exec 3>&-
  [[ $reply == '*0'* ]] || die "KEYS: $reply"
}

# Each node has applied what the leaders have committed.
has_caught_up() {
  local i
  for i in 1 2 3; do ctl_at $i --timeout 60s range --keys-only --limit 1 || return; done
  [ "$(node_metrics max | awk '/^kvd_group_applied_index/ { n += $2 } END { print 3 * n }')" = \
    "$(node_metrics sum | awk '/^kvd_group_applied_index/ { n += $2 } END { print n }')" ]
}

part_waits() {
  local before
  waits cas quietly bench --mix cas --clients 64 --count 20000
  waits transaction load txn 20000
  waits redis load redis 20000
  waits redis-keys redis_keys
  quietly bench --mix put=1,cas=1 --clients 16 --flight 16 --count 40000
  restart kill start_limited
  quietly within 300 has_caught_up
  waits_row replay 0 0
  quietly cluster stop 3
  quietly within 60 ctl put --timeout 1s key value
  quietly bench --mix put=1,cas=1 --clients 16 --flight 16 --count 50000
  restart stop start_limited
  quietly within 300 has_caught_up
  waits_row catch-up 0 0
  load ttl 20000
  waits expiry sleep 22
}

p90() { bench --mix get --clients 1 --flight 1000 --rate 200 --seed "$1" --count 600 | awk '$1 == "get" { print $5 }'; }

part_scan() {
  local i file_ms count_ms alone beside counter
  for i in 1 2 3; do quietly cluster stop $i; done
  evict 1
  began=$(ms)
  cat "$CLUSTER_DIR/n1/data/state/data.mdb" > /dev/null
  file_ms=$(($(ms) - began))
  restart stop start_limited
  began=$(ms)
  quietly ctl count --prefix bench/
  count_ms=$(($(ms) - began))
  echo "count        $count_ms ms, state file $file_ms ms: $(calc "$count_ms / $file_ms") times"
  restart stop start_limited
  alone=$(p90 1)
  while ctl count --prefix bench/ > /dev/null; do [ ! -e "$work/enough" ] || break; done &
  counter=$!
  beside=$(p90 2)
  touch "$work/enough"
  wait $counter
  echo "p90 of gets  $beside ms beside counts, $alone ms alone: $(calc "$beside / $alone") times"
}

# add_ms START: the time of a job from 8 to 9 groups.
add_ms() {
  local puts
  restart stop "$1"
  [ "$1" = start_limited ] || quietly ctl count
  [ "$1" = start_limited ] || cat "$CLUSTER_DIR"/n*/data/state/data.mdb > /dev/null
  bench --mix put --rate 200 --duration 1h > "$work/puts" &
  puts=$!
  began=$(ms)
  quietly ctl group add --wait 1h
  took=$(($(ms) - began))
  pkill -INT -P $puts
  wait $puts
  failed=$(awk '$1 == "put" { print $9 + $10 }' "$work/puts")
}

part_add() {
  local unlimited_ms
  add_ms start_unlimited
  unlimited_ms=$took
  quietly ctl group set-count 8 --wait 1h
  add_ms start_limited
  echo "group add    $took ms, $unlimited_ms ms with enough memory: $(calc "$took / $unlimited_ms") times; $failed failed puts"
}

NGROUPS=8 quietly up 3
quietly bench --fill --clients 16 --flight 16 --mix get --count 1
# Random writes scatter the leaves over the file, as in a store that has been in use.
quietly bench --mix put --clients 16 --flight 16 --count $((keys / 4))
for part in "$@"; do "part_$part"; done
