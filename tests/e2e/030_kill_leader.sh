#!/bin/bash
# tests/e2e/030_kill_leader.sh - kill -9 of the busiest node while 16 clients write.
# Tier: test, asan-ci, asan-long
. "$(dirname "$0")/lib.sh"
plan 7

ok "three nodes start" up 3
load_begin --writers 16
must load_goes_on 300
victim=$(busiest)
ok "node ${victim:-?} leads most groups and is killed" cluster kill "${victim:-0}"
ok "the others go on serving" ctl --timeout 1m put while-one-is-dead yes
must load_goes_on 300
ok "the killed node is started again and every group has a leader" up 3
must load_goes_on 300
load_end
ok "the writers went on" test $? -eq 0
ok "every acknowledged write is there" load verify
ok "the killed node catches up" within 20 "$python" "$e2e/rpc.py" caught-up "$(endpoints)"
done_testing
