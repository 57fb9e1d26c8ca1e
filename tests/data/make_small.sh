#!/bin/bash
# tests/data/make_small.sh - writes the archives that each hold a cluster in one particular state.
#
# Sourced by make.sh. Each archive has the data directories nI, their --join flags in nI.join,
# requests.jsonl and keys.jsonl. tests/e2e/294_stored_states.sh starts them.
# shellcheck disable=SC2154,SC2034  # make.sh defines and uses the variables.

kvd() { "$BIN/kvd" --data-dir "$CLUSTER_DIR/n$1/data" "${@:2}"; }
has_entry() { kvd 1 --dump-log "$1" | grep " $2" > /dev/null; }
keys_write() { for i in {1..40}; do echo "{\"key\":\"$1/$i\",\"value\":\"$i\"}"; done | ctl import - > /dev/null; }

without_tls() {
  SECURE=0 LEAD=''
  login=()
}

# archive NAME NODE...: kills the nodes, and packs their directories with the files in $work/files.
archive() {
  local i
  scripts/cluster.sh kill "${@:2}"
  for i in "${@:2}"; do
    mv "$CLUSTER_DIR/n$i/data" "$work/files/n$i"
    [ ! -e "$CLUSTER_DIR/n$i/join" ] || sed "s/:$((PORT_BASE / 100))/:BLOCK/g" "$CLUSTER_DIR/n$i/join" > "$work/files/n$i.join"
  done
  mkdir -p "tests/data/$version"
  (cd "$work/files" && tar cf - --owner 0 --group 0 -- *) | gzip -9n > "tests/data/$version/$1.tar.gz"
  ls -l "tests/data/$version/$1.tar.gz"
}

keys_save() { { ctl export || [ $? -eq 1 ]; } | grep -v '"ttl_ms"' > "$work/files/keys.jsonl"; }

# expect SENTENCE REQUEST ANSWER: adds a request, which the release itself must answer so.
expect() {
  jq -cn --arg sentence "$1" "[\$sentence, $2, $3]" > "$work/request"
  requests "$work/request"
  cat "$work/request" >> "$work/files/requests.jsonl"
}
requests() { /usr/bin/python3 -B tests/e2e/old_data.py $((PORT_BASE + 10)) "$1"; }

up_with_clock() (
  unset FAKETIME FAKETIME_DONT_FAKE_MONOTONIC DONT_FAKE_MONOTONIC
  FAKETIME_TIMESTAMP_FILE=$work/clock FAKETIME_NO_CACHE=1 up "$1"
)

# clock_set TIME: moves the wall clock and the monotonic clock of the node of up_with_clock.
clock_set() {
  echo "@2020-01-01 $1:00" > "$work/clock.new"
  mv "$work/clock.new" "$work/clock"
  sleep 3
}

# A group whose table of fencing marks has overflowed. From 0.7.0 on it also has marks below
# its floor, the remainder of a long lease both in its state and in its log, and a lock attempt
# that its leader has repeated.
make_fences() {
  without_tls
  NODES=1
  if ! since 0.7.0; then
    up "$soon"
    fill fences "$work/files/upgraded.jsonl" > "$work/files/requests.jsonl"
  else
    clock_set 00:00
    up_with_clock "$later --log-window 16 --watch-history-bytes 0"
    fill fences "$work/files/upgraded.jsonl" > "$work/files/requests.jsonl"
    for lock in '{c}long' '{c}renewed'; do fill lease "$lock"; done >> "$work/files/requests.jsonl"
    clock_set 01:30
    head -c 100000 /dev/zero | ctl put '{c}large' - # Enough for a checkpoint when the group is idle.
    ctl put '{c}large' small
    clock_set 01:50
    clock_set 02:40
    scripts/cluster.sh kill 1
    clock_set 02:50
    up_with_clock "$later" # The short log would cause a checkpoint.
    fill lease '{c}renewed' > /dev/null # The leader repeats the attempt after deleting the remainder.
    requests "$work/files/upgraded.jsonl"
  fi
  archive fences 1
}

# Three nodes that were never raised above the level of the release before: its node grows.
make_previous() {
  local previous
  previous=$(tests/e2e/released.sh list | grep -B 1 -xF "$version" | head -n 1)
  mkdir -p "$CLUSTER_DIR/n1"
  tar xzmf "tests/data/$previous/continuous.tar.gz" -C "$work" --no-same-owner n1
  mv "$work/n1" "$CLUSTER_DIR/n1/data"
  echo "1 3 $PORT_BASE" > "$CLUSTER_DIR/params"
  kvd 1 --trusted
  NODES=1 up "$later"
  NODES=3 REPLICAS=3 up "$later"
  fill replay "$work/files/retries.jsonl" > "$work/files/requests.jsonl"
  fill results >> "$work/files/requests.jsonl"
  expect "the level was not raised" '["cluster.status"]' "{level: $(ctl status -o json | jq .level)}"
  keys_save
  archive previous 1 2 3
}

# The survivor of three nodes, whose volumes were restored earlier. One of its groups had no
# replica on it. It is drained, and has asked for the outcome of an interrupted transaction.
make_rescued() {
  local i asked=''
  without_tls
  REPLICAS=2 up "$later"
  NGROUPS=4 up "$later"
  keys_write first
  scripts/cluster.sh down > /dev/null
  for i in 1 2 3; do kvd $i --restored; done
  NGROUPS=4 up "$later"
  keys_write restored
  ctl node drain 1
  scripts/cluster.sh down > /dev/null
  kvd 1 --report > "$work/report"
  "$BIN/kvctl" rescue plan --lost 2,3 "$work/report" > "$work/plan"
  kvd 1 --rescue "$work/plan"
  until [ -n "$asked" ]; do
    KVD_ARGS=$later scripts/cluster.sh start 1
    keys_write rescued
    fill transact "$(< "$CLUSTER_DIR/n1/pid")"
    KVD_ARGS=$later scripts/cluster.sh start 1
    ctl --timeout 60s del --prefix pairs/ # It waits for the prepared parts.
    keys_save
    : > "$work/files/requests.jsonl"
    expect "node 1 is drained" '["cluster.map"]' '{drained: [1]}'
    expect "revisions continue" '["kv.put", "next", "x", {ttl_ms: 86400000}]' \
      "{rev: [\"above\", $(ctl put next x --ttl 24h -o json | jq .rev)]}"
    scripts/cluster.sh kill 1
    for i in 1 2 3 4; do ! has_entry $i txn_ask || asked=1; done
  done
  archive rescued 1
}

# A node that was killed during parallel commits. The release recovers it for the expected keys.
make_interrupted() {
  without_tls
  NODES=1 up "$soon"
  fill transact "$(< "$CLUSTER_DIR/n1/pid")"
  scripts/cluster.sh kill 1
  cp -a "$CLUSTER_DIR/n1/data" "$work/interrupted"
  NODES=1 up "$soon"
  keys_save
  expect "no key is locked" '["kv.count", "pairs/", "pairs0"]' '{count: 60}'
  scripts/cluster.sh kill 1
  rm -r "$CLUSTER_DIR/n1/data"
  mv "$work/interrupted" "$CLUSTER_DIR/n1/data"
  archive interrupted 1
}

# A node that was bootstrapped for a restore of backup.jsonl.gz, which has not begun.
make_unrestored() {
  without_tls
  NODES=1 up "$later --initial-cluster-state restore --first-rev $(gzip -dc "tests/data/$version/backup.jsonl.gz" | jq 'select(.end).rev')"
  expect "the level is the release's" '["cluster.status"]' "{level: $(ctl status -o json | jq .level)}"
  archive unrestored 1
}

# Six nodes in three zones. Node 5 has a new disk, and node 6 lacks the last map and keys.
make_six() {
  local i zones=(- a b c a b c)
  start() { KVD_ARGS="$later --zone ${zones[$1]}" scripts/cluster.sh start "$1"; }
  without_tls
  mkdir "$CLUSTER_DIR"
  echo "6 4 $PORT_BASE" > "$CLUSTER_DIR/params"
  for i in {1..6}; do start "$i"; done
  scripts/cluster.sh wait
  keys_write first
  scripts/cluster.sh kill 5
  rm -r "$CLUSTER_DIR/n5/data"
  start 5
  until ctl node replace 5 --wait 5m; do sleep 1; done
  keys_write replaced
  scripts/cluster.sh kill 6
  ctl --timeout 60s cluster set-heal 24h
  keys_write missed
  expect "the nodes have their zones" '["cluster.map"]' '{nodes: [("a", "b", "c", "a", "b", "c") | {zone: .}]}'
  expect "the last map is known" '["cluster.status"]' "{epoch: [\"above\", $(ctl status -o json | jq '.epoch - 1')]}"
  keys_save
  archive six 1 2 3 4 5 6
}

mkdir "$work/files"
"make_$3"
