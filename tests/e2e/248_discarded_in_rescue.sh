#!/bin/bash
# tests/e2e/248_discarded_in_rescue.sh - a rescue overwrites the log that it has not selected only after its keys are saved or waived.
# Tier: long
# Needs a mount namespace for its full file system.
if [ -z "${KV_TEST_MOUNTS:-}" ] && unshare -m true 2> /dev/null; then
  KV_TEST_MOUNTS=entered exec unshare -m "$0" "$@"
fi
. "$(dirname "$0")/lib.sh"

mkdir "$work/small"
if [ -z "${KV_TEST_MOUNTS:-}" ] || ! mount -t tmpfs -o size=1M none "$work/small" 2> /dev/null; then
  plan 1
  skip "saving to a full disk" "needs a mount namespace"
  done_testing
fi
at_exit umount "$work/small"
plan 9

finds() { ctl check -o json | grep "\"id\":\"$1\".*${2:-}"; }
offline() { "$BIN/kvd" --data-dir "$CLUSTER_DIR/n$1/data" "${@:2}"; }
restart() { cluster stop "$1" && KVD_ARGS="$KVD_ARGS ${*:2}" cluster start "$1"; }
report() { offline "$1" --report > "$work/n$1.json"; }
plan_write() { "$BIN/kvctl" rescue plan --lost 2,3,4,5 "$work"/n[167].json > "$work/plan"; }
has_key() { [ "$(ctl_at "$1" get --level stale "$2")" = "$3" ]; }
term() { curl -s --noproxy '*' -m 60 "http://127.0.0.1:$(http_port 1)/metrics" | sed -n 's/^kvd_group_term{.*group="1".*} //p'; }
second_start() { for i in 1 2 3 4 5; do cluster start "$i" || return; done && within 60 ctl put other 0; }

export KVD_ARGS="${KVD_ARGS:-} --log-window 16 --replicas 7"
NGROUPS=1 REPLICAS=7 must up 7
must cluster down
for i in 1 2 3 4 5; do must cp -a "$CLUSTER_DIR/n$i/data" "$work/n$i"; done
must up 7
must ctl put --w 7 lost 1
first_term=$(term)
must cluster down

# Like a disk snapshot, this keeps the inodes, so the nodes begin a second history.
for i in 1 2 3 4 5; do must cp -r "$work/n$i/log" "$work/n$i/state" "$CLUSTER_DIR/n$i/data/"; done
must second_start
# The rescue selects the log with the higher term. Stopping nodes may have raised the first one by a handover each.
while [ "$(term)" -le $((first_term + 7)) ]; do
  must cluster down
  must second_start
done
for i in {1..100}; do must within 60 ctl put other "$i"; done
must within 60 has_key 1 other 100
must cluster down

for i in 1 6 7; do must report "$i"; done
must plan_write
for i in 1 6 7; do must offline "$i" --rescue "$work/plan"; done
must cluster start 1
for i in 6 7; do KVD_ARGS="$KVD_ARGS --discarded-dir $work/small" must cluster start "$i"; done

ok "without space, check names the remedy" within 60 finds unsaved "is full.*--discarded-dir"
is "no partial file remains" "" ls "$work/small"
must restart 6 --discarded-dir "$work/saved"
ok "with another directory, the replica catches up" within 60 has_key 6 other 100
is "the chosen history lacks the key" 0 ctl count --prefix lost
must restart 7 --discarded-dir none
ok "a waiver ends the wait too" within 60 has_key 7 other 100
ok "and is logged" grep "group=1 replica=unsaved.*none" "$CLUSTER_DIR/n7/log"
is "only the first node has saved a file" 1 eval "find '$work' -name 'node*.jsonl' | wc -l"
ok "which can be imported" ctl import "$work"/saved/node6-group1-*.jsonl --missing
is "and brings the key back" 1 ctl get lost
done_testing
