#!/bin/bash
# tests/e2e/402_queue_idle.sh - a job wakes one idle worker, and another if that one is dead.
# Tier: ci
#
# Leases are long; the test deletes the lease of a dead worker.
# shellcheck disable=SC2016,SC2317,SC1010  # scripts for other shells; functions that ok() calls; txn's then
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 11

ok "a node starts" up 1
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS RUNS=$work/runs
entries() { curl -s "127.0.0.1:$(http_port 1)/metrics" | awk '/^kvd_group_proposals_total/ { n += $2 } END { print n }'; }
mark() { kvctl get --token "$work/pos" '{q}none' 2> /dev/null; : > "$RUNS"; }
# joined N: waits for N announcements since `mark`.
joined() { timeout 120 kvctl watch --from "$(cat "$work/pos")" --only put --count "$1" '{q}w/idle'; }
runs_within() { timeout 120 sh -c 'until [ "$(wc -l < "$RUNS")" -ge $0 ]; do sleep 0.02; done' "$1"; }
is_empty() { [ "$(kvctl count --prefix '{q}')" = 0 ]; }
last_worker() { tail -n 1 "$RUNS"; }

script='worker=${KVCTL_AT_END%%:*}
  echo $worker >> "$RUNS"
  case $(cat)$KVCTL_TRY in
    fail1) exit 1 ;;
    die1) kill -9 $worker ;;
    hold1) flock -s "$RUNS.lock" true ;;
  esac'
workers=()
mark
for _ in $(seq 20); do
  kvctl queue work q --lease 1h --backoff 200ms -- sh -c "$script" 2>> "$work/workers.err" &
  workers+=($!)
done
disown -a
end_workers() { kill -9 "${workers[@]}" 2> /dev/null; }
at_exit end_workers
ok "twenty workers join the line" joined 20

# If all workers competed, each job would cost more than twenty.
few_entries() {
  local before used
  before=$(entries)
  for _ in $(seq 10); do
    mark
    kvctl queue push q x && runs_within 1 && joined 1 || return
  done
  used=$(($(entries) - before))
  echo "$used entries"
  [ "$used" -ge 30 ] && [ "$used" -lt 100 ]
}
ok "a job costs fewer than ten log entries" few_entries
ok "idle workers keep no key" within 20 is_empty

# takes VALUE RUNS: pushes a job, and waits until it has been started RUNS times and is done.
takes() { mark; kvctl queue push q "$1" && runs_within "$2" && within 20 is_empty; }
# takes_without SIGNAL PID...: a job is done although these workers got the signal.
takes_without() { kill "-$1" "${@:2}" && takes x 1; }
paused=$(last_worker)
ok "another worker takes the job of a paused first worker" takes_without STOP "$paused"
kill -CONT "$paused"
ok "and of a killed one" takes_without KILL "$(last_worker)"
ok "a delayed job runs again" takes fail 2
lease_ends() { mark; kvctl queue push q die && runs_within 1 && kvctl del --prefix '{q}w/0' && runs_within 2 && within 20 is_empty; }
ok "so does a job whose lease has ended" lease_ends

# Each command blocks on the lock, so each job needs its own worker.
exec 8> "$RUNS.lock"
flock 8
mark
for _ in $(seq 18); do printf 'then add {q}q/ hold '; done | xargs kvctl txn > /dev/null
ok "a burst reaches all remaining workers" runs_within 18
flock -u 8
ok "and is completed" within 20 is_empty

# One worker survives, at an arbitrary position in the line.
mapfile -t others < <(tail -n +2 "$RUNS")
ok "the last worker takes a job after all others were killed" takes_without KILL "${others[@]}"
done_testing
