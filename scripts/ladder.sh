#!/bin/bash
# scripts/ladder.sh - runs one tier of the tests, stage by stage, and adds up the results.
#
#   ladder.sh check    before each commit: format, build, tidy, unit tests
#   ladder.sh test     `make test`: the debug build and a sample of each kind of test
#   ladder.sh longer   what .ci/run adds to `test`; it continues that table
#   ladder.sh long     `make test-long`: what is too slow for CI
#
# A stage is a make target that appends its counts to $BUILD/ladder.tsv. A stage that fails
# without counting anything, such as a build, counts as one failure. Stages have no time
# limit: scripts/limit.sh stops a single test that hangs. The last line is the sum.
#
# Env: BUILD (build); WERROR (0 for `test`, else 1); SINCE (HEAD~50): CI lints, and tests
#      the tests of, only what changed after this commit.
set -u
cd "$(dirname "$0")/.." || exit 1

export BUILD=${BUILD:-build}
ladder=$BUILD/ladder.tsv
since=${SINCE:-HEAD~50}
unset MAKEFLAGS MFLAGS MAKELEVEL MODE T C SINCE

# stage NAME MAKE-ARGUMENTS...: a build, which counts no tests, gets a row for its time.
stage() {
  local name=$1 start=$SECONDS rows status failed=0
  shift
  rows=$(wc -l < "$ladder")
  make --no-print-directory -j"$(nproc)" BUILD="$BUILD" LADDER="$ladder" STAGE="$name" "$@" < /dev/null
  status=$?
  tail -n +$((rows + 1)) "$ladder" | awk -F'\t' '$3 > 0 { f = 1 } END { exit !f }' && return 1
  if [ $status -ne 0 ]; then
    echo "== $name: failed (make $*: exit status $status)"
    failed=1
  elif [ "$(wc -l < "$ladder")" -gt "$rows" ]; then
    return 0
  fi
  printf '%s\t0\t%d\t0\t%d\tmake %s\n' "$name" $failed $((SECONDS - start)) "$*" >> "$ladder"
  return $failed
}

# background FUNCTION: runs its stages at the lowest priority, with a table and a log of
# their own. They use the CPU time that tests with real processes leave idle, so they must
# not depend on real time.
declare -A lanes=()
background() {
  : > "$BUILD/$1.tsv"
  set -m # A process group, so that all of it can be stopped.
  (
    renice -n 19 -p $BASHPID > /dev/null
    ladder=$BUILD/$1.tsv "$1"
  ) > "$BUILD/$1.log" 2>&1 &
  lanes[$1]=-$!
  set +m
  trap 'kill -- "${lanes[@]}" 2> /dev/null' EXIT
  trap 'exit 143' TERM INT HUP
}

# join FUNCTION: waits for it, prints its log and adds its table.
join() {
  echo "== waiting for the stages in $BUILD/$1.log"
  wait "${lanes[$1]#-}"
  unset "lanes[$1]"
  grep -vE '^  (CC|AR|LD) ' "$BUILD/$1.log"
  sed 's/\t/ \&\t/' "$BUILD/$1.tsv" >> "$ladder"
}

# changed PATH...: true also if git does not know the commit.
changed() {
  ! git diff --quiet "$since" -- "$@" 2> /dev/null
}

# Prints the table; its last line is the sum. Fails when something did or nothing ran.
total() {
  echo
  awk -F'\t' '
    BEGIN { printf "%-20s %8s %7s %8s %8s\n", "stage", "passed", "failed", "skipped", "seconds" }
    { printf "%-20s %8d %7d %8d %8d\n", $1, $2, $3, $4, $5; p += $2; f += $3; s += $4 }
    $1 ~ /&$/ { note = "&: ran in the background, beside other stages\n" }
    $3 > 0 { which = which "failed in " $1 ": " $6 "\n" }
    END {
      if (p + f == 0) { print "nothing ran"; f = 1 }
      printf "%s\n%s", note, which
      printf "%d passed, %d failed, %d skipped\n", p, f, s
      exit f > 0
    }' "$ladder"
}

tier_check() {
  stage format fmt-check
  stage build all
  stage tidy tidy
  stage unit unit
}

tier_test() {
  stage build MODE=debug all tests || return
  stage tidy tidy-source
  KV_TEST_SAMPLE=10 stage unit unit UNITS=quick
  stage scenario scenario
  stage sim sim SIM_SEEDS="${SIM_SEEDS:-200}" SIM_LMDB_SEEDS=10
  stage e2e MODE=debug e2e T='020 030 045 050 190 196'
  stage jepsen MODE=debug jepsen T='^partition-quick$$'
}

sanitizer_builds() {
  stage build-asan MODE=asan all tests
  stage build-tsan MODE=tsan unit-programs UNITS=quick
  stage build-fuzz MODE=fuzz fuzzers
}

deterministic() {
  stage mutants mutants-quick EVERY=4
  stage format fmt-check
  stage tidy-release tidy
  LINT_SINCE=$since stage lint lint
  ! changed tests/tidy .clang-tidy .shellcheckrc || stage selftest selftest
  stage sim-long sim MODE=release SIM_FIRST=10001 SIM_SEEDS="${SIM_LONG_SEEDS:-100}" \
    SIM_TIME=60s SIM_BLOCK=1000 SIM_LMDB_SEEDS=50
}

tier_longer() {
  stage build-release all released || return
  background sanitizer_builds
  background deterministic
  stage unit-slow unit UNITS=slow
  stage e2e-all e2e
  stage jepsen-all jepsen
  stage deb deb-test
  stage debian-13 debian-test DEBIAN=13
  join sanitizer_builds
  # With KV_PORTION all work is done in small steps (common/base/step_size.h).
  KV_PORTION=1 stage sim-asan MODE=asan sim SIM_SEEDS=100
  KV_PORTION=1 KV_TEST_SAMPLE=10 stage unit-asan MODE=asan unit UNITS=quick
  KV_PORTION=1 stage scenario-asan MODE=asan scenario
  KV_PORTION=3 KV_TEST_SAMPLE=10 stage unit-tsan MODE=tsan unit UNITS=quick
  KV_PORTION=2 stage e2e-asan MODE=asan e2e T='0[3478]'
  stage tools-asan MODE=asan e2e T='3[01] 4[126]'
  stage fuzz fuzz FUZZ_SECONDS="${FUZZ_SECONDS:-5}"
  MUTANTS_SINCE=$since stage mutants-unit mutants-unit
  join deterministic
  [ ! -d "$BUILD/canary" ] || stage hermetic canary-check
}

tier_long() {
  stage build all tests released || return
  stage lint lint
  stage selftest selftest
  stage mutants-unit mutants-unit
  stage mutants mutants-quick
  stage sim-more sim SIM_FIRST=201 SIM_SEEDS=1300
  SIM_ARGS=--reshard stage sim-reshard sim MODE=release SIM_SEEDS=5000 SIM_LMDB_SEEDS=10
  stage sim-long sim MODE=release SIM_FIRST=20001 SIM_SEEDS=1000 SIM_TIME=60s SIM_BLOCK=1000 SIM_LMDB_SEEDS=600
  KV_PORTION=1 stage unit-asan MODE=asan unit
  KV_PORTION=3 stage unit-tsan MODE=tsan unit
  stage fuzz fuzz FUZZ_SECONDS="${FUZZ_SECONDS:-60}"
  stage debian-12 debian-test DEBIAN=12 FULL=1
  stage debian-13 debian-test DEBIAN=13 FULL=1
}

case ${1:-} in
  check) : "${WERROR:=1}" ;;
  test) : "${WERROR:=0}" && scripts/deps.sh test || exit 2 ;;
  longer | long) : "${WERROR:=1}" && scripts/deps.sh ci old deb deb-test tools || exit 2 ;;
  *) echo "usage: ladder.sh check|test|longer|long" >&2 && exit 2 ;;
esac
export WERROR
mkdir -p "$BUILD" && touch "$ladder" || exit 1
[ "$1" = longer ] || : > "$ladder"
"tier_$1"
total
