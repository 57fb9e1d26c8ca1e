#!/bin/bash
# tests/e2e/473_client_programs.sh - the programs of docs/python.md and docs/go.md keep their promises under faults.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/clients_lib.sh"

clients_need_tools
plan 31
out=$work/out
languages=(py go)
declare -A pid
mkdir "$out"
must python_install
must programs_build election register cache worker ready

# start ID LANGUAGE NAME ARG...
start() {
  : > "$out/$1"
  (program "${@:2}") >> "$out/$1" 2>> "$out/$1.err" &
  pid[$1]=$!
  disown
}
stop_all() { kill -KILL "${pid[@]}" 2> /dev/null; }
at_exit stop_all
printed() { within 30 grep "$2" "$out/$1" || ! tail "$out/$1"*; }

must up 3
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS

worker() { kvctl lock outer -- kvctl lock report -- "$programs/bin/worker" && kvctl get report/state; }
is "go: a worker writes within nested kvctl locks" "done" worker

# ---- an election with fenced writes, through a SIGSTOP of the holder ----

# The values that job/owner has had, without repetitions.
owners() { awk '{ print $3 }' "$out/owners" | uniq | paste -sd ' '; }
for l in "${languages[@]}"; do
  kvctl watch --pos job/owner > "$out/owners" 2> "$out/owners.err" &
  watcher=$!
  must within 10 grep pos "$out/owners.err"
  start a "$l" election a
  must within 20 grep -w a "$out/owners"
  start b "$l" election b
  must kill -STOP "${pid[a]}"
  ok "$l: the standby takes over from a paused leader" within 30 grep -w b "$out/owners"
  must kill -CONT "${pid[a]}"
  ok "$l: the former leader is fenced" printed a 'no longer'
  stop_all
  must kvctl put job/owner end
  must within 10 grep -w end "$out/owners"
  is "$l: it has written nothing after its successor" "a b end" owners
  kill $watcher
done

# ---- a registration that survives an 8 s loss of quorum, and vanishes with its process ----

registered() { kvctl range --prefix '{web}' --keys-only | paste -sd ' '; }
has_registered() { [ "$(registered)" = "$1" ]; }
revisions() { kvctl range --prefix '{web}' -o json | jq -c '[.items[].rev]'; }
for l in "${languages[@]}"; do start "$l" "$l" register "$l:80"; done
ok "both programs register" within 20 has_registered '{web}go:80 {web}py:80'
before=$(revisions)
must cluster kill 2 3
sleep 8
must up 3
sleep 6 # More than the TTL, so that only keepalives can have kept the keys.
is "the registrations survive 8 s without a quorum, and are not written again" "$before" revisions
must kill -KILL "${pid[py]}"
ok "py: the registration vanishes when its process is killed" within 20 has_registered '{web}go:80'
must kill -KILL "${pid[go]}"
ok "go: the registration vanishes when its process is killed" within 20 has_registered ''

# ---- a readiness check, through a quiet period and a loss of quorum ----

declare -A ready_port=([py]=$(http_port 8) [go]=$(http_port 9))
responds() { [ "$(curl -s -o /dev/null -w '%{http_code}' "http://127.0.0.1:${ready_port[$1]}/readyz")" = "$2" ]; }
for l in "${languages[@]}"; do start "ready-$l" "$l" ready 127.0.0.1 "${ready_port[$l]}"; done
for l in "${languages[@]}"; do must within 30 responds "$l" 200; done
sleep 21 # More than the programs' limit.
for l in "${languages[@]}"; do
  ok "$l: the cache of a quiet prefix stays ready" responds "$l" 200
  exits "$l: and does not warn" 1 grep stale "$out/ready-$l.err"
done
must cluster kill 2 3
for l in "${languages[@]}"; do
  ok "$l: it is not ready without a quorum" within 30 responds "$l" 503
  ok "$l: and warns" printed "ready-$l.err" 'may be stale'
done
must up 3
for l in "${languages[@]}"; do ok "$l: it becomes ready again without a change" within 30 responds "$l" 200; done
stop_all

# ---- a cache of 20,000 keys, through node kills and group add on six nodes ----

must cluster wipe
REPLICAS=3 must up 6
KVCTL_ENDPOINTS=$(endpoints)
must kvctl import - < <(seq 20000 | awk '{ printf "{\"key\":\"price/%d\",\"value\":\"%d\"}\n", $1, $1 }')
for l in "${languages[@]}"; do start "$l" "$l" cache; done

# Rewrites, deletes and creates keys until $work/stop exists. Values are random, so a
# missed change would show in the total.
write() {
  "$python" - "$work/stop" << 'END'
import os, random, sys, time, kvd
kv = kvd.Client(timeout=120)
while not os.path.exists(sys.argv[1]):
    key = f"price/{random.randrange(21000)}"
    kv.delete(key) if random.random() < 0.05 else kv.put(key, str(random.randrange(10**9)))
    time.sleep(0.005)
END
}
is_exact() {
  [ "$(tail -n 1 "$out/$1")" = "$(kvctl range --prefix price/ | awk '{ n += $2 } END { printf "%d prices, total %.0f\n", NR, n }')" ]
}
# during SENTENCE COMMAND...
during() {
  local l writer
  rm -f "$work/stop"
  write &
  writer=$!
  must "${@:2}"
  touch "$work/stop"
  must wait $writer
  for l in "${languages[@]}"; do ok "$l: the cache is exact after $1" within 30 is_exact "$l"; done
}
restart() { cluster kill "$1" && sleep 2 && REPLICAS=3 up 6; }
add_groups() { kvctl group add "$1" --wait 10m; }
add_groups_and_kill() { add_groups 2 & sleep 1; restart 3 && wait $!; }
during "its first read" sleep 1
during "node 1 was killed" restart 1
during "node 2 was killed" restart 2
during "group add" add_groups 1
during "group add with a killed node" add_groups_and_kill
done_testing
