#!/bin/bash
# tests/e2e/lib.sh - what the end-to-end scripts share: a cluster of their own, and TAP.
#
# Sourced. Gives a temporary folder $work, a cluster in $CLUSTER_DIR with the 100 ports
# from $PORT_BASE on, and cleans up both at the end, also when the script is ended. A
# script says `plan N` first; when it ends early, the missing tests count as failed.
#
# A numbered script runs in its own network namespace, so that no other process can take
# its ports. Without the privilege for that, or with KV_TEST_NETNS=0, it uses the
# machine's loopback interface.
#
# kvctl looks for cluster/endpoints in the current directory and beside its build
# directory. So that it never finds the user's cluster, a script runs in $work/.checkout,
# which links to the sources but not to cluster/, and $BIN has a copy of kvctl there.
# Run it by hand with BIN=build (release) or another build; needs `make` before.

set -u
if [[ ${0##*/} == [0-9]*.sh && ${KV_TEST_NETNS:-1} = 1 ]] && unshare -n ip link set lo up 2> /dev/null; then
  # shellcheck disable=SC2016  # for the shell in the namespace
  KV_TEST_NETNS=entered exec unshare -n bash -c 'ip link set lo up && exec "$0" "$@"' "$0" "$@"
fi
export LC_ALL=C.UTF-8 # Scripts write characters as \u.
cd "$(dirname "${BASH_SOURCE[0]}")/../.." || exit 1
. tests/lib/hermetic.sh
checkout=$PWD
built=$(cd "${BIN:-build}" && pwd) || exit 1
BUILD=$(realpath -ms "${BUILD:-build}")
tools=$BUILD/tools
work=$(mktemp -d "${TMPDIR:-/tmp}/kvd-e2e.XXXXXX") || exit 1

# link_all FROM TO EXCEPT: TO gets a symbolic link to each entry of FROM but one.
link_all() {
  mkdir -p "$2" && find "$1/" -mindepth 1 -maxdepth 1 ! -name "$3" -exec ln -s -t "$2" {} +
}
BIN=$work/.programs/${built##*/}
link_all "$checkout" "$work/.checkout" cluster && link_all "$built" "$BIN" kvctl || exit 1
[ ! -e "$built/kvctl" ] || cp "$built/kvctl" "$BIN/" || exit 1
cd "$work/.checkout" || exit 1
e2e=$PWD/tests/e2e
export tools BIN BUILD
export CLUSTER_DIR=$work/cluster
export XDG_CONFIG_HOME=$work/config # kvctl keeps its contexts there.
export KVD_CONF=$work/no-kvd.conf   # An installed kvctl would read /etc/kvd/kvd.conf.
python=/usr/bin/python3 # Debian's modules belong to this one, whatever PATH finds first.

test_number=0
test_failed=0

# Does a socket have one of the ports FROM to TO? Numbers of one length compare as text.
ports_taken() {
  cat /proc/net/tcp /proc/net/tcp6 2> /dev/null |
    awk -v from="$(printf ':%04X' "$1")" -v to="$(printf ':%04X' "$2")" '
      { port = substr($2, length($2) - 4) }
      port >= from && port <= to { f = 1 }
      END { exit !f }'
}

# Sets PORT_BASE. The ports are below those that the kernel gives to outgoing connections;
# drills and demos take still lower ones. Scripts that share a network, of any user or
# checkout, exclude each other by listening on the first port until they end.
reserve_ports() {
  local attempt
  for attempt in {0..89}; do
    PORT_BASE=$((23000 + 100 * (($$ + attempt) % 90)))
    ! ports_taken $PORT_BASE $((PORT_BASE + 99)) && "$python" -S "$e2e/hold_port.py" $PORT_BASE $$ && return
  done
  echo "no block of 100 ports is free between 23000 and 31999; stop the programs that use them" >&2
  exit 1
}
PORT_BASE=23000
[ "${KV_TEST_NETNS:-}" = entered ] || reserve_ports
export PORT_BASE

# strays DIR: names what the data folder of a node that has ended must not hold: unfinished
# files, unknown ones, a second snapshot of a group. tests/lib/store_dir.c has the list.
strays() {
  local may_hold
  may_hold=$(sed -n '/ may_hold\[\]/,/^};/s/^ *"\(.*\)",$/\1/p' tests/lib/store_dir.c)
  find "$1" -type f -printf '%P\n' | grep -vxE "$may_hold"
  find "$1/snap" -type f -printf '%f\n' | sed 's/-.*\./-*./' | sort | uniq -d
}

# Ends the cluster. Fails when a node ended cleanly and left a stray file behind.
nodes_end() {
  local home found rc=0
  scripts/cluster.sh down > /dev/null 2>&1
  for home in "$CLUSTER_DIR"/n*; do
    [ "$(tail -n 1 "$home/log" 2> /dev/null)" = "kvd: stopped" ] || continue
    found=$(strays "$home/data" 2> /dev/null) # A script may have moved the folder away.
    [ -z "$found" ] && continue
    test_number=$((test_number + 1))
    echo "not ok $test_number - ${home##*/}/data holds $(paste -sd " " <<< "$found")"
    rc=1
  done
  scripts/cluster.sh wipe > /dev/null 2>&1
  return $rc
}

# at_exit COMMAND...: runs when the script ends, the last one first, before the cluster is
# deleted. Scripts use this instead of an EXIT trap.
cleanups=()
at_exit() {
  cleanups=("${*@Q}" "${cleanups[@]}")
}

finish() {
  local i status=$?
  # Bash also runs this trap in a background job that is killed before it has started.
  [ $BASHPID = $$ ] || return $status
  for i in "${cleanups[@]}"; do
    eval "$i"
  done
  [ ! -f "$CLUSTER_DIR/params" ] || nodes_end || status=1
  for i in $(jobs -p); do
    kill "$i" 2> /dev/null
  done
  rm -rf "$work"
  return $status
}
trap 'finish || exit $?' EXIT
trap 'exit 143' TERM INT HUP

plan() {
  echo "1..$1"
}

# ok "sentence" COMMAND...: one test; its output is shown when it fails.
ok() {
  local sentence=$1
  shift
  test_number=$((test_number + 1))
  if "$@" > "$work/ok.out" 2>&1; then
    echo "ok $test_number - $sentence"
  else
    echo "# $*"
    sed 's/^/# /' "$work/ok.out" | tail -n 40
    echo "not ok $test_number - $sentence"
    test_failed=1
    return 1
  fi
}

# is "sentence" WANT COMMAND...: the command succeeds, and its output is WANT.
is() {
  exits_with "$1" 0 "${@:2}"
}

# exits_with "sentence" STATUS WANT COMMAND...: the command ends with STATUS, and its output is WANT.
exits_with() {
  local sentence=$1 want_status=$2 want=$3 got status
  shift 3
  got=$("$@" 2> "$work/is.err")
  status=$?
  test_number=$((test_number + 1))
  if [ "$got" = "$want" ] && [ $status -eq "$want_status" ]; then
    echo "ok $test_number - $sentence"
  else
    echo "# $*: exit status $status, want $want_status"
    echo "# want: $want" | head -n 20
    echo "# got:  $got" | head -n 20
    sed 's/^/# stderr: /' "$work/is.err" | head -n 20
    echo "not ok $test_number - $sentence"
    test_failed=1
    return 1
  fi
}

# exits "sentence" STATUS COMMAND...: the command ends with STATUS.
exits() {
  local sentence=$1 want=$2 rc
  shift 2
  "$@" > "$work/exits.out" 2>&1
  rc=$?
  test_number=$((test_number + 1))
  if [ $rc -eq "$want" ]; then
    echo "ok $test_number - $sentence"
  else
    echo "# $*: exit status $rc, not $want"
    sed 's/^/# /' "$work/exits.out" | tail -n 20
    echo "not ok $test_number - $sentence"
    test_failed=1
    return 1
  fi
}

skip() {
  test_number=$((test_number + 1))
  echo "ok $test_number - $1 # SKIP $2"
}

# run_clients COMMAND...: it prints one "ok"/"not ok" line per test; they count as ours.
run_clients() {
  local line
  while IFS= read -r line; do
    case $line in
      "ok "*) test_number=$((test_number + 1)); echo "ok $test_number - ${line#ok }" ;;
      "not ok "*) test_number=$((test_number + 1)); test_failed=1; echo "not ok $test_number - ${line#not ok }" ;;
      *) echo "# $line" ;;
    esac
  done < <("$@" 2>&1)
}

# skip_all N "sentence" "reason"
skip_all() {
  local i
  for i in $(seq "$1"); do skip "$2 $i" "$3"; done
}

# The last line of each script.
done_testing() {
  if [ $test_failed -ne 0 ] && [ -d "$CLUSTER_DIR" ]; then
    for log in "$CLUSTER_DIR"/n*/log; do
      echo "# ---- $log"
      { grep -m 1 -A 60 'Sanitizer:' "$log" || tail -n 30 "$log"; } | sed 's/^/# /'
    done
  fi
  exit $test_failed
}

# copy_tree DIR: the sources and what was built of them, in another folder. make finds
# everything up to date there.
copy_tree() {
  local part
  mkdir -p "$1/build"
  for part in Makefile scripts common raft rpc storage server client jepsen tests README.md; do
    [ ! -e $part ] || cp -a "$checkout/$part" "$1/"
  done
  mkdir "$1/docs" && cp -a "$checkout/docs/examples" "$1/docs/" # README.md runs one of them.
  for part in "$built"/*; do
    case ${part##*/} in
      debug | asan | tsan | fuzz | mutants | tools | log | *.log | *.tsv | deb | [0-9]* | canary) ;;
      *) cp -a "$part" "$1/build/" ;;
    esac
  done
}

# ---- the cluster ----

cluster() {
  scripts/cluster.sh "$@"
}

# up [NODES]: starts the cluster of this script. After `SECURE=1 up` its certificates are
# in $CLUSTER_DIR/tls/ (ca.crt, node1/, root/), and ctl and ctl_at come as root.
up() {
  NODES=${1:-3} cluster up
}

endpoints() {
  cat "$CLUSTER_DIR/endpoints"
}

client_port() { echo $((PORT_BASE + 10 * $1)); }
peer_port() { echo $((PORT_BASE + 10 * $1 + 1)); }
http_port() { echo $((PORT_BASE + 10 * $1 + 2)); }

# Tests wait a minute; a check that expects a timeout passes its own, which takes precedence.
# Benchmarks keep kvctl's default.
ctl_options=()
[[ ${0##*/} != [0-9]*.sh ]] || ctl_options=(--timeout 60s)

# ctl_to ENDPOINTS ...
ctl_to() {
  local context=()
  [ ! -f "$CLUSTER_DIR/tls/root/url" ] || context=(--context "$CLUSTER_DIR/tls/root")
  "$BIN/kvctl" "${context[@]}" "${ctl_options[@]}" --endpoints "$@"
}

ctl() {
  ctl_to "$(endpoints)" "$@"
}

# ctl_at I ...: through node I only.
ctl_at() {
  local i=$1
  shift
  ctl_to "127.0.0.1:$(client_port "$i")" "$@"
}

# redis_at I ...: redis-cli through node I.
redis_at() {
  local i=$1
  shift
  redis-cli -h 127.0.0.1 -p "$(client_port "$i")" "$@"
}

# Is this Redis library there: python, hiredis, or npm's ioredis or redis?
has_library() {
  case $1 in
    python) "$python" -c 'import redis' ;;
    hiredis) pkg-config --exists hiredis ;;
    *) NODE_PATH=$tools/npm/node_modules node -e "require('$1')" ;;
  esac 2> /dev/null
}

# with_library LIBRARY ARG...: the program of this folder that uses it.
with_library() {
  local library=$1
  shift
  case $library in
    python) "$python" "$e2e/client_redis.py" "$@" ;;
    hiredis)
      # shellcheck disable=SC2046
      gcc -Wall -Wextra -Wshadow -Wconversion -Werror "$e2e/client_hiredis.c" \
        -o "$work/hiredis" $(pkg-config --cflags --libs hiredis) && "$work/hiredis" "$@"
      ;;
    *) NODE_PATH=$tools/npm/node_modules node "$e2e/client_redis.js" "$library" "$@" ;;
  esac
}

# Prints the node that leads most data groups.
busiest() {
  "$python" "$e2e/rpc.py" leaders "$(endpoints)" |
    awk '$1 > 0 && $2 > 0 { n[$2]++ } END { for (i in n) if (n[i] > max || n[i] == max && i < best) { max = n[i]; best = i } print best }'
}

# within SECONDS COMMAND...: tries a command every 0.1 s until it succeeds. SECONDS is ample
# for an idle machine. The limit is far longer, because it only ends a hang: no check may
# rely on it.
within() {
  local deadline=$((SECONDS + 60 + 3 * $1))
  shift
  until "$@" > "$work/within.out" 2>&1; do
    if [ $SECONDS -ge $deadline ]; then
      cat "$work/within.out"
      return 1
    fi
    sleep 0.1
  done
}

# until_known COMMAND...: repeats a kvctl command whose outcome a leader change left unknown.
until_known() {
  local status
  for _ in {1..20}; do
    "$@"
    status=$?
    [ $status -eq 5 ] || break
  done
  return $status
}

# must COMMAND...: a step that the following checks depend on. It counts as no test, but its
# failure fails and ends the script. Not for subshells or the commands of ok, is and exits.
must() {
  "$@" > "$work/must.out" 2>&1 && return
  sed 's/^/# /' "$work/must.out" | tail -n 40
  echo "not ok $((test_number + 1)) - line ${BASH_LINENO[0]}: $*"
  test_failed=1
  done_testing
}

load() {
  local verb=$1
  shift
  "$BIN/kvload" "$verb" --endpoints "$(endpoints)" --acked "$work/acked" "$@"
}

# load_begin FLAGS...: writers in the background, until load_end.
load_begin() {
  touch "$work/acked"
  "$BIN/kvload" write --endpoints "$(endpoints)" --acked "$work/acked" --seconds 3600 "$@" \
    > "$work/load.out" 2> "$work/load.err" &
  writers=$!
}

# load_goes_on [N]: waits until N more writes are acknowledged; the file lags behind by some.
load_goes_on() {
  local want=$(($(wc -l < "$work/acked") + ${1:-200}))
  more() { [ "$(wc -l < "$work/acked")" -ge "$want" ]; }
  within 60 more
}

# Ends the writers, and has their exit status.
load_end() {
  local rc
  kill -TERM "$writers"
  wait "$writers"
  rc=$?
  sed 's/^/# /' "$work/load.out"
  return $rc
}
