#!/bin/bash
# scripts/rung.sh - runs one rung of the test ladder and counts its tests.
#
#   rung.sh -o OUT -n NAME [-t SECONDS] [-j JOBS] COMMAND...
#
# Each COMMAND (a program, with arguments if quoted) is run on its own, without the
# user's kvd settings, and is stopped if it prints nothing for SECONDS (600) in a row.
# Its output is read as cmocka's ("[       OK ] name") or as TAP ("ok 1 - name").
# What crashes, hangs, prints no test or fewer than it announced
# counts as failed, whatever its exit status says; so does a rung without commands.
#
# Output:  OUT/log/NAME/*.log, one line per command, a failed one's log.
# Appends: NAME passed failed skipped seconds WHICH  to $LADDER (tab separated), if
#          set; WHICH names each command that failed, and its tests.
# Env:     CASE is passed to each command as its only argument (a cmocka filter).
# Exit:    0 when something ran and nothing failed.
set -u

# Prints "passed failed skipped" for a log and an exit status.
count() {
  awk -v rc="$2" '
    /\[==========\] Running [0-9]+ test/ {
      sub(/.*Running /, ""); announced += $1; groups++; next }
    /\[       OK \] /   { ok++; next }
    /\[  SKIPPED \] / && !/test\(s\)/ { if (!($NF in skip)) { skip[$NF] = 1; skipped++ } next }
    /^\[  FAILED  \] / && !/test\(s\)/ { if (!($0 in bad)) { bad[$0] = 1; failed++ } next }
    /^1\.\.[0-9]+/      { sub(/^1\.\./, ""); announced += $1; next }
    /^ok [0-9]+.*# ?(SKIP|skip)/     { skipped++; next }
    /^not ok [0-9]+.*# ?(SKIP|skip)/ { skipped++; next }
    /^ok [0-9]+/        { ok++; next }
    /^not ok [0-9]+/    { failed++; next }
    END {
      run = ok + failed + skipped
      if (run < announced) failed += announced - run
      if (rc != 0 && !failed) failed = 1
      if (ok + failed + skipped == 0) failed = 1
      print ok + 0, failed + 0, skipped + 0
    }' "$1"
}

# Runs one command; leaves its counts in DIR/SLUG.count.
one() {
  local cmd=$1 slug log rc start spent
  slug=${cmd#"$RUNG_OUT"/}
  slug=${slug//[^A-Za-z0-9_.-]/_}
  slug=${slug:0:200}
  log=$RUNG_DIR/$slug.log
  start=${EPOCHREALTIME//[^0-9]/}
  # shellcheck disable=SC2086
  "${0%/*}/limit.sh" "$RUNG_TIME" "$log" $cmd ${CASE:+"$CASE"}
  rc=$?
  spent=$(((${EPOCHREALTIME//[^0-9]/} - start) / 100000))
  spent=$((spent / 10)).$((spent % 10))
  read -r ok bad skip <<< "$(count "$log" $rc)"
  printf '%s %s %s\n' "$ok" "$bad" "$skip" > "$RUNG_DIR/$slug.count"
  if [ "$bad" -eq 0 ]; then
    printf '  ok    %-44s %4d passed%s  %s s\n' "${cmd#"$RUNG_OUT"/}" "$ok" \
      "$([ "$skip" -gt 0 ] && echo ", $skip skipped")" "$spent"
  else
    {
      printf '  FAIL  %-44s %4d passed, %d failed  %s s\n' "${cmd#"$RUNG_OUT"/}" "$ok" "$bad" "$spent"
      [ $rc -eq 124 ] && echo "        stopped as hung: no output for $RUNG_TIME s, or more than 1 GiB"
      [ $rc -gt 128 ] && echo "        ended by signal $((rc - 128))"
      [ $((ok + skip)) -eq 0 ] && [ $rc -eq 0 ] && echo "        ran no test"
      grep -nE '\[  (FAILED|ERROR|LINE)|^not ok|ERROR: |runtime error|SUMMARY|Assert|assert|failed' "$log" | head -n 40
      echo "        log: $log, its end:"
      tail -n 25 "$log"
    } | cut -c 1-300
  fi
}

# with_reasons LOG: appends to each "not ok" line the last three comments before it.
with_reasons() {
  awk '
    /^# / { sub(/^# +/, ""); gsub(/[ \t]+/, " "); said[++n] = substr($0, 1, 120); next }
    /^not ok / && n > 0 {
      for (i = n > 3 ? n - 2 : 1; i <= n; i++) why = why " / " said[i]
      $0 = $0 " (" substr(why, 4) ")"
    }
    { print; n = 0; why = "" }' "$1"
}

# Prints "COMMAND: test | reason; COMMAND: test" for what failed.
which_failed() {
  local f slug bad
  for f in "$dir"/*.count; do
    read -r _ bad _ 2> /dev/null < "$f"
    [ "${bad:-0}" -gt 0 ] || continue
    slug=$(basename "$f" .count)
    printf '%s: ' "$slug"
    with_reasons "$dir/$slug.log" | sed -nE -e '/test\(s\)/d' -e 's/^\[ +(FAILED|ERROR|LINE) +\] (--- )?//p' \
      -e 's/^not ok [0-9]+ (- )?//p' -e '/^SUMMARY: /p' |
      tr -d '\r\t' | awk '!seen[$0]++' | head -n 10 | paste -sd '|' | cut -c 1-800
  done | paste -sd ';' | sed -e 's/;/; /g' -e 's/|/ | /g'
}

if [ "${1:-}" = --one ]; then
  one "$2"
  exit 0
fi

. "$(dirname "$0")/../tests/lib/hermetic.sh"
unset KVD_ARGS # Benchmarks, and scripts that are run by hand, take it from the caller.
out=build name="" limit=600 jobs=${JOBS:-2}
while getopts o:n:t:j: opt; do
  case $opt in
    o) out=$OPTARG ;;
    n) name=$OPTARG ;;
    t) limit=$OPTARG ;;
    j) jobs=$OPTARG ;;
    *) echo "usage: rung.sh -o OUT -n NAME [-t SECONDS] [-j JOBS] COMMAND..." >&2; exit 2 ;;
  esac
done
shift $((OPTIND - 1))

dir=$out/log/$name
mkdir -p "$dir" || exit 1
rm -f "$dir"/*.log "$dir"/*.count
echo "== $name"
start=$(date +%s)
if [ $# -gt 0 ]; then
  export RUNG_DIR=$dir RUNG_OUT=$out RUNG_TIME=$limit
  printf '%s\0' "$@" | xargs -0 -P "$jobs" -n 1 "$0" --one
fi
spent=$(($(date +%s) - start))
read -r ok bad skip n <<< "$(cat "$dir"/*.count 2> /dev/null |
  awk '{ a += $1; b += $2; c += $3; n++ } END { print a + 0, b + 0, c + 0, n + 0 }')"
if [ "$n" -lt $# ]; then
  bad=$((bad + $# - n))
fi
if [ $((ok + bad + skip)) -eq 0 ]; then
  echo "  FAIL  $name: no test found${T:+ for T=$T}"
  bad=1
fi
if [ -n "${LADDER:-}" ]; then
  mkdir -p "$(dirname "$LADDER")"
  printf '%s\t%d\t%d\t%d\t%d\t%s\n' "$name" "$ok" "$bad" "$skip" "$spent" \
    "$([ "$bad" -gt 0 ] && which_failed)" >> "$LADDER"
fi
echo "$name: $ok passed, $bad failed, $skip skipped ($spent s)"
[ "$bad" -eq 0 ]
