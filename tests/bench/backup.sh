#!/bin/bash
# tests/bench/backup.sh - the cost of single and continuous backups.
#
#   backup.sh            `make bench-backup`
#
# Each row has its own cluster. Ratios are taken within a round, in random order; the output has medians.
#
#   single    Puts with KEYS keys: alone, during back-to-back backups, and during backups with --fast.
#             Fails if the ratio without --fast is below LEAST.
#   writers   Puts at half of the peak rate, without and with a continuous backup. Fails below 0.9.
#   idle      The bytes that a continuous backup adds in an idle day. Fails from 2 MB on.
#   memory    kvctl's resident memory over POINTS recovery points. Fails if it grows by a tenth.
#   restore   Restores of a base with once and ten times its size in changes. Fails if the time per byte
#             grows by half.
#   hot       Bytes per recovery point for a hot key, a hot sorted set and a Bloom filter. Fails above two
#             copies of the key or the set, or 100 bytes per item of the filter.
#   bound     kvctl's peak memory if 32 MB and 320 MB of keys change between two points. Fails if it doubles.
#   undo      CPU time of `backup log`, and of importing ten keys, on 1 GB. Fails from 15 s on.
#
# README.md describes the rows of the continuous backup.
#
# Env: ROWS (all), ROUNDS (3), VALUE_BYTES (256), POINTS (300); for `single`: SECONDS_EACH (3), KEYS (300000),
#      CLIENTS (64), LEAST (0.85); for `hot`: OLD_BIN, the directory of another kvctl to compare with.
# shellcheck disable=SC2016,SC2317  # awk's expressions; functions that are called by name
# shellcheck source=tests/bench/lib.sh
. "$(dirname "$0")/lib.sh"
# shellcheck source=tests/e2e/follow_lib.sh
. "$e2e/follow_lib.sh"

rounds=${ROUNDS:-3}
bytes=(--bytes "${VALUE_BYTES:-256}")
missed=0
declare -A got

# puts OPTION...: runs kvctl bench. Prints: per_s p50_ms p99_ms
puts() {
  local count per_s p50 p99 failed
  read -r count per_s p50 p99 failed < <(ctl -o simple bench --mix put --warmup 300ms "${bytes[@]}" "$@" |
    awk 'NR == 2 { print $2, $3, $4, $6, $9 + $10 }')
  [ "${count:-0}" -gt 0 ] || die "no numbers for: $*"
  [ "$failed" -eq 0 ] || die "$failed puts failed, $count were done: $*"
  echo "$per_s $p50 $p99"
}

fill() { quietly ctl bench --fill --keys "$1" "${bytes[@]}" --flight 16 --warmup 0 --count 1; }

# median EXPRESSION: over the lines of $work/rows.
median() {
  awk "{ print $1 }" "$work/rows" | sort -g | awk '{ v[NR] = $1 } END { print (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'
}

# target CONDITION TEXT
target() {
  awk "BEGIN { exit !($1) }" && return
  echo "backup: missed: $2" >&2
  missed=1
}

# ---- single backups ----

# backups FLAGS...: runs backups back to back until SIGTERM, and records any failure.
backups() {
  local saver=
  trap 'stop_pids $saver; exit' TERM
  while true; do
    "$BIN/kvctl" --endpoints "$(endpoints)" backup "$work/kvd.jsonl" "$@" > /dev/null &
    saver=$!
    wait "$saver" || touch "$work/failed"
  done
}

row_single() {
  local keys=${KEYS:-300000} least=${LEAST:-0.85} beside round way
  quietly up 3
  fill "$keys"
  leaders_rest
  echo "idle:         $(ctl backup "$work/kvd.jsonl")"
  echo "idle, --fast: $(ctl backup "$work/kvd.jsonl" --fast)"
  for ((round = 1; round <= rounds; round++)); do
    for way in $(shuf -e alone paced fast); do
      beside=
      case $way in
        paced) backups > /dev/null & beside=$! ;;
        fast) backups --fast > /dev/null & beside=$! ;;
      esac
      got[$way]=$(puts --clients "${CLIENTS:-64}" --duration "${SECONDS_EACH:-3}s" --keys "$keys") || exit
      [ -z "$beside" ] || stop_pids "$beside"
      [ ! -e "$work/failed" ] || die "a backup has failed"
    done
    echo "${got[alone]%% *} ${got[paced]%% *} ${got[fast]%% *}" >> "$work/rows"
  done
  printf '%-16s %8s %6s\n' '' puts/s ratio
  printf '%-16s %8.0f %6.2f\n' alone "$(median '$1')" 1 backup "$(median '$2')" "$(median '$2 / $1')" \
    'backup --fast' "$(median '$3')" "$(median '$3 / $1')"
  target "$(median '$2 / $1') >= $least" "puts during a backup are below $least of those without"
}

# ---- continuous backups ----

bases_count() { grep -c 'wrote a base' "$work/chain.err"; }

# chain_begin OPTION...: starts a backup in an empty directory, and waits for its base.
chain_begin() {
  rm -rf "$work"/chain{,.err,.points}
  follow_begin chain "$@"
  quietly points_go_on chain 1
}

chain_end() {
  follow_end chain || die "the backup has failed: $(tail -n 1 "$work/chain.err")"
  ! grep error "$work/chain.err" >&2 || die "the backup has a gap"
}

# Sets `peak` and `clients`: the number of clients whose rate is nearest to half of the peak.
half_load_find() {
  local rate count distance best=
  peak=$(puts --clients 64 --flight 16 --duration 2s) || exit
  peak=${peak%% *}
  for count in 2 4 8 16 32 48 64 96 128 256; do
    rate=$(puts --clients "$count" --duration 700ms) || exit
    distance=$((${rate%% *} - peak / 2))
    [ -n "$best" ] && [ "${distance#-}" -ge "$best" ] || best=${distance#-} clients=$count
    [ "$distance" -lt 0 ] || break
  done
}

# pair OPTION...: appends a line to $work/rows with `puts` alone, `puts` beside a backup, kvctl's CPU time in
# microseconds, and the number of its new bases. The backup's 10 s include one recovery point.
pair() {
  local way cpu
  for way in $(shuf -e alone beside); do
    if [ "$way" = alone ]; then
      got[alone]=$(puts --duration 10s "$@") || exit
      continue
    fi
    chain_begin
    cpu=$(cpu_us "${follower[chain]}")
    got[beside]=$(puts --duration 10s "$@") || exit
    got[beside]+=" $(($(cpu_us "${follower[chain]}") - cpu)) $(($(bases_count) - 1))"
    chain_end
  done
  echo "${got[alone]} ${got[beside]}" >> "$work/rows"
}

pairs_print() {
  printf '%-28s %8.0f %8.0f %6.2f %6.2f %6.2f %6.2f %6.2f %9.1f %6.0f\n' "$1" "$(median '$1')" "$(median '$4')" \
    "$(median '$4 / $1')" "$(median '$2')" "$(median '$5')" "$(median '$3')" "$(median '$6')" \
    "$(median '$7 / $4 / 10.3')" "$(median '$8')"
}

row_writers() {
  local peak clients round
  quietly up 3
  fill 100000
  leaders_rest
  half_load_find
  echo "peak: $peak puts/s; each pair of columns is without and with the backup"
  printf '%-28s %17s %6s %13s %13s %9s %6s\n' '' puts/s ratio 'p50 ms' 'p99 ms' 'us/put' bases
  for ((round = 1; round <= rounds; round++)); do
    pair --clients "$clients"
  done
  pairs_print "closed loop, $clients clients"
  target "$(median '$4 / $1') >= 0.9" "writers keep less than 0.9 of their rate"
  rm "$work/rows"
  pair --flight 16 --rate $((peak / 2))
  pairs_print "open loop, $((peak / 2))/s"
}

row_idle() {
  local groups day
  for groups in 8 64; do
    NGROUPS=$groups quietly up 3
    fill 1000
    chain_begin --every 100ms
    quietly points_go_on chain 30
    chain_end
    # All lines after the first point of the change file, with any positions.
    day=$(tail -n +3 "$work"/chain/*-changes.jsonl | wc -lc | awk '{ printf "%.0f", $2 / $1 * 8640 }')
    echo "$groups groups: $((day / 8640)) bytes per point, $day bytes per day"
    target "$day < 2000000" "an idle day adds 2 MB or more"
    quietly cluster wipe
  done
}

bases_are_deleted() { [ $(($(bases_count) - $(find "$work/chain" -name '*-base.jsonl' | wc -l))) -ge "$1" ]; }

row_memory() {
  local count=${POINTS:-300} load early late
  quietly up 1
  chain_begin --every 100ms --keep-for 5s
  "$BIN/kvctl" --endpoints "$(endpoints)" bench --clients 2 --rate 500 --keys 200 --bytes 4000 --duration 24h > /dev/null &
  load=$!
  quietly within 30 bases_are_deleted 3 # The heap grows once, by 3 MB, until about the second.
  count=$(($(points_count chain) + count))
  while ! points_reach chain "$count"; do
    awk '/^VmRSS/ { print $2 }' "/proc/${follower[chain]}/status" >> "$work/rss"
    sleep 0.2
  done
  stop_pids "$load"
  chain_end
  count=$(($(wc -l < "$work/rss") / 5))
  head -n "$count" "$work/rss" > "$work/rows"
  early=$(median '$1')
  tail -n "$count" "$work/rss" > "$work/rows"
  late=$(median '$1')
  echo "$(points_count chain) points, $(bases_count) bases: $early KiB in the first fifth of the time, $late KiB in the last"
  target "$late < 1.1 * $early" "kvctl's memory grows"
}

row_restore() {
  local keys=20000 times began bases size
  quietly up 3
  fill "$keys"
  chain_begin --every 1s
  for times in 1 10; do
    quietly ctl bench "${bytes[@]}" --keys $((10 * keys)) --seed "$times" --flight 16 --warmup 0 --count $((times == 1 ? keys : 9 * keys))
    quietly points_go_on chain
    cp -r "$work/chain" "$work/times$times"
  done
  chain_end
  for times in 1 10; do
    bases=("$work/times$times"/*-base.jsonl)
    rm -f "${bases[@]:1}"
    size=$(cat "$work/times$times"/*.jsonl | wc -c)
    quietly cluster wipe
    quietly up 3
    began=$EPOCHREALTIME
    quietly ctl restore "$work/times$times"
    got[$times]=$(awk "BEGIN { print ($EPOCHREALTIME - $began) * 1e9 / $size }")
    awk -v base="$(wc -c < "${bases[0]}")" -v size="$size" -v ns="${got[$times]}" 'BEGIN {
      printf "a base of %.1f MB and %.1f times that in changes: %.2f s, %.1f ms per MB\n", base / 1e6, size / base - 1, ns * size / 1e9, ns }'
  done
  target "${got[10]} < 1.5 * ${got[1]}" "the time per byte of a restore grows"
}

# commands PER_S FORMAT: sends a Redis command at this rate until SIGTERM. FORMAT gets a rising number.
commands() {
  exec "$python" -c 'import itertools, socket, sys, time
node, began = socket.create_connection(("127.0.0.1", int(sys.argv[1]))), time.monotonic()
for i in itertools.count():
    time.sleep(max(0, began + i / int(sys.argv[2]) - time.monotonic()))
    node.sendall((sys.argv[3] % i + "\r\n").encode())
    assert node.recv(4096)[:1] in b"+:$"' "$(client_port 1)" "$@"
}

# point_bytes NAME: the bytes that the backup has added per 10 s, including new bases, over three such periods.
point_bytes() {
  local before
  quietly within 90 points_reach "$1" 3
  sleep 5 # The default interval is 10 s, so no point is being written then.
  before=$(du -sb "$work/$1" | cut -f 1)
  sleep 30
  echo $((($(du -sb "$work/$1" | cut -f 1) - before) / 3))
}

# hot_measure TITLE BYTES_MAX PER_S FORMAT
hot_measure() {
  local load new old=
  commands "$3" "$4" &
  load=$!
  rm -rf "$work"/old{,.points}
  if [ -n "${OLD_BIN:-}" ]; then
    BIN=$OLD_BIN follow_begin old
    point_bytes old > "$work/old.bytes" &
    old=$!
  fi
  chain_begin
  new=$(point_bytes chain) || exit
  [ -z "$old" ] || { wait "$old" && follow_end old KILL; } || die "the other kvctl has failed"
  kill -0 "$load" || die "the load has failed"
  stop_pids "$load"
  chain_end
  echo "$1, $3 writes/s: $new bytes per point${old:+; the other kvctl: $(cat "$work/old.bytes")}"
  target "$new > 0 && $new <= $2" "$1 takes more than $2 bytes per point"
  quietly redis_at 1 del hot
}

row_hot() {
  quietly up 1
  hot_measure "a key" 1000 100 'set hot %0256d'
  seq 0 9999 | awk '{ printf "%d player:%08d\n", $1, $1 }' | xargs -n 2000 echo zadd hot | quietly redis_at 1
  hot_measure "a sorted set" 800000 10 'zincrby hot 1 player:%08d'
  quietly redis_at 1 bf.reserve hot 0.001 1000000
  seq 500000 | xargs -n 1000 echo bf.madd hot | quietly redis_at 1
  hot_measure "a Bloom filter" 50000 50 'bf.add hot item:%d'
}

row_bound() {
  local mb
  quietly up 1
  for mb in 32 320; do
    chain_begin --every 1h
    quietly ctl bench --fill --keys $((mb * 250)) --bytes 4000 --warmup 0 --count 1
    got[$mb]=$(awk '/^VmHWM/ { print $2 }' "/proc/${follower[chain]}/status")
    chain_end
    echo "$mb MB of changes: at most ${got[$mb]} KiB"
  done
  target "${got[320]} < 2 * ${got[32]}" "kvctl's memory follows the changes"
}

# undo_time TEXT ARG...: runs kvctl, whose output must contain TEXT, and prints its CPU time.
undo_time() {
  local TIMEFORMAT='%U + %S' cpu
  cpu=$({ time ctl "${@:2}" > "$work/undo.out" 2>&1; } 2>&1) || die "$(tail -n 1 "$work/undo.out")"
  grep -q "$1" "$work/undo.out" || die "kvctl ${*:2} does not print: $1"
  awk "BEGIN { printf \" %10.1f\", $cpu }"
  target "$cpu < 15" "kvctl ${*:2} takes 15 s of CPU time or more"
}

row_undo() {
  local shape
  quietly up 1
  printf '%-12s %10s %10s %10s\n' 'CPU s' 'log, all' 'log, ten' import
  for shape in '4000 binary' '256 text' '16 text'; do
    mkdir "$work/large"
    quietly "$BIN/kvbackupwrite" "$work/large" 1000 "${shape% *}" "${shape#* }"
    printf '%-12s' "$shape"
    undo_time changed backup log "$work/large" bench/
    undo_time '10 deleted' backup log "$work/large" user/
    undo_time '10 keys imported' import "$work/large" user/ --at "$(sed -n 's/.*--at //p' "$work/undo.out")"
    echo
    rm -r "$work/large"
  done
}

rows=${ROWS:-all}
[ "$rows" != all ] || rows="single writers idle memory restore hot bound undo"
for row in $rows; do
  [ "$(type -t "row_$row")" = function ] || die "ROWS: there is no row $row"
  echo "---- $row"
  rm -f "$work/rows"
  "row_$row"
  quietly cluster wipe
done
echo "$rounds rounds, load average $(cut -d' ' -f1-3 /proc/loadavg)"
exit $missed
