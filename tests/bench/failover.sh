#!/bin/bash
# tests/bench/failover.sh - how long a group has no successful write when its leader goes.
#
#   failover.sh [RUNS] [HOW...]       (10 kill)      `make bench-failover`: all, with etcd
#
# A cluster of its own; 16 writers spread over all groups. In each run the node that
# leads most groups is killed with SIGKILL (kill), stands still by SIGSTOP (pause), or is
# told to end by SIGTERM (stop); later it is there again, and every write that was
# acknowledged is read back. Prints, per run, the longest time without a success over
# the worst group, and the median over the runs. Fails when an acknowledged write is
# lost or the median is a second or more.
#
# SYSTEMS="kvd etcd": the same befalls the leader of three nodes of etcd, in turn with
# kvd; heartbeats every 50 ms, elections after 300. Its 16 writers give a write up after
# 50 to 125 ms and go on at the next node (rival_gap.c). Needs `make deps-bench`.
#
# Env: SYSTEMS (kvd), BENCH_NODES (3, of kvd), ETCD (the program; default: the etcd 3.5 of
#      `make deps-bench`).
. "$(dirname "$0")/lib.sh"

runs=${1:-${RUNS:-10}}
[ $# -eq 0 ] || shift
[ $# -gt 0 ] || set -- kill
systems=${SYSTEMS:-kvd}
nodes=${BENCH_NODES:-3}
etcd_flags=(--heartbeat-interval 50 --election-timeout 300)
[[ $runs =~ ^[1-9][0-9]{0,3}$ ]] || die "$runs: RUNS must be 1 to 9999; usage: failover.sh [RUNS] [kill|pause|stop ...]"
for word in "$@"; do
  [[ $word =~ ^(kill|pause|stop)$ ]] || die "$word: kill, pause or stop"
done
for word in $systems; do
  [[ $word =~ ^(kvd|etcd)$ ]] || die "SYSTEMS=$systems: kvd, etcd or both"
done

# strike HOW PID
strike() {
  case $1 in
    kill) kill -KILL "$2" ;;
    pause) kill -STOP "$2" ;;
    stop) kill -TERM "$2" ;;
  esac
}

# One run: leaves words like gap_ms=57 in $work/load.out, and sets victim and verified.
run_kvd() {
  local writers
  : > "$work/acked"
  load write --seconds 6 > "$work/load.out" 2> "$work/load.err" &
  writers=$!
  sleep 2
  victim=$(busiest)
  strike "$1" "$(cat "$CLUSTER_DIR/n$victim/pid")"
  wait $writers
  load verify > "$work/verify.out" 2> "$work/verify.err" || lost=1
  [ "$1" != pause ] || kill -CONT "$(cat "$CLUSTER_DIR/n$victim/pid")"
  quietly up "$nodes"
  load verify >> "$work/verify.out" 2>> "$work/verify.err" || lost=1
  verified=$(sed -n 's/ *errors=.*//; 1p' "$work/verify.out")
  [ $lost -eq 0 ] || cat "$work/verify.out" "$work/verify.err"
}

# A node of etcd that ended by itself would leave two, which one more failure stops.
etcd_revive() {
  local i
  for i in 1 2 3; do
    kill -0 "${etcd_pid[$i]}" 2> /dev/null && continue
    echo "node $i of etcd exited unexpectedly: $(grep -m 1 -E 'panic|fatal' "$work/etcd$i.log" || tail -n 1 "$work/etcd$i.log")"
    etcd_start "$i"
  done
}

run_etcd() {
  local writers
  etcd_revive
  "$BIN/kvrival" etcd -m gap -c 16 -t 6 -v 64 -e "$(etcd_all)" > "$work/load.out" &
  writers=$!
  sleep 2
  victim=$(etcd_leader_node)
  strike "$1" "${etcd_pid[$victim]}"
  wait $writers 2> /dev/null || die "no write to etcd succeeded"
  if [ "$1" = pause ]; then
    kill -CONT "${etcd_pid[$victim]}"
  else
    etcd_stop "$victim"
    etcd_start "$victim"
  fi
  verified=-
}

[[ $systems != *kvd* ]] || quietly up "$nodes"
if [[ $systems == *etcd* ]]; then
  [ -x "$BIN/kvrival" ] || die "$BIN/kvrival is not built; run: make bench-failover"
  etcd_needed
  etcd_start
fi
lost=0
printf '%-4s %-6s %-6s %-6s %-7s %-9s %-8s %s\n' run system how node gap_ms writes/s unknown verified
for how in "$@"; do
  for ((run = 1; run <= runs; run++)); do
    for system in $systems; do
      "run_$system" "$how"
      tr ' ' '\n' < "$work/load.out" | awk -F = -v run="$run" -v name="$system" -v how="$how" \
        -v node="$victim" -v verified="$verified" -v gaps="$work/gaps" '
        { v[$1] = $2 }
        END {
          printf "%-4d %-6s %-6s %-6d %-7d %-9d %-8d %s\n", run, name, how, node, v["gap_ms"], v["rate"], v["unknown"] + v["failed"], verified
          print name, how, v["gap_ms"] >> gaps
        }'
    done
    sleep 1
  done
done
sort -k1,1r -k2,2 -k3,3n "$work/gaps" | awk -v lost=$lost '
  function told(    median) {
    median = n % 2 ? gap[(n + 1) / 2] : (gap[n / 2] + gap[n / 2 + 1]) / 2
    printf "system=%s how=%s median_gap_ms=%d min=%d max=%d runs=%d", name, how, median, gap[1], gap[n], n
    print name == "kvd" ? " acknowledged_writes_lost=" (lost ? "yes" : "none") : ""
    slow = slow || name == "kvd" && median >= 1000
    n = 0
  }
  n > 0 && ($1 != name || $2 != how) { told() }
  { name = $1; how = $2; gap[++n] = $3 }
  END {
    if (n > 0) told()
    exit NR == 0 || lost || slow
  }'
