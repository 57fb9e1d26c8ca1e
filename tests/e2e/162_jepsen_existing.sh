#!/bin/bash
# tests/e2e/162_jepsen_existing.sh - kvjepsen --endpoints: every workload, logins, interruptions, marks and refusals.
# Tier: long
. "$(dirname "$0")/lib.sh"
mapfile -t workloads < <("$BIN/kvjepsen" list | sed -n '2,/^nemeses/s/^  \([a-z-]*\) .*/\1/p' | grep -vx -e lock-set-unfenced -e marks-ignored)
plan $((${#workloads[@]} + 41))
export SECURE=1
must up 3
tls=$CLUSTER_DIR/tls
store=$work/store
must ctl put other/key value
must ctl user add tester all:tests/
grep -oE 'kvd_?[A-Za-z0-9_-]{20,}' "$work/must.out" | head -n 1 > "$work/secret"
must ctl user add nolock read,write,delete:tests/
must ctl user add nodelete read,write:tests/
for user in tester nolock nodelete; do
  must ctl cert user "$tls" $user
  must within 30 "$BIN/kvctl" --context "$tls/user-$user" count --prefix tests/
done
hosts=$(for i in 1 2 3; do echo "localhost:$(client_port $i)"; done | paste -sd,)
by_secret=(--endpoints "kvds://tester@$hosts/?ca=$tls/ca.crt" --secret-file "$work/secret")
by_certificate=(--context "$tls/user-tester")
common=(--prefix tests/ --store "$store" --rate 200 --rate-min 0 --deadline 5000 --quiet 0)
short=("${common[@]}" --clean 1 --time 3)
jepsen() { "$BIN/kvjepsen" "$@"; }
left() { ctl range --keys-only | grep -v '^other/'; ctl locks --output json | grep tests/; true; }

# ---- every workload, beside another client ----

touch "$work/busy"
while [ -e "$work/busy" ]; do ctl incr other/busy || exit; sleep 0.02; done > /dev/null &
busy=$!
at_exit rm -f "$work/busy"
for workload in "${workloads[@]}"; do
  exits "$workload is valid for a user who has only the prefix" 0 jepsen "${by_secret[@]}" "${short[@]}" --workload "$workload"
done
exits "a certificate logs in over the Redis protocol" 0 jepsen "${by_certificate[@]}" "${short[@]}" --workload redis-register
exits "and over HTTP" 0 jepsen "${by_certificate[@]}" "${short[@]}" --workload http-register
is "no key or lock is left" "" left
exits_with "no file of the store has the secret" 1 "" grep -rlFf "$work/secret" "$store"

# ---- interruptions ----

export fault=$work/fault
commands=(--fault-start 'echo "$KVJEPSEN_FAULT $KVJEPSEN_NODE" > "$fault"' --fault-heal 'rm "$fault"')
# Starts a run whose first fault lasts for minutes, and waits for that fault.
long_run() {
  "$BIN/kvjepsen" "${by_certificate[@]}" "${common[@]}" --clean 2 --time 900 --interval 600 "${commands[@]}" \
    > "$work/run.out" 2>&1 &
  pid=$!
  must within 30 test -s "$fault"
}
for signal in INT TERM HUP; do
  long_run
  kill -$signal $pid
  wait $pid
  is "SIG$signal ends a run with status 3" 3 echo $?
  ok "the fault is healed and the report written" test ! -e "$fault" -a -s "$store/latest/report.html"
  is "no key is left" "" left
done
long_run
while kill -INT $pid 2> /dev/null; do sleep 0.1; done
wait $pid
ok "repeated signals leave neither the fault" test ! -e "$fault"
is "nor a key" "" left
long_run
has_written() { [ -n "$(left)" ]; }
must within 60 has_written
kill -KILL $pid
wait $pid 2> /dev/null
ok "the fault is healed after SIGKILL" within 10 test ! -e "$fault"
must ctl del --prefix "$(sed -n 's/.* with keys under //p' "$work/run.out")"

# ---- commands that fail, or do nothing ----

# refused "sentence" TEXT ARG...: kvjepsen exits with status 3 and prints TEXT.
refused() { ok "$1" says "$2" "${@:3}"; }
says() {
  local status=0
  jepsen "${@:2}" > "$work/says.out" 2>&1 < /dev/null || status=$?
  cat "$work/says.out"
  [ "$status" -eq 3 ] && grep -qFe "$1" "$work/says.out"
}
tester=("${by_certificate[@]}" "${short[@]}")
refused "a failed start ends the run" "--fault-start exited with status 7" \
  "${tester[@]}" --fault-start 'touch "$fault"; echo no route; exit 7' --fault-heal 'rm "$fault"'
ok "it is healed, and its output is kept" sh -c 'test ! -e "$fault" && grep "no route" "$0"' "$store/latest/faults.log"
refused "a start that hangs is killed" "did not exit within --fault-timeout" \
  "${tester[@]}" --fault-timeout 1 --fault-start 'sleep 600' --fault-heal true
refused "a failed heal names the host" "(KVJEPSEN_HOST=127.0.0.1) may still be active" \
  "${tester[@]}" --fault-start true --fault-heal false

# ---- a fault by hand ----

rm "$store/latest"
"$BIN/kvjepsen" "${by_certificate[@]}" "${common[@]}" --clean 1 --time 900 > "$work/run.out" 2>&1 &
pid=$!
must within 30 grep -q 'ops/s.*faults' "$work/run.out"
printf '<b>"rack" 2</b> \033[31m\377\n' > "$store/latest/mark"
victim=$(ctl ring | awk 'NR == 2 { print $5 }') # A leader.
must cluster kill "$victim"
must within 30 ctl put other/key value
must cluster start "$victim"
must within 30 ctl_at "$victim" put other/key value
echo healed > "$store/latest/mark"
kill -INT $pid
wait $pid
# report EXPRESSION: is it true of the last run's run.json?
report() { "$python" -c 'import json, sys; run = json.load(open(sys.argv[2])); assert eval(sys.argv[1]), run' "$1" "$store/latest/run.json"; }
ok "a mark becomes a confirmed fault" report '[(f["kind"], f["effective"]) for f in run["faults"]] == [("manual", True)]'
ok "its text stays text" grep -F '&lt;b&gt;&quot;rack&quot; 2&lt;/b&gt; ?[31m?' "$store/latest/report.html"
ok "the killed node is shown as unreachable" report "($victim, 'unreachable') in [(o['node'], o['state']) for o in run['cluster']['outages']]"
ok "and as a former leader" report "$victim in [c['from'] for c in run['cluster']['leader_changes']]"
exits "check reads that history" 0 jepsen check "$store/latest/history.edn" --workload register

# ---- refusals ----

refused "a nemesis is refused" "give your own fault with --fault-start" "${tester[@]}" --nemesis kill
refused "a secret on the command line" "visible to all users" --endpoints "kvds://tester:hunter2hunter2@$hosts"
exits_with "which is not printed" 1 0 grep -c hunter2 "$work/says.out"
refused "a wrong secret" "every endpoint must answer" "${by_secret[@]}" --secret-file <(echo not-the-right-secret)
refused "an endpoint that is down" "127.0.0.1:$(client_port 9) failed" \
  "${by_secret[@]}" --endpoints "kvds://tester@$hosts,127.0.0.1:$(client_port 9)/?ca=$tls/ca.crt"
refused "a node that is listed twice" "are both node 1" \
  "${by_secret[@]}" --endpoints "kvds://tester@$hosts,127.0.0.1:$(client_port 1)/?ca=$tls/ca.crt"
refused "a prefix that the user lacks" "cannot use keys under --prefix kvjepsen/" "${by_certificate[@]}" --store "$store"
ok "its hint also serves the next run" grep 'kvctl user allow tester all:kvjepsen/$' "$work/says.out"
refused "a user who could not remove the keys" "cannot use keys under" --context "$tls/user-nodelete" "${short[@]}"
refused "a workload whose permission the user lacks" "refuses the workload lock-set" \
  --context "$tls/user-nolock" "${short[@]}" --workload lock-set
KVCTL_CONTEXT=$tls/root refused "a cluster that only the environment names" "names no cluster" --context none
KVCTL_ENDPOINTS=$hosts refused "fault commands without a cluster" "add --endpoints or --context" "${commands[@]}"
is "none of these runs leaves a key" "" left
is "another client's key is unchanged" value ctl get other/key
rm "$work/busy"
wait $busy
is "and that client has never failed" 0 echo $?
must cluster kill 2
must cluster kill 3
lacks_leader() { ctl_at 1 status --output json | grep -E '"leader":(0|null)'; }
must within 30 lacks_leader
has_no_leader() { says "without a leader before the run" "${by_certificate[@]}" --endpoints "127.0.0.1:$(client_port 1)" "${short[@]}"; }
ok "a node without a leader is refused before the run" has_no_leader
done_testing
