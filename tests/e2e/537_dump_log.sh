#!/bin/bash
# tests/e2e/537_dump_log.sh - kvd --dump-log prints the Raft log of a stopped node, and changes nothing.
# Tier: ci
#
# KV_TEST_LONG=1 adds the example of the manual, which waits for slow elections.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/guide_lib.sh"
long=0
[ "${KV_TEST_LONG:-}" != 1 ] || long=11
plan $((22 + long))

data=$CLUSTER_DIR/n1/data
dump() { "$BIN/kvd" --data-dir "$data" --dump-log "$@"; }
# refuses STATUS TEXT GROUP: the only output is one line with TEXT.
refuses() {
  dump "${@:3}" > "$work/out" 2>&1
  local status=$?
  cat "$work/out"
  [ "$status" = "$1" ] && [ "$(wc -l < "$work/out")" = 1 ] && grep -qF -- "$2" "$work/out"
}
has() { dump "$1" > "$work/out" && grep -E -- "$2" "$work/out"; }
listing() { (cd "$data" && find . -printf '%p %s %T@ %C@\n' | sort); }

diverges() {
  local index term other
  read -r index term _ < <(has 1 'kv_put key="color" value_bytes=3') &&
    other=$(data=$CLUSTER_DIR/n2/data has 1 "^$index ") && echo "$other" &&
    [[ $other == "$index "*" noop" && $other != "$index $term "* ]]
}
if [ $long != 0 ]; then
  run_clients guide run docs/data-directory.md "## Print the Raft log"
  ok "the two logs have different terms at one index" diverges
fi

# ---- a node with users, after a crash ----

must cluster wipe
SECURE=1 NGROUPS=1 must up 1
must ctl user add ann admin
must ctl put $'a\e[31m"\n\xff\u202eü' secret-value
must ctl lock door -- true
for i in {1000..2999}; do printf '{"key":"key-%d-%0100d","value":"v"}\n' "$i" 0; done > "$work/keys.jsonl"
must ctl import "$work/keys.jsonl"
ok "a running node is refused" refuses 7 "stop the node" 1
must ctl put last-key secret-value
must cluster kill 1
before=$(listing)
ok "the last write before kill -9 is printed" has 1 '^[0-9]+ [0-9]+ [-0-9T:.]+Z kv_put key="last-key" value_bytes=12'
ok "special bytes are escaped" grep -F 'key="a\x1b[31m\x22\x0a\xff\xe2\x80\xaeü"' "$work/out"
exits "no value is printed" 1 grep secret-value "$work/out"
ok "a lock has its name" grep 'lock_release lock="door" token=' "$work/out"
is_complete() {
  awk '/^# snapshot: up/ { at = $6 + 0 } /^# committed/ { last = $NF } !/^#/ && $1 != ++at { gap = 1 }
    END { exit gap || at != last }' "$work/out"
}
ok "each index after the snapshot has one line" is_complete
ok "meta names a user, and nothing of the secret" has meta ' user_set user="ann" by="root"( session=[0-9]+ seq=[0-9]+)?$'
ok "an unknown group is refused with the known ones" refuses 2 "one of: meta 1" 7
ok "so is a word" refuses 2 "not a group" 1x
ok "and a number that no group has" refuses 2 "not a group" 4294967297
first_line() (set -o pipefail && dump 1 2>&1 | head -n 1 | cut -d : -f 1)
is "a reader may leave early" "# group 1 on node 1" first_line
full() { dump 1 > /dev/full; }
exits "a failed write is an error" 7 full
is "no file has changed" "$before" listing

# ---- damage ----

must up 1
must cluster down
must cp -a "$data" "$work/copy"
data=$work/copy
must rm "$data/state/data.mdb"
ok "the log is readable without the state" has 1 '^# applied: unknown'
must sed -i 's/key-2990-/kez-2990-/g' "$data/log/data.mdb"
exits "a damaged entry changes the exit status" 1 dump 1
around_damage() { dump 1 | grep -A 1000000 -E '^[0-9]+ - - damaged$' | grep last-key; }
ok "it is marked, and later entries follow" around_damage
must truncate -s 20000 "$data/log/data.mdb"
ok "a damaged file is refused" refuses 7 "run kvd --verify" 1
data=$work ok "so is a directory without data" refuses 7 "holds no data" 1

# ---- the directories of releases ----

unpack() { rm -rf "$work/old" && mkdir "$work/old" && tar -xzf "$1" -C "$work/old"; }
released() {
  local archive data
  for archive in tests/data/0.[2-9]*/three.tar.gz; do
    unpack "$archive" || return
    for data in "$work"/old/n[1-9]; do
      dump meta > /dev/null && dump 1 > /dev/null || return
    done
  done
}
ok "the logs of each release since 0.2.0 are printed" released
data=$work/old/n1
ok "a compacted log says where it begins" has 1 '^# snapshot: up to index [1-9]'
ok "and begins there" is_complete
must unpack tests/data/0.1.0/three.tar.gz
ok "the format of 0.1.0 is refused" refuses 7 "format of kvd 0.1.0" 1
done_testing
