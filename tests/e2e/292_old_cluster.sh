#!/bin/bash
# tests/e2e/292_old_cluster.sh - three nodes start on the data directories of a kvd 0.1.0 cluster.
# Tier: long
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 20
# The recorded writes cannot be repeated, so a busy machine must not cause a leader change.
export KVD_ARGS="--election-timeout-ms 3000 --request-deadline-ms 60000 --redis-deadline-ms 60000"

unpack() {
  tar xzf tests/data/0.1.0/three.tar.gz -C "$work" --no-same-owner || return
  for i in 1 2 3; do
    mkdir -p "$CLUSTER_DIR/n$i"
    mv "$work/n$i" "$CLUSTER_DIR/n$i/data"
  done
  echo "3 3 $PORT_BASE" > "$CLUSTER_DIR/params"
}
must unpack
root() { ctl --timeout 60s "$@"; }

# Cluster time resumes at the last log entry, so the receipts of writes have not expired.
requests() { "$python" "$e2e/old_data.py" "$(client_port 1)" "$work/requests.jsonl"; }
gone() { root range --keys-only > "$work/keys" && ! grep "ends soon" "$work/keys"; }
# Keys with a long TTL are skipped, because their remaining time varies.
same_at() { ctl_at "$1" export --level stale | grep -v '"ttl_ms"' | diff - "$work/keys.jsonl"; }

ok "three nodes start on the old data directories" up 3
ok "recorded requests get the expected responses" requests
ok "keys with a short TTL expire" within 60 gone
for i in 1 2 3; do
  ok "every key is in the copy of node $i" within 20 same_at $i
done
ok "a key is written" root put greeting hello
two_slots() { root txn 'then' put foo 1 'then' put bar 2; }
ok "a cross-slot transaction needs no upgrade" two_slots
ok "the nodes stop" cluster down
ok "and start again" up 3
is "with what was written" hello root get greeting
is "also by the transaction" $'1\n2' root txn 'then' get foo 'then' get bar

# The same directories again. This time all slots move before the requests are replayed.
must cluster wipe
must unpack
ok "the nodes start on a fresh copy" up 3
ok "the write quorums are made equal" within 30 root cluster set-w majority
ok "a group is added" within 30 root group set-count 4 --wait 5m
ok "the old groups are to be removed" within 30 root group remove 1 2 3
moved() { ctl ring -o json | grep '"slots_left":0'; }
ok "all slots move to the new group" within 60 moved
# W was changed above, and a retried range delete does not count the keys of a removed group.
sed -i '/^\["W is what/d; /^\["a range delete/s/"deleted": 2/"repeated": true/' "$work/requests.jsonl"
ok "values, revisions, locks, fences and receipts have moved" requests
ok "keys with a short TTL expire there" within 60 gone
ok "every key is in the copy of node 3" within 20 same_at 3
done_testing
