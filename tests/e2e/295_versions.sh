#!/bin/bash
# tests/e2e/295_versions.sh - rolling upgrade from a release under load, rollback, and old clients.
#
#   295_versions.sh [RELEASE]    0.1.0 (default) or 0.2.0; released.sh builds it
. "$(dirname "$0")/lib.sh"
. "$e2e/released.sh"

release=${1:-0.1.0}
case $release in
  0.1.0) old_level=1 tests=33 ;;
  0.2.0) old_level=9 tests=34 ;;
esac
new_level=$(sed -n 's/^ *X(LEVEL_[A-Z_]*, \([0-9]*\),.*/\1/p' rpc/feature_level.h | tail -n 1)
released_or_skip "$release"
plan "$tests"
ok "kvd $release is built" released_build "$release" || exit 1
old=$(released_build "$release")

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
    LD_LIBRARY_PATH=$BIN ldd "$program" | grep -qF "=> $BIN/libkv.so" &&
    LD_LIBRARY_PATH=$BIN "$program" "$nodes" "${@:2}"
}
# Increments until $work/stop exists, then records the numbers of successes and failures.
count_up() { # KVCTL COUNTER
  local acked=0 other=0
  until [ -e "$work/stop" ]; do
    if "$1" --endpoints "$nodes" --timeout 30s incr "$2" > /dev/null; then
      acked=$((acked + 1))
    else
      other=$((other + 1))
    fi
  done
  echo "$acked $other" > "$work/$2"
}
# nested_writes KVCTL ENDPOINTS: writes to several groups under two locks.
nested_writes() {
  KVCTL_ENDPOINTS=$2 "$1" lock outer --wait 30s -- "$1" lock inner --wait 30s -- sh -ec '
    for key in a b c d e f; do
      "$0" --timeout 30s put "nested/$key" 1
      "$0" --timeout 30s txn if value "nested/$key" = 1 then del "nested/$key"
    done
    "$0" --timeout 30s put nested/last 1
    "$0" --timeout 30s del --prefix nested/' "$1"
}
works() ( # KVCTL: a client of one version, with nodes of the other.
  ctl() { "$kvctl" --endpoints "$nodes" --timeout 30s "$@"; }
  kvctl=$1
  ctl put talk "$1" &&
    [ "$(ctl get talk)" = "$1" ] &&
    [ "$(ctl get --level quorum talk)" = "$1" ] &&
    ctl txn if value talk = "$1" 'then' put talk said &&
    { [ "$1" != "$BIN/kvctl" ] || [ "$(ctl txn --one-slot 'then' get talk)" = said ]; } &&
    ctl lock talk --wait 30s -- "$kvctl" --endpoints "$nodes" put talk locked &&
    ctl export talk | grep locked &&
    nested_writes "$kvctl" "$nodes" &&
    ctl del --prefix talk &&
    ctl status | grep "127.0.0.1:$(client_port 3)"
)
# Restarts a node with another kvd, and waits for more writes.
replace() { # NODE BIN
  cluster stop "$1" || return 1
  if [ "$2" = "$old" ] && [ "$release" = 0.1.0 ]; then
    "$BIN/kvd" --data-dir "$CLUSTER_DIR/n$1/data" --back-to-0.1 || return 1
  fi
  BIN=$2 up 3 && load_goes_on 500
}

start_old() { BIN=$old up 3; }
ok "three nodes of kvd $release start" start_old
nodes=$(endpoints) # The file is rewritten whenever a node starts.
ok "the current kvctl works with them" works "$BIN/kvctl"
load_begin --writers 4
count_up "$BIN/kvctl" by_new &
count_up "$old/kvctl" by_old &
for i in 1 2 3; do
  ok "node $i restarts with the current kvd" replace $i "$BIN"
done
ok "all nodes run the current kvd" all_run "$BIN"
ok "kvctl $release works with them" works "$old/kvctl"
for i in 1 2 3; do
  ok "node $i goes back to kvd $release" replace $i "$old"
done
ok "all nodes run kvd $release" all_run "$old"

# Upgrade permanently. An old node cannot serve `cluster upgrade` as the leader of meta.
refuses() { [[ $(ctl cluster upgrade 2>&1) = "$1" ]]; }
ok "node 1 is upgraded again" replace 1 "$BIN"
ok "nested locks work in the mixed cluster" nested_writes "$BIN/kvctl" "127.0.0.1:$(client_port 1)"
ok "node 3 is upgraded again" replace 3 "$BIN"
ok "the last old node restarts and loses its leaderships" replace 2 "$old"
if [ "$new_level" -gt "$old_level" ]; then
  ok "the feature level cannot be raised while an old node runs" within 30 refuses \
    "refused: node 2 runs $release (feature level $old_level); restart it with the new kvd and try again, or if it is permanently down, add --without 2"
else
  ok "the mixed cluster is at level $old_level" level "$old_level"
fi
ok "node 2 is upgraded again" replace 2 "$BIN"
two_slots() { "$old/kvctl" --endpoints "$nodes" --timeout 30s txn 'then' put foo 1 'then' put bar 2; }
if [ "$release" = 0.1.0 ]; then
  exits "a cross-slot transaction needs the new feature level" 4 two_slots
else
  ok "a cross-slot transaction needs no upgrade" within 30 two_slots
fi
upgrade() { ctl cluster upgrade && level "$new_level"; }
ok "the cluster is upgraded to level $new_level" within 30 upgrade
ok "kvctl $release still works" works "$old/kvctl"
ok "its cross-slot transaction succeeds" within 30 two_slots
example_prints() { example "${@:2}" | grep "^$1"; }
ok "a blocking program built for libkv $release runs with the current libkv.so" within 30 example_prints hello sync
ok "so does an asynchronous one" within 30 example_prints "100 done, 0 not done, 0 unknown" async
[ "$release" = 0.1.0 ] || ok "and one that uses kv_atomic()" within 30 example_prints moved transfer bar foo 2
cluster stop 2
rm -rf "$CLUSTER_DIR/n2/data"
cluster start 2
ok "a lost disk can be replaced" within 30 ctl node replace 2 --wait 2m
ok "writes continue" load_goes_on 500

touch "$work/stop"
load_end
ok "the writers report no error" test $? -eq 0
ok "every acknowledged write is there" load verify
for counter in by_new by_old; do
  within 60 test -s "$work/$counter"
  read -r acked other < "$work/$counter"
  is "each of $acked increments $counter kvctl was done once" "$acked" ctl get $counter
  is "and none failed" 0 echo "$other"
done
ok "the nodes stop" cluster wipe
done_testing
