#!/bin/bash
# tests/e2e/546_ageing.sh - ageing.py notices growth, and with CYCLES, an aged cluster costs no more than a younger one.
# Tier: long
#
# `make test-long PART=ageing` runs 20 cycles, in 19 minutes. Sessions are kept for five minutes,
# which no setting shortens, so fewer cycles do not reach a steady state by their middle.
#
# Env: CYCLES (none).
. "$(dirname "$0")/lib.sh"
measures=10
plan $((1 + measures))
export NGROUPS=2
export KVD_ARGS="--checkpoint-ms 3000 --scrub-pause-s 20 --log-window 4096 --journal-bytes 16M --watch-history-bytes 8M"
export CONTROL_DIR=$work/control
control_wipe() {
  CLUSTER_DIR=$CONTROL_DIR PORT_BASE=$((PORT_BASE + 50)) cluster wipe > /dev/null
}
at_exit control_wipe

must up 3
if [ -n "${CYCLES:-}" ]; then
  run_clients "$python" -B "$e2e/ageing.py" "$CYCLES" 51
else
  skip_all $measures "an aged cluster costs no more" "needs CYCLES"
fi

# A new cluster, because the leak would be small beside the aged one's sessions and tokens.
must cluster wipe
must up 3
finds_leak() {
  "$python" -B "$e2e/ageing.py" 6 5 leak | tee "$work/leak" && grep -q '^not ok files in state/' "$work/leak"
}
ok "keys that are never deleted show as growth" finds_leak
done_testing
