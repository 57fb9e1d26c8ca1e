#!/bin/bash
# tests/bench/backup.sh - the effect of a backup on write throughput.
#
#   backup.sh            `make bench-backup`
#
# Three nodes with KEYS keys. Each round measures puts three times, in rotating order: alone,
# during back-to-back backups, and during backups with --fast. Ratios are taken within a
# round; the table has medians. Fails if the ratio without --fast is below LEAST.
#
# Env: ROUNDS (9), SECONDS_EACH (3), KEYS (300000), VALUE_BYTES (256), CLIENTS (64), LEAST (0.85).
# shellcheck source=tests/bench/lib.sh
. "$(dirname "$0")/lib.sh"

rounds=${ROUNDS:-9}
seconds=${SECONDS_EACH:-3}
keys=(--keys "${KEYS:-300000}" --bytes "${VALUE_BYTES:-256}")
least=${LEAST:-0.85}

# backups FLAGS...: runs backups back to back until SIGTERM, and records any failure.
backups() {
  local saver=
  trap 'stop_pids $saver; exit' TERM
  while true; do
    "$BIN/kvctl" --endpoints "$(endpoints)" backup "$work/kvd.jsonl" "$@" > /dev/null &
    saver=$!
    wait $saver || touch "$work/failed"
  done
}

# measure WAY. Prints: per_s
measure() {
  local beside='' count per_s failed
  case $1 in
    paced) backups > /dev/null & beside=$! ;;
    fast) backups --fast > /dev/null & beside=$! ;;
  esac
  read -r count per_s failed < <(ctl -o simple bench --mix put --clients "${CLIENTS:-64}" \
    --warmup 300ms --duration "${seconds}s" "${keys[@]}" | awk 'NR == 2 { print $2, $3, $9 + $10 }')
  [ -z "$beside" ] || stop_pids "$beside"
  [ ! -e "$work/failed" ] || die "a backup has failed"
  [ "${count:-0}" -gt 0 ] || die "no numbers for $1"
  [ "$failed" -eq 0 ] || die "$1: $failed puts failed, $count were done"
  echo "$per_s"
}

# median EXPRESSION: over the rounds; $1, $2 and $3 are alone, paced and fast.
median() {
  awk "{ print $1 }" "$work/rows" | sort -g | awk '{ v[NR] = $1 } END { print (v[int((NR + 1) / 2)] + v[int(NR / 2) + 1]) / 2 }'
}

quietly up 3
quietly ctl bench --fill "${keys[@]}" --flight 16 --duration 1s
leaders_rest
echo "idle:         $(ctl backup "$work/kvd.jsonl")"
echo "idle, --fast: $(ctl backup "$work/kvd.jsonl" --fast)"
declare -A got
for ((round = 1; round <= rounds; round++)); do
  for way in $(shuf -e alone paced fast); do
    got[$way]=$(measure "$way") || exit
  done
  echo "${got[alone]} ${got[paced]} ${got[fast]}" >> "$work/rows"
done
# shellcheck disable=SC2016  # awk's
{
  ratio=$(median '$2 / $1')
  printf '%-16s %8s %6s\n' '' puts/s ratio
  printf '%-16s %8.0f %6.2f\n' alone "$(median '$1')" 1 backup "$(median '$2')" "$ratio" \
    'backup --fast' "$(median '$3')" "$(median '$3 / $1')"
}
echo "$rounds rounds, load average $(cut -d' ' -f1-3 /proc/loadavg)"
awk -v ratio="$ratio" -v least="$least" 'BEGIN { exit ratio < least }' || {
  echo "backup: puts during a backup are below $least of those without" >&2
  exit 1
}
