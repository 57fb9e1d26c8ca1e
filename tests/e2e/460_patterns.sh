#!/bin/bash
# tests/e2e/460_patterns.sh - each command in docs/patterns.md prints what its row shows, and the cited files exist.
# Tier: long, asan-long
# shellcheck disable=SC2016  # backticks of Markdown
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"

mapfile -t rows < <(grep -F '` → `' docs/patterns.md)

# Moves the page's ports into the block of this script.
own_ports() { sed -E "s/\b74([0-9]{2})\b/$((PORT_BASE / 100))\1/g"; }
functions=$(sed -n '/^```sh$/,/^```$/p' docs/patterns.md | grep -vE '^(```|export PATH)' | own_ports)

# shows COMMAND TEXTS: the command prints each text between backticks.
shows() {
  local text status
  (cd "$work/here" && timeout 200 bash -c "$functions"$'\n'"$(own_ports <<< "$1")") > "$work/said" 2>&1 < /dev/null
  status=$?
  cat "$work/said"
  [ "$status" -ne 124 ] || return
  while IFS= read -r text; do
    grep -qF -- "${text//\`/}" "$work/said" || return
  done < <(grep -o '`[^`]*`' <<< "$2")
}

# are_there FILE TEST
are_there() {
  ls "$1" && { [ -f "$2" ] || grep -P "^$2\t" tests/sim/mutants.tsv; }
}

plan $((2 * ${#rows[@]} + 2))
ok "there is a row for each pattern" test "${#rows[@]}" -ge 29
ok "three nodes start" up 3
mkdir "$work/here"
ln -s "$PWD/docs" "$PWD/scripts" "$work/here/"
at_exit env CLUSTER_DIR="$work/here/spare" sh -c 'scripts/cluster.sh wipe > /dev/null'
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS TMPDIR=$work
for row in "${rows[@]}"; do
  IFS='|' read -r _ name _ seen file test <<< "$row"
  name=${name%" "} name=${name%%]*} seen=${seen#*\`}
  name=${name#" "}
  ok "${name//[][]/}: ${seen#*→ }" shows "${seen%%\`*}" "${seen#*→}"
  ok "its file and its test are there" are_there "${file// /}" "${test//[ |]/}"
done
done_testing
