#!/bin/bash
# tests/e2e/follow_lib.sh - starts, observes and ends continuous backups.
#
# Sourced after lib.sh. The backup NAME writes to the directory $work/NAME. All its runs append their
# recovery points to $work/NAME.points, and their messages to $work/NAME.err.
# shellcheck disable=SC2154  # from lib.sh

declare -A follower=()

# follow_begin NAME [OPTION...]: does not wait.
follow_begin() {
  local where=(--endpoints "$(endpoints)") context=${FOLLOW_CONTEXT:-$CLUSTER_DIR/tls/root}
  [ ! -f "$context/url" ] || where=(--context "$context")
  touch "$work/$1.points"
  "$BIN/kvctl" "${where[@]}" backup "$work/$1/" --follow -o json "${@:2}" >> "$work/$1.points" 2>> "$work/$1.err" &
  follower[$1]=$!
}

# follow_end NAME [SIGNAL]
follow_end() {
  kill -"${2:-TERM}" "${follower[$1]}" || return
  wait "${follower[$1]}" 2> /dev/null
  return 0
}

follow_has_exited() { ! kill -0 "${follower[$1]}" 2> /dev/null; }
points_count() { wc -l < "$work/$1.points"; }
points_reach() { [ "$(points_count "$1")" -ge "$2" ] || follow_has_exited "$1"; }
last_point() { tail -n 1 "$work/$1.points" | grep -o '"point":"[^"]*' | cut -d '"' -f 4; }

# points_go_on NAME [N]: waits for N more points. With the default of 2, the last one began after the call.
points_go_on() {
  within 30 points_reach "$1" $(($(points_count "$1") + ${2:-2})) && ! follow_has_exited "$1" || ! tail "$work/$1.err"
}
