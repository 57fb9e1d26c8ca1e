#!/bin/bash
# tests/e2e/297_rescue.sh - two of three disks are lost for good, and the cluster goes on with the third.
#
# The commands are those of docs/recovery.md, word for word but for DIR.
. "$(dirname "$0")/lib.sh"
plan 23

DIR=$CLUSTER_DIR/n1/data
nodes=3
here() { # COMMAND...: in a folder of its own, with kvd and kvctl in the PATH.
  (cd "$work" && PATH=$BIN:$PATH "$@")
}
told() { # BEGINNING: runs the documented command that begins so.
  local line
  line=$(sed -n '/^## Quorum loss/,/^## /p' docs/recovery.md | grep -m 1 "^$1") || return 1
  here bash -c "${line//DIR/\"$DIR\"}"
}
keys() { ctl count --prefix user/; }
token() { ctl lock l -- sh -c 'echo ${KVCTL_FENCE##*:}'; }
rev() { ctl get -o json "$1" | "$python" -c 'import json, sys; print(json.load(sys.stdin)["rev"])'; }
replace() { # NODE: an empty disk takes its place.
  cluster start "$1" && within 15 grep -q "kvctl node replace $1" "$CLUSTER_DIR/n$1/log" && within 30 ctl node replace "$1" --wait 1m
}

ok "three nodes start" up $nodes
seq 300 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "keys are written" ctl import "$work/users.jsonl"
ok "and one more" ctl put last 1
old_rev=$(rev last)
old_token=$(token)
sleep 1 # Followers store what is acknowledged.
for i in 1 2 3; do cluster stop $i; done
rm -rf "$CLUSTER_DIR"/n[23]/data

ok "the third node reports what it has" told "kvd --data-dir DIR --report"
exits "who is not named as lost must have a report" 4 here kvctl rescue plan --lost 2 n1.json
cp "$work/exits.out" "$work/said"
ok "it says how to make one" grep -q 'kvd --data-dir DIR --report > n3.json' "$work/said"
ok "there is a plan" told "kvctl rescue plan"
cp "$work/ok.out" "$work/said"
ok "it says what may be missing" grep -q 'Acknowledged writes that only lost nodes had are gone' "$work/said"
ok "it is carried out" told "kvd --data-dir DIR --rescue"
ok "and can be, again" told "kvd --data-dir DIR --rescue"

cluster start 1
ok "one node is enough" within 15 ctl put now 1
is "all keys are there" 300 keys
ok "revisions go on from higher up" test "$(rev now)" -gt $((old_rev + 1000000))
ok "so do lock tokens" test "$(token)" -gt $((old_token + 1000000))
ok "a new holder writes" ctl lock l -- "$BIN/kvctl" --endpoints "$(endpoints)" put last 2
exits "an old one is refused" 4 ctl put last 3 --fence "l:$old_token"
ok "an empty disk takes the place of the first lost one" replace 2
ok "and of the second" replace 3
cluster stop 1
is "the new disks have it all" 300 keys
ok "and take writes" ctl put user/301 301
exits "a plan that was carried out is refused" 7 told "kvd --data-dir DIR --rescue"
cluster start 1
ok "the cluster is whole" within 15 ctl status
is "with every key" 301 keys
done_testing
