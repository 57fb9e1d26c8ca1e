#!/bin/bash
# tests/bench/history.sh - what the watch history on disk costs puts, as paired ratios.
#
#   history.sh [SHAPE...]
#
# Runs compare.sh with one build: "new" has the default --watch-history-bytes, "old" has 0.
# Env: as compare.sh; ROUNDS (3), PAUSE (4).
cd "$(dirname "$0")/../.." || exit 1
[ $# -gt 0 ] || set -- put:1:1 put:64:1 put:64:16
kvd=${BIN:-build}/kvd
OLD_ARGS='--watch-history-bytes 0' ROUNDS=${ROUNDS:-3} PAUSE=${PAUSE:-4} \
  exec tests/bench/compare.sh "$kvd" "$kvd" "$@"
