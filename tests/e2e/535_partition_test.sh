#!/bin/bash
# tests/e2e/535_partition_test.sh - make partition-test judges availability; kvjepsen sets the write quorum.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 9

# partition_test SECONDS ARGS. SUB=true leaves out the build, which would disturb other scripts.
partition_test() {
  make SUB=true O="$BIN" partition-test PARTITION_SEED=2 PARTITION_SECONDS="$1" PARTITION_ARGS="--store $work/store $2"
}
jepsen() { "$BIN/kvjepsen" --store "$work/store" --rate 200 --rate-min 0 --no-progress "$@"; }
# judges "sentence" STATUS PATTERN COMMAND...: like `says`, but skips if kvjepsen could not judge on this machine.
judges() {
  fits "${@:2}" > "$work/judged" && { ok "$1" true; return; }
  if grep -q 'the machine was too slow' "$work/judged" && ! grep -qx INVALID "$work/judged"; then
    skip "$1" "the machine was too slow"
  else
    ok "$1" sh -c 'cat "$0"; false' "$work/judged"
  fi
}

judges "the default settings pass all faults" 0 \
  '*#1 partition*with two leaders*#6 clock*#7 narrow*#8 power*8, 8 confirmed*availability valid*' partition_test 60 ''
ok "a partition breaks connections between nodes" grep -q 'is=unreachable' "$work"/store/latest/n*/log
judges "a slow failover is invalid" 2 '*availability invalid*no * succeeded through*' \
  partition_test 30 "--kvd-args '--election-timeout-ms 8000'"
says "faults that the cluster excludes are left out" 0 '*faults     2, *' \
  partition_test 6 '--rate 200 --nodes 3 --write-quorum 3 --indirect-links off'
says "a short run says that it cannot judge" 0 '*the run is too short*' partition_test 6 '--rate 200'

long=(--nodes 3 --time 9 --clean 2 --long-partition 7s --recovery-max 5s)
says "with W = N, a partition stops writes, and need not be tolerated" 0 '*writes stopped*W = 3 of 3*left no quorum*' \
  jepsen "${long[@]}" --write-quorum 3
ok "run.json has W" grep -Eq '"write_quorum": ?3' "$work/store/latest/run.json"
says "a nemesis that changes the voters is refused" 3 '*member needs the majority*' jepsen --nemesis member --write-quorum 4
says "so is one that expects writes without a node" 3 '*sick needs a --write-quorum below*' jepsen --nemesis sick --write-quorum 5
done_testing
