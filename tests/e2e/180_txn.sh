#!/bin/bash
# tests/e2e/180_txn.sh - single-slot transactions: kvctl txn, and bank transfers while leaders are killed.
# shellcheck disable=SC2046  # printf makes the words of a transaction
. "$(dirname "$0")/lib.sh"
plan 24

ok "three nodes start" up 3
is "operations are carried out in order" $'OK\n5\n1' ctl txn then put '{a}x' 1 then incr '{a}n' 5 then get '{a}x'
is "then, where all compares are true" $'OK\n{a}n\t5\n{a}x\t2' ctl txn if value '{a}x' = 1 if exists '{a}q' = false \
  then put '{a}x' 2 then range '{a}' '{a}~' else get '{a}x'
is "else, where one is false" $'2\n(not found)' ctl txn if value '{a}x' = 1 then put '{a}x' 3 else get '{a}x' else get '{a}zz'
exits "which exits 1" 1 ctl txn if value '{a}x' = 1 then put '{a}x' 3
exits "what cannot be carried out to its end is refused" 4 ctl txn then put '{a}x' 9 then put '{a}y' abc then incr '{a}y' 1
is "and leaves no trace" $'2\n(not found)' ctl txn then get '{a}x' then get '{a}y'
exits "with --one-slot keys of two slots are refused" 4 ctl txn --one-slot then put foo 1 then put bar 2
ok "and named" grep 'CROSS_SLOT.*"foo".*"bar".*{tag}' "$work/exits.out"
exits "a range over several slots too" 4 ctl txn then range a b
for i in 1 2 3; do
  is "node $i answers the same" 2 ctl_at $i txn if exists '{a}x' = true then get '{a}x'
done
results() { ctl -o json txn then get '{a}x' then del '{a}x' | "$python" -c '
import json, sys
r = json.load(sys.stdin)
assert r["succeeded"] and r["results"][0]["value"] == "2" and r["results"][1]["deleted"], r'; }
ok "-o json has one result per operation" results

# Eight payees, so that the transaction spans groups.
withdraw() { ctl txn if number "$1" '>=' 30 then incr "$1" -30 $(printf 'then incr payee%d 1 ' 1 2 3 4 5 6 7 8) | head -n 1; }
ctl txn then put poor 9 then put rich 100 > /dev/null
is "a numeric compare refuses 9 >= 30" "" withdraw poor
is "and accepts 100 >= 30" 70 withdraw rich
is "numbers of several groups are compared" 9 \
  ctl txn if number poor '>' -10 $(printf 'if number payee%d = 1 ' 1 2 3 4 5 6 7 8) then get poor
exits "an operand must be an integer" 2 ctl txn if number poor '<' 9.5 then get poor
exits "a bytewise compare still finds 9 >= 30" 0 ctl txn if value poor '>=' 30 then get poor
ok "and warns" grep -F "use: if number poor '>=' 30" "$work/exits.out"
stderr_of() { { "$@" > /dev/null; } 2>&1; }
is "but not for text or equality" "" stderr_of ctl txn if value poor '<' a1 if value poor = 9 then get poor

ports() { echo "$(client_port 1),$(client_port 2),$(client_port 3)"; }
"$python" "$e2e/bank.py" 8 "$(ports)" > "$work/bank.out" 2>&1 &
bank=$!
sleep 2
node=$(busiest)
cluster kill "$node"
sleep 2
ok "a killed node comes back" up 3
sum() { wait "$bank" && cat "$work/bank.out"; }
ok "money moves while a node dies, and the sum stays" sum
grep moved "$work/bank.out" | sed 's/^/# /'
after() { "$python" "$e2e/rpc.py" call "127.0.0.1:$(client_port 2)" kv.range '{bank}' '{bank}~' | "$python" -c '
import json, sys
assert sum(int(v) for _, v, _ in json.load(sys.stdin)["items"]) == 800'; }
ok "and is there at the end" after
done_testing
