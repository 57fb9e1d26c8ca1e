#!/bin/bash
# tests/e2e/191_nested_fences.sh - each command that writes keys is fenced by all locks around it.
# Tier: ci
# shellcheck disable=SC2016,SC2317,SC1010  # scripts for other shells; functions that ok() calls; txn's then
. "$(dirname "$0")/lib.sh"

# The keys a to d lie in several groups.
writes=(
  'put a new' 'getset a new' 'del b' 'del --prefix c' 'touch a 1h' 'cas d old new' 'incr n'
  'txn then put a new' 'txn then put a 1 then put x 2 then put y 3 then put z 4'
  'txn then add {t}q/ new' 'import lines.jsonl' 'import backup.jsonl'
  'queue push jobs new' 'queue retry retried --all' 'queue drop dropped --all'
  'queue work jobs --count 1 -- true' 'follow feed --group g --count 1 -- true'
  'service join web a:80 -- sh listed.sh' 'cache cached --ttl 1h -- echo new'
  'bench --count 1 --clients 1 --warmup 1ms --keys 1'
)
plan $((8 + 2 * ${#writes[@]}))

ok "a node starts" up 1 # A refusal is definite only while leaders stay.
PATH=$BIN:$PATH
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS
here() { (cd "$work" && timeout 120 "$@"); }
# With revisions, so that any write shows.
state() { kvctl export; }

dead=00000000000000a100
must kvctl txn then put a old then put b old then put c old then put d old then add '{jobs}q/' job \
  then add '{feed}q/' item then put "{retried}d/$dead" x then put "{dropped}d/$dead" x
echo '{"key":"a","value":"new"}' > "$work/lines.jsonl"
echo 'until kvctl service list web; do sleep 0.1; done' > "$work/listed.sh"
must kvctl backup "$work/backup.jsonl" --fast

former=$(kvctl lock outer -- sh -c 'echo "$KVCTL_FENCE"')
ok "a newer holder reads all groups under a nested lock" kvctl lock outer -- kvctl lock inner -- kvctl count
before=$(state)
must test -n "$before"

refusal='FENCED.*KVCTL_FENCE binds this process'
# is_refused WORDS...: the command is rejected under the former holder's lock, with and without two nested locks.
is_refused() {
  KVCTL_FENCE=$former here kvctl "$@" 2>&1 | grep "$refusal" &&
    KVCTL_FENCE=$former here kvctl lock middle -- kvctl sem inner 2 -- kvctl "$@" 2>&1 | grep "$refusal" &&
    [ "$(state)" = "$before" ]
}
is_applied() {
  here kvctl lock outer -- kvctl lock middle -- kvctl sem inner 2 -- kvctl "$@" 2>&1 | tee "$work/said"
  [ "${PIPESTATUS[0]}" -eq 0 ] && ! grep "$refusal" "$work/said"
}
for words in "${writes[@]}"; do
  read -r -a argv <<< "$words"
  ok "a former holder is refused: $words" is_refused "${argv[@]}"
done
exits "a former holder's read under a nested lock is rejected" 4 env KVCTL_FENCE="$former" kvctl lock inner -- kvctl get a
exits "a former holder's write with --fence of a nested lock is rejected" 4 env KVCTL_FENCE="$former" kvctl lock inner -- \
  sh -c 'inner=$KVCTL_FENCE; KVCTL_FENCE=$0 KVCTL_OUTER_FENCES= kvctl put a new --fence "$inner"' "$former"
ok "an empty KVCTL_FENCE turns all fences off" env KVCTL_FENCE="$former" kvctl lock inner -- env KVCTL_FENCE= kvctl put e 1
exits "a malformed list of outer fences is refused" 2 kvctl lock inner -- env KVCTL_OUTER_FENCES=x kvctl put a new
for words in "${writes[@]}"; do
  read -r -a argv <<< "$words"
  ok "the holder of three locks succeeds: $words" is_applied "${argv[@]}"
done

former=$(kvctl lock outer -- sh -c 'echo "$KVCTL_FENCE"')
must kvctl lock outer -- kvctl lock inner -- kvctl txn then put a 1 then put x 2 then put y 3 then put z 4
all_refused() { for key in a x y z; do kvctl put "$key" old --fence "$former"; [ $? -eq 4 ] || return 1; done; }
ok "a write under an inner lock fences the outer lock's former holder" all_refused
is "the fenced writes changed nothing" $'1\n2\n3\n4' kvctl txn then get a then get x then get y then get z
done_testing
