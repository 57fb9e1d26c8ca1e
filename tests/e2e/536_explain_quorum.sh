#!/bin/bash
# tests/e2e/536_explain_quorum.sh - --explain prints N, W, R and the replicas of a quorum read; a minority serves with W = 4 of 5.
# Tier: ci
#
# KV_TEST_LONG=1 keeps the partition for a minute, and adds a node without replicas, and TLS.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/guide_lib.sh"
section=(docs/guarantees.md "#### Quorum reads in a minority")
long=0
[ "${KV_TEST_LONG:-}" != 1 ] || long=2
plan $((11 + 14 + long))

# explains STATUS PATTERN ARG...: a quorum read exits with STATUS, and a line matches PATTERN.
explains() {
  ctl_at 1 get --level quorum --explain "${@:3}" > "$work/out" 2>&1
  local status=$?
  cat "$work/out"
  [ "$status" = "$1" ] && grep -qxE "$2" "$work/out"
}
json_quorums() { ctl_at 1 get --level quorum --explain -o json "$@" 2> /dev/null | "$python" -c 'import json, sys; print(json.load(sys.stdin)["quorums"])'; }
http_quorums() {
  curl -fsS --noproxy '*' "http://127.0.0.1:$(client_port 1)/v1/kv.get" \
    --json '{"key":"color","level":"quorum","r":5,"trace":true}' |
    grep -F '"quorums":[{"n":5,"w":3,"r":5,"replied":[1,2,3,4,5]}]'
}
default_level() { KVCTL_LEVEL=quorum ctl_at 1 get --explain color 2>&1 | grep '^N=5 '; }
prints_lines() { [ "$(ctl_at 1 get "${@:2}" color 2>&1 | wc -l)" = "$1" ]; }
# Node 1 learns with the next heartbeat that the write is committed.
knows_color() { [ "$("$BIN/kvctl" --endpoints "127.0.0.1:$(client_port 1)" get --level stale color)" = blue ]; }
before_partition() { within 30 knows_color; }
export -f knows_color

run_clients guide run "${section[@]}"

ok "the default is a majority" within 30 explains 0 'N=5 W=3 R=3 replied=1(,[2-5]){2,4}' color
ok "--r raises R" explains 0 'N=5 W=3 R=5 replied=1,2,3,4,5' --r 5 color
ok "a missing key is explained" explains 1 'N=5 W=3 R=3 replied=.*' missing
is "JSON has the same" "[{'n': 5, 'w': 3, 'r': 5, 'replied': [1, 2, 3, 4, 5]}]" json_quorums --r 5 color
ok "so has the HTTP API" http_quorums
ok "the level may come from the environment" default_level
ok "--explain prints no trace" prints_lines 3 --level quorum --explain
ok "--trace prints no quorum" prints_lines 2 --level quorum --trace
ok "other levels have no quorum" prints_lines 2 --explain

NODE="1 2" must cluster partition
ok "a timeout names the numbers" within 30 explains 4 '.*TIMEOUT.*\(N=5 W=3 R=3 replied=1,2\).*' --timeout 500ms color
must cluster heal

# With node 5 down, a change to W = 5 is stored by the others, but cannot be committed.
group=$(ctl get --explain color 2>&1 | grep -oP 'group=\K[0-9]+')
must cluster kill 5
must within 30 ctl put color blue
ctl cluster set-w 5 --group "$group" > /dev/null 2>&1 &
changing=$!
ok "a change of W shows the former quorum" within 30 explains 0 'N=5 W=3 R=3 replied=1.* configuration=former' color
ok "and the new one" grep -E '^N=5 W=5 R=1 replied=1[,2-4]*$' "$work/out"
must up 5
wait "$changing"
must within 30 ctl cluster set-w 4
must ctl put --w 5 color blue
must before_partition

NODE="1 2" must cluster partition
[ $long = 0 ] || sleep 60 # Connections end, and the nodes declare themselves cut off.
ok "the minority serves" explains 0 'N=5 W=4 R=2 replied=1,2' color
is "also if kvctl knows all nodes" blue ctl get --level quorum color
[ $long != 0 ] || done_testing

must cluster wipe
SECURE=1 must up 6
must ctl put color blue
served_by_others() {
  local node
  for node in 1 2 3 4 5 6; do
    explains 0 'N=5 W=3 R=5 replied=[1-6,]{9}' --r 5 color || return
    grep -q "replied=.*$node" "$work/out" || echo "$node" >> "$work/outside"
  done
}
ok "each of six nodes explains a read, with TLS" served_by_others
is "one of them has no replica" 1 grep -c . "$work/outside"
done_testing
