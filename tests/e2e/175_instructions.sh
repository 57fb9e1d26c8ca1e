#!/bin/bash
# tests/e2e/175_instructions.sh - a put, a get and a scan stay within their budgets of instructions.
# Tier: ci
#
# tests/bench/README.md describes the count and the budgets.
# Env: PROFILES, an absolute path at which to keep the callgrind profiles.
. "$(dirname "$0")/lib.sh"

plan 3
reason=
command -v valgrind > /dev/null || reason="valgrind is not installed"
grep -q _FORTIFY_SOURCE "$BIN/flags" || reason="this is not a release build"
if [ -n "$reason" ]; then
  skip_all 3 "instructions of load" "$reason"
  done_testing
fi

read -r -a compiler < <(sed 's/ -std=.*//' "$BIN/flags")
platform=$(uname -m)$(grep -qw avx2 /proc/cpuinfo && echo -avx2)-cc$("${compiler[@]}" -dumpversion)

# count DIRECTORY: writes lines of "load instructions budget" to $work/counts.
count() {
  mkdir "$1" && "${compiler[@]}" -O2 -shared -fPIC -o "$1/manual_clock.so" tests/bench/manual_clock.c &&
    PYTHONPATH=$e2e "$python" -B tests/bench/instructions.py "$BIN/kvd" "$(client_port 1)" "$1" > "$1/used" &&
    awk -v platform="$platform" '
      NR == FNR { if ($1 == platform) budget[$2] = $3; next }
      { print $1, $2, budget[$1] }' tests/bench/instructions.tsv "$1/used" > "$work/counts"
}

must count "$work/run"
[ -z "${PROFILES:-}" ] || must install -D -m 644 -t "$PROFILES" "$work/run"/*.callgrind

while read -r load used budget; do
  if [ -n "$budget" ]; then
    ok "a $load takes $used instructions; its budget is $budget" test "$used" -le "$budget"
  else
    skip "a $load takes $used instructions" "tests/bench/instructions.tsv has no budget for $platform"
  fi
done < "$work/counts"
done_testing
