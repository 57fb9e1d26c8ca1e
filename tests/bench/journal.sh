#!/bin/bash
# tests/bench/journal.sh - the cost of --journal-bytes 0, as paired ratios.
#
#   journal.sh [SHAPE...]
#
# Runs compare.sh with one build: "new" has no journal, "old" has the default one.
# Env: as compare.sh; ROUNDS (3), PAUSE (4).
cd "$(dirname "$0")/../.." || exit 1
[ $# -gt 0 ] || set -- put:1:1 put:64:1 put:64:16
kvd=${BIN:-build}/kvd
NEW_ARGS='--journal-bytes 0' ROUNDS=${ROUNDS:-3} PAUSE=${PAUSE:-4} \
  exec tests/bench/compare.sh "$kvd" "$kvd" "$@"
