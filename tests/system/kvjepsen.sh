#!/bin/bash
# tests/system/kvjepsen.sh - short runs of an installed kvjepsen; sourced by deb.sh, archive.sh and compose.sh.

# shellcheck disable=SC2034  # for the scripts' plans
kvjepsen_tests=2

# kvjepsen_test COMMAND...: COMMAND runs kvjepsen as an ordinary user, in a directory that it can write to.
kvjepsen_test() {
  local short=(--nodes 3 --groups 2 --clean 2 --time 8 --interval 3 --no-progress)
  # A loss of power needs libkvlayer.so.
  ok "an ordinary user's kvjepsen tests a workload" "$@" "${short[@]}" --rate 100 --rate-min 1 --nemesis partition,power
  # The copies run until kvjepsen stops them.
  ok "and a program" "$@" "${short[@]}" --quiet 1 --nemesis partition --copies 2 --check 'kvctl --timeout 1m get count' \
    -- /bin/sh -c 'trap "exit 0" TERM; while :; do kvctl incr count > /dev/null; done'
}
