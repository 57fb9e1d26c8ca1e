#!/bin/bash
# scripts/jepsen-bugs.sh - does kvjepsen bite? Runs kvds with planted bugs, prints a table.
#
#   jepsen-bugs.sh [BUG...]                each bug in its cell; by name or alias, or all
#   jepsen-bugs.sh --guarantees [BUG...]   the bugs of README's guarantees, in make partition-test
#
# Each bug of tests/lib/bug_list.h has a cell in which kvjepsen has to find invalid what a kvd
# with that bug does, within 5 minutes, the time until it starts to judge included. What
# needs luck is tried with up to TRIES seeds in that time. Exit status 1: one was missed.
#
# With --guarantees, each bug gets RUNS (5) seeds, JOBS (2) at a time. It is missed unless four
# of five runs are invalid for a reason that fits. PARTITION_ARGS adds options of kvjepsen.
#
# Env: BIN (build), KVD (BIN/mutants/kvd, from MODE=mutants), STORE (jepsen/store/bugs),
#      SEED (61), TRIES (3), SOUND=1 (runs the cells without bugs: nothing may be found).
set -u
cd "$(dirname "$0")/.." || exit 1
BIN=${BIN:-build}
KVD=${KVD:-$BIN/mutants/kvd}
STORE=${STORE:-jepsen/store/bugs}
SEED=${SEED:-61}
SOUND=${SOUND:-}
RUNS=${RUNS:-5}
LIMIT_SECONDS=300
small='--delta-bytes 64K --checkpoint-ms 300 --log-window 64'

# bug cell workload nemesis nodes concurrency small?
# Not found in 30 s, so without a row: READ_BEFORE_FIRST_COMMIT, READ_UNCONFIRMED, VOTE_NOT_STORED,
# COMMIT_BELOW_APPLIED, HARD_STATE_NOT_SYNCED, LATE_SNAPSHOT_INSTALLED, FORWARD_EXECUTED_TWICE,
# READ_BEFORE_APPLY, SNAPSHOT_DROPS_LATER_ENTRIES, CHECKPOINT_AHEAD_OF_LOG, UNKNOWN_REPORTED_NOT_APPLIED.
bugs() {
  cat << 'END'
REPLY_IGNORES_ENTRY_TERM leaders-cut-set set partition:leaders 5 200 -
COMPACTED_TERM_ZERO kill-one-small-set set kill:one 3 24 small
SINGLE_NODE_SKIPS_FSYNC power-alone-set set power:all 1 8 -
COMMIT_HINT_TOO_HIGH cut-and-kill-register register partition:leaders,kill:leaders 5 40 -
CHECKPOINT_NOT_ATOMIC kill-all-small-counter counter kill:all 3 24 small
EMPTY_DISK_REJOINS wipe-set set wipe 5 40 -
LEADER_COUNTS_BEFORE_FSYNC power-all-set set power:all 3 24 -
LOG_TIME_GOES_BACK clock-and-kill-register register clock:bump,kill:leaders 5 40 -
QUEUED_WRITE_REPORTED_DURABLE power-all-set set power:all 3 24 -
VOTE_IGNORES_LOG pause-and-kill-set set pause:minority,kill:leaders 5 40 -
CONFLICTING_ENTRIES_KEPT leaders-cut-append append partition:leaders 5 40 -
LOG_NOT_SYNCED power-all-set set power:all 3 24 -
ISOLATED_LEADER_READS leaders-cut-set set partition:leaders 5 200 -
CONFIRMED_BY_MINORITY deposed-register register deposed 5 40 -
WATCH_RESUME_SKIPS_REVISION watch-kill watch kill:leaders 5 40 -
WATCH_POSITION_AHEAD watch-partition watch partition 5 40 -
WATCH_MATCHES_FIRST_CHANGE watch-partition watch partition 5 40 -
WATCH_SURVIVES_SNAPSHOT watch-pause-small watch pause:minority 5 40 small
WATCH_GAP_AFTER_RESTART watch-kill-all-small watch kill:all 3 40 small
READ_IGNORES_KEY_LOCKS partition-txn-groups txn-groups partition 3 24 -
TXN_READS_NOT_LOCKED partition-txn-groups txn-groups partition 3 24 -
REDIS_BATCH_EXECUTED_TWICE leaders-cut-redis-counter redis-counter partition:leaders 5 200 -
EXEC_IGNORES_WATCH pause-redis-register redis-register pause:leaders 3 24 -
REDIS_EVALUATES_BEFORE_APPLY leaders-killed-redis-counter redis-counter kill:leaders 5 200 -
LEASE_REPLY_EARLY partition-leased leased partition 3 24 -
SNAPSHOT_UNCHECKED partition-bank-groups bank-groups partition 3 24 -
RANGE_UNCHECKED partition-scan scan partition 3 24 -
COUNT_UNCHECKED partition-scan scan partition 3 24 -
END
}

# bug guarantee
guarantees() {
  cat << 'END'
COMMIT_BELOW_W durable writes
LOG_NOT_SYNCED durable writes
READ_UNCONFIRMED linearizable reads
FOLLOWER_READ_BEFORE_APPLY linearizable reads
QUORUM_READ_BELOW_R quorum reads
QUORUM_READ_BY_KEY_REVISION quorum reads
RECEIPT_NOT_KEPT retries and outcomes
LATE_FORWARD_NOT_APPLIED retries and outcomes
TXN_END_DROPS_WRITES transactions
WRITE_IGNORES_KEY_LOCKS transactions
TXN_RANGE_NOT_LOCKED transactions
RANGE_UNCHECKED ranges and counts
COUNT_OMITS_FAILED_GROUP ranges and counts
TXN_IGNORES_FENCE fencing tokens
FENCE_MARK_NOT_RAISED fencing tokens
LOG_TIME_FOLLOWS_WALL_CLOCK TTLs
OVERWRITE_KEEPS_TTL TTLs
WATCH_RESUME_SKIPS_REVISION watches
WATCH_POSITION_AHEAD watches
OWN_VOTE_NOT_COUNTED availability
NO_INDIRECT_LINKS availability
NO_LINK_IS_IMPAIRED a slow node
IMPAIRMENT_NOT_REPORTED a slow node
END
}

# field BUG N: 2 is the bug's alias, and 4 says what is wrong.
field() {
  tr -d '\\\n' < tests/lib/bug_list.h | grep -oE "X\($1, *\"[^\"]*\", *\"[^\"]*" | cut -d '"' -f "$2"
}

# What the checkers said of the run in $out, on one line.
said() {
  local dir
  dir=$(sed -n 's/^  report  *\(.*\)\/report.html$/\1/p' "$out")
  "${PYTHON:-/usr/bin/python3}" - "$dir" << 'END'
import json, os, sys

try:
    with open(os.path.join(sys.argv[1], "run.json")) as f:
        run = json.load(f)
    said = [v["checker"] + (": " + v["text"].split(", see /")[0] if v["text"] else "")
            for v in run["verdicts"] if v["valid"] == "invalid"]
    print("; ".join(said).replace("|", "/").replace("\n", " ")[:240])
except OSError:
    print("no run")
END
}

# one BUG CELL WORKLOAD NEMESIS NODES CONCURRENCY SMALL: a row of the table.
one() {
  local bug=$1 cell=$2 begin=$SECONDS try=0 rc=2 what verdict
  local -a more=()
  [ "$7" = small ] && more=(--kvd-args "$small")
  while [ $rc -ne 1 ] && [ $try -lt "${TRIES:-3}" ] &&
    [ $((SECONDS - begin)) -lt $((LIMIT_SECONDS / 2)) ]; do
    KVD_BUG=$([ -n "$SOUND" ] || echo "$bug") timeout -k 10 $((LIMIT_SECONDS - SECONDS + begin)) \
      "$BIN/kvjepsen" --kvd "$KVD" --name "bug-$bug" --workload "$3" --nemesis "$4" --nodes "$5" \
      --concurrency "$6" --seed $((SEED + try)) --store "$STORE" --time 30 --clean 3 --interval 2 \
      --quiet 2 --no-progress ${more[@]+"${more[@]}"} > "$out" 2>&1 < /dev/null
    rc=$?
    try=$((try + 1))
  done
  rm -rf "$STORE/bug-$bug"/*/n*/data
  verdict="not found (exit status $rc)"
  [ $rc -eq 1 ] && verdict=invalid
  what=$([ $rc -eq 1 ] && said)
  printf '| %s | %s | %s | %s, %s, %d nodes | %d s, %d | %s | %s |\n' "$bug" \
    "$(field "$bug" 4)" "$cell" "$3" "$4" "$5" \
    $((SECONDS - begin)) $try "$verdict" "$what"
  [ $rc -eq 1 ]
}

# partition_test BUG SEED: runs make partition-test without its build, into STORE/BUG/SEED.
partition_test() {
  local dir=$STORE/$1/$2
  mkdir -p "$dir"
  KVD_BUG=$([ -n "$SOUND" ] || echo "$1") MAKEFLAGS='' timeout -k 10 $((2 * LIMIT_SECONDS)) \
    make -s partition-test SUB=: O="$BIN" PARTITION_SEED="$2" \
    PARTITION_ARGS="--kvd '$KVD' --store '$dir' ${PARTITION_ARGS:-}" > "$dir/output" 2>&1 < /dev/null
  rm -rf "$dir"/*/*/n*/data
}

# rate BUG GUARANTEE: a row of the table, from the bug's runs.
rate() {
  local seed fits output failed checkers='' explanation='' count=0
  for seed in $(seq "$SEED" $((SEED + RUNS - 1))); do
    output=$STORE/$1/$seed/output
    failed=$(awk '/^  [a-z]/ && $2 == "invalid" { print $1 }' "$output")
    checkers+=$failed$'\n'
    # A wrong result must show in the history, not only in a crash or an outage.
    case $2 in
      availability | 'a slow node') fits=$(grep -x availability <<< "$failed") ;;
      'durable writes') fits=$(grep -xE 'graph|nodes' <<< "$failed") ;; # Or nodes refuse their logs.
      *) fits=$(grep -vxE 'availability|logs|nemesis|nodes|rate|state|stats' <<< "$failed") ;;
    esac
    [ -n "$fits" ] || continue
    count=$((count + 1))
    explanation=$(grep -A 2 '^  report ' "$output" | tail -n 1 | tr '|' /)
  done
  checkers=$(grep . <<< "$checkers" | sort | uniq -c | awk '{ printf "%s%s %d", (NR > 1 ? ", " : ""), $2, $1 }')
  echo "| $2 | $1 | $count/$RUNS | $checkers | $explanation |"
  if [ -n "$SOUND" ]; then [ $count -gt 0 ]; else [ $((5 * count)) -ge $((4 * RUNS)) ]; fi
}

# runs BUG GUARANTEE...: RUNS runs, JOBS at a time, and their row.
runs() {
  local seed
  for seed in $(seq "$SEED" $((SEED + RUNS - 1))); do
    [ $((seed - SEED)) -lt "${JOBS:-2}" ] || wait -n
    partition_test "$1" "$seed" &
  done
  wait
  rate "$1" "${*:2}"
}

[ -x "$KVD" ] || { echo "jepsen-bugs: no $KVD; make MODE=mutants server" >&2; exit 2; }
out=$(mktemp)
trap 'rm -f "$out"' EXIT
trap 'exit 143' TERM INT HUP
missed=0 found=0
if [ "${1:-}" = --guarantees ]; then
  shift
  list=guarantees row=runs
  echo "| guarantee | bug | found | checkers that failed, in how many runs | explanation |"
  echo "|---|---|---|---|---|"
else
  list=bugs row=one
  echo "| bug | what is wrong | cell | what runs | time, runs | verdict | what the checkers said |"
  echo "|---|---|---|---|---|---|---|"
fi
while read -r bug rest; do
  [ $# -eq 0 ] || [[ " $* " = *" $bug "* || " $* " = *" $(field "$bug" 2) "* ]] || continue
  # shellcheck disable=SC2086
  if $row "$bug" $rest; then
    found=$((found + 1))
  else
    missed=$((missed + 1))
  fi
done < <($list)
echo
if [ -n "$SOUND" ]; then
  echo "$found of $((found + missed)) cells found something in a sound kvd"
  [ $found -eq 0 ]
else
  echo "$found of $((found + missed)) bugs were found"
  [ $missed -eq 0 ] && [ $found -gt 0 ]
fi
