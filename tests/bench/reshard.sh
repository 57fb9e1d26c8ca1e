#!/bin/bash
# tests/bench/reshard.sh - `make bench-reshard`: the cost of adding and removing groups.
#
#   reshard.sh [PART...]        (idle loaded empty cycle)
#
#   idle     8 to 9 groups holding MB of data: the time, and which keys changed their group
#   loaded   the same under puts: the time, puts/s relative to before and after the job, and
#            the handoffs of this job and of the one that removes the group again
#   empty    8 to 16 groups without data: the time
#   cycle    8 to 16 to 4 groups while kvload writes new keys with 255-byte values; every
#            acknowledged write is then read back
#
# Three nodes run with default settings. Each figure is printed beside its target; those for
# the time of 8 to 9 groups grow in proportion to MB. A missed target is only marked. The
# exit status is 1 if a request failed, a write was lost, or a key moved between two groups
# that stay.
#
# Env: MB (1000; 1,000 keys each), VALUE_BYTES (1024), CLIENTS (64), SECONDS_EACH (10, of the
#      load without a job), SAMPLE (200000 keys are located), WAIT (1h, for one job or count),
#      TMPDIR (/tmp; the three nodes keep their data there).
. "$(dirname "$0")/lib.sh"

mb=${MB:-1000}
[[ $mb =~ ^[1-9][0-9]{0,5}$ ]] || die "MB=$mb: expected a number of megabytes"
keys=$((mb * 1000))
clients=${CLIENTS:-64}
seconds=${SECONDS_EACH:-10}
bench=(bench --keys "$keys" --bytes "${VALUE_BYTES:-1024}" --clients "$clients" --session on)
[ $# -gt 0 ] || set -- idle loaded empty cycle
for part in "$@"; do
  [[ $part =~ ^(idle|loaded|empty|cycle)$ ]] || die "$part: expected idle, loaded, empty or cycle"
done
status=0
filled=
sampler=

calc() { awk "BEGIN { printf \"%.1f\", $1 }"; }

# figure NAME VALUE UNIT [<=|>= TARGET]
figure() {
  local target=
  if [ $# -gt 3 ]; then
    target="target $4 $5 $3"
    awk "BEGIN { exit !($2 $4 $5) }" || target="$target  MISSED"
  fi
  printf '%-54s %9s %-4s %s\n' "$1" "$2" "$3" "$target"
}

# none NAME COUNT: a figure that fails the run unless it is 0.
none() {
  figure "$1" "$2" '' '<=' 0
  [ "$2" -eq 0 ] || status=1
}

# ---- the cluster ----

# Samples anonymous memory, because the kernel's peak includes the mapped database files.
memory_sample() {
  local pid
  while :; do
    for pid in "$@"; do grep '^RssAnon:' "/proc/$pid/status"; done
    sleep 0.5
  done >> "$work/memory" 2> /dev/null
}

# memory_report LABEL: the largest node's peaks; the first only since the previous report.
memory_report() {
  local pid most='$2 > kb { kb = $2 } END { printf "%.0f", kb / 1024 }'
  figure "$1: peak anonymous memory of a node" "$(awk "$most" "$work/memory")" MiB
  figure "$1: peak RSS so far, with mapped files" \
    "$(for pid in $(node_pids); do grep '^VmHWM:' "/proc/$pid/status"; done | awk "$most")" MiB
  : > "$work/memory"
}

afresh() {
  [ -z "$sampler" ] || stop_pids "$sampler"
  quietly cluster wipe
  NGROUPS=8 quietly up 3
  filled=
  : > "$work/memory"
  # shellcheck disable=SC2046
  memory_sample $(node_pids) &
  sampler=$!
}

# job ARGUMENT...: runs `kvctl group` until the job has ended, and sets $took in seconds.
job() {
  local began=$EPOCHREALTIME
  quietly ctl group "$@" --wait "${WAIT:-1h}"
  took=$(calc "$EPOCHREALTIME - $began")
}

# Provides 8 groups that hold the data. The parts idle and loaded share one fill.
fill() {
  local began
  if [ -n "$filled" ]; then
    job set-count 8
  else
    afresh
    began=$SECONDS
    quietly ctl "${bench[@]}" --fill --flight 16 --count 1 --warmup 0 --timeout 1m
    filled=1
    figure "fill: $keys keys" $((SECONDS - began)) s
    memory_report fill
  fi
  leaders_rest
}

# ---- handoffs ----

handoffs() { grep -h ' handoff=done ' "$CLUSTER_DIR"/n*/log; }

# handoffs_report LABEL FIELD MEDIAN_MS P99_MS: over the handoffs not in $work/earlier.
handoffs_report() {
  local count median p99
  read -r count median p99 < <(handoffs | grep -vxFf "$work/earlier" |
    sed "s/.* $2=\([0-9]*\).*/\1/" | sort -n | awk '{ ms[NR] = $1 / 1000 }
      END { printf "%d %.1f %.1f\n", NR, ms[int((NR + 1) / 2)], ms[int((99 * NR + 99) / 100)] }')
  [ "$count" -gt 0 ] || die "no node logged a handoff"
  figure "$1, median of $count handoffs" "$median" ms '<=' "$3"
  figure "$1, p99" "$p99" ms '<=' "$4"
}

pauses_report() {
  handoffs_report "$1: write pause" pause_us 15 100
  handoffs_report "$1: slots unavailable" unavailable_us 30 150
}

# ---- parts ----

# Prints "KEY GROUP" for a sample of the keys, with the group that served a read.
locate() {
  awk -v keys="$keys" -v n="${SAMPLE:-200000}" 'BEGIN {
    if (n > keys) n = keys
    for (i = 0; i < n; i++) printf "bench/%010d -\n", int(i * keys / n) }' > "$work/sample"
  quietly "$BIN/kvload" locate --endpoints "$(endpoints)" --acked "$work/sample"
  grep '^bench/' "$work/quietly.out"
}

part_idle() {
  local count moved between
  fill
  locate > "$work/before"
  job add
  figure "idle: 8 to 9 groups, $mb MB" "$took" s '<=' "$(calc "30 * $mb / 1000")"
  locate > "$work/after"
  read -r count moved between < <(awk 'NR == FNR { was[$1] = $2; stays[$2]; next }
    $2 != was[$1] { moved++; between += $2 in stays }
    END { print FNR, moved + 0, between + 0 }' "$work/before" "$work/after")
  figure "idle: keys moved, of $count (ideal: 11.1 %)" "$(calc "100 * $moved / $count")" %
  none "idle: keys moved between groups that stay" "$between"
  quietly ctl -o simple --timeout "${WAIT:-1h}" count --prefix bench/
  none "idle: keys lost" $((keys - $(< "$work/quietly.out")))
  memory_report idle
}

# under_puts COMMAND...: sets $rate to the puts/s during the command, and adds to $failed.
under_puts() {
  local load errors
  "$BIN/kvctl" --endpoints "$(endpoints)" -o json --timeout 5s "${bench[@]}" \
    --warmup 0 --duration 24h > "$work/bench.json" &
  load=$!
  "$@"
  kill -INT "$load"
  wait "$load" || die "kvctl bench failed"
  read -r rate errors < <("$python" -c 'import json, sys
r = json.load(sys.stdin)
print(round(r["ops"]["put"]["per_s"]), sum(r["errors"].values()))
if r["errors"]: print("failed puts:", r["errors"], file=sys.stderr)' < "$work/bench.json")
  [ "$errors" -eq 0 ] || grep -h 'request=slow' "$CLUSTER_DIR"/n*/log | sort | tail -n 10 >&2
  failed=$((failed + errors))
}

part_loaded() {
  local before during failed=0
  fill
  handoffs > "$work/earlier"
  under_puts sleep "$seconds"
  before=$rate
  under_puts job add
  during=$rate
  figure "loaded: 8 to 9 groups, $mb MB, $clients writers" "$took" s '<=' "$(calc "120 * $mb / 1000")"
  under_puts sleep "$seconds"
  figure "loaded: puts/s $before before, $during during, $rate after" \
    "$(calc "200 * $during / ($before + $rate)")" % '>=' 80
  under_puts job set-count 8
  figure "loaded: 9 to 8 groups, with the 10 s to retire one" "$took" s
  pauses_report loaded
  none "loaded: failed requests, 5 s deadline" "$failed"
  memory_report loaded
}

part_empty() {
  afresh
  leaders_rest
  job add 8
  figure "empty: 8 to 16 groups" "$took" s '<=' 15
}

# field FILE NAME: the number in kvload's NAME=NUMBER.
field() { grep -oP "\\b$2=\\K[0-9]+" "$work/$1" || die "kvload did not report $2"; }

part_cycle() {
  local load kvload=(--endpoints "$(endpoints)" --acked "$work/acked")
  : > "$work/acked"
  : > "$work/earlier"
  "$BIN/kvload" write "${kvload[@]}" --writers "$clients" --bytes 255 --keys spread \
    --seconds 3600 --deadline-ms 5000 > "$work/write" &
  load=$!
  sleep "$seconds"
  job add 8
  figure "cycle: 8 to 16 groups, $clients writers" "$took" s
  job set-count 4
  figure "cycle: 16 to 4 groups, with the 10 s to retire them" "$took" s
  kill "$load"
  wait "$load" || die "kvload write failed"
  pauses_report cycle
  none "cycle: failed requests, 5 s deadline" $(($(field write unknown) + $(field write not_done)))
  "$BIN/kvload" verify "${kvload[@]}" > "$work/verify" || status=1
  none "cycle: lost or unreadable, of $(field verify checked) writes" \
    $(($(field verify missing) + $(field verify different) + $(field verify errors)))
  memory_report cycle
}

for part in "$@"; do
  if [ "$part" = cycle ]; then
    afresh
    leaders_rest
  fi
  "part_$part"
done
echo "$(nproc) processors, load average $(cut -d' ' -f1-3 /proc/loadavg)"
exit $status
