#!/bin/bash
# tests/e2e/295_rolling_upgrade.sh - rolling upgrade from the latest release under load, rollback, and old clients.
# Tier: ci
#
# 291_raise_level.sh starts from lower feature levels.
. "$(dirname "$0")/lib.sh"
. "$e2e/released.sh"
. "$e2e/follow_lib.sh"
set -o pipefail

new_level=$(sed -n 's/^ *X(LEVEL_[A-Z_]*, \([0-9]*\),.*/\1/p' rpc/feature_level.h | tail -n 1)
KV_TEST_RELEASES='' released_or_skip
plan 42
release=${releases[0]}
old=${release_bin[$release]} old_level=${release_level[$release]}

# all_run BIN: do all nodes run this build?
all_run() {
  local i
  for i in 1 2 3; do
    [ "/proc/$(< "$CLUSTER_DIR/n$i/pid")/exe" -ef "$1/kvd" ] || return
  done
}
level() { "$python" "$e2e/rpc.py" call "127.0.0.1:$(client_port 1)" cluster.status | grep -E "\"level\": $1[,}]"; }
# example NAME ARG...: builds the release's example program with the release's kv.h and
# libkv.so, and runs it with the current libkv.so.
example() {
  local program=$work/example-$1 sanitize=()
  [ "${BIN##*/}" != asan ] || sanitize=('-fsanitize=address,undefined')
  [ "${BIN##*/}" != tsan ] || sanitize=(-fsanitize=thread)
  gcc "${sanitize[@]}" -I"$old/.." -I"$old/../client" "$old/../client/examples/$1.c" \
    -o "$program" -L"$old" -lkv -luv &&
    LD_LIBRARY_PATH=$BIN ldd "$program" | grep -F "=> $BIN/libkv.so" > /dev/null &&
    LD_LIBRARY_PATH=$BIN "$program" "$nodes" "${@:2}"
}
# Increments until $work/stop exists, then records the numbers of successes and failures.
count_up() { # KVCTL COUNTER
  local acked=0 other=0
  until [ -e "$work/stop" ]; do
    if "$1" --endpoints "$nodes" --timeout 60s incr "$2" > /dev/null; then
      acked=$((acked + 1))
    else
      other=$((other + 1))
    fi
    sleep 0.1
  done
  echo "$acked $other" > "$work/$2"
}
# nested_writes KVCTL ENDPOINTS: writes to several groups under two locks.
nested_writes() {
  KVCTL_ENDPOINTS=$2 "$1" lock outer --ttl 10m --wait 60s -- "$1" lock inner --ttl 10m --wait 60s -- sh -ec '
    for key in a b c d e f; do
      "$0" --timeout 60s put "nested/$key" 1
      "$0" --timeout 60s txn if value "nested/$key" = 1 then del "nested/$key"
    done
    "$0" --timeout 60s put nested/last 1
    "$0" --timeout 60s del --prefix nested/' "$1"
}
works() ( # KVCTL: a client of one version, with nodes of the other.
  ctl() { "$kvctl" --endpoints "$nodes" --timeout 60s "$@"; }
  shows_node_3() { ctl status | grep "127.0.0.1:$(client_port 3)"; }
  kvctl=$1
  ctl put talk "$1" &&
    [ "$(ctl get talk)" = "$1" ] &&
    [ "$(ctl get --level quorum talk)" = "$1" ] &&
    ctl txn if value talk = "$1" 'then' put talk said &&
    { [ "$1" != "$BIN/kvctl" ] || [ "$(ctl txn --one-slot 'then' get talk)" = said ]; } &&
    ctl lock talk --ttl 10m --wait 60s -- "$kvctl" --endpoints "$nodes" --timeout 60s put talk locked &&
    ctl export talk | grep locked &&
    nested_writes "$kvctl" "$nodes" &&
    ctl del --prefix talk &&
    within 30 shows_node_3
)
# Restarts a node with another kvd, and waits for more writes.
replace() { # NODE BIN
  cluster stop "$1" || return 1
  BIN=$2 up 3 && load_goes_on 200
}
# by_manual NODE: runs step 2 of docs/upgrading.md as on that node. The first health check fails, as it may at any time.
# shellcheck disable=SC2317  # The manual's commands call these functions.
by_manual() (
  node=$1 checks=0
  runuser() { "$BIN/kvd" --version; }
  systemctl() { cluster stop "$node" && up 3; }
  kvctl() { [ $((checks++)) -gt 0 ] && ctl_at "$node" "$@"; }
  sleep() { [ "$checks" -lt 600 ] || exit 1; command sleep 0.2; }
  eval "$(sed -n '/^2\. /,/^3\. /p' docs/upgrading.md | sed -n "/^ *runuser/,/\`/{/\`/d;s/without 2/without $node/;p}")" &&
    [ "/proc/$(< "$CLUSTER_DIR/n$node/pid")/exe" -ef "$BIN/kvd" ] && load_goes_on 200
)
start_old() { BIN=$old NGROUPS=3 up 3; }
refuses() {
  local said
  said=$(ctl cluster upgrade 2>&1)
  [[ $? -eq 4 && $said == *"node 2 runs $release"* ]] || ! echo "$said"
}
history_has() { ctl history foo | grep " $1 "; }
upgrade() { ctl cluster upgrade && level "$new_level"; }
old_ctl() { "$old/kvctl" --endpoints "$nodes" --timeout 60s "$@"; }
two_slots() { old_ctl txn 'then' put foo 1 'then' put bar 2; }
backs_up() { old_ctl backup "$work/$release.jsonl" && "$BIN/kvctl" backup verify "$work/$release.jsonl"; }
# The released kvctl's --keep deletes only single backups, and a base is a backup that it can restore.
shares_directory() {
  local files
  follow_begin "$release" --every 100ms && points_go_on "$release" && follow_end "$release" || return
  files=$(cksum "$work/$release"/2*)
  old_ctl backup "$work/$release/" --keep 1 --fast && old_ctl backup "$work/$release/" --keep 1 --fast &&
    [ "$(cksum "$work/$release"/2*)" = "$files" ] && [ "$(find "$work/$release" -name 'kvd-*' | wc -l)" = 1 ]
}
restores_base() {
  local bases=("$work/$release"/*-base.jsonl)
  up 1 && old_ctl restore "${bases[0]}" && [ "$(ctl get bar)" = 2 ] && cluster wipe
}
# resumes BIN: this kvctl takes over the continuous backup that the release has begun, and verifies it.
resumes() {
  local name=by-$release
  follow_end "$name" && : > "$work/$name.err" && BIN=$1 follow_begin "$name" --every 100ms && points_go_on "$name" &&
    cat "$work/$name.err" && grep -q resuming "$work/$name.err" && ! grep -q error "$work/$name.err" &&
    "$1/kvctl" backup verify "$work/$name/"
}
example_prints() { example "${@:2}" | grep "^$1"; }
lose_disk() { cluster stop 2 && rm -r "$CLUSTER_DIR/n2/data" && cluster start 2; }
# counted COUNTER: some increments succeeded, none failed, and each was applied once.
counted() {
  local acked other value
  within 60 test -s "$work/$1" && read -r acked other < "$work/$1" && value=$(ctl --timeout 60s get "$1") || return
  echo "$acked succeeded, $other failed, and the counter is $value"
  [ "$other" -eq 0 ] && [ "$value" = "$acked" ]
}

ok "three nodes of kvd $release start" start_old
nodes=$(endpoints) # The file is rewritten whenever a node starts.
ok "the current kvctl works with them" works "$BIN/kvctl"
BIN=$old follow_begin "by-$release" --every 300ms
load_begin --writers 2 --seconds 3600
count_up "$BIN/kvctl" by_new &
count_up "$old/kvctl" by_old &
for i in 1 2 3; do
  ok "the manual's commands restart node $i with the current kvd" by_manual $i
done
ok "all nodes run the current kvd" all_run "$BIN"
ok "kvctl $release works with them" works "$old/kvctl"
for i in 1 2 3; do
  ok "node $i goes back to kvd $release" replace $i "$old"
done
ok "all nodes run kvd $release" all_run "$old"

ok "node 1 is upgraded again" replace 1 "$BIN"
ok "nested locks work in the mixed cluster" nested_writes "$BIN/kvctl" "127.0.0.1:$(client_port 1)"
ok "so does resharding" within 30 old_ctl group set-count 4 --wait 5m
ok "node 3 is upgraded again" replace 3 "$BIN"
ok "the last old node restarts and loses its leaderships" replace 2 "$old"
if [ "$new_level" -gt "$old_level" ]; then
  ok "the feature level cannot be raised while an old node runs" within 30 refuses
else
  ok "the mixed cluster is at level $old_level" level "$old_level"
fi
ok "draining needs no upgrade" within 30 ctl_at 2 node drain 3
ok "node 2 is upgraded again" replace 2 "$BIN"
ok "a cross-slot transaction needs no upgrade" within 30 two_slots
ok "the cluster is upgraded to level $new_level" within 30 upgrade
ok "the history has changes from before the upgrade" within 30 history_has "put foo 1"
ok "node 3 is drained, and stays so for the old clients" within 30 ctl node drain 3
ok "kvctl $release still works" works "$old/kvctl"
ok "its cross-slot transaction succeeds" within 30 two_slots
ok "its continuous backup has run through all of this" points_go_on "by-$release"
ok "the current kvctl resumes that backup" resumes "$BIN"
ok "and kvctl $release resumes it again" resumes "$old"
follow_end "by-$release"
ok "it makes a backup" within 30 backs_up
ok "its --keep leaves the files of a continuous backup alone" shares_directory
ok "a blocking program built for libkv $release runs with the current libkv.so" within 30 example_prints hello sync
ok "so does an asynchronous one" within 30 example_prints "100 done, 0 not done, 0 unknown" async
ok "and one that uses kv_atomic()" within 30 example_prints moved transfer bar foo 2
exits "no upgrade or downgrade looked like a rollback" 1 grep -E 'data=(copied|older)|revisions=jump' "$CLUSTER_DIR"/n*/log
must lose_disk
ok "a lost disk can be replaced" within 30 ctl node replace 2 --wait 5m
ok "writes continue" load_goes_on 200

touch "$work/stop"
ok "the writers report no error" load_end
ok "every acknowledged write is there" load verify
ok "each increment by the current kvctl was applied once" counted by_new
ok "so was each by kvctl $release" counted by_old
ok "the nodes stop" cluster wipe
ok "kvctl $release restores the base of the continuous backup" restores_base
done_testing
