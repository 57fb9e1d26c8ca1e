#!/bin/bash
# tests/e2e/196_tokens.sh - read consistency levels, and session tokens passed between clients while a replica lags.
# Tier: test, asan-ci
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 14

ok "three nodes start" up 3
level_of() {
  ctl_at 2 get --level "$1" --explain greeting 2>&1 > /dev/null | sed -n '1s/ .*//p'
}
ok "a key is written" ctl put greeting hello
for level in linearizable quorum session stale; do
  is "a read of level $level says so" "level=$level" level_of $level
done

default_of() {
  KVCTL_LEVEL=stale KVCTL_MAX_AGE=5s ctl_at 2 "$@" --explain 2>&1 > /dev/null |
    sed 's/ .*//' | sort -u
}
is "KVCTL_LEVEL is the level of reads that name none" "level=stale" default_of range greet gs
exits "too small an r is refused" 4 ctl get --level quorum --r 1 greeting

# A node that does not lead the key's group is paused while the key is written 300 times.
leader=$(ctl put --explain greeting hello 2>&1 > /dev/null | sed 's/.*node=\([0-9]*\).*/\1/')
must test -n "$leader"
lags=$((leader % 3 + 1))
read_there() {
  ctl_at "$lags" --timeout 1m get --level session --token "$work/theirs" greeting
}
writes() {
  seq 300 | sed 's/.*/{"key":"greeting","value":"&"}/' | ctl_at "$leader" --timeout 1m import - &&
    ctl_at "$leader" --timeout 1m put --token "$work/mine" greeting "$1" && cp "$work/mine" "$work/theirs"
}
rounds() {
  local i rc pid
  pid=$(< "$CLUSTER_DIR/n$lags/pid")
  for i in 1 2 3; do
    kill -STOP "$pid"
    writes "hello $i" >&2
    rc=$?
    kill -CONT "$pid"
    [ "$rc" -eq 0 ] && read_there || return
  done
}
is "what the token stands for is read from the node that was paused" "$(seq -f 'hello %g' 3)" rounds
ok "the token is a line of hex" grep -qE '^[0-9a-f]{22,}$' "$work/theirs"
sed -i 's/^../02/' "$work/theirs"
exits "a token that was changed is refused" 7 read_there
rm "$work/theirs"
ok "without a token the read is served as well, and begins one" read_there

# Writes of several runs at once, in all groups, with one file: it stands for all of them.
side_by_side() {
  local i pids=()
  for i in $(seq 24); do
    ctl --timeout 1m put --token "$work/ours" "key$i" "$i" &
    pids+=($!)
  done
  for i in "${pids[@]}"; do wait "$i" || return; done
}
ok "24 runs share a token file" side_by_side
seen_by_all() {
  $python - "$work/ours" << 'END'
import sys
token = bytes.fromhex(open(sys.argv[1]).read())[9:]
numbers, value, shift = [], 0, 0
for byte in token:
    value |= (byte & 127) << shift
    shift += 7
    if byte < 128:
        numbers.append(value)
        value = shift = 0
print(len(numbers) // 2)
END
}
is "it names all 8 groups" 8 seen_by_all
done_testing
