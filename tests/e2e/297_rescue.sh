#!/bin/bash
# tests/e2e/297_rescue.sh - rescue after permanent quorum loss: two of three disks are lost.
# Tier: ci
#
# Runs the commands of docs/rebuild-cluster.md, with its own user and paths.
. "$(dirname "$0")/lib.sh"
plan 26

DIR=$CLUSTER_DIR/n1/data
nodes=3
here() { # COMMAND...: runs in the work directory, with kvd and kvctl in the PATH.
  (cd "$work" && PATH=$BIN:$PATH "$@")
}
told() { # PREFIX: runs the documented command with this prefix.
  local line
  line=$(sed -n '/^## Rescue the surviving nodes/,$p' docs/rebuild-cluster.md |
    sed 's,^runuser -u kvd -- ,,; s,/var/lib/kvd/node,DIR,; s,/tmp/plan,plan,' | grep -m 1 "^$1") || return 1
  here bash -c "${line//DIR/\"$DIR\"}"
}
keys() { ctl --timeout 1m count --prefix user/; }
token() { ctl lock l -- sh -c 'echo ${KVCTL_FENCE##*:}'; }
rev() { ctl get -o json "$1" | "$python" -c 'import json, sys; print(json.load(sys.stdin)["rev"])'; }
replace() { # NODE: replaces the node's disk with an empty one.
  cluster start "$1" && within 15 grep -q "kvctl node replace $1" "$CLUSTER_DIR/n$1/log" && within 30 ctl node replace "$1" --wait 1m
}

ok "three nodes start" up $nodes
seq 300 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "keys are written" ctl --timeout 1m import "$work/users.jsonl"
ok "and one more" ctl put last 1
old_rev=$(rev last)
old_token=$(token)
must test "$old_rev" -gt 0
must test "$old_token" -gt 0
must ctl node drain 1
must within 20 "$python" "$e2e/rpc.py" caught-up "$(endpoints)"
must cluster down
rm -rf "$CLUSTER_DIR"/n[23]/data

ok "the third node reports what it has" told "kvd --data-dir DIR --report"
exits "every node that is not declared lost needs a report" 4 here kvctl rescue plan --lost 2 n1.json
cp "$work/exits.out" "$work/said"
ok "the error shows how to make the report" grep -q 'kvd --data-dir DIR --report > n3.json' "$work/said"
ok "a plan is made" told "kvctl rescue plan"
cp "$work/ok.out" "$work/said"
ok "kvctl warns about lost writes" grep -q 'Acknowledged writes that only the lost nodes stored are lost' "$work/said"
must here iconv -t UTF-16 -o wide plan
exits "a plan in UTF-16 is refused" 2 here kvd --data-dir "$DIR" --rescue wide
cp "$work/exits.out" "$work/said"
ok "the error names the encoding" grep -x 'kvd: --rescue wide: it is UTF-16; save it as UTF-8 text' "$work/said"
ok "the plan is applied" told "kvd --data-dir DIR --rescue"
ok "applying it again succeeds" told "kvd --data-dir DIR --rescue"

must cluster start 1
ok "one node is enough" within 15 ctl put now 1
is "all keys are there" 300 keys
is "the node leads although it is still drained" "node 1 is already drained" ctl node drain 1 --dry-run
ok "revisions jump to higher values" test "$(rev now)" -gt $((old_rev + 1000000))
ok "so do fencing tokens" test "$(token)" -gt $((old_token + 1000000))
ok "a new holder writes" ctl lock l -- "$BIN/kvctl" --endpoints "$(endpoints)" put last 2
exits "an old holder is fenced" 4 ctl put last 3 --fence "l:$old_token"
ok "the first lost disk is replaced" replace 2
ok "the second lost disk is replaced" replace 3
must cluster stop 1
is "the new disks have all keys" 300 keys
ok "and accept writes" ctl --timeout 1m put user/301 301
exits "the plan is rejected after the node has run" 7 told "kvd --data-dir DIR --rescue"
must cluster start 1
ok "the cluster is healthy" within 15 ctl status
is "with every key" 301 keys
done_testing
