#!/bin/bash
# tests/e2e/222_configuration.sh - kvctl import deploys a configuration as a unit, and watch --state reports whole states.
# Tier: ci
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 34

ok "three nodes start" up 3
export KVCTL_ENDPOINTS
KVCTL_ENDPOINTS=$(endpoints)

# config PREFIX COUNT VALUE: prints the lines of so many keys.
config() { seq -f "{\"key\":\"$1%05g\",\"value\":\"$3\"}" "$2"; }
deploy() { config "$@" | ctl import -; }
# values FILE: prints the number of keys and the distinct values of each state.
values() { jq -r '"\(.items | length) \([.items[].value] | unique | join(","))"' "$1"; }
last_is() { [ "$(values "$1" | tail -n 1)" = "$2" ]; }
# states OUT ARG...: starts kvctl watch --state as $watcher, and waits for its first state.
states() {
  : > "$1"
  timeout 300 "$BIN/kvctl" watch --state "${@:2}" > "$1" 2> "$1.err" &
  watcher=$!
  must within 60 grep -q '}$' "$1"
}
stop() { kill "$watcher" && { wait "$watcher"; [ $? -eq 143 ]; }; }

states "$work/states" --prefix cfg/ -- cat
is "the command runs at the start, even without keys" '{"items":[]}' cat "$work/states"
for value in a b; do
  config cfg/ 128 $value > "$work/$value.jsonl"
  must ctl import "$work/$value.jsonl"
  must within 20 last_is "$work/states" "128 $value"
done
exits "an import is repeated" 0 ctl import "$work/b.jsonl"
ok "and finds its keys unchanged" grep "0 lines imported; 128 unchanged" "$work/exits.out"
must ctl put cfg/00001 b
{ config cfg/ 100 c; echo '{"key":"cfg/x"}'; } > "$work/bad.jsonl"
exits "a small file with an invalid line fails" 7 ctl import "$work/bad.jsonl"
ok "as a whole" grep -e "--skip 0" "$work/exits.out"
must ctl del cfg/00128
must within 20 last_is "$work/states" "127 b"
is "the command has run once per state that differs" $'0 \n128 a\n128 b\n127 b' values "$work/states"
# An import often reads some keys before its rival writes, and the others afterwards.
rival() { for _ in {1..10}; do ctl --timeout 1m import "$1" || return; done; }
rivals() { rival "$work/a.jsonl" & rival "$work/b.jsonl" && wait $!; }
ok "two files are imported at once" rivals
ok "a signal ends the watch" stop
mixed_count() { values "$work/states" | awk '/,/ { n++ } END { print n + 0 }'; }
is "and no state has mixed them" 0 mixed_count

printf '{"key":"d/%s","value":"%s"}\n' same 1 other 1 expiring 1 > "$work/old.jsonl"
must ctl import "$work/old.jsonl"
must ctl touch d/expiring 1h
printf '{"key":"d/%s","value":"%s"}\n' same 0 same 1 other 2 expiring 1 'new\n' 1 > "$work/new.jsonl"
before=$(ctl range --prefix d/ -o json | jq -c .items)
dry() { ctl import --dry-run "$@" 2> /dev/null; }
is "a dry run lists what differs" $'changed d/other\nchanged d/expiring\nnew d/new\\x0a' dry "$work/new.jsonl"
is "with --missing and as JSON" '{"change":"new","key":"d/new\n"}' dry "$work/new.jsonl" --missing -o json
config big/ 10001 x > "$work/big.jsonl"
dry_count() { dry "$@" | wc -l; }
is "also of a large file" 10001 dry_count "$work/big.jsonl"
must ctl backup "$work/backup"
revisions() { ctl range --prefix d/ -o json | jq -c .items; }
is "no dry run has written" "$before" revisions
is "not even of the large file" 0 ctl count --prefix big/
must ctl import "$work/new.jsonl"
has_ttl() { ctl get d/expiring -o json | jq 'has("ttl_ms")'; }
is "an import removes a TTL that its line lacks" false has_ttl
dry_sorted() { dry "$@" | sort; }
is "a backup has a dry run too" $'changed d/expiring\nchanged d/other' dry_sorted "$work/backup" d/
is "which writes nothing" 2 ctl get d/other
exits "the backup is imported" 0 ctl import "$work/backup" d/
ok "without its unchanged key" grep "2 keys imported; 1 unchanged" "$work/exits.out"


fence=$(ctl lock l --wait 2m -- sh -c 'echo "$KVCTL_FENCE"')
config fenced/ 1 x > "$work/fenced.jsonl"
must ctl import "$work/fenced.jsonl"
must ctl lock l --wait 2m -- "$BIN/kvctl" import --flight 1 "$work/fenced.jsonl"
exits "an unchanged key is fenced against earlier holders" 4 ctl put fenced/00001 late --fence "$fence"
KVCTL_FENCE=$fence exits "whose watch of a state fails" 4 ctl --timeout 1m watch --state --prefix fenced/
exits "whose import fails, although nothing differs" 4 ctl import "$work/fenced.jsonl" --fence "$fence"

must ctl import "$work/big.jsonl"
must ctl put d/same ""
ctl watch --state --prefix big/ --count 1 > "$work/big"
is "a state has more than one page" "10001 x" values "$work/big"
is "one key is a state too" '{"items":[{"key":"d/same","value":""}]}' ctl watch --state --count 1 d/same
is "so is a range" '{"items":[{"key":"d/other","value":"1"}]}' ctl watch --state --count 1 --range d/o d/p

# The command waits for the test, while the key changes three times.
states "$work/slow" slow -- sh -c 'cat; until [ -e "$1" ]; do sleep 0.05; done' - "$work/go"
slow=$watcher
for value in 1 2 3; do must ctl put slow $value; done
must ctl watch --state --count 1 slow
touch "$work/go"
must within 20 last_is "$work/slow" "1 3"
first_count() { values "$work/slow" | awk '$2 == 1 { n++ } END { print n + 0 }'; }
is "a slow command skips states" 0 first_count
watcher=$slow
must stop

# The watcher is paused while all nodes lose their history.
must deploy lost/ 3 old
states "$work/lost" --prefix lost/
paused=$(pgrep -P "$watcher")
must kill -STOP "$paused"
# A new connection replaces the one in which events would wait for it.
must cluster kill 1 2 3
must up 3
must ctl --timeout 1m del lost/00003
must deploy lost/ 2 new
must cluster kill 1 2 3
rm -r "$CLUSTER_DIR"/n[123]/data/history
must up 3
must kill -CONT "$paused"
ok "after a gap in the history, the keys are read again" within 60 last_is "$work/lost" "2 new"
is "without a state in between" $'3 old\n2 new' values "$work/lost"
must stop

states "$work/rejected" --prefix new/ -- sh -c 'cat; exit 9'
ok "a command's failure is reported" within 60 grep 'status 9' "$work/rejected.err"
must deploy new/ 1 fixed
ok "and the next state arrives" within 60 last_is "$work/rejected" "1 fixed"
must stop
exits "--count ends with the status of the last run" 9 ctl --timeout 1m watch --state --count 1 --prefix cfg/ -- sh -c 'exit 9'
exits "a command that is not found ends the watch" 127 ctl --timeout 1m watch --state --prefix cfg/ -- "$work/missing"
exits "options for changes are refused" 2 ctl watch --state --prev cfg
done_testing
