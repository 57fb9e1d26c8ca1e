#!/bin/bash
# tests/e2e/356_life_cycle.sh - each life-cycle state of docs/monitoring-reference.md shows in its signals, and its advice ends it.
# Tier: ci
#
# kvctl runs as on a node's own machine, where it knows only that node's kvd.conf.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"

rows=$(sed -n '/^| State of the node |/,/^$/p' docs/monitoring-reference.md | tail -n +3 | tr -d '`')
[ "${KV_TEST_LONG:-}" = 1 ] || rows=$(grep -vE '^. (Restored|From an abandoned|Is a copy)' <<< "$rows")
plan $((2 * $(wc -l <<< "$rows") + 5))

pids=()
at() { echo "127.0.0.1:$(client_port "$1")"; }
members=$(for i in 1 2 3; do echo "$i=$(at $i):$(peer_port $i)"; done | paste -sd ,)

# configure MACHINE SETTING...
configure() {
  printf '%s\n' "data-dir = $work/n$1" 'journal-bytes = 8M' 'reserve-bytes = 1M' "${@:2}" > "$work/$1.conf"
}
initial() { configure "$1" "id = $1" "initial-cluster = $members" "groups = ${2:-2}" "${@:3}"; }
joining() { configure "$1" "listen = $(at "$1")" "join = $2" "${@:3}"; }
start() {
  "$BIN/kvd" --config "$work/$1.conf" > "$work/$1.log" 2>&1 &
  pids[$1]=$!
}
stop() { kill "${pids[$1]}" && wait "${pids[$1]}"; }
stop_all() { jobs -p | xargs -r kill 2> /dev/null; wait; }
at_exit stop_all
on() { KVD_CONF=$work/$1.conf "$BIN/kvctl" --timeout 60s "${@:2}"; }
http() { curl -s --noproxy '*' -m 60 "${@:3}" "http://127.0.0.1:$(http_port "$1")$2"; }

# signals MACHINE ROW WORDS: the signals are those of the row, and its finding contains WORDS. Sets `advice`.
signals() {
  local status ready finding metric value alert
  read -r status ready finding metric value alert < <(grep -F "| $2 |" <<< "$rows" | cut -d '|' -f 3-7 | tr -d '|')
  on "$1" status
  [ $? = "$status" ] || return
  on "$1" check -o json > "$work/check"
  [ $? = "$status" ] || return
  [ "$(http "$1" /readyz -o /dev/null -w '%{http_code}')" = "${ready/none/000}" ] || return
  [ "$finding" != none ] || return 0
  cat "$work/check"
  ! grep -E 'firewalls|quorum loss' "$work/check" || return
  advice=$("$python" -c '
import json, sys
print(next(f["command"] for f in json.load(sys.stdin)["findings"]
           if f["id"] == sys.argv[1] and sys.argv[2] in f["what"] + "; " + f["command"]))' "$finding" "$3" < "$work/check") &&
    http "$1" /metrics | grep -xE "$metric(\{.*\})? $value" &&
    sed -n "/- alert: $alert\$/,/labels:/p" ops/alerts.yml | grep -w "$metric"
}
state() { ok "$2" within 20 signals "$@" || done_testing; }

# follow MACHINE ARG...: runs the kvctl command that ends the advice, there or on the node that it names.
follow() {
  local words machine=$1
  [[ ! $advice =~ on\ node\ ([0-9]+), ]] || machine=${BASH_REMATCH[1]}
  [[ $advice != *"on a member, "* ]] || machine=1
  read -ra words <<< "${advice##*kvctl }"
  on "$machine" "${words[@]/#FILE/$work/backup}" "${@:2}"
}
serves() { on "$1" status && on "$1" check --without 1 && http "$1" /readyz -f && on "$1" put k v; }
ends() { ok "its advice ends that state" within 30 serves "$1" || done_testing; }
ticket() { sed -n 's/.*--join //p' "$work/within.out"; }
has_exited() { ! kill -0 "${pids[$1]}"; }
fails_with() { ! "${@:2}" > "$work/said" 2>&1 && grep "$1" "$work/said"; }

# ---- bootstrap ----

for i in 1 2 3; do initial $i; done
start 1
start 2
state 1 "Not formed: a node is missing or unreachable" "cluster: node 3 (127.0.0.1:$(peer_port 3)); start them"
ok "a membership change is refused with the reason" fails_with "not in a cluster yet" on 1 node replace 3
start 3
ends 1

stop_all
rm -r "$work"/n[123]
initial 3 4
for i in 1 2 3; do start $i; done
state 3 "Not formed: the settings differ" "compare --initial-cluster, --groups"
exits "no node is said to have lost its disk" 1 grep "node replace" <(on 1 status 2>&1)
must stop 3
initial 3
start 3
ends 3

# ---- a new disk ----

must stop 3
rm -r "$work/n3"
start 3
state 3 "Has a new disk" "kvctl node replace 3"
must within 20 follow 3 --wait 5m
ends 3

# ---- joining and leaving ----

must within 20 on 1 node add 4 --listen "$(at 4)"
join=$(ticket)
# With another peer port, the members cannot reach it either.
joining 4 "${join%@*}@127.0.0.1:$(peer_port 9)" "peer = 127.0.0.1:$(peer_port 8)" "http = 127.0.0.1:$(http_port 4)"
start 4
state 4 "Joining, but reaches no node" "--join lists their peer ports"
must stop 4
joining 4 "$join"
start 4
ends 4

must stop 4 # Its settings name no client address of another node.
rm -r "$work/n4"
start 4
state 4 "Has a new disk" "kvctl node replace 4"
must within 20 follow 4 --wait 5m
ends 4

must within 20 on 4 node remove 4 --wait 5m
must within 20 has_exited 4
state 4 "Removed"
must grep "its data directory can be deleted" "$work/4.log"
rm -r "$work/n4"
ends 1

start 4
state 4 "Joining, but not admitted" "kvctl node add"
must within 20 follow 4 --listen "$(at 4)"
joining 4 "$(ticket)"
must stop 4
start 4
ends 4

must within 20 on 1 node remove 3 --wait 5m
must within 20 has_exited 3
rm -r "$work/n3"
start 3
state 3 "Removed, and started with an empty disk" "kvctl node add"
must within 20 follow 3 --listen "$(at 3)"
joining 3 "$(ticket)"
must stop 3
start 3
ends 3

# ---- closed ----

must on 1 backup "$work/backup"
must env PYTHONPATH="$e2e" "$python" -B -c '
import rpc, sys
rpc.Conn(int(sys.argv[1]), timeout=60).call("cluster.close", int(sys.argv[2], 16))' \
  "$(client_port 1)" "$(sed -n '1s/.*"id":"\([0-9a-f]*\)".*/\1/p' "$work/backup")"
state 2 "Closed for a restore" "kvctl restore FILE"
must follow 2
ends 2

# ---- a twin, which advertises 127.0.0.5 and connects from 127.0.0.1 ----

must stop 2
cp -a "$work/n2" "$work/n5"
start 2
must within 30 serves 2
configure 5 "id = 2" "initial-cluster = ${members/2=127.0.0.1/2=127.0.0.5}" "groups = 2"
start 5
ok "status fails for a twin, and names its source address" within 20 \
  fails_with "two processes run as node 2: the one at 127.0.0.1:" on 1 status
[ "${KV_TEST_LONG:-}" = 1 ] || done_testing

# ---- restored and copied directories ----

offline() { "$BIN/kvd" --config "$work/$1.conf" "$2"; }
put_back() { rm -r "$work/n$1" && cp -a "$work/copy$1" "$work/n$1"; }
restore() { put_back "$1" && offline "$1" --restored && start "$1"; }
snapshot() {
  stop_all
  for i in 1 2 3; do rm -rf "$work/copy$i" && cp -a "$work/n$i" "$work/copy$i" || return; done
}
has_stored_map() { http "$1" /metrics | grep -E '^kvd_group_checkpoints_total\{.*group="(0|meta)".* [1-9]'; }
trust() { stop "$1" && offline "$1" --trusted && start "$1"; }

stop_all
rm -r "$work"/n[1-5]
for i in 1 2 3; do initial $i && start $i; done
must within 30 serves 1
for i in 1 2 3; do must within 30 has_stored_map $i; done
must snapshot
for i in 1 2; do must restore $i; done
start 3
state 1 "Restored, but another node was not" "stop node 3, run kvd --restored on its present directory"
must stop 3
must offline 3 --restored
start 3
ends 1

must snapshot
for i in 1 2 3; do start $i; done
must within 30 serves 3
stop_all
for i in 1 2; do must restore $i; done
state 1 "Restored, and a node is missing" "stop each waiting node, run kvd --trusted"
for i in 1 2; do must trust $i; done
ok "its advice ends that state" within 30 on 1 put k restored

start 3
must within 20 has_exited 3
state 3 "From an abandoned history"
advice=$(grep -o 'move this directory away[^(]*kvctl [a-z0-9 ]*' "$work/3.log" | tail -n 1)
mv "$work/n3" "$work/abandoned"
start 3
must within 20 follow 3 --wait 5m
ends 3

# Only node 3's copy has the last writes, and it is lost before its election timeout.
must snapshot
for i in 1 2 3; do start $i; done
must within 30 serves 3
stop_all
must offline 3 --restored
initial 3 2 'election-timeout-ms = 60000'
start 3
for i in 1 2; do must restore $i; done
for i in 1 2; do must within 30 grep -q "generation=" "$work/$i.log"; done
stop 3
initial 3
state 1 "Restored, and the newest copy of a group is lost" "which was on node 3"
must within 30 grep -F "${advice/KVD_CONF=$work\/1.conf /}" "$work/1.log"
stop_all
mv "$work/n3" "$work/lost"
for i in 1 2; do must offline $i --restored && must offline $i --trusted; done
for i in 1 2 3; do start $i; done
must within 30 follow 1 --wait 5m
ends 3

must snapshot
for i in 1 2; do put_back $i && start $i; done
state 2 "Is a copy, and a group lacks intact voters" "stop each waiting node, run kvd --trusted"
for i in 1 2; do must trust $i; done
ok "its advice ends that state" within 30 on 2 put k trusted
done_testing
