#!/bin/bash
# tests/e2e/247_discarded_replicas.sh - a restore discards conflicting replicas, and kvctl import brings their keys back.
# Tier: long
# MEGABYTES=100 adds that much to the discarded replicas, and KEYS=100000 sets the number of small keys.
. "$(dirname "$0")/lib.sh"
plan 20

data=$CLUSTER_DIR/n3/data
finds() { ctl check -o json | grep "\"id\":\"$1\".*${2:-}"; }
lacks() { ! finds "$1" && ctl check --without 1; }
restart() { cluster stop 3 && KVD_ARGS="${KVD_ARGS:-} $*" cluster start 3; }
exported() { ctl export "$1" | sed 's/,"rev":[0-9]*//; s/,"ttl_ms":[0-9]*/,ttl/' | cksum; }
has_all() { [ "$(ctl_at 3 get --level stale later/last)" = 1 ]; }
fill() {
  python3 -c 'import sys
small = int(sys.argv[2])
for i in range(int(sys.argv[1]) * 10 + small):
    print("{\"key\":\"later/%d\",\"value\":\"%0*d\"}" % (i, 1000 if i < small else 100000, i))' "${MEGABYTES:-0}" "${KEYS:-200}" |
    ctl import -
}
# A binary key of the largest size, an empty value, and a binary value of the largest size.
fill_extremes() {
  python3 -c 'import base64, json
text = lambda b: base64.b64encode(b).decode()
for key, value in (b"later/\0\xff".ljust(480, b"\n"), b"1"), (b"later/empty", b""), (b"later/largest", bytes(range(256)) * 4096):
    print(json.dumps({"key_b64": text(key), "value_b64": text(value)}))' | ctl import -
}
# Like a disk snapshot, this keeps the inodes, so the node cannot detect it.
revert() { cp -r "$work/n$1/log" "$work/n$1/state" "$CLUSTER_DIR/n$1/data/"; }

NGROUPS=1 must up 3
must ctl put old 1
must cluster down
for i in 1 2; do must cp -a "$CLUSTER_DIR/n$i/data" "$work/n$i"; done
must up 3
must fill
must fill_extremes
must ctl put later/binary $'\xff"\n'
must ctl put later/ttl x --ttl 1h
must ctl txn "then" put later/a 1 "then" incr later/b 5
if command -v redis-cli > /dev/null; then must redis_at 1 hset later/hash field value; fi
must ctl put later/last 1
before=$(exported later/)
must within 60 has_all
must cluster kill 3 # Its newest writes are only in its log.
must cluster down

for i in 1 2; do must revert "$i"; done
for i in 1 2; do must cluster start "$i"; done
must within 60 ctl put other history
must cluster down
for i in 1 2 3; do must "$BIN/kvd" --data-dir "$CLUSTER_DIR/n$i/data" --restored; done
for i in 1 2; do must cluster start "$i"; done
KVD_ARGS="${KVD_ARGS:-} --discarded-dir $work/missing/dir" must cluster start 3

ok "without a place for the file, the replica stays halted" within 60 finds unsaved "No such file.*--discarded-dir"
is "the others serve the chosen history" history ctl get other
is "which lacks the later keys" 0 ctl count --prefix later/
ok "nothing was discarded" test "$(grep -c "group=1 replica=discarded" "$CLUSTER_DIR/n3/log")" = 0
must restart --discarded-dir "$work/saved"
ok "with another directory, check names the file" within 120 finds discarded "$work/saved/node3-group1-"
ok "and the replica is copied again" within 60 ctl check --without 1
file=$(echo "$work"/saved/*)
ok "the log names the file" grep "replica=saved file=$file" "$CLUSTER_DIR/n3/log"
is "only the node's user can read it" "700 600" echo "$(stat -c %a "$work/saved")" "$(stat -c %a "$file")"
is "it has the keys of the checkpoint too" 1 grep -c '"key":"old"' "$file"

must mkdir "$data/discarded"
must mv "$file" "$data/discarded/"
file=$data/discarded/${file##*/}
must restart
ok "after a restart, check names a file in the data directory" within 60 finds discarded "$file"
ok "and so does the log" grep "discarded_files=1 first=$file" "$CLUSTER_DIR/n3/log"
exits "check fails" 1 ctl check
ok "but allows restarts" within 60 ctl check --without 1
ok "the file can be imported" ctl import "$file" --missing
is "all keys are back" "$before" exported later/
is "the chosen history keeps its own" history ctl get other
must rm "$file"
ok "the finding ends with the file" within 60 lacks discarded

must mv "$data" "$data.moved"
ok "a node whose directory was renamed must not be stopped" within 60 finds restart
exits "says check --without" 1 ctl check --without 3
must mv "$data.moved" "$data"
ok "until it is moved back" within 60 ctl check --without 3
done_testing
