#!/bin/bash
# scripts/limit.sh - runs a command with its output in a log, and stops it if it hangs.
#
#   limit.sh SECONDS LOG COMMAND...
#
# A command hangs if it prints nothing for SECONDS, or if its log exceeds 1 GiB. Its total
# run time is not limited, so a slow or busy machine fails no test. The command runs in
# its own process group, which is also stopped when this script is interrupted.
# Exit status: the command's, or 124 if it hung.
set -u
limit=$1 log=$2
shift 2

# Counts polls instead of reading a clock: a suspended machine must not look like a hang.
watch_log() {
  local step=$((limit < 5 ? 1 : 5)) silent=0 size=0 last=0
  trap 'kill $! 2> /dev/null; exit 0' TERM
  while [ $silent -lt "$limit" ] && [ "$size" -le $((1 << 30)) ]; do
    sleep $step &
    wait $!
    size=$(stat -c %s "$log" 2> /dev/null) || size=$last
    silent=$((size == last ? silent + step : 0))
    last=$size
  done
  trap '' TERM
  kill "$pid"
  exit 124
}

# interrupted SIGNAL: stops the command, then dies of the same signal, so callers stop too.
interrupted() {
  kill "$pid" "$watcher" 2> /dev/null
  wait "$pid"
  trap - "$1"
  kill "-$1" $$
}

# timeout(1) provides the process group, and SIGKILL five seconds after a SIGTERM.
# A background job would otherwise ignore Ctrl-C, and so would its children.
env --default-signal=INT,QUIT timeout -k 5 0 "$@" < /dev/null > "$log" 2>&1 &
pid=$!
watch_log > /dev/null 2>&1 &
watcher=$!
trap 'interrupted INT' INT
trap 'interrupted TERM' TERM
trap 'interrupted HUP' HUP
wait "$pid"
status=$?
kill "$watcher" 2> /dev/null
wait "$watcher" 2> /dev/null
[ $? -ne 124 ] || status=124
exit $status
