#!/bin/bash
# tests/e2e/210_keys.sh - conditional writes: --if-rev and getset.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 17

ok "a node starts" up 1 # After a change of leader, a resent getset has no previous value.
ok "a key that is not there is put with revision 0" ctl put --if-rev 0 k 1
exits "once" 1 ctl put --if-rev 0 k 2
ok "and told which it is" grep "the revision of k is [0-9]*; nothing was changed" "$work/exits.out"
is "nothing was changed" 1 ctl get k
rev=$(ctl -o json get k | "$python" -c 'import json, sys; print(json.load(sys.stdin)["rev"])')
ok "the right revision is let through" ctl put --if-rev "$rev" k 3
exits "the old one is not" 1 ctl del --if-rev "$rev" k
is "getset prints what was there" 3 ctl getset k 4
is "and sets" 4 ctl get k
exits "it exits 1 where there was nothing" 1 ctl getset new x
is "and sets all the same" x ctl get new
exits "what is no revision is refused" 2 ctl put --if-rev x k 1
is "with a key of its own it prints it once" 4 ctl getset k 5 --idem j1
is "and again when it is asked again" 4 ctl getset k 5 --idem j1
is "without setting it again" 5 ctl get k
exits "a cas, too" 1 ctl cas k a b --idem j2
must ctl put k 6
again() { ctl cas k a b --idem j2 2>&1; [ $? -eq 1 ]; }
ok "names the value that it found then" grep -w 5 <(again)
done_testing
