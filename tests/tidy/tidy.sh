#!/bin/bash
# tests/tidy/tidy.sh - the rules of the tree that a machine can check, as TAP.
#
#   tidy.sh            all checks
#   tidy.sh NAME...    only these; `tidy.sh -l` lists them
#
# Each check is a function check_NAME that prints one line "file:line: what is wrong,
# what to use instead" per violation, and nothing when all is well. Its first comment
# line is the sentence TAP shows. selftest.sh plants a violation of each.
#
# Env: BIN (build) has the release libraries; TIDY_ROOT (.) is the tree to look at.
# shellcheck disable=SC2317,SC2016  # checks are called by name; awk programs
set -u
here=$(cd "$(dirname "$0")" && pwd)
bin=$(cd "${BIN:-build}" 2> /dev/null && pwd)
cd "${TIDY_ROOT:-.}" || exit 1

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

find common raft rpc storage server client jepsen -name '*.[ch]' 2> /dev/null | sort > "$work/product"
find tests -name '*.[ch]' 2> /dev/null | sort > "$work/tests"
sort "$work/product" "$work/tests" > "$work/all"

# Runs a command with the files of a list; with an empty list it does nothing.
with() {
  local list=$work/$1
  shift
  xargs -r -a "$list" "$@"
}

code() {
  [ -f "$work/code" ] || with all awk -f "$here/strip.awk" > "$work/code"
  cat "$work/code"
}

check_includes() { # each directory includes only what it may depend on
  with all awk -f "$here/includes.awk"
}

check_layers() { # calls in kvd and kvctl go only down the layers
  "$here/layers.sh" "$bin"
}

check_features() { # only a feature's own files touch its state
  local name owner own
  sed -n 's/^    X(\([a-z_]*\),.*/\1/p' server/group/group_features.h | while read -r name; do
    owner=$(with product grep -l "^GROUP_FEATURE_STATE($name);")
    # A large feature has a directory, and a small one the files that begin with its name.
    case $owner in
      server/feature/* | server/group/* | server/backup/*) own=${owner%.c} ;;
      *) own=${owner%/*}/ ;;
    esac
    [ -n "$owner" ] || echo "server/group/group_features.h:1: no file says GROUP_FEATURE_STATE($name)"
    code | grep -E "^server/.*((->|\.)${name}_state|struct group_$name)\b" | awk -F: -v own="$own" -v name="$name" '
      index($1, own) != 1 { print $1 ":" $2 ": touches the state of the feature " name "; call a function of " own "*" }'
  done
}

check_path() { # the files of a leader's write path name no feature
  local files='^server/group/group_(submit|propose|proposals|apply|reply|wait)[a-z_]*\.c:' names
  # The checkpoint and the snapshot belong to every replica.
  names=$(sed -n 's/^    X(\([a-z_]*\),.*/\1/p' server/group/group_features.h | grep -vxE 'store|snapshot' | paste -sd '|')
  {
    with product grep -HnE '^#include "server/[a-z]+/' | grep -E "$files" | grep -vE '"server/(group|request|apply)/'
    code | grep -E "$files" | grep -E "\b(group_($names|fence)|fill|coordinator|revision_jump)_[a-z_]*\(|waiting\."
  } | awk -F: '{ print $1 ":" $2 ": names a feature; add a row to server/group/write_path.c instead" }'
}

check_purity() { # libraft.a needs nothing but libbase.a and mem*
  if [ ! -f "$bin/libraft.a" ] || [ ! -f "$bin/libbase.a" ]; then
    echo "$bin/libraft.a: is not built"
    return
  fi
  nm --defined-only "$bin/libraft.a" "$bin/libbase.a" | awk 'NF == 3 { print $3 }' | sort -u > "$work/defined"
  nm -A -u "$bin/libraft.a" | awk -v defined="$work/defined" '
    BEGIN {
      while ((getline name < defined) > 0) ours[name] = 1
      split("memcpy memmove memset memcmp memchr __memcpy_chk __memmove_chk __memset_chk " \
            "__stack_chk_fail _GLOBAL_OFFSET_TABLE_", words, " ")
      for (i in words) ours[words[i]] = 1
    }
    !($NF in ours) {
      split($1, part, ":")
      print "libraft.a:" part[2] ": reaches " $NF ", the core may only use mem* and common/base"
    }'
}

check_base() { # in libbase.a only arena.o allocates and only check.o prints
  [ -f "$bin/libbase.a" ] || { echo "$bin/libbase.a: is not built"; return; }
  nm -A -u "$bin/libbase.a" | awk '
    { split($1, part, ":"); object = part[2] }
    $NF ~ /^(malloc|calloc|realloc|free|reallocarray|aligned_alloc)$/ && object != "arena.o" {
      print "libbase.a:" object ": calls " $NF ", only common/base/arena.c may" }
    $NF ~ /(printf|puts|write|abort|exit)(_chk)?$/ && object != "check.o" && $NF !~ /^(__)?v?snprintf/ {
      print "libbase.a:" object ": calls " $NF ", only common/base/check.c may" }'
}

check_memory() { # memory comes from common/base/arena.c
  code | grep -vE '^(common/base/arena\.c|tests/)' |
    grep -E '(^|[^A-Za-z0-9_.>])(malloc|calloc|realloc|reallocarray|free|strdup|strndup|asprintf|vasprintf|posix_memalign|aligned_alloc) *\(' |
    sed -E 's/^([^:]*:[0-9]*):.*[^A-Za-z0-9_]?(malloc|calloc|realloc|reallocarray|free|strdup|strndup|asprintf|vasprintf|posix_memalign|aligned_alloc) *\(.*/\1: \2(): use arena_* or kv_mem_zalloc\/kv_mem_free/'
}

check_banned() { # banned calls are not used
  code | awk -v table="$here/banned.txt" '
    BEGIN {
      while ((getline row < table) > 0) {
        if (row ~ /^#/ || row == "") continue
        n = split(row, part, "\t")
        name[++count] = part[1]; instead[count] = part[2]; except[count] = n > 2 ? part[3] : "^$"
      }
    }
    {
      first = index($0, ":"); file = substr($0, 1, first - 1); rest = substr($0, first + 1)
      second = index(rest, ":"); line = substr(rest, 1, second - 1); text = " " substr(rest, second + 1)
      if (text !~ /\(/) next
      for (i = 1; i <= count; i++) {
        if (index(text, name[i]) && text ~ ("[^A-Za-z0-9_.>]" name[i] " *\\(") && file !~ except[i]) {
          print file ":" line ": " name[i] "(): " instead[i]
        }
      }
    }'
}

check_text() { # no long lines, tabs, trailing blanks, // comments, leftovers
  with all awk '
    function units(s) { gsub(/[\200-\277]/, "", s); return length(s) }
    length($0) > 88 && units($0) > 88 { print FILENAME ":" FNR ": longer than 88 columns" }
    /\t/        { print FILENAME ":" FNR ": tab, use spaces" }
    /[ \t]$/    { print FILENAME ":" FNR ": blanks at the end" }
    /\r/        { print FILENAME ":" FNR ": carriage return" }
    /FIXME|TODO|XXX:/ { print FILENAME ":" FNR ": finish it or file an issue" }
    /^[ \t]*#[ \t]*if[ \t]+0/ { print FILENAME ":" FNR ": #if 0, delete the dead code" }'
  code | grep -F '//' | sed -E 's/^([^:]*:[0-9]*):.*/\1: \/\/ comment, use block comments/'
}

check_size() { # files have at most 1,000 lines, functions 70 (tests 120)
  with all awk '
    function length_of_last() {
      if (file != "" && file != "client/kv.h" && lines > 1000) print file ":" lines ": longer than 1,000 lines, split it by topic"
    }
    FNR == 1 { length_of_last(); file = FILENAME; inside = 0; max = file ~ /^tests\// ? 120 : 70 }
    { lines = FNR }
    /^\{/ && !inside { start = FNR; inside = 1 }
    /^\}/ {
      if (inside && FNR - start - 1 > max && $0 ~ /^\}[ \t]*$/)
        print FILENAME ":" start ": function of " FNR - start - 1 " lines, at most " max
      inside = 0
    }
    END { length_of_last() }'
}

check_head() { # each file begins with its path, each header has its guard
  with all awk '
    FNR == 1 {
      if (index($0, "/* " FILENAME " - ") != 1)
        print FILENAME ":1: begin with \"/* " FILENAME " - what it is\""
    }
    /^#ifndef / && !(FILENAME in seen) && FILENAME ~ /\.h$/ {
      seen[FILENAME] = 1
      want = "KV_" toupper(FILENAME)
      gsub(/[\/.-]/, "_", want)
      if (FILENAME == "client/kv.h") want = "KV_H"
      if ($2 != want) print FILENAME ":" FNR ": guard " $2 ", should be " want
    }'
  grep '\.h$' "$work/all" | xargs -r grep -L '^#ifndef KV_' | sed 's/$/:1: has no include guard/'
}

check_globals() { # the libraries have no mutable globals
  local lib
  for lib in base util io tls raft rpc storage server kv jepsen; do
    [ -f "$bin/lib$lib.a" ] || continue
    nm -A -f sysv --defined-only "$bin/lib$lib.a" 2> /dev/null | awk -F'|' -v allow="$here/globals.allow" '
      BEGIN { while ((getline row < allow) > 0) if (row !~ /^#/ && row != "") { split(row, w, " "); ok[w[1]] = 1 } }
      NF >= 7 {
        gsub(/ /, "", $7); gsub(/ /, "", $4)
        if ($7 !~ /^(\.data|\.bss|\.tdata|\.tbss|\*COM\*)/ || $7 ~ /^\.data\.rel\.ro/ || $4 == "SECTION") next
        n = split($1, part, ":"); sub(/ *$/, "", part[n]); symbol = part[n]; object = part[n - 1]
        if (!((object ":" symbol) in ok)) {
          sub(/.*\//, "", part[1])
          print part[1] ":" object ": mutable global " symbol ", give it to the struct that owns it"
        }
      }'
  done
}

check_release() { # the release libraries hold no failpoint
  local lib
  for lib in base util io tls raft rpc storage server kv; do
    [ -f "$bin/lib$lib.a" ] || continue
    nm -A "$bin/lib$lib.a" 2> /dev/null | grep -E '[^A-Za-z0-9_]failpoint_' |
      awk '{ n = split($1, part, ":"); print part[n - 1] ": " $NF " is for test builds" }' | sed "s/^/lib$lib.a:/"
  done
}

check_bugs() { # each bug of tests/lib/bug_list.h is planted by a test, and none in the product's source
  local name planted
  planted=$(grep -rohE 'KV_BUG\(\w+\)' tests/bugs tests/lib tests/sim)
  sed -n 's/^    X(\(\w*\),.*/\1/p' tests/lib/bug_list.h | while read -r name; do
    [[ $planted == *"($name)"* ]] || echo "tests/lib/bug_list.h:1: $name is planted nowhere"
  done
  ! grep -qs KV_MUTANTS "$bin/flags" || echo "$bin/flags:1: is a build with planted bugs"
  with product grep -nHE 'KV_BUG|KV_MUTANTS' | sed -E 's|^([^:]*:[0-9]*):.*|\1: plant bugs with an edit in tests/bugs/|'
}

check_readmes() { # each source directory has a README.md
  local directory
  # The command families of kvctl and the parts of rpc/ share the README of their parent.
  sed -E 's|/[^/]*$||; s,^(client/kvctl|rpc)/.*,\1,' "$work/product" | sort -u |
    grep -vE '^(client/examples|jepsen/(report|workload))$' | while read -r directory; do
    [ -f "$directory/README.md" ] || echo "$directory:1: has no README.md"
  done
  [ -f tests/README.md ] || { echo "tests:1: has no README.md"; return; }
  for directory in tests/*/; do
    directory=$(basename "$directory")
    grep -qE "(^|[^A-Za-z0-9_])$directory/" tests/README.md || echo "tests/$directory:1: is not in tests/README.md"
  done
}

check_paths() { # files that a README.md or docs/ names exist
  find . -name README.md -not -path './build/*' -o -path './docs/*.md' | sed 's|^\./||' | sort |
    xargs -r grep -noE '`[a-z]+(/[A-Za-z0-9_.-]+)+\.(c|h|sh|md|py|js|tsv|awk)`' /dev/null |
    while IFS=: read -r file line path; do
      path=${path//\`/}
      [[ $path == build/* ]] || [ -e "$path" ] || [ -e "$(dirname "$file")/$path" ] || echo "$file:$line: $path does not exist"
    done
}

check_mirror() { # each source has a test of the same name or a row in tests/tested_by.tsv
  local f name directory source tests table=tests/tested_by.tsv
  grep -E '\.c$' "$work/product" | grep -E '^(common|raft|rpc|storage|server|client|jepsen/(checker|format))/' |
    grep -vxFf <(cut -f 1 "$table") | while read -r f; do
    name=test_${f##*/}
    [[ $f != client/kvctl/* || -f tests/client/$name ]] || name=test_kvctl_${f##*/}
    directory=tests/${f%%/*}
    [[ $f != server/* ]] || directory=tests/${f%/*}
    [ -f "$directory/$name" ] || echo "$f:1: has no $directory/$name and no row in $table"
  done
  find tests/server -type d | while read -r directory; do
    [ -d "${directory#tests/}" ] || echo "$directory:1: there is no directory ${directory#tests/}"
    [ "$(find "$directory" -maxdepth 1 -type f | wc -l)" -le 40 ] || echo "$directory:1: has more than 40 files"
  done
  grep -v '^#' "$table" | while read -r source tests; do
    [ -f "$source" ] || echo "$table:1: $source does not exist"
    for f in $tests; do
      compgen -G "tests/$f" > /dev/null || echo "$table:1: tests/$f does not exist"
    done
  done
}

check_scripts() { # scripts are executable, say what they are, and pass bash -n
  local f
  find scripts tests .ci ops -type f \( -name '*.sh' -o -path '.ci/run' \) 2> /dev/null | sort | while read -r f; do
    [ -x "$f" ] || [[ $f == tests/lib/* || $f == tests/e2e/lib.sh || $f == *_guest.sh ]] || echo "$f:1: is not executable"
    sed -n 2p "$f" | grep -qF "# $f - " || echo "$f:2: say \"# $f - what it is\""
    bash -n "$f" || echo "$f:1: does not parse"
  done
}

check_guards() { # scripts that change a system stop unless they are where they belong
  local f
  grep -rlE --include '*.sh' '^ *(systemctl +)?(poweroff|reboot|halt|shutdown)( |$)' scripts tests |
    grep -v '^tests/system/.*_guest\.sh$' | sed 's|$|:1: stops the machine, move that to a tests/system/NAME_guest.sh|'
  find tests/system -name '*.sh' | sort | while read -r f; do
    if [[ $f != *_guest.sh ]]; then
      # Without lib.sh, $work is empty, and a path such as $work/root is the machine's own.
      grep -nH '^\. .*/lib\.sh"$' "$f" | sed 's/: *\. .*/: continues without lib.sh, append "|| exit 1"/'
      continue
    fi
    [ ! -x "$f" ] || echo "$f:1: is executable, remove that permission"
    grep -m 1 '^[^#]' "$f" | grep -qx 'grep -qwF kvd\.disposable_guest=1 /proc/cmdline || { echo "[^"]*" >&2; exit 2; }' ||
      echo "$f:1: has no guard, begin with the first command of systemd_guest.sh"
  done
}

check_tiers() { # each end-to-end script states its tier, and all stated tiers exist
  { find tests/e2e -name '[0-9]*.sh' && grep '/test_[^/]*\.c$' "$work/tests"; } | xargs -r awk '
    function end_of_file() {
      if (is_script && !stated) print file ":1: states no tier, add \"# Tier: test\", \"ci\" or \"long\" to its header"
    }
    FNR == 1 { end_of_file(); file = FILENAME; is_script = file ~ /\.sh$/; in_header = 1; stated = 0 }
    is_script && !/^#/ { in_header = 0 }
    /Tier:/ {
      words = is_script ? "asan-ci|asan-long|asan-full-steps" : "asan-long|tsan-ci|tsan-long|no-tsan"
      form = "Tier: (test|ci|long)(, (" words "))*"
      if (!in_header || stated++) print file ":" FNR ": state the tier once, in the first comment"
      else if ($0 !~ (is_script ? "^# " form "$" : "^ [*] " form "( [*]/)?$"))
        print file ":" FNR ": unknown tier, the line must match " form
    }
    !is_script && /\*\// { in_header = 0 }
    END { end_of_file() }'
}

check_waits() { # no end-to-end script discards the timeout of a wait
  grep -nE '^(within|load_goes_on)\b' /dev/null tests/e2e/[0-9]*.sh | grep -vF '||' |
    sed -E 's/^([^:]*:[0-9]*):.*/\1: a timeout here goes unnoticed, put `must` in front/'
}

check_plain() { # a call with an effect has its own statement, and ?: is not nested
  "$here/plain.py" 2>&1
}

check_advice() { # a suggested command keeps the user's cluster, and is quoted by shell_quote()
  "$here/advice.py" 2>&1
}

check_steps() { # tests/SIZES.md lists each step_size() of the server, and only what exists
  "$here/steps.py" 2>&1
}

check_mutants() { # each edit of tests/bugs/ and tests/mutants.tsv still applies
  local line name file expression
  tests/bugs/plant.py --check 2>&1
  grep -nv '^#' tests/mutants.tsv | sed 's/:/\t/' | while IFS=$'\t' read -r line name file expression _; do
    [ -n "$name" ] || continue
    if [[ $expression =~ ^[A-Z0-9_]+$ ]]; then
      grep -qsF "KV_BUG($expression)" "tests/bugs/$file.edits"
    else
      sed -E "$expression" "$file" > "$work/mutant" && ! cmp -s "$work/mutant" "$file"
    fi || echo "tests/mutants.tsv:$line: $name changes nothing in $file"
  done
}

all="includes layers features path purity base memory banned text size head globals release bugs readmes paths mirror scripts guards tiers waits steps mutants"
if [ "${1:-}" = -l ]; then
  echo "$all"
  exit 0
fi
# shellcheck disable=SC2086
[ $# -gt 0 ] || set -- $all
echo "1..$#"
n=0
failed=0
for name in "$@"; do
  n=$((n + 1))
  sentence=$(sed -n "s/^check_$name() { # //p" "$here/tidy.sh")
  found=$("check_$name" 2>&1)
  if [ -z "$found" ]; then
    echo "ok $n - $name: $sentence"
  else
    printf '%s\n' "$found"
    echo "not ok $n - $name: $sentence ($(printf '%s\n' "$found" | wc -l) violations)"
    failed=1
  fi
done
exit $failed
