#!/bin/bash
# tests/e2e/canary.sh - a user's cluster that runs beside the tests and must see none of them.
#
#   canary.sh start    `make up`, one key, and $BUILD/canary/environment, in which every
#                      kvctl variable, the current context and kvd.conf lead to that cluster
#   canary.sh check    has it seen a connection or a request since? Prints TAP.
#   canary.sh stop     deletes it
#
# The cluster is in cluster/ on the default ports, as a user's is. If either is in use, it
# takes another directory and other ports, and leaves that cluster alone.
set -u
cd "$(dirname "$0")/../.." || exit 1
. tests/lib/hermetic.sh
BUILD=${BUILD:-build}
home=$(realpath -m "$BUILD/canary")
directory=cluster base=7400
[ ! -f "$home/place" ] || read -r base directory < "$home/place"

ctl() { "$BUILD/kvctl" --endpoints "$(cat "$directory/endpoints")" "$@"; }

# The process ids, and each node's counts of client connections and requests.
counters() {
  local i
  for i in 1 2 3; do
    cat "$directory/n$i/pid" &&
      curl -fsS "http://127.0.0.1:$((base + 10 * i + 2))/metrics" |
      grep -E '^kvd_(connections_accepted|requests)_total' || return
  done
}

stop() {
  # The marker keeps a cluster that a user has started there since from being deleted.
  [ ! -f "$directory/n1/canary" ] || make wipe CLUSTER_DIR="$directory" > /dev/null
  rm -rf "$home"
}

start() {
  stop
  directory=cluster base=7400
  while [ -n "$(ss -Hltn "sport >= $((base + 10)) and sport <= $((base + 32))")" ]; do
    base=$((base + 200))
  done
  [ ! -e cluster ] || directory=$home/cluster base=$((base == 7400 ? 7600 : base))
  mkdir -p "$home" && echo "$base $directory" > "$home/place" || return
  make up BUILD="$BUILD" CLUSTER_DIR="$directory" PORT_BASE=$base
  touch "$directory/n1/canary" && ctl put canary alive || return
  printf 'id = 1\nlisten = 127.0.0.1:%d\n' $((base + 10)) > "$home/kvd.conf"
  mkdir -p "$home/kvctl/canary"
  echo "kvd://127.0.0.1:$((base + 10))" > "$home/kvctl/canary/url"
  echo canary > "$home/kvctl/.current"
  printf 'export %s=%q\n' KVCTL_ENDPOINTS "$(cat "$directory/endpoints")" KVCTL_CONTEXT canary \
    KVCTL_OUTPUT json KVCTL_LEVEL stale KVD_CONF "$home/kvd.conf" XDG_CONFIG_HOME "$home" \
    > "$home/environment"
  counters > "$home/before"
}

say() {
  [ "$1" -eq 0 ] || printf 'not '
  echo "ok $2"
}

check() {
  echo 1..3
  counters | diff "$home/before" -
  say $? "1 - the cluster has seen no connection and no request from the tests"
  [ "$(ctl get canary)" = alive ] && [ "$(ctl count '')" = 1 ]
  say $? "2 - it still has its one key"
  counters > "$home/after" && ! cmp -s "$home/before" "$home/after"
  say $? "3 - the counters do show these requests"
}

case ${1:-} in
  start | check | stop) "$1" ;;
  *) echo "usage: canary.sh start|check|stop" >&2 && exit 2 ;;
esac
