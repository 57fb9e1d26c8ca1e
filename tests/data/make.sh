#!/bin/bash
# tests/data/make.sh - makes VERSION/three.tar.gz anew: the folders of three nodes.
#
#   make.sh OLD_KVD OLD_KVCTL [continuous|fences|interrupted|previous|rescued|unrestored|six]
#
# With a NAME, it makes VERSION/NAME.tar.gz instead; see make_continuous.sh and make_small.sh.
# Nodes 2 and 3 never write their state out of memory: all of it is in their logs, but for
# the one group that node 2 got as a snapshot. Node 1 writes its state at once, and keeps a
# short log. From kvd 0.2.0 on the cluster uses TLS, and VERSION/backup.jsonl.gz is made, too.
# From 0.3.0 on it is resharded. From 0.4.0 on it takes six minutes, for a lock attempt to expire.
# Needs unshare(1) and faketime(1). Check the result with `make unit T=server/old_data`.
# Env: PORT_BASE (22900).
set -eu -o pipefail

[ $# -eq 2 ] || [[ ${*:3} == @(continuous|fences|interrupted|previous|rescued|unrestored|six) ]] || { sed -n '2,4s/^# *//p' "$0" >&2; exit 2; }
# TTLs keep running while a node is down unless the boot id changes (server/times.h). A
# random boot id in a private mount namespace stops them for every later reader. The wall
# clock is set back because a restore refuses users who were created in the future.
[ "${KV_TEST_MOUNTNS:-}" = entered ] ||
  KV_TEST_MOUNTNS=entered exec unshare --map-root-user --mount sh -c \
    'mount -t tmpfs tmpfs /dev/shm && exec faketime -m --exclude-monotonic 2020-01-01 "$@"' - "$0" "$@"
cd "$(dirname "$0")/../.."
work=$(mktemp -d)
export BIN=$work/bin CLUSTER_DIR=$work/cluster NODES=3 NGROUPS=3 PORT_BASE=${PORT_BASE:-22900}
trap 'scripts/cluster.sh wipe > /dev/null; rm -rf "$work"' EXIT
cat /proc/sys/kernel/random/uuid > "$work/boot_id"
mount --bind "$work/boot_id" /proc/sys/kernel/random/boot_id
mkdir "$BIN"
# Processes below faketime share a semaphore. A node gets its own, since it may hold the
# semaphore when it is killed. With faketime's monotonic fix, its timed waits would spin.
printf '#!/bin/sh\nexec env -u FAKETIME_SHARED FAKETIME_FORCE_MONOTONIC_FIX=0 %q "$@"\n' "$(realpath "$1")" > "$BIN/kvd"
chmod +x "$BIN/kvd"
ln -s "$(realpath "$2")" "$BIN/kvctl"
version=$("$BIN/kvd" --version | grep -oE '[0-9]+\.[0-9]+\.[0-9]+')

# since VERSION: is the old kvd at least that new?
since() { printf '%s\n' "$1" "$version" | sort -CV; }

small="--quota-bytes 64M --reserve-bytes 256K --scrub-bytes-per-s 0"
login=()
if since 0.2.0; then
  small="$small --journal-bytes 1M"
  export SECURE=1 LEAD=1
  login=(--context "$CLUSTER_DIR/tls/root")
fi
later="$small --checkpoint-ms 3600000"
# From 0.5.0 on, a quiet group no longer checkpoints a small delta early.
soon="$small --checkpoint-ms $(since 0.5.0 && echo 15 || echo 300) --log-window 16"

up() { KVD_ARGS=$1 scripts/cluster.sh up > /dev/null; }
fill() { /usr/bin/python3 -B tests/data/fill.py "$1" $((PORT_BASE + 10)) "${@:2}"; }
ctl() { "$BIN/kvctl" "${login[@]}" --endpoints "127.0.0.1:$((PORT_BASE + 10))" "$@"; }
# metric NODE NAME: its values, one a group.
metric() { curl -sf "http://127.0.0.1:$((PORT_BASE + 10 * $1 + 2))/metrics" | awk -v n="kvd_$2" 'index($1, n "{") == 1 { print $2 }'; }
# each COMMAND...: the distinct lines of its output.
each() { "$@" | sort -u; }
leads_data_groups() { metric 1 group_is_leader | tail -n +2; }
# until_is WANT COMMAND...: waits for it.
until_is() {
  local want=$1 i
  shift
  for i in {1..600}; do
    [ "$("$@" | xargs)" = "$want" ] && return
    sleep 0.1
  done
  echo "make.sh: $*: still not $want" >&2
  return 1
}

# Writes "NAME SECRET" lines for the users who can log in.
users_add() {
  ctl user add web all:web/ --no-login > /dev/null
  echo "shop $(ctl user add shop all:shop/ read:rates/ | grep -om 1 'kvd_[A-Za-z0-9]*')"
  ctl user limit shop --limit 1000/s --connections 50 > /dev/null
  ctl user add ann like:web admin --password <<< correct-horse-battery > /dev/null
  echo "ann correct-horse-battery"
  ctl user add gone all: > /dev/null
  ctl user del gone > /dev/null
}

# Leaves one job in each state, and a feed whose group has read one of two entries.
queues_fill() {
  local job
  ctl queue push mail finished
  ctl queue work mail --count 1 -- true
  ctl queue push mail dead
  ctl queue work mail --count 1 --tries 1 -- false
  ctl queue push mail later
  ctl queue work mail --count 1 --backoff 1h -- false
  ctl queue push mail running
  # The job kills its worker, so the lease stays.
  # shellcheck disable=SC2016
  ctl queue work mail --count 1 --lease 1h -- sh -c 'kill -KILL $PPID' || true
  for job in first second; do
    ctl queue push mail $job
    ctl queue push orders $job
  done
  ctl follow orders --group billing --count 1 -- true
}

if [ "${3:-}" = continuous ]; then
  . tests/data/make_continuous.sh
  exit
fi
if [ $# -eq 3 ]; then
  . tests/data/make_small.sh
  exit
fi

# The last step needs node 1 as the leader, also on a busy machine.
later+=" --election-timeout-ms 3000" soon+=" --election-timeout-ms 3000"
up "$later"
fill begin
scripts/cluster.sh stop 1
up "$soon"

# Node 2 misses more than node 1 keeps, and node 3, which has it, is away.
scripts/cluster.sh kill 2
fill many
scripts/cluster.sh stop 3
KVD_ARGS=$later scripts/cluster.sh start 2
until_is "0 0 1 0" metric 2 group_snapshots_installed_total
up "$later"

files=(n1 n2 n3 keys.jsonl requests.jsonl)
if since 0.4.0; then
  fill forget > "$work/leased.jsonl"
  fill leases >> "$work/leased.jsonl"
  files+=(leased.jsonl)
fi
if since 0.5.0; then
  fill results > "$work/results.jsonl"
  files+=(results.jsonl)
fi
# A job checkpoints group 0 on every node, so it comes before the users' entries.
if since 0.3.0; then
  fill options > "$work/reads.jsonl"
  fill reshard > "$work/resharded.jsonl"
  fill cancel "$(< "$CLUSTER_DIR/n3/pid")" >> "$work/resharded.jsonl"
  ctl ring -o json > "$work/ring.json"
  files+=(resharded.jsonl ring.json)
  scripts/cluster.sh stop 1 # It seals its audit log.
  NGROUPS=4 up "$soon"
fi
if since 0.2.0; then
  users_add > "$work/secrets"
  ctl user list -o json > "$work/users.json"
  queues_fill > /dev/null
  fill more >> "$work/reads.jsonl"
  files+=(secrets users.json reads.jsonl pending.jsonl)
  until_is 1 each leads_data_groups
fi
if since 0.7.0; then
  fill replay "$work/retries.jsonl" > "$work/replay.jsonl"
  fill acks > "$work/acks.jsonl"
  files+=(replay.jsonl retries.jsonl acks.jsonl)
fi

fill all > "$work/requests.jsonl"
{ ctl export || [ $? -eq 1 ]; } | grep -v '"ttl_ms"' > "$work/keys.jsonl"
[ "$version" = 0.1.0 ] || ctl backup "$work/backup.jsonl" --fast
[ "$version" = 0.1.0 ] || until_is 1 each leads_data_groups
fill soon
began=$SECONDS # From here on the last keys have ten seconds.
until_is 0 each metric 1 group_delta_bytes
for i in 2 3; do
  until_is "$(metric 1 group_applied_index | xargs)" metric $i group_applied_index
done
scripts/cluster.sh kill 3
[ "$version" = 0.1.0 ] || fill prepare "$(< "$CLUSTER_DIR/n1/pid")" "$(< "$CLUSTER_DIR/n2/pid")" > "$work/pending.jsonl"
scripts/cluster.sh kill 1 2
[ $((SECONDS - began)) -lt 8 ] || { echo "make.sh: too slow, keys have ended; run it again" >&2; exit 1; }
for i in 1 2 3; do
  mv "$CLUSTER_DIR/n$i/data" "$work/n$i"
done
out=tests/data/$version
mkdir -p "$out"
tar cf - -C "$work" --owner 0 --group 0 "${files[@]}" | gzip -9n > "$out/three.tar.gz"
[ "$version" = 0.1.0 ] || gzip -9n < "$work/backup.jsonl" > "$out/backup.jsonl.gz"
ls -l "$out"
