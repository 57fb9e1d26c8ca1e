#!/bin/bash
# scripts/mutants.sh - plants bugs, one at a time, and demands that a test fails, as TAP.
#
#   mutants.sh [NAME...]
#
# tests/mutants.tsv has one bug per line: name, file, edit, test ("T" of make unit T=, or
# "scenario T"), what is broken; separated by tabs. The edit is a sed expression or the name
# of a bug in tests/bugs/. Each is planted in a copy of the tree; the
# edit must change the file, the copy must build, and its test must fail. A bug
# that no test notices means that a test is missing.
#
# As many copies as there are processors work side by side. All bugs of a test belong to
# one copy, so that each test is run once without a bug.
#
# Env: BUILD (build): its debug objects are copied, so that little is built again.
set -u
list=tests/mutants.tsv
work=$(mktemp -d)
finish() {
  local pids
  pids=$(jobs -p)
  # shellcheck disable=SC2086
  [ -z "$pids" ] || { kill $pids; wait; } 2> /dev/null
  rm -rf "$work"
}
trap finish EXIT
trap 'exit 143' TERM INT HUP

mapfile -t rows < <(grep -v '^#' "$list" | awk -F'\t' -v want=" $* " 'NF >= 4 && (want == "  " || index(want, " " $1 " "))')
echo "1..${#rows[@]}"
[ ${#rows[@]} -gt 0 ] || exit 1

copy_tree() {
  mkdir -p "$tree/build"
  cp -a Makefile scripts common raft rpc storage server client tests docs ops "$tree/"
  [ ! -d jepsen ] || cp -a jepsen "$tree/"
  if [ -d "${BUILD:-build}/debug" ]; then
    cp -a "${BUILD:-build}/debug" "$tree/build/"
  fi
}

# Builds and runs a test in the copy; prints "built" when it built.
run_test() {
  local goal=unit test=$1 rc
  [[ $test != "scenario "* ]] || goal=scenario test=${1#scenario }
  (cd "$tree" && exec env -u MAKEFLAGS -u MAKELEVEL -u BUILD -u MODE -u LADDER \
    make MODE=debug $goal T="$test" > "$tree.log" 2>&1 < /dev/null)
  rc=$?
  grep -qE '^== (unit|scenario)' "$tree.log" && echo built
  return $rc
}

# plant FILE EXPRESSION TEST: says what is wrong, nothing when the test notices the bug.
plant() {
  local file=$1 expression=$2 test=$3 built rc
  cp -a "$tree/$file" "$tree.saved"
  if [[ $expression =~ ^[A-Z0-9_]+$ ]]; then
    tests/bugs/plant.py "$file" "$expression" > "$tree/$file"
  else
    sed -i -E "$expression" "$tree/$file"
  fi
  if cmp -s "$tree.saved" "$tree/$file"; then
    echo "the expression changes nothing in $file"
  else
    built=$(run_test "$test")
    rc=$?
    if [ "$built" != built ]; then
      echo "it does not build: $(grep -m 1 error "$tree.log")"
    elif [ $rc -eq 0 ]; then
      echo "$test does not notice"
    fi
  fi
  cp "$tree.saved" "$tree/$file" # With a new time, so that it is built again.
}

# worker I: the bugs of every test whose turn is I.
worker() {
  local tree=$work/$1 row n=0 failed=0 problem
  local -A turn=() red=()
  copy_tree
  for row in "${rows[@]}"; do
    IFS=$'\t' read -r name file expression test what <<< "$row"
    n=$((n + 1))
    : "${turn[$test]:=$((${#turn[@]} % workers))}"
    [ "${turn[$test]}" -eq "$1" ] || continue
    # A test that fails anyway would notice every bug: it must pass first.
    [ -n "${red[$test]:-}" ] || { run_test "$test" > /dev/null && red[$test]=no || red[$test]=yes; }
    if [ "${red[$test]}" = yes ]; then
      problem="$test fails without the bug, too"
    else
      problem=$(plant "$file" "$expression" "$test")
    fi
    if [ -z "$problem" ]; then
      echo "ok $n - $name: $what"
    else
      echo "not ok $n - $name: $what ($problem)"
      failed=1
    fi
  done
  return $failed
}

workers=$(nproc)
pids=()
for ((i = 0; i < workers; i++)); do
  worker $i &
  pids+=($!)
done
failed=0
for pid in "${pids[@]}"; do
  wait "$pid" || failed=1
done
exit $failed
