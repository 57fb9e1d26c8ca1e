#!/bin/bash
# tests/e2e/360_demo.sh - kvctl demo loses no write under faults, detects real losses, and cleans up.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 36

export TMPDIR=$work/tmp
mkdir "$TMPDIR"
demo() { "$BIN/kvctl" demo "$@" < /dev/null; }

# begin SCRIPT: three nodes in the background; sets pid, all (endpoints) and directory.
begin() {
  : > "$work/err"
  "$BIN/kvctl" demo --nodes 3 --script "$1" < /dev/null > "$work/out" 2> "$work/err" &
  pid=$!
  within 120 grep -q '^page:' "$work/err" || return
  all=$(sed -n 's/^other terminals: kvctl --endpoints \(.*\) status$/\1/p' "$work/err")
  directory=$(sed -n 's/^kvd demo: 3 nodes in //p' "$work/err")
}
# Stops the demo as the key q does; sets status.
end() {
  kill -TERM "$pid"
  wait "$pid"
  status=$?
}
at() {
  local i=$1
  shift
  ctl_to "$(cut -d, -f"$i" <<< "$all")" "$@"
}
# The states of the processes that use the directory: "SST".
states() {
  local file
  grep -laF -e "$directory/n" /proc/[0-9]*/cmdline 2> /dev/null | while read -r file; do
    sed -n 's/.*(kvd) \(.\).*/\1/p' "${file%/*}/stat" 2> /dev/null
  done | sort | tr -d '\n'
}
states_are() { [[ $(states) =~ ^$1$ ]]; }

# ---- by script ----

exits "without a terminal and a script it does not start" 2 demo
ok "the error suggests --script" grep "for example: kvctl demo --script" "$work/exits.out"
exits "a script is checked first" 2 demo --script 'k2 k6'
exits "so is the number of nodes" 2 demo --nodes 4 --script q
mkdir "$work/alone"
cp "$BIN/kvctl" "$work/alone/"
exits "without kvd it says so" 2 env PATH=/nowhere "$work/alone/kvctl" demo --script q

KVCTL_ENDPOINTS=127.0.0.1:$(client_port 7) KVCTL_FENCE=no KVCTL_LEVEL=stale \
  demo --script '1s k2 1s b2 p1 1s a c3 1s k4 p5 500ms q' > "$work/out" 2> "$work/err"
is "five nodes are killed, paused and cut off" 0 echo $?
ok "nothing is lost" grep -E '^q: read back [0-9,]+ acknowledged writes, 0 lost. Deleted' "$work/out"
is "it says when the majority is gone" 1 grep -c 'node 5 paused.*No majority' "$work/err"
is "no directory is left" "" ls "$TMPDIR"

# ---- a network partition ----

must begin 'c2 1h'
ok "node 2 is cut off" within 60 grep -q 'node 2 cut off' "$work/err"
# The nodes poll the partition file, so the cut begins after the demo's message.
is_cut_off() { [[ $(at 2 status 2>&1) == *"cut off from"* ]]; }
must within 60 is_cut_off
ok "another kvctl writes" at 1 --timeout 60s put greeting hello
ok "node 3 learns it" within 60 at 3 get greeting --level stale
exits "node 2 serves stale reads and lacks the write" 1 at 2 --timeout 60s get greeting --level stale
ok "node 2 cannot serve a linearizable read" within 10 fits 4 '*' at 2 --timeout 1s get greeting

ok "a second demo runs concurrently and keeps its directory" \
  demo --nodes 3 --keep "$work/kept" --script '500ms'
ok "it has left the first one alone" test -d "$directory/n1"
must within 120 at 1 get demo/00300
end
is "on SIGTERM the demo verifies the writes and exits" "143 1" echo $status "$(grep -c 'back [1-9][0-9,]* ack.* 0 lost' "$work/out")"

exits "a directory that is not empty is rejected" 2 demo --keep "$work/kept" --script q
kept=()
for i in 1 2 3; do
  # shellcheck disable=SC2046
  "$BIN/kvd" --id $i --data-dir "$work/kept/n$i/data" $(cat "$work/kept/flags") 2> /dev/null &
  kept+=($!)
done
ok "the nodes that were kept start again" within 60 \
  ctl_to "$(grep -o '1=[0-9.]*:[0-9]*' "$work/kept/flags" | cut -c3-)" count --prefix demo/
kill "${kept[@]}"
wait "${kept[@]}"

# ---- lost writes are detected ----

# tamper COMMAND...: runs the command on ten keys that a running demo has written.
tamper() {
  local i
  begin 1h && within 120 at 1 get demo/00300 || return
  for i in {0..9}; do
    at 1 --timeout 60s "$1" "demo/0010$i" "${@:2}" || return
  done
  end
}
must tamper del
is "keys deleted by another client make the exit status 1" 1 echo $status
ok "they are counted" grep -E ' ([1-9]|10) lost' "$work/out"
ok "and the first is named" grep 'key demo/0010. was missing' "$work/err"
must tamper put other
is "so do keys that are changed" 1 echo $status
ok "the changed value is reported" grep 'key demo/0010. had another value' "$work/err"

# ---- kill -9 ----

must begin 'p2 1h'
ok "three nodes run, one is paused" within 60 states_are '[DRS][DRS]T'
kill -9 "$pid"
wait "$pid" 2> /dev/null
ok "after kill -9 none is left" within 60 states_are ''
mkdir "$TMPDIR/kvd-demo.mine"
demo --nodes 3 -o json --script '' > "$work/out" 2> "$work/err"
is "the next demo deletes the leftover directory, and no other" kvd-demo.mine ls "$TMPDIR"
ok "the result can be JSON" grep '"lost":0,"unread":0' "$work/out"

# ---- at a terminal ----

run_clients "$python" "$e2e/demo_screen.py" "$BIN/kvctl"

done_testing
