#!/bin/bash
# tests/data/make_continuous.sh - writes VERSION/continuous.tar.gz: a continuous backup and its node.
#
# Sourced by make.sh. The backup is paused during each group of writes, so the contents of
# every recovery point are known without reading the backup.
# shellcheck disable=SC2154  # from make.sh
. tests/data/contents.sh

export NODES=1
port=$((PORT_BASE + 10))
mkdir "$work/contents"
mkfifo "$work/points"

redis() { redis_as_root $port "$@" > /dev/null; }

# Lets the backup run for one more recovery point.
point() {
  local line
  kill -CONT "$follower"
  read -r line <&3
  kill -STOP "$follower"
  contents $port > "$work/contents/$(jq -r .point <<< "$line")"
}

follow_begin() {
  env -u FAKETIME_SHARED setpriv --pdeathsig KILL \
    "$BIN/kvctl" "${login[@]}" backup "$work/backups/" --follow --every 2s -o json > "$work/points" &
  follower=$!
  exec 3< "$work/points"
  point
}

follow_kill() {
  kill -KILL "$follower"
  wait "$follower" 2> /dev/null || true
  while read -r line <&3; do # A base's point can follow the previous one at once.
    contents $port > "$work/contents/$(jq -r .point <<< "$line")"
  done
}

# Writes enough for a new base, and waits until there are that many.
bases_reach() {
  for _ in {1..5}; do head -c 1000000 /dev/zero | tr '\0' x | ctl put large -; done
  ctl del large
  # From 0.6.0 on, a point has only the last change of each key, so these writes do not suffice.
  ! since 0.6.0 || touch "$work/backups/new-base"
  until [ "$(find "$work/backups" -name '*-base.jsonl' | wc -l)" = "$1" ]; do point; done
  follow_kill
}

up "$small"
for key in user/{1..6} $'binary\xff'; do ctl put "$key" "first $key"; done
ctl put ttl/kept 1 --ttl 48h
ctl put ttl/changed 1 --ttl 5h
redis HSET hash name ann age 7
redis BF.ADD seen a
users_add > /dev/null
follow_begin

ctl txn 'then' put user/1 second 'then' del user/2 'then' put user/7 new
redis EXPIRE ttl/changed 36000
redis BF.ADD seen b
ctl user add late read:user/ > /dev/null
point
point
ctl del --prefix user/
redis HDEL hash age
bases_reach 2

ctl put user/2 back --ttl 7h
redis PERSIST ttl/changed
redis DEL seen
ctl user del shop
follow_begin
redis BF.ADD seen c
redis ZADD scores 1 ann 2 bob
bases_reach 3

ctl del ttl/kept
follow_begin
follow_kill

# A resumed backup must find these changes in the node's history.
ctl put user/8 "after the last point"
ctl del user/2
redis BF.ADD seen d
contents $port > "$work/final"
scripts/cluster.sh stop 1
mv "$CLUSTER_DIR/n1/data" "$work/n1"
mkdir -p "tests/data/$version"
tar cf - -C "$work" --owner 0 --group 0 backups contents final n1 | gzip -9n > "tests/data/$version/continuous.tar.gz"
