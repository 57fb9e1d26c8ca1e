#!/bin/bash
# scripts/ladder.sh - runs one tier of the tests, stage by stage, and adds up the results.
#
#   ladder.sh check            before each commit: format, source rules, the unit tests of `make test`
#   ladder.sh test             `make test`: the debug build and a sample of each kind of test
#   ladder.sh ci [STAGE...]    .ci/run, or only these of its stages
#   ladder.sh long [PART...]   `make test-long`, or only these of its parts
#
# A stage is one call of make. If it fails without counting a test, as a build does, it
# counts as one failure. The first failed stage ends the run, except in `long`. Stages have
# no time limit: scripts/limit.sh stops a single test that hangs. The last line is the sum.
#
# Env: BUILD (build); WERROR (0 for `test`, else 1); SEED, for `long` (drawn), which
#      repeats a run. The other tiers have fixed seeds.
set -u
cd "$(dirname "$0")/.." || exit 1
export BUILD=${BUILD:-build}
unset MAKEFLAGS MFLAGS MAKELEVEL MODE T C

# ---- the tiers: stage NAME BUDGET MAKE-ARGUMENTS... ----
#
# BUDGET is in seconds on two idle cores, from a fresh clone; - is none. The budgets of `test`
# add up to at most 6 minutes, and those of `ci` to at most 30. UNITS and E2E select tests by
# the line "Tier:" in their headers (tests/README.md).

tier_check() {
  stage format 20 fmt-check
  stage tidy-source 10 tidy-source
  stage build 160 MODE=debug server client unit-programs UNITS=quick
  stage unit 110 unit UNITS=quick KV_TEST_SAMPLE=10
}

tier_test() {
  stage build 180 MODE=debug all unit-programs UNITS=quick
  stage tidy-source 10 tidy-source
  stage unit 110 unit UNITS=quick KV_TEST_SAMPLE=10
  stage scenario 5 scenario
  stage sim 15 sim SIM_SEEDS="${SIM_SEEDS:-50}" SIM_LMDB_SEEDS=5
  stage e2e 25 MODE=debug e2e E2E=test
  stage jepsen 15 MODE=debug jepsen T='^partition-quick$$' CELL_SECONDS=9
}

tier_ci() {
  stage packages 45 deps-ci
  stage format 20 fmt-check
  stage musl 20 musl-check
  stage lint 200 lint LINT=changed
  stage build-release 145 all
  stage tidy 35 tidy
  test_beside_cluster
  stage unit-slow 60 unit UNITS=slow KV_TEST_SAMPLE=10
  stage sim-release 30 MODE=release sim SIM_FIRST=51 SIM_SEEDS=50 SIM_LMDB_SEEDS=10 SIM_PROBE_SEEDS=2
  stage build-latest 50 released
  stage e2e-release 270 e2e E2E=ci
  stage jepsen-release 70 jepsen T='^(partial-ring|groups-kill|power|member|reshard|secure-certs|sick-full-3)$$'
  # With KV_PORTION all work is done in small steps (common/base/step_size.h).
  stage build-asan 275 MODE=asan all unit-programs fuzz-replays UNITS=sanitized
  stage unit-asan 80 MODE=asan unit UNITS=sanitized KV_PORTION=1 KV_TEST_SAMPLE=10
  stage scenario-asan 5 MODE=asan scenario KV_PORTION=1
  stage sim-asan 15 MODE=asan sim SIM_SEEDS=10 SIM_PROBE_SEEDS=2 KV_PORTION=1
  stage corpora-asan 5 MODE=asan fuzz-replay
  stage e2e-asan 30 MODE=asan e2e E2E=asan-ci KV_PORTION=2
  stage unit-tsan 90 MODE=tsan unit UNITS=sanitized KV_PORTION=3 KV_TEST_SAMPLE=10
}

# Runs `make test` as in README.md: beside a cluster of `make up`, which must see no request,
# and without network namespaces, which an ordinary user lacks.
test_beside_cluster() {
  if ! is_selected hermetic; then
    tier_test
    return
  fi
  trap 'tests/e2e/canary.sh stop' EXIT
  only='' stage make-up 7 canary-start
  # shellcheck disable=SC1091  # written just now
  (. "$BUILD/canary/environment" && KV_TEST_NETNS=0 LADDER_OUTER=$table make test < /dev/null) || {
    has_failure || record make-test 0 1 0 0 - "make test failed before its first stage"
    finish
  }
  stage hermetic 3 canary-check
  tests/e2e/canary.sh stop
}

# Each part takes at most 25 minutes from a fresh clone. tests/README.md says when to run it.
tier_long() {
  if part readme; then
    stage debian-13 - debian-test DEBIAN=13 FULL=1
  fi
  if part debian-12; then
    stage debian-12 - debian-test DEBIAN=12 FULL=1 README_USER=root
  fi
  if part packages; then
    stage deb - deb-test
  fi
  if part container; then
    stage container - container-test
  fi
  if part conda; then
    stage conda - conda-test
  fi
  if part kubernetes; then
    stage kubernetes - kubernetes-test
  fi
  if part python; then
    stage python - python-test
  fi
  if part arm64; then
    stage arm64 - arm64-test
  fi
  if part lint; then
    stage lint - lint
    stage selftest - selftest
  fi
  if part unit; then
    stage unit - unit
    stage unit-tsan - MODE=tsan unit KV_PORTION=3 KV_TEST_SAMPLE=10
  fi
  if part asan; then
    stage unit-asan - MODE=asan unit KV_PORTION=1
    stage sim-asan - MODE=asan sim SIM_FIRST="$SEED" SIM_SEEDS=100 KV_PORTION=1
    stage e2e-asan - MODE=asan e2e E2E=asan-long KV_PORTION=2
    stage cache-asan - MODE=asan e2e E2E=asan-full-steps # KV_PORTION would limit the cache's waiting readers.
  fi
  if part sim; then
    stage sim - sim SIM_FIRST="$SEED" SIM_SEEDS=1000
    stage sim-contended - sim MODE=release SIM_ARGS="--partitions --strain" SIM_FIRST="$SEED" SIM_SEEDS=200 SIM_LMDB_SEEDS=1
    stage sim-degraded - sim MODE=release SIM_ARGS=--degraded SIM_FIRST="$SEED" SIM_SEEDS=160 SIM_LMDB_SEEDS=1
    stage sim-overload - sim MODE=release SIM_ARGS=--overload SIM_FIRST="$SEED" SIM_SEEDS=128 SIM_LMDB_SEEDS=1
    stage sim-long - sim MODE=release SIM_FIRST="$SEED" SIM_SEEDS=1000 SIM_TIME=60s SIM_BLOCK=1000 SIM_LMDB_SEEDS=300
  fi
  if part sim-reshard; then
    stage sim-reshard - sim MODE=release SIM_ARGS=--reshard SIM_FIRST="$SEED" SIM_SEEDS=2000 SIM_LMDB_SEEDS=10
    stage sim-reshard-steps - sim SIM_ARGS=--reshard SIM_FIRST="$SEED" SIM_SEEDS=200 SIM_LMDB_SEEDS=5
  fi
  if part fuzz; then
    stage fuzz - fuzz FUZZ_SECONDS="${FUZZ_SECONDS:-30}"
  fi
  if part mutants-unit; then
    stage build - MODE=debug tests
    stage mutants-unit - mutants-unit
  fi
  if part mutants-sim; then
    stage mutants-sim - mutants-quick
  fi
  if part processes; then
    stage build-released - released KV_TEST_RELEASES="0.7.0 0.8.0"
    stage build-debug - MODE=debug server # For the failpoints.
    stage e2e - e2e KV_TEST_LONG=1
  fi
  if part failover; then
    stage failover - e2e T=262 ROWS=.
  fi
  if part clients; then
    stage clients - e2e T=539 ROWS=. AT_ONCE=3
  fi
  if part apps; then
    stage apps - apps
  fi
  if part ageing; then
    stage ageing - e2e T=546 CYCLES=20
  fi
  if part memory; then
    stage memory - e2e T=482 ROWS=.
  fi
  if part links; then
    stage links - e2e T=524 ROWS=faults
    stage links-harmless - e2e T=524 ROWS=harmless
    stage links-five-tls - e2e T=524 ROWS=faults CLUSTER_SIZE=5 TLS=1 AT_ONCE=3
  fi
  if part disks; then
    stage bad-blocks - e2e T=512 BLOCKS=3
    stage jepsen-disks - jepsen-disks
  fi
  if part jepsen; then
    stage build-released - released
    stage jepsen - jepsen
  fi
}

# ---- running them ----

# is_selected NAME: was this stage or part asked for? While listing, it prints NAME instead.
is_selected() {
  [ -z "$listing" ] || { echo "$1" && return 1; }
  [[ -z $only || " $only " == *" $1 "* ]]
}

part() {
  is_selected "$1" && current_part=$1
}

# record NAME PASSED FAILED SKIPPED SECONDS BUDGET WHAT-FAILED
record() {
  (IFS=$'\t' && echo "$*") >> "$table"
}

has_failure() {
  awk -F'\t' '$3 > 0 { found = 1 } END { exit !found }' "$table"
}

stage() {
  local name=$1 budget=$2 start=$SECONDS counts=$BUILD/stage.$$.tsv status passed failed skipped which
  shift 2
  [ -n "$current_part" ] || is_selected "$name" || return 0
  : > "$counts"
  make --no-print-directory -j"$(nproc)" BUILD="$BUILD" LADDER="$counts" STAGE="$name" "$@" < /dev/null
  status=$?
  read -r passed failed skipped which < <(awk -F'\t' '
    { passed += $2; failed += $3; skipped += $4; which = which " " $6 }
    END { print passed + 0, failed + 0, skipped + 0, which }' "$counts")
  rm "$counts"
  if [ "$status" -ne 0 ] && [ "$failed" -eq 0 ]; then
    failed=1 which="make $*: exit status $status"
  fi
  record "${current_part:+$current_part/}$name" "$passed" "$failed" "$skipped" $((SECONDS - start)) "$budget" "$which"
  [ "$failed" -eq 0 ] || [ "$tier" = long ] || finish
}

# Prints the table, whose last line is the sum, and exits. Inside CI, `make test` only exits.
finish() {
  if [ -n "$outer" ]; then
    ! has_failure
    exit
  fi
  echo
  awk -F'\t' -v tier="$tier" -v only="$only" -v seed="${SEED:-}" '
    BEGIN { format = "%-26s %7s %7s %8s %8s %7s%s\n"; printf format, "stage", "passed", "failed", "skipped", "seconds", "budget", "" }
    {
      printf format, $1, $2, $3, $4, $5, $6, ($6 != "-" && $5 > $6 ? "  over budget" : "")
      passed += $2; failed += $3; skipped += $4; seconds += $5
    }
    $3 > 0 {
      which = which "failed in " $1 ": " $7 "\n"
      sub(/\/.*/, "", $1)
      sub(/^make-.*/, "hermetic", $1)
      if (tier == "ci") which = which "repeat it with: .ci/run " $1 "\n"
      if (tier == "long") which = which "repeat it with: make test-long PART=" $1 " SEED=" seed "\n"
    }
    END {
      if (passed + failed == 0 && only == "") { which = "nothing ran\n"; failed = 1 }
      printf "\n%d min %d s in all\n%s", seconds / 60, seconds % 60, which
      printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped
      exit failed > 0
    }' "$table"
  exit
}

tier=${1:-} only=${*:2} listing='' current_part='' outer=${LADDER_OUTER:-}
table=${outer:-$BUILD/ladder.tsv}
unset LADDER_OUTER
case $tier/$only in
  check/) export WERROR=${WERROR:-1} ;;
  ci/* | long/*) export WERROR=${WERROR:-1} DEBUG_INFO=${DEBUG_INFO:--g1} ;;
  test/) export WERROR=${WERROR:-0} ;;
  *) echo "usage: ladder.sh check | test | ci [STAGE...] | long [PART...]" >&2 && exit 2 ;;
esac
for name in $only; do
  names=$(listing=1 "tier_$tier" | paste -sd ' ')
  [[ " $names " == *" $name "* ]] || { echo "$name is not one of: $names" >&2 && exit 2; }
done

if [ "$tier" = long ]; then
  export SEED=${SEED:-$((RANDOM * 32768 + RANDOM + 1))}
  [[ $SEED =~ ^[1-9][0-9]{0,9}$ ]] || { echo "SEED=$SEED is not a positive number of up to ten digits" >&2 && exit 2; }
  export KV_TEST_SEED=$SEED KV_SEED=$SEED
  echo "SEED=$SEED"
  scripts/deps.sh ci old tools || exit 2
else
  unset SEED KV_SEED KV_TEST_SEED KV_TEST_LONG KV_TEST_RELEASES
  [ "$tier" != test ] || scripts/deps.sh test || exit 2
fi
trap 'exit 143' TERM INT HUP
mkdir -p "$BUILD" || exit 1
[ -n "$outer" ] || : > "$table"
"tier_$tier"
finish
