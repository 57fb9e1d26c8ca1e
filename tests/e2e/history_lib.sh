#!/bin/bash
# tests/e2e/history_lib.sh - writes keys, and compares `kvctl history` with what was written.
#
# Sourced after lib.sh.
# shellcheck disable=SC2154  # $work is from lib.sh

written=0

# Puts the next numbers, one after the other, into 8 keys that are spread over the groups.
write_numbers() { # COUNT
  local i
  for ((i = 0; i < $1; i++)); do
    written=$((written + 1))
    until_known ctl put --idem "n$written" "n/$((written % 8))" "$written" > /dev/null || return
  done
}

values() { ctl history -o json "$@" | jq -r '.changes[].value'; }

# Each key has its numbers once and in order, by key and by prefix, and nothing is forgotten.
has_numbers() {
  local key
  ctl history --prefix n/ -o json > "$work/listed" && jq -e .complete "$work/listed" || return
  for key in 1 2 3 4 5 6 7 8; do
    jq -r ".changes[] | select(.key == \"n/$((key % 8))\") | .value" "$work/listed" | diff - <(seq "$key" 8 "$written") &&
      values "n/$((key % 8))" | diff - <(seq "$key" 8 "$written") || return
  done
}
