#!/bin/bash
# tests/e2e/180_txn.sh - kvctl txn: compares, branches and refusals.
# Tier: ci
# shellcheck disable=SC2046  # printf makes the words of a transaction
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 17

ok "a node starts" up 1 # A refusal is definite only while leaders stay.
is "operations are carried out in order" $'OK\n5\n1' ctl txn then put '{a}x' 1 then incr '{a}n' 5 then get '{a}x'
is "then, where all compares are true" $'OK\n{a}n\t5\n{a}x\t2' ctl txn if value '{a}x' = 1 if exists '{a}q' = false \
  then put '{a}x' 2 then range '{a}' '{a}~' else get '{a}x'
exits_with "else, where one is false" 1 $'2\n(not found)' ctl txn if value '{a}x' = 1 then put '{a}x' 3 else get '{a}x' else get '{a}zz'
exits "what cannot be carried out to its end is refused" 4 ctl txn then put '{a}x' 9 then put '{a}y' abc then incr '{a}y' 1
is "and leaves no trace" $'2\n(not found)' ctl txn then get '{a}x' then get '{a}y'
exits "with --one-slot keys of two slots are refused" 4 ctl txn --one-slot then put foo 1 then put bar 2
ok "and named" grep 'CROSS_SLOT.*"foo".*"bar".*{tag}' "$work/exits.out"
exits "a range over several slots too" 4 ctl txn --one-slot then range a b
results() { ctl -o json txn then get '{a}x' then del '{a}x' | "$python" -c '
import json, sys
r = json.load(sys.stdin)
assert r["succeeded"] and r["results"][0]["value"] == "2" and r["results"][1]["deleted"], r'; }
ok "-o json has one result per operation" results

# Eight payees, so that the transaction spans groups.
withdraw() { ctl txn if number "$1" '>=' 30 then incr "$1" -30 $(printf 'then incr payee%d 1 ' 1 2 3 4 5 6 7 8) | sed -n 1p; }
must ctl txn then put poor 9 then put rich 100
exits_with "a numeric compare refuses 9 >= 30" 1 "" withdraw poor
is "and accepts 100 >= 30" 70 withdraw rich
is "numbers of several groups are compared" 9 \
  ctl txn if number poor '>' -10 $(printf 'if number payee%d = 1 ' 1 2 3 4 5 6 7 8) then get poor
exits "an operand must be an integer" 2 ctl txn if number poor '<' 9.5 then get poor
exits "a bytewise compare still finds 9 >= 30" 0 ctl txn if value poor '>=' 30 then get poor
ok "and warns" grep -F "use: if number poor '>=' 30" "$work/exits.out"
stderr_of() { { "$@" > /dev/null; } 2>&1; }
is "but not for text or equality" "" stderr_of ctl txn if value poor '<' a1 if value poor = 9 then get poor
done_testing
