#!/bin/bash
# tests/e2e/460_patterns.sh - each command in docs/patterns.md prints what its row shows, and the cited files exist.
. "$(dirname "$0")/lib.sh"

mapfile -t rows < <(grep -F '` → `' docs/patterns.md)

# shows COMMAND TEXT
shows() {
  local command=${1//7410/$(client_port 1)} said
  said=$(cd "$work/here" && timeout 100 bash -c "${command//7412/$(http_port 1)}" 2>&1 < /dev/null)
  echo "$said"
  [[ $said == *"$2"* ]]
}

# are_there FILE TEST
are_there() {
  ls "$1" && { [ -f "$2" ] || grep -P "^$2\t" tests/sim/mutants.tsv; }
}

plan $((2 * ${#rows[@]} + 2))
ok "there is a row for each pattern" test "${#rows[@]}" -ge 29
ok "three nodes start" up 3
mkdir "$work/here"
ln -s "$PWD/docs" "$work/here/docs"
PATH=$(cd "$BIN" && pwd):$PATH
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS TMPDIR=$work
for row in "${rows[@]}"; do
  IFS='|' read -r _ name _ seen file test <<< "$row"
  name=${name%" "} name=${name%%]*} seen=${seen#*\`} seen=${seen%\`*}
  name=${name#" "}
  ok "${name//[][]/}: ${seen##*\`}" shows "${seen%%\`*}" "${seen##*\`}"
  ok "its file and its test are there" are_there "${file// /}" "${test//[ |]/}"
done
done_testing
