#!/bin/bash
# tests/e2e/531_program_faults.sh - kvjepsen -- PROGRAM: the faults of clients, seeds, interruptions and limits.
# Tier: long
# shellcheck disable=SC2016  # for the programs' shells
. "$(dirname "$0")/lib.sh"
. "$e2e/program_lib.sh"
plan 36

# ---- lost-response ----

# Retries without an idempotency key, until the counter is ahead of the acknowledged increments.
naive='count=0; while :; do
  until value=$(curl -sf -m 1 "${KVCTL_ENDPOINTS%%,*}/v1/kv.incr" -H "Content-Type: application/json" -d "{\"key\":\"n\"}")
  do :; done
  count=$((count + 1))
  echo "$value" | grep -q "\"value\":$count[,}]" || { echo "applied twice: $value"; exit 1; }; done'
for target in reset silent; do
  exits "lost-response:$target loses the response to an applied write" 1 \
    jepsen --nemesis lost-response:$target --time 1h -- sh -c "$naive"
  ok "and says so" grep -E 'ends; [0-9]+ responses? (was|were) lost' "$work/exits.out"
done

# ---- client-partition ----

# Records the nodes that do not answer this copy. Only a cut keeps a node silent for 5 s.
prober='for node in $(echo "$KVCTL_ENDPOINTS" | tr , " "); do
  (while :; do curl -s -m 5 -o /dev/null "$node/v1/kv/a" || echo "no answer from $node"; sleep 0.1; done) &
  done; trap exit TERM; wait; exit 0'
exits "a program runs under client-partition" 0 jepsen --nemesis client-partition:majority --copies 3 --interval 60 \
  --fault-ms 60s --time 12 --quiet 0 --endless -- sh -c "$prober"
announced=$(sed -nE 's/.*#1 client-partition: (copy . \|) nodes (.) (.)$/\1 \2\n\1 \3/p' "$work/exits.out")
silent() { sed -nE 's/.*(copy . \|) no answer from .*\.(.):[0-9]+$/\1 \2/p' "$latest/program.log" | sort -u; }
is "only the announced copy loses only the announced nodes" "${announced:-nothing was announced}" silent

# ---- client-pause ----

holder='kvctl lock a --ttl 5s -- sh -c "while sleep 0.1; do :; done"; kvctl put lost yes'
exits "a pause outlasts a lease that is far longer than the planned fault" 0 \
  jepsen --nemesis client-pause --time 1h --check 'kvctl get lost' -- sh -c "$holder"

# ---- the environment ----

exits "with --secure, kvctl and Python log in by the environment alone" 0 \
  env KVCTL_CONTEXT=production KVCTL_FENCE=other:7 "${jepsen_command[@]}" --secure --nemesis kill:one --store "$work/a b%" \
  --time 3 --quiet 0 --endless --check "test \"\$(kvctl get a)\" = b && $python -c 'import kvd; assert kvd.Client().get(\"a\")'" \
  -- kvctl lock a -- sh -c 'kvctl put a b; exec sleep 3600'
busy='while :; do kvctl get a > /dev/null 2>&1; sleep 0.05; done'
# shellcheck disable=SC2094  # the program waits for the narration of a seventh fault
schedule() {
  jepsen --seed "$1" --nemesis partition:one,lost-response,client-partition:minority --copies 3 --time 1h \
    -- sh -c 'until grep -qs "s  #[7] " "$0"; do kvctl get a > /dev/null 2>&1; sleep 0.05; done' "$work/schedule" > "$work/schedule"
  sed -nE 's/^ *[0-9.]+ s  (#[1-6] )/\1/p' "$work/schedule" | grep -v ' starting ' | sed 's/; not confirmed.*//'
}
first=$(schedule 5)
is "a seed repeats the faults and their targets" "${first:-no faults}" schedule 5
ok "and another seed does not" test "$(schedule 6)" != "$first"
if [ "$(id -u)" -eq 0 ] && [ -c /dev/net/tun ]; then
  exits "a program reaches the nodes in their network namespaces" 0 \
    jepsen --env netns --nemesis kill:one --time 3 --quiet 0 --endless --check 'kvctl put a b' -- sh -c "$busy"
else
  skip "a program reaches the nodes in their network namespaces" "not root, or no /dev/net/tun"
fi

# ---- ends ----

ends=(--nemesis kill:one --time 3 --quiet 0)
exits "a program that has to be stopped makes the run unknown, despite a check" 2 \
  jepsen "${ends[@]}" --check true -- sh -c "$busy"
ok "with the remedies" said "may hang; if it is slow, raise --time, and if it never exits, add --endless"
exits "--loop repeats a short program until the faults have ended" 0 \
  jepsen --nemesis kill:one --time 3 --quiet 1h --loop --check 'test "$(kvctl get n)" -gt 1' -- kvctl --timeout 1m incr n
ok "and the verdict does not count what the client has hidden" said "The program may have noticed no fault. As far as kvjepsen can tell, it never met"
exits "a loop ends with the first failure" 1 jepsen --nemesis kill:one --time 1h --loop -- sh -c 'test "$(kvctl --timeout 1m incr n)" != 3'
exits "one that exits with 0 on SIGTERM is valid" 0 jepsen "${ends[@]}" -- sh -c "trap 'exit 0' TERM; $busy"
exits "one that exits with 1 on SIGTERM is invalid" 1 jepsen "${ends[@]}" -- sh -c "trap 'exit 1' TERM; $busy"
exits "one that ignores SIGTERM is killed" 2 jepsen "${ends[@]}" -- sh -c "trap '' TERM; $busy"
exits "a crash is invalid, and ends the other copies and the run" 1 jepsen --copies 2 --time 1h --check 'touch "$KVJEPSEN_DIR/ran"' \
  -- sh -c '[ "$KVJEPSEN_COPY" = 2 ] || exec sleep 3600; kill -SEGV 0'
ok "the signal is named" said "copy 2 was killed by signal 11"
ok "and the check is skipped" test ! -e "$latest/shared/ran"
exits "a check that hangs is invalid" 1 jepsen --check 'sleep 3600' --check-timeout 1 -- true
exits "a program that exits before any fault makes the run unknown" 2 jepsen --clean 50 -- kvctl put a b
exits "such a run has no history to check" 3 "$BIN/kvjepsen" check "$latest"
ok "no process has outlived these runs" none_survive

# ---- interruptions during a pause ----

sleep 3600 &
bystander=$!
for signal in INT KILL; do
  : > "$work/run.out"
  "${jepsen_command[@]}" --nemesis client-pause --interval 1h --fault-ms 1h --time 1h \
    -- sh -c 'setsid sleep 3600 & exec kvctl lock a -- sleep 3600' > "$work/run.out" 2>&1 &
  pid=$!
  must within 30 grep -q '#1 client-pause of' "$work/run.out"
  kill -$signal $pid
  wait $pid 2> /dev/null
  status=$?
  [ $signal = KILL ] || is "Ctrl-C ends a run with status 3" 3 echo $status
  ok "no process outlives SIG$signal" within 30 none_survive
done
is "another process was neither stopped nor ended" S ps -o state= $bystander

# ---- limits ----

exits "a program may print a million lines and a line of 10 MB" 0 \
  jepsen --nemesis none --time 1h -- sh -c 'kvctl put a b > /dev/null; seq 1000000; head -c 10000000 /dev/zero | tr "\0" x; echo; echo last'
is "the log has all of them" 1010002 grep -c '' "$latest/program.log"
ok "the narration says what it omits" said "further lines are only in program.log"
ok "the report stays small, and has the last line" \
  test "$(stat -c %s "$latest/report.html")" -lt 3000000 -a "$(grep -c '<code>last<' "$latest/report.html")" = 1
connections='import os, resource, socket
resource.setrlimit(resource.RLIMIT_NOFILE, (4096, 4096))
host, port = os.environ["KVCTL_ENDPOINTS"].split(",")[0].split(":")
held = []
for _ in range(40):
    held.append(socket.create_connection((host, int(port))))
    held[-1].sendall(b"PING\r\n")
    assert held[-1].recv(64) == b"+PONG\r\n"
signal.pause()'
exits "64 copies hold 40 connections each" 0 jepsen --nemesis slow-cpu:one --copies 64 --time 20 --quiet 0 \
  --endless -- "$python" -S -c "import signal; $connections"

# ---- the guide ----

mkdir "$work/guide" && ln -s "$PWD/client" "$PWD/docs" "$work/guide/" && ln -s "$BIN" "$work/guide/build"
guide() {
  env -C "$work/guide" "$e2e/readme.sh" run 'my-(test|service)|pytest|go test' docs/program-testing.md > "$work/guide.out" &&
    cat "$work/guide.out" && ! grep '^not ok' "$work/guide.out" && [ "$(grep -c '^ok build/kvjepsen' "$work/guide.out")" = 3 ]
}
ok "the guide's commands work in their order" guide
done_testing
