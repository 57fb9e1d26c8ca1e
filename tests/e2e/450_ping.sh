#!/bin/bash
# tests/e2e/450_ping.sh - kvctl ping avoids a partitioned node that still responds, and detects its recovery.
# Tier: ci
#
# The test uses the cluster of kvctl demo, which can partition a node without root, and
# sends it keystrokes through a terminal.
. "$(dirname "$0")/lib.sh"
plan 13

export TMPDIR=$work/tmp
mkdir "$TMPDIR"
mkfifo "$work/keys"
# shellcheck disable=SC2016
TERM=xterm "$python" -c 'import pty, sys; pty.spawn(sys.argv[1:])' \
  sh -c 'stty rows 30 cols 120; exec "$0" demo --nodes 3' "$BIN/kvctl" < "$work/keys" > "$work/screen" &
demo=$!
exec 3> "$work/keys"

all_found() {
  local first
  first=$(grep -aom 1 'endpoints [0-9.]*:[0-9]* status' "$work/screen" | head -n 1 | cut -d ' ' -f 2)
  all=$(ctl_to "${first:?}" status | grep -o '127\.[0-9.]*:[0-9]*' | head -n 3 | paste -sd ,)
  [[ $all == *,*,* ]]
}
must within 120 grep -aq 'endpoints [0-9.]*:[0-9]* status' "$work/screen"
must within 60 all_found
second=$(cut -d, -f2 <<< "$all")
# states_are WORDS TIMEOUT
states_are() {
  ctl_to "$all" --timeout "$2" ping > "$work/table"
  status=$?
  cat "$work/table"
  [ "$(awk 'NR > 1 { print $3 }' "$work/table" | xargs)" = "$1" ]
}
last_is() { grep "^$second " "$work/follow" | tail -n 1 | grep "^$second $1"; }

ok "all three serve" within 60 states_are "serving serving serving" 60s
sed 's/^/# /' "$work/table"
exits "the status is 0" 0 ctl_to "$all" --timeout 60s ping some/key --count 2 -o json
ok "JSON has the counts" grep '"node":3,"state":"serving","since_ms":[0-9]*,"calls":2,' "$work/exits.out"
exits "a count of 0 is refused" 2 ctl_to "$all" ping --count 0

"$BIN/kvctl" --endpoints "$all" --timeout 2s ping --follow > "$work/follow" 3>&- &
follower=$!
ok "--follow starts with the current state" within 60 last_is serving

printf 2c >&3
ok "node 2 is cut off, and avoided" within 60 last_is avoided
ok "the table says so" within 60 states_are "serving avoided serving" 2s
sed 's/^/# /' "$work/table"
is "the status is 4" 4 echo "$status"
exits "though the node answers" 1 ctl_to "$second" --timeout 60s get nothing --level stale

printf a >&3
ok "node 2 serves again after the partition heals" within 60 last_is serving

printf 2k >&3
ok "a dead node is down" within 60 last_is down
exits "with only that one the status is 3" 3 ctl_to "$second" ping
kill $follower
wait $follower
is "a signal terminates --follow" 143 echo $?
sed 's/^/# /' "$work/follow"
printf q >&3
wait $demo
done_testing
