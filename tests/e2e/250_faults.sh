#!/bin/bash
# tests/e2e/250_faults.sh - each request's outcome under each fault matches "Under faults" in docs/guarantees.md.
# Tier: long
#
# REPEAT=5 (1) asks each question that often and prints the times of the answers.
# KV_TEST_LONG=1 adds the situations that begin with the leader's failure.
. "$(dirname "$0")/lib.sh"
plan 1

faults() {
  TMPDIR=$work "$python" "$e2e/faults.py" --bin "$BIN" --repeat "${REPEAT:-1}"
}
ok "under faults the words are the documented ones, and no promise is weaker" faults
sed 's/^/# /' "$work/ok.out"
done_testing
