#!/bin/bash
# tests/bench/fleet.sh - the cost of many caches, watchers and waiters, against its targets.
#
#   fleet.sh            `make bench-fleet`; the row disk needs `make deps-bench`
#
# README.md describes the rows. Each starts its own clusters, and prints lines of a
# Markdown table. The slow rows mostly sleep, and run in the background beside the others.
# Exits with status 1 if a target is missed, and with 2 if a row could not be measured.
#
# Env: ROWS (all; names of rows, or "quick" or "slow" for the groups below),
#      CLIENTS (1000 pollers, lock waiters, and caches of bank and idle-caches),
#      KEYS ("1000 9900 100000", for cache-bytes),
#      WATCHERS (16384; watchers opens at most so many per cluster),
#      ROUNDS (5, of event-cpu), SECONDS_EACH (12, of waiters, idle-caches and each half of bank),
#      AGE_S (600 seconds of puts before receipts counts),
#      SLOW_S (150 seconds that the slow rows count),
#      ETCD (the program; default: the etcd 3.5 of `make deps-bench`),
#      KVD_ARGS (more flags for kvd).
. "$(dirname "$0")/lib.sh"

quick="cache-bytes cache-entries event-cpu watchers waiters frames bank idle-caches"
slow="receipts disk"

rows=
for row in ${ROWS:-all}; do
  case $row in
    all) rows="$rows $quick $slow" ;;
    quick | slow) rows="$rows ${!row}" ;;
    *)
      [[ " $quick $slow " == *" $row "* ]] || die "ROWS: $row is unknown; the rows are: $quick $slow"
      rows="$rows $row"
      ;;
  esac
done

declare -A row_pid=()
status=0

is_selected() {
  [[ "$rows " == *" $1 "* ]]
}

# row_start ROW PORT_OFFSET. A row that runs beside others needs its own ports.
row_start() {
  is_selected "$1" || return 0
  PYTHONPATH=client/python:tests/e2e "$python" -B tests/bench/fleet.py "$1" "$work/$1" $((PORT_BASE + $2)) &
  row_pid[$1]=$!
}

row_wait() {
  local row row_status
  for row; do
    is_selected "$row" || continue
    wait "${row_pid[$row]}"
    row_status=$?
    status=$((row_status > 1 ? 2 : row_status > status ? 1 : status))
    rm -rf "${work:?}/$row"
  done
}

row_run() {
  local row
  for row; do
    row_start "$row" 60
    row_wait "$row"
  done
}

! is_selected bank || [ -x "$BIN/kvbank" ] || die "$BIN/kvbank is not built; run: make bench-fleet"
if is_selected disk; then
  etcd_needed
  etcd_start
  ETCD_PIDS=$(etcd_pids) ETCD_ENDPOINT=$(etcd_leader) || die "etcd has no leader"
  export ETCD_PIDS ETCD_ENDPOINT
fi

echo "| Row | Measurement | Result | Target | Verdict |"
echo "|---|---|---|---|---|"
row_start receipts 40
row_start disk 50
# These rows only count, so they can share the machine.
row_start waiters 1
row_start frames 90
row_run cache-bytes cache-entries
row_wait waiters frames
row_run watchers event-cpu bank idle-caches
row_wait receipts disk
exit $status
