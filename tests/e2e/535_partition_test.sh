#!/bin/bash
# tests/e2e/535_partition_test.sh - make partition-test judges availability; kvjepsen sets the write quorum.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 8

# partition_test SECONDS ARGS. SUB=true leaves out the build, which would disturb other scripts.
partition_test() {
  make SUB=true O="$BIN" partition-test PARTITION_SEED=2 PARTITION_SECONDS="$1" PARTITION_ARGS="--store $work/store $2"
}
jepsen() { "$BIN/kvjepsen" --store "$work/store" --rate 200 --rate-min 0 --no-progress "$@"; }

says "the default settings pass the long partition" 0 '*availability valid*' partition_test 60 '--time 26'
ok "which breaks connections between nodes" grep -q 'is=unreachable' "$work"/store/latest/n*/log
says "a slow failover is invalid" 2 '*availability invalid*no write to key*' \
  partition_test 60 "--time 26 --kvd-args '--election-timeout-ms 8000'"
says "a short run says that it cannot judge" 0 '*the run is too short*' partition_test 6 '--rate 200'

long=(--nodes 3 --time 9 --clean 2 --long-partition 7s --recovery-max 5s)
says "with W = N, a partition stops writes, and need not be tolerated" 0 '*writes stopped*W = 3 of 3*left no quorum*' \
  jepsen "${long[@]}" --write-quorum 3
ok "run.json has W" grep -Eq '"write_quorum": ?3' "$work/store/latest/run.json"
says "a nemesis that changes the voters is refused" 3 '*member needs the majority*' jepsen --nemesis member --write-quorum 4
says "so is one that expects writes without a node" 3 '*sick needs a --write-quorum below*' jepsen --nemesis sick --write-quorum 5
done_testing
