#!/bin/bash
# tests/e2e/460_patterns.sh - each example in docs/patterns.md prints what the page shows, and the cited files exist.
# Tier: long, asan-long
# shellcheck disable=SC2016  # backticks of Markdown
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"

page=docs/patterns.md
mapfile -t headings < <(grep '^### ' "$page")

section() { awk -v heading="$1" '/^##+ / { inside = $0 == heading } inside' "$page"; }
code() { sed -n '/^```sh$/,/^```$/{/^```/!p}'; }

# Moves the page's ports into the block of this script: the main cluster's (74xx) to its
# first half, and the spare cluster's (7300 to 7319) to its second half.
own_ports() {
  local block=$((PORT_BASE / 100))
  sed -E "s/\b74([0-4][0-9])\b/$block\1/g; s/\b730([0-9])\b/${block}5\1/g; s/\b731([0-9])\b/${block}6\1/g"
}
functions=$(sed '/^## /q' "$page" | code | grep -v '^export PATH')

# `make up` can grow the main cluster to 64 nodes, with ten ports each from 7410 on.
spare_ports_are_apart() {
  local base
  base=$(grep -oP 'PORT_BASE=\K\d+' <<< "$functions") || return
  echo "PORT_BASE=$base"
  ((base + 39 < 7410 || base + 10 > 8049))
}

# contains_in_order OUTPUT TEXT: "..." in TEXT stands for anything. A number at either end of
# TEXT must be the whole number.
contains_in_order() {
  local pattern="\\Q${2//.../\\E.*\\Q}\\E"
  [[ $2 != [0-9]* ]] || pattern="(?<!\\d)$pattern"
  [[ $2 != *[0-9] ]] || pattern="$pattern(?!\\d)"
  grep -Pzq "(?s)$pattern" <<< "$1"
}

# shows HEADING: runs the section's commands in one shell. The text after each arrow must
# have been printed since the previous arrow.
shows() {
  local commands script texts text output status separator=$'\036'
  commands=$(section "$1" | code)
  mapfile -t texts < <(sed -n 's/.* # -> //p' <<< "$commands")
  script=$(printf '%s\n' "$functions" "$commands" | sed "s/ # -> .*/; printf '$separator'/" | own_ports)
  (cd "$work/here" && timeout 200 bash -c "$script") > "$work/said" 2>&1 < /dev/null
  status=$?
  cat "$work/said"
  [ "$status" -ne 124 ] && [ "${#texts[@]}" -gt 0 ] || return
  for text in "${texts[@]}"; do
    if ! IFS= read -r -d "$separator" output || ! contains_in_order "$output" "$text"; then
      echo "missing: $text"
      return 1
    fi
  done < "$work/said"
}

cited_files_exist() {
  [[ $(section "$1") =~ Source:\ \`([^\`]+)\`\.\ Test:\ \`([^\`]+)\` ]] && ls "${BASH_REMATCH[@]:1}"
}

plan $((2 * ${#headings[@]} + 3))
ok "there is a section for each pattern" test "${#headings[@]}" -ge 29
ok "the spare cluster uses no port of the main cluster" spare_ports_are_apart
ok "three nodes start" up 3
mkdir "$work/here"
ln -s "$PWD/docs" "$PWD/scripts" "$work/here/"
at_exit env CLUSTER_DIR="$work/here/spare" sh -c 'scripts/cluster.sh wipe > /dev/null'
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS TMPDIR=$work
for heading in "${headings[@]}"; do
  ok "$(sed -E 's/^### \[?//; s/\].*//' <<< "$heading")" shows "$heading"
  ok "its source file and its test exist" cited_files_exist "$heading"
done
done_testing
