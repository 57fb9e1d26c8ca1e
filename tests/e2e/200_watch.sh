#!/bin/bash
# tests/e2e/200_watch.sh - kvctl watch reports changes, resumes from a position, and leaves a dead node.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 14

ok "three nodes start" up 3
ok "a key is written" ctl put a 0

# watch OUT ARG...: starts kvctl watch as $watcher, and waits until it has a position.
watch() {
  : > "$1.err"
  timeout 300 "$BIN/kvctl" watch --pos "${@:2}" > "$1" 2> "$1.err" &
  watcher=$!
  must within 20 grep '^pos ' "$1.err"
}
last_position() { sed -n 's/^pos //p' "$1.err" | tail -n 1; }
export KVCTL_ENDPOINTS
KVCTL_ENDPOINTS="127.0.0.1:$(client_port 1),127.0.0.1:$(client_port 2),127.0.0.1:$(client_port 3)"

watch "$work/one" --prev --count 3 a
one=$watcher
watch "$work/all" --count 4 --prefix ""
all=$watcher
watch "$work/run" --count 2 a -- sh -c 'echo "$KVCTL_EVENT $KVCTL_KEY $KVCTL_VALUE"'
run=$watcher
watch "$work/first" --count 1 a
must ctl put a 1
must wait $watcher
must ctl put b 1
must ctl put a 2
must ctl del a
must wait $one
is "a key's watch hears its changes, with the values before" \
  $'put a 1 (was 0)\nput a 2 (was 1)\ndel a (was 2)' sed 's/ rev=.*//' "$work/one"
must wait $all
is "a watch of everything hears all" $'del a\nput a 1\nput a 2\nput b 1' \
  sh -c "sed 's/ rev=.*//' '$work/all' | sort"
must wait $run
is "a command runs for each change" $'put a 1\nput a 2' cat "$work/run"

# From a position: what came behind it, though nobody listened meanwhile.
watch "$work/again" --count 2 --from "$(last_position "$work/first")" a
must wait $watcher
is "from a position nothing is missing" $'put a 2\ndel a' sed 's/ rev=.*//' "$work/again"

must ctl put r 1
must ctl get --token "$work/seen" r
must ctl put r 2
watch "$work/behind" --count 1 --from "$(cat "$work/seen")" r
must wait $watcher
is "from a read's token nothing behind that read" "put r 2" sed 's/ rev=.*//' "$work/behind"

# Two changes of one revision, of which one is asked for.
watch "$work/part" --count 1 --prefix '{w}'
must ctl txn then put '{w}a' 1 then put '{w}b' 2
must wait $watcher
watch "$work/whole" --count 2 --prefix '{w}' --from "$(last_position "$work/part")"
must wait $watcher
is "a position behind half a revision misses nothing" $'put {w}a 1\nput {w}b 2' sed 's/ rev=.*//' "$work/whole"

# More than an environment takes.
head -c 300000 /dev/urandom > "$work/big"
watch "$work/stdin" --count 2 big -- sh -c 'cat; echo "$KVCTL_EVENT ${KVCTL_VALUE-none}" >&2'
must ctl put big - < "$work/big"
must ctl put big small
must wait $watcher
ok "a command reads the value, whatever it holds" cmp "$work/stdin" <(cat "$work/big"; printf small)
is "and has it in its environment where it fits" $'put none\nput small' grep -v '^pos ' "$work/stdin.err"

# One transaction is one batch. The command's parent is a copy of kvctl.
puts=()
for i in {1..40}; do puts+=("then" put "{m}$i" 1); done
watch "$work/sizes" --count 40 --prefix '{m}' -- sh -c 'awk "/^VmSize/ { print \$2 }" /proc/$PPID/status'
must ctl txn "${puts[@]}"
must wait $watcher
ok "memory does not grow with the changes of a batch" \
  awk 'NR == 2 { early = $1 } END { exit !(NR == 40 && $1 - early < 4096) }' "$work/sizes"

# Told of one node only, and that one dies.
KVCTL_ENDPOINTS="127.0.0.1:$(client_port 1)" watch "$work/left" --count 1 left
must cluster kill 1
must ctl_at 2 --timeout 1m put left 1
must wait $watcher
is "a watch leaves the only node that it was told of" "put left 1" sed 's/ rev=.*//' "$work/left"
exits "a position that is none is refused" 2 ctl watch --from 00 a
exits "a watch without a key too" 2 ctl watch
done_testing
