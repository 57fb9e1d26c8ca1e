#!/bin/bash
# tests/bench/idle.sh - the disk writes of idle nodes that hold keys with TTLs.
#
# First runs a single node for HOURS, by advancing its clock in steps. That includes the
# hourly flushes of the journal, and a checkpoint of every group. Links between nodes would
# not survive the steps, so three nodes run for MINUTES of real time. The single node's whole
# result is added to each of theirs, as an upper bound of those periodic costs.
# Fails if a node writes 0.2 GB per day or more. The nodes have the default settings.
#
# Env: GROUP_COUNTS ("8 64"), HOURS (9), MINUTES (2; 0 skips the three nodes).
. "$(dirname "$0")/lib.sh"

minutes=${MINUTES:-2}
failed=0

measure() {
  PYTHONPATH=$e2e "$python" -B tests/bench/idle.py "$NGROUPS" "$@" | tee "$work/result"
  [ "${PIPESTATUS[0]}" -eq 0 ] || failed=1
  quietly scripts/cluster.sh wipe
}

quietly "${CC:-cc}" -shared -fPIC -O2 -o "$work/shift.so" tests/e2e/shift_clocks.c
for NGROUPS in ${GROUP_COUNTS:-8 64}; do
  export NGROUPS
  : > "$work/shift"
  KV_SHIFT_FILE=$work/shift LD_PRELOAD=$work/shift.so quietly up 1
  measure $((${HOURS:-9} * 3600)) --shift-file "$work/shift"
  [ "$minutes" -gt 0 ] || continue
  single_gb=$(sed -n 's/.*: \([0-9.]*\) GB per day.*/\1/p' "$work/result")
  quietly up 3
  measure $((minutes * 60)) --add-gb "$single_gb"
done
exit $failed
