#!/bin/bash
# tests/bench/versus.sh - kvd beside Debian's etcd and redis-server, in turn.
#
#   versus.sh            `make bench-versus`; needs `make deps-bench`
#
# Three nodes of kvd, of which one has --lead, as etcd has one leader; three with the
# defaults ("spread"); three of etcd with its defaults; and one redis-server that syncs
# each write before it answers and replicates to nobody: the not replicated upper bound.
# All on this machine's disk and loopback. Each round runs every shape on all of them one
# after the other, so that what else the machine does hits all alike; ratios are taken
# within a round. etcd is started afresh for each round, and reads come first, because 3.4
# reads slowly after a burst of writes. Up to 64 requests under way go to etcd's leader,
# more are spread over its nodes, as suits it best; libkv asks leaders. The first second
# of each run, in which clients connect, does not count.
#
# Env: ROUNDS (5), SECONDS_EACH (5), KEYS (100000), VALUE_BYTES (256),
#      SHAPES ("get:1:1 ...": op, clients, requests under way on each),
#      SYSTEMS ("kvd etcd redis spread"), OUT (build/versus: OUT.tsv, OUT.json, OUT.svg, OUT.md),
#      WRITE (1: OUT.md replaces the table in docs/benchmarks.md).
. "$(dirname "$0")/lib.sh"

rounds=${ROUNDS:-5}
seconds=${SECONDS_EACH:-5}
keys=${KEYS:-100000}
bytes=${VALUE_BYTES:-256}
systems=${SYSTEMS:-kvd etcd redis spread}
out=${OUT:-${BUILD:-build}/versus}
shapes=${SHAPES:-get:1:1 get:16:1 get:64:1 get:256:1 get:64:16 put:1:1 put:16:1 put:64:1 put:256:1 put:64:16}

etcd_needed
redis_needed

# spread COMMAND...: with the second cluster, whose ports lie behind those of etcd.
spread() {
  CLUSTER_DIR=$work/spread PORT_BASE=$((PORT_BASE + 7)) "$@"
}

versus_finish() {
  [ ! -d "$work/spread" ] || spread cluster wipe > /dev/null 2>&1
}
at_exit versus_finish

pids_of() {
  case $1 in
    kvd) node_pids ;;
    spread) spread node_pids ;;
    etcd) etcd_pids ;;
    redis) echo "$redis_pid" ;;
  esac
}

# Prints: done per_s p50 p99 p99.9 max failed
run_one() {
  local system=$1 op=$2 clients=$3 flight=$4 at
  case $system in
    kvd)
      ctl -o simple bench --mix "$op" --clients "$clients" --flight "$flight" --warmup 1s \
        --duration "${seconds}s" --keys "$keys" --bytes "$bytes" 2> "$work/err" |
        awk 'NR == 2 { print $2, $3, $4, $6, $7, $8, $9 + $10 }'
      ;;
    spread) spread run_one kvd "${@:2}" ;;
    etcd)
      at=$(etcd_leader)
      [ $((clients * flight)) -le 64 ] || at=$(etcd_all)
      "$BIN/kvrival" etcd -e "$at" -m "$op" -c "$clients" -f "$flight" -w 1 -t "$seconds" \
        -k "$keys" -v "$bytes" 2> "$work/err"
      ;;
    redis)
      "$BIN/kvrival" redis -e "127.0.0.1:$redis_port" -m "$op" -c "$clients" -f "$flight" \
        -w 1 -t "$seconds" -k "$keys" -v "$bytes" 2> "$work/err"
      ;;
  esac
}

fill() {
  case $1 in
    kvd) ctl bench --fill --keys "$keys" --bytes "$bytes" --duration 1s > /dev/null ;;
    spread) spread fill kvd ;;
    etcd) "$BIN/kvrival" etcd -e "$(etcd_all)" -m fill -k "$keys" -v "$bytes" > /dev/null ;;
    redis) "$BIN/kvrival" redis -e "127.0.0.1:$redis_port" -m fill -k "$keys" -v "$bytes" > /dev/null ;;
  esac || die "could not fill $1"
}

has() {
  [[ " $systems " == *" $1 "* ]]
}

mkdir -p "$(dirname "$out")"
! has kvd || LEAD=1 quietly up 3
! has spread || spread quietly up 3
! has etcd || etcd_start
! has redis || redis_start
for system in $systems; do
  fill "$system"
done
! has kvd || leaders_rest
! has spread || spread leaders_rest
: > "$out.tsv"
for ((round = 1; round <= rounds; round++)); do
  if has etcd; then
    etcd_stop
    etcd_start
  fi
  for shape in $shapes; do
    IFS=: read -r op clients flight <<< "$shape"
    for system in $systems; do
      # shellcheck disable=SC2046
      before=$(cpu_us $(pids_of "$system"))
      row=$(run_one "$system" "$op" "$clients" "$flight")
      # shellcheck disable=SC2046
      after=$(cpu_us $(pids_of "$system"))
      # A second of quiet brings checkpoints, on the disk that the next one needs.
      [[ "$op $system" != put\ @(kvd|spread) ]] || sleep 2
      [ -n "$row" ] || { cat "$work/err" >&2; die "$system gave no numbers for $shape"; }
      # shellcheck disable=SC2086
      set -- $row
      printf '%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\t%s\n' $round "$system" "$shape" "$2" "$3" \
        "$4" "$5" "$6" "$7" "$(((after - before) * 100 / ($2 * (seconds + 1) + 1)))" "$(cut -d' ' -f1 /proc/loadavg)" >> "$out.tsv"
    done
  done
  echo "round $round of $rounds done, load average $(cut -d' ' -f1-3 /proc/loadavg)" >&2
done
for system in $systems; do
  # shellcheck disable=SC2046
  for pid in $(pids_of "$system"); do
    awk -v name="$system" '/^RssAnon/ { print name, $2 }' "/proc/$pid/status"
  done
done > "$work/memory"
awk -f tests/bench/plot.awk -f tests/bench/versus.awk -v rounds="$rounds" -v seconds="$seconds" -v keys="$keys" \
  -v bytes="$bytes" -v when="$(date -u +%Y-%m-%dT%H:%MZ)" -v cores="$(nproc)" \
  -v markdown="$out.md" -v json="$out.json" -v svg="$out.svg" -v memory="$work/memory" "$out.tsv"
if [ -n "${WRITE:-}" ]; then
  awk -v table="$out.md" '
    /^<!-- versus: end/ { is_old = 0 }
    !is_old { print }
    /^<!-- versus: begin/ { is_old = 1; while ((getline line < table) > 0) print line; print "" }' \
    docs/benchmarks.md > "$work/README.md" && cp "$work/README.md" docs/benchmarks.md
fi
