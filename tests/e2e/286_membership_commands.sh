#!/bin/bash
# tests/e2e/286_membership_commands.sh - the membership commands of docs/membership.md: exit statuses, JSON and refusals.
# Tier: long
#
# A change of leader may fail any request here, and each is safe to repeat, so `within` repeats it.
. "$(dirname "$0")/lib.sh"
plan 22

address() { echo "127.0.0.1:$(client_port "$1")"; }
admin() { ctl --timeout 1m "$@"; }
ends_with() { # STATUS COMMAND...: keeps the output in $work/out and $work/err.
  local wanted=$1 status=0
  shift
  "$@" > "$work/out" 2> "$work/err" || status=$?
  cat "$work/out" "$work/err"
  [ "$status" -eq "$wanted" ]
}
prints() { # STATUS TEXT ARGUMENT...: kvctl exits with STATUS and prints TEXT.
  ends_with "$1" admin "${@:3}" && grep -qF -e "$2" "$work/out" "$work/err"
}
value() { # EXPRESSION: in Python, over the members of the JSON object in $work/out.
  "$python" -S -c 'import json, sys; print(eval(sys.argv[1], json.load(sys.stdin)))' "$1" < "$work/out"
}
json() { # STATUS CONDITION ARGUMENT...: kvctl exits with STATUS, and its JSON meets CONDITION.
  ends_with "$1" admin -o json "${@:3}" && [ "$(value "$2")" = True ]
}
lose() { # NODE: restarts the node with an empty data directory.
  cluster stop "$1" && rm -r "$CLUSTER_DIR/n$1/data" && cluster start "$1"
}
settled() { admin moves --wait 5m && within 15 json 0 'moves == []' moves; }
gone() { admin node replace 3 --disk-is-gone <<< 3; }
counts_stuck() {
  local node
  for node in 1 2 4 5; do
    curl -fsS "http://127.0.0.1:$(http_port "$node")/metrics" | grep '^kvd_moves{state="stuck"} [1-9]' && return
  done
  return 1
}
needs_rescue() { ends_with 4 ctl node replace 2 --timeout 2s && grep -q 'kvctl help rescue' "$work/err"; }

must up 3
seq 300 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
must admin import "$work/users.jsonl"

ok "replacing a healthy node is rejected" within 15 prints 4 "kvctl --endpoints $(endpoints) node remove 3" node replace 3
ok "removing a node is rejected if no other node can take its replicas" within 15 prints 4 \
  "3 nodes for 3 replicas" node remove 2
must lose 3
ok "status shows an empty disk" within 30 prints 1 "kvctl --endpoints $(endpoints) node replace 3" status
ok "--dry-run counts the replicas for the empty disk" within 30 json 0 'replicas == 9' node replace 3 --dry-run
ok "node replace admits the empty disk" within 30 admin node replace 3
ok "the moves complete, and none is left" settled

# Two more nodes, and each write on all replicas.
must env NODES=5 REPLICAS=3 scripts/cluster.sh up
must settled
ok "--dry-run counts the moves of a removal" within 15 json 0 '4 <= replicas <= 7' node remove 2 --dry-run
must within 15 admin cluster set-w 3
ok "with an explicit W, set-replicas requires a new one" within 15 prints 4 "--w majority" \
  cluster set-replicas 5 --dry-run
must lose 3
ok "replacing a disk that the write quorum needs is rejected" within 30 prints 4 \
  "kvctl --endpoints $(endpoints) node replace 3 --disk-is-gone" node replace 3
ok "--disk-is-gone confirms the replacement" within 15 gone
must settled
must within 15 admin cluster set-w majority

# Node 3 goes to another machine.
must cluster stop 3
peers=$(for node in 1 2 4 5; do echo "127.0.0.1:$(peer_port "$node")"; done | paste -sd ,)
ok "another machine takes over the id" within 30 json 0 \
  "'--listen $(address 7) --join 3.' in start and start.endswith('@$peers')" \
  node replace 3 --with "$(address 7)"
start=$(value start)
ok "repeating the command prints the same line" within 15 json 0 "start == '$start'" node replace 3 --with "$(address 7)"
ok "a stuck move reports its cause" within 60 json 1 \
  'any(m["state"] == "stuck" and m["to"] == [3] and "not joined" in m["why"] for m in moves)' moves
ok "metrics count stuck moves" within 15 counts_stuck
read -r -a words <<< "${start#kvd }"
"$BIN/kvd" "${words[@]/DIR/$work/n3}" 2> "$work/n3.log" &
three=$!
ok "the node joins and receives its replicas" settled
ok "status has its new address" within 15 json 0 \
  "any(n['id'] == 3 and n['address'] == '$(address 7)' and n['votes'] > 0 for n in nodes)" status

# Node 3 fails and stays down.
must within 15 admin cluster set-heal 1d
kill -9 $three
wait $three 2> /dev/null
ok "status announces the healing" within 30 prints 1 "healing starts in" status
ok "healing waits for its delay" within 15 json 1 'heal_ms == 86400000 and away == []' status
must within 15 admin cluster set-heal 5s
ok "after the delay, the replicas are rebuilt on other nodes" within 60 json 1 \
  'away == [3] and all(3 not in g["voters"] and len(g["voters"]) >= 3 for g in groups if g["id"] > 0)' status
must settled
must within 15 admin cluster set-heal off
must within 15 admin node remove 3
must settled
ok "the failed node is removed" within 15 json 0 '[n["id"] for n in nodes] == [1, 2, 4, 5]' status
is "all keys are there" 300 admin count --prefix user/

for node in 2 4 5; do must cluster stop "$node"; done
ok "without a majority the error points to kvctl rescue" within 60 needs_rescue
done_testing
