#!/bin/bash
# tests/e2e/291_raise_level.sh - clusters of kvd 0.7.0, and those of 0.8.0 below feature level 19, raise themselves to it.
# Tier: long
#
# 295_rolling_upgrade.sh covers 0.8.0 at level 19.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/released.sh"
. "$e2e/patient.sh"
set -o pipefail
KV_TEST_RELEASES="0.7.0 0.8.0" released_or_skip
plan 53
v7=${release_bin[0.7.0]} v8=${release_bin[0.8.0]} new=$BIN
KVD_ARGS="--journal-bytes 8M --reserve-bytes 1M"
export NGROUPS=3
refusal="runs a kvd before 0.8.0; restart it with this kvd"

# restart BIN NODE...: one after the other, without waiting for the cluster.
restart() {
  local i
  for i in "${@:2}"; do
    cluster stop "$i" && BIN=$1 cluster start "$i" || return
  done
}
metrics() { curl -fsS "http://127.0.0.1:$(http_port "$1")/metrics"; }
has_level() { # LEVEL NODE...
  local i
  for i in "${@:2}"; do
    metrics "$i" | grep -x "kvd_level $1" || return
  done
}
is_ready() { curl -fsS "http://127.0.0.1:$(http_port "$1")/readyz"; }
# rolls BIN NODE...: a rolling upgrade or rollback.
rolls() {
  local i
  for i in "${@:2}"; do
    restart "$1" "$i" && within 30 is_ready "$i" && writes_go_on || return
  done
}

# writes_begin BIN TIMEOUT: that release's kvctl increments new keys, which needs a witness, until writes_end.
writes_begin() {
  local all
  all=$(endpoints)
  rm -f "$work/stop"
  : > "$work/acked"
  : > "$work/failed"
  for ((n = 0; ; n++)); do
    [ ! -e "$work/stop" ] || break
    if BIN=$1 ctl_to "$all" --timeout "$2" incr "w/$n" > /dev/null 2>> "$work/failed"; then
      echo "w/$n" >> "$work/acked"
    else
      echo "w/$n has failed" >> "$work/failed"
    fi
    sleep 0.02
  done &
  writer=$!
}
writes_go_on() { load_goes_on 20; }
writes_end() {
  touch "$work/stop"
  wait "$writer"
  echo "# $(wc -l < "$work/acked") writes were acknowledged, and $(grep -c 'has failed$' "$work/failed") failed"
}
none_is_lost() { ctl range --prefix w/ --keys-only | sort | comm -13 - <(sort "$work/acked") | diff - /dev/null; }
none_has_failed() { ! grep 'has failed$' "$work/failed" || ! cat "$work/failed"; }

none_has_differed() { ! grep state=differs "$CLUSTER_DIR"/n*/log; }

is_checkpointed() { # NODES
  local i
  for i in $(seq "$1"); do
    metrics "$i" | awk '/^kvd_group_delta_bytes/ { n++; bytes += $2 } END { exit !n || bytes }' || return
  done
}
# A node that is alone knows only the map and the keys of its last checkpoint.
begin_0_7() { # NODES
  cluster wipe && BIN=$v7 up "$1" && BIN=$v7 ctl put greeting hello && within 60 is_checkpointed "$1"
}

# ---- 0.7.0, node by node ----

must begin_0_7 3
writes_begin "$v7" 60s
must restart "$new" 1
ok "the first new node logs why it is alone" within 30 grep "why=\"node 2 $refusal" "$CLUSTER_DIR/n1/log"
says "so does /readyz" 0 "*groups failed*node [23] $refusal*" curl -sS "http://127.0.0.1:$(http_port 1)/readyz"
says "so does NO_LEADER" '[1-9]' "*NO_LEADER*node [23] ${refusal/;/*;}*" ctl_at 1 --timeout 5s put k v
ok "so does kvctl check" within 30 fits '[1-9]' "*node [23] $refusal*" ctl_at 1 check
ok "which does not forbid that restart" fits '[1-9]' "*Restart node 2 with the new kvd now*" ctl_at 1 check --without 2
ok "the old nodes serve without it" writes_go_on
ok "it can go back to 0.7.0" rolls "$v7" 1
ok "at level 18" has_level 18 1 2 3
must restart "$new" 1 2
ok "the second new node raises the level to 19" within 30 has_level 19 1 2
ok "the two serve" writes_go_on
ok "the third follows" rolls "$new" 3
writes_end
ok "no write is lost" none_is_lost
ok "none has failed" none_has_failed
ok "the level stays 19" has_level 19 1 2 3

must restart "$v7" 3
has_exited() { ! kill -0 "$(< "$CLUSTER_DIR/n$1/pid")" && tail "$CLUSTER_DIR/n$1/log" | grep "unknown format"; }
ok "kvd 0.7.0 exits on the raised directory" within 30 has_exited 3
must cluster start 3
ok "the current kvd opens it again" within 30 is_ready 3
writes_begin "$v8" 60s
ok "the cluster can go back to 0.8.0" rolls "$v8" 1 2 3
writes_end
ok "without a failed write" none_has_failed

# ---- 0.7.0, five nodes with three replicas: both sides serve some groups ----

REPLICAS=3 must begin_0_7 5
writes_begin "$v7" 2s
must writes_go_on
for i in 1 2 3 4 5; do
  must restart "$new" $i
  tries=$(cat "$work/acked" "$work/failed" | wc -l)
  has_tried() { [ "$(cat "$work/acked" "$work/failed" | wc -l)" -gt $((tries + 8)) ]; }
  must within 60 has_tried
done
ok "five nodes reach level 19" within 30 has_level 19 1 2 3 4 5
ok "they serve" writes_go_on
writes_end
ok "no write is lost" none_is_lost

# ---- 0.7.0, all nodes stopped, and one or two are dead for good ----

must begin_0_7 3
must within 20 "$python" "$e2e/rpc.py" caught-up "$(endpoints)"
must within 60 is_checkpointed 3
must cluster down
rm -r "$CLUSTER_DIR/n3/data"
cp -a "$CLUSTER_DIR/n1/data" "$work/survivor"
must cluster start 1
must cluster start 2
ok "two of three nodes serve" within 30 ctl put after 1
must cluster start 3
ok "the dead node is replaced" within 30 ctl node replace 3 --wait 5m
is "and has the old keys" hello ctl_at 3 get --level stale greeting

must cluster down
rm -r "$CLUSTER_DIR"/n?/data
mv "$work/survivor" "$CLUSTER_DIR/n1/data"
must cluster start 1
ok "one survivor exports its keys" within 30 fits 0 '*"greeting"*"hello"*' ctl_at 1 export --level stale
must cluster stop 1
rescues() (
  cd "$work" && kvd --data-dir "$CLUSTER_DIR/n1/data" --report > n1.json &&
    kvctl rescue plan --lost 2,3 n1.json > rescue.plan &&
    kvd --data-dir "$CLUSTER_DIR/n1/data" --rescue rescue.plan
)
ok "it is rescued" rescues
must cluster start 1
ok "and takes writes" within 30 ctl_at 1 put rescued 1
ok "at level 19" has_level 19 1

# ---- 0.8.0 below level 19, rolling ----

begin_at_18() { begin_0_7 3 && cluster down && BIN=$v8 up 3 && has_level 18 1 2 3; }
begin_at_18_with_tls() { SECURE=1 begin_at_18; }
# Sets `nodes` to all nodes, with the leader of meta last.
order() {
  local leader
  for leader in 1 2 3 none; do
    [ "$leader" != none ] || return
    ! metrics "$leader" | grep -x 'kvd_group_is_leader{group="0"} 1' || break
  done
  nodes=($((leader % 3 + 1)) $(((leader + 1) % 3 + 1)) "$leader")
}

for start in at_18 at_18_with_tls; do
  must "begin_$start"
  must within 30 order
  writes_begin "$v8" 60s
  ok "0.8.0 ${start//_/ }: a follower of meta is upgraded" rolls "$new" "${nodes[0]}"
  ok "the leader of 0.8.0 raises the level for it" within 30 has_level 19 1 2 3
  ok "the other nodes are upgraded" rolls "$new" "${nodes[@]:1}"
  writes_end
  ok "no write is lost" none_is_lost
  ok "none has failed" none_has_failed
  ok "no replica was outvoted" none_has_differed
  ok "the level stays 19" has_level 19 1 2 3
done

# A new node that is cut off cannot raise the level, but clients still connect to it.
must begin_at_18
NODE=1 must cluster partition
must restart "$new" 1
must within 30 has_level 18 1
: > "$work/acked"
load_begin --writers 2
ok "a current client writes while the raise is blocked" load_goes_on
must has_level 18 1 2 3
must cluster heal
ok "the level rises when the node is connected again" within 30 has_level 19 1 2 3
must load_goes_on
must load_end
ok "no write is lost" load verify

must begin_at_18
must within 30 order
must cluster kill "${nodes[0]}"
must restart "$new" "${nodes[1]}"
ok "a dead node does not stop the raise beside 0.8.0" within 30 has_level 19 "${nodes[@]:1}"
ok "the new node takes writes" ctl_at "${nodes[1]}" put after 1

# Two dead nodes do stop it. Node 1 leads all groups, and needs the new node 3 for each commit.
begin_five() { begin_0_7 5 && cluster down && BIN=$v8 up 5; }
leads_all() { metrics 1 | awk '/^kvd_group_is_leader/ { n++; led += $2 } END { exit !n || led != n }'; }
LEAD=1 REPLICAS=5 must begin_five
must within 60 leads_all
must cluster kill 4 5
must restart "$new" 3
writes_begin "$v8" 60s
ok "a leader of 0.8.0 takes conditional writes beside a new follower" writes_go_on
ok "at level 18" has_level 18 1 2 3
ok "the old nodes are upgraded" restart "$new" 2 1
ok "which raises the level" within 30 has_level 19 1 2 3
must writes_go_on
writes_end
ok "no write is lost" none_is_lost
ok "no replica was outvoted" none_has_differed
done_testing
