#!/bin/bash
# tests/e2e/355_health_check.sh - kvctl check and top report health and fault tolerance while nodes and links fail.
# Tier: long
# shellcheck disable=SC2317  # functions that ok() calls
source "$(dirname "$0")/lib.sh"
plan 43

# prints STATUS PATTERN COMMAND...: all that it prints fits the shell's pattern.
prints() {
  local status=$1 pattern=$2 got rc
  shift 2
  got=$("$@" 2>&1)
  rc=$?
  echo "status $rc: $got"
  # shellcheck disable=SC2053
  [[ $rc == $status && $got == $pattern ]]
}
# json EXPRESSION COMMAND...: evaluates a Python expression; j is the command's JSON output.
json() {
  "${@:2}" -o json 2> /dev/null |
    "$python" -c 'import json, sys; j = json.load(sys.stdin); print(eval(sys.argv[1]))' "$1"
}
spare_is() { [ "$(json 'j["spare"]["nodes"]' ctl status)" = "$1" ]; }
# The first report that arrives counts.
spare_at_most() { within 60 json 'j["spare"]["nodes"]' ctl status && [ "$(< "$work/within.out")" -le "$1" ]; }
pid_of() { cat "$CLUSTER_DIR/n$1/pid"; }
# An attempt that failed may have added the user.
shop_add() { ctl user add shop all:shop/ || ctl user allow shop all:shop/; }
as_shop() { "$BIN/kvctl" --context "$CLUSTER_DIR/tls/user-shop" --endpoints "$(endpoints)" "$@"; }

# ---- five secured nodes, each with all groups ----

export KVD_ARGS="--replicas 5 --journal-bytes 8M --reserve-bytes 1M"
SECURE=1 NGROUPS=2 must up 5
# Disk usage is a note above 80 % and a passed check otherwise, so only --all always shows it.
ok "a new cluster has no warnings" within 60 prints 0 "*can lose 2 more nodes." ctl check
ok "--all lists the checks that pass" within 60 prints 0 "*ok 5 nodes up*ok authentication is required*" ctl check --all
ok "--all reports disk usage" within 60 prints 0 "*disk* % full*" ctl check --all
ok "status ends with the same number" within 60 prints 0 "*
This cluster can lose 2 more nodes." ctl status
ok "a node may be stopped" within 60 prints 0 "The cluster is healthy and stays available without node 2." \
  ctl check --without 2
ok "the missing backup is a note" within 60 prints 0 "*-  there has been no backup yet* kvctl --* backup FILE*" ctl check
must within 60 ctl backup "$work/kvd.jsonl"
ok "a backup clears the note" within 60 prints 0 "*ok the last backup is * old*" ctl check --all
must within 60 shop_add
must "$BIN/kvctl" cert user "$CLUSTER_DIR/tls" shop
ok "any user can run check" within 60 prints 0 "*can lose 2 more nodes." as_shop check

while [ ! -e "$work/stop" ]; do ctl put busy x && ctl get busy; sleep 0.1; done > /dev/null 2>&1 &
busy=$!
is_busy() {
  [ "$(json 'all(sum(n.get(k, 0) for n in j["nodes"]) > 0
             for k in ("reads_per_s", "writes_per_s", "put_p99_us", "sync_p50_us"))' ctl top)" = True ]
}
ok "top counts reads and writes" within 60 is_busy
touch "$work/stop"
wait $busy
ok "without a terminal it prints as many tables as asked for" within 60 prints 0 \
  "NODE  READS/s  WRITES/s  GET p50/p99 * PUT p50/p99 * DISK SYNC  LEADS  BEHIND  FREE
1 *
5 *

NODE *
5 *B" ctl top --count 2
run_clients "$python" -B "$e2e/check.py" screen "$BIN/kvctl" --context "$CLUSTER_DIR/tls/root" \
  --endpoints "$(endpoints)"

# ---- nodes fail one by one: the reported fault tolerance is never too high ----

must cluster kill 1
ok "the first node is killed: fault tolerance drops immediately" spare_at_most 1
ok "it settles at 1" within 60 spare_is 1
ok "--without rejects stopping another node, although a majority would remain" \
  within 60 prints 1 "*node 1 is down*Do not stop node 2 now." ctl check --without 2
kill -STOP "$(pid_of 4)"
ok "a second node is paused: fault tolerance drops again immediately" spare_at_most 0
ok "check names both nodes and the group at risk" within 60 prints 1 \
  "!  node 1 is down for *kvctl --* node replace 1
!  node 4 is unreachable for *
!  no fault tolerance left: one more failure can stop group meta*
This cluster cannot lose another node." ctl check
ok "the cluster still writes" within 60 ctl put key 1
ok "top works without them" within 60 prints 0 "*
1  *no answer*
4  *no answer*" ctl top
must cluster kill 5
ok "without a majority check still answers" within 60 prints 1 \
  "!! groups meta 1 2 have no leader and cannot accept writes*This cluster has too few healthy nodes.
kvctl: this is the view of node *" ctl check
ok "and indeed no write is acknowledged" within 60 prints '[45]' '*' ctl put --timeout 500ms key 2
ok "the JSON output agrees" within 60 prints 0 "(False, 'bad', -1, 2, 'no-leader')" json \
  'j["ok"], j["worst"], j["spare"]["nodes"], j["spare"]["nodes_whole"], j["findings"][0]["id"]' ctl check
kill -CONT "$(pid_of 4)"
must cluster start 1
must cluster start 5
ok "the findings clear when the nodes return" within 60 prints 0 "*can lose 2 more nodes." ctl check

must within 60 ctl cluster set-w 5
ok "where each write needs all nodes, none may fail" within 60 prints 0 \
  "*-  no fault tolerance: *This cluster cannot lose another node." ctl check
ok "no node may be stopped either" within 60 prints 1 "!  group 1 would lose quorum without node 3*" ctl check --without 3
must within 60 ctl cluster set-w majority
must cluster stop 3
rm -rf "$CLUSTER_DIR/n3/data"
must cluster start 3
ok "a node with an empty disk does not count" within 60 prints 1 \
  "*node 3 is waiting: this data directory is empty*kvctl --* node replace 3*can lose 1 more node." ctl check
ok "it knows no users, and refers them to root" within 60 prints '[34]' "*kvctl *status as root*" \
  "$BIN/kvctl" --context "$CLUSTER_DIR/tls/user-shop" --endpoints "127.0.0.1:$(client_port 3)" --timeout 1s check
ok "it is replaced through itself" within 60 ctl_at 3 node replace 3 --wait 1m
ok "the cluster is then healthy" within 60 prints 0 "The cluster is healthy*" ctl check --without 2
must nodes_end
unset KVD_ARGS

# ---- a link breaks ----

run_clients "$python" -B "$e2e/check.py" link "$BIN" "$work/link"
done_testing
