#!/bin/bash
# tests/e2e/205_watch_ring.sh - watches over all groups when no node has every group (five nodes, three replicas).
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 8

export KVD_ARGS="--replicas 3"
ok "five nodes start" up 5
ok "a write is taken" ctl put r/0 0
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS

# watch OUT ARG...: starts kvctl watch as $watcher, and waits until it has a position.
watch() {
  : > "$1.err"
  timeout 300 "$BIN/kvctl" watch --pos "${@:2}" > "$1" 2> "$1.err" &
  watcher=$!
  must within 20 grep '^pos ' "$1.err"
}

# 25 keys, spread over the groups, 4 times each; nodes die and come back meanwhile.
watch "$work/all" --count 100 --prefix r/
all=$watcher
round() {
  for key in $(seq 25); do
    ctl --timeout 1m put "r/$key" "$1" > /dev/null || return 1
  done
}
writes() {
  local i
  for i in 1 2 3; do
    cluster kill "$i" && round "$i" && up 5 || return 1
  done
  round 4
}
ok "writes go on while nodes die one after the other" writes
must wait $all
is "a watch of all groups hears all of them" 100 sh -c "wc -l < '$work/all' | tr -d ' '"
is "each key's once and in order" "" sh -c "sed 's/ rev=.*//; s/^put //' '$work/all' |
  awk '{ if (\$2 != ++n[\$1]) print } '"

# From the joint position behind all of them: what nobody heard, and nothing else.
pos=$(sed -n 's/^pos //p' "$work/all.err" | tail -n 1)
ok "its positions are joint ones" test ${#pos} -gt 40
ok "nobody listens to one more round" round 5
watch "$work/rest" --from "$pos" --count 25 --prefix r/
must wait $watcher
is "from there exactly that round is told" "25 25" sh -c "sed 's/ rev=.*//; s/^put //' '$work/rest' |
  sort -u | awk '\$2 == 5 { n++ } END { print n, NR }'"
done_testing
