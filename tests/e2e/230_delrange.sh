#!/bin/bash
# tests/e2e/230_delrange.sh - kvctl del --range and --prefix delete in batches and report where to resume.
# Tier: ci
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 20

fill() { # N keys of 1 KB.
  "$python" -c '
import json, sys
for i in range(int(sys.argv[1])):
    print(json.dumps({"key": "user/%05d" % i, "value": "x" * 1000}))' "$1" | ctl --timeout 1m import -
}
count() { ctl --timeout 1m count ${1:+--prefix "$1"}; }

NGROUPS=2 ok "three nodes start" up 3 # Each group needs several batches.
ok "keys are there" fill 5000
ok "and one behind them" ctl put z last
is "all are counted" 5001 count
is "as many as an export has" 5001 bash -c "$BIN/kvctl --endpoints $(endpoints) export | wc -l"
is "a range is deleted, its end is not" 10 ctl del --range user/00010 user/00020
is "so many are gone" 4990 count user/
is "the end stayed" 1000 bash -c "$BIN/kvctl --endpoints $(endpoints) get --raw user/00020 | wc -c"
exits "an empty range has no keys" 1 ctl del --range user/00010 user/00020
exits "bounds are needed" 2 ctl del --range user/1
exits "a prefix and a key are too much" 2 ctl del --prefix user/ z
exits "an empty prefix is refused" 2 ctl del --prefix ""
is "many steps delete a prefix" '{"deleted":4990,"complete":true}' ctl --timeout 1m -o json del --prefix user/
is "and nothing else" 1 count
ok "keys are there again" fill 1000
must cluster kill 2
is "with a node dead the rest is deleted" 500 ctl --timeout 1m del --range user/00500 user/01000
must cluster kill 3
no_quorum() { # What a leader had in its log before it was alone may still be done.
  ctl --timeout 2s del --prefix user/ 2> "$work/del.err"
  case $? in 4 | 5) ;; *) return 1 ;; esac
}
ok "with two dead it is refused, or unknown" no_quorum
ok "it says how many, and where to go on" grep "0 keys were confirmed deleted; resume with: --from user/" "$work/del.err"
ok "the nodes come back" up 3
resume() { ctl --timeout 1m del --prefix user/ --from user/; [ $? -le 1 ]; } # 1: they were deleted before.
must resume
is "and it goes on there" 0 count user/
done_testing
