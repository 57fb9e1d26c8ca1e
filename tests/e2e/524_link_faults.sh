#!/bin/bash
# tests/e2e/524_link_faults.sh - bench-links detects a miss, and with ROWS, kvd meets its target in those rows.
# Tier: long
#
# The rows judge latencies, so they need a machine that runs no other test:
# `make test-long PART=links`.
#
# Env: ROWS (none), and the others of tests/bench/links.sh.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
count=4
plan $count
PATH=$PATH:/usr/sbin
if ! unshare --net --pid --mount-proc --fork nft list tables || [ ! -w /dev/net/tun ]; then
  skip_all $count "slow and lossy links" "needs root, nftables and /dev/net/tun"
  done_testing
fi

# links VARIABLE=VALUE...
links() { env LOGS="$work/logs" "$@" tests/bench/links.sh > "$work/table"; }
outage_misses() {
  links ROWS=cut-all SECONDS_EACH=12
  [ $? = 1 ] && grep -E '^\| cut-all( \| 100\.0){5} \| 24 \|.* MISSED \|$' "$work/table"
}

exits "an unknown row is refused" 2 links ROWS=typo
exits "a row without a result fails" 2 links ROWS=cut-node KVD_ARGS=--typo
ok "without any link, each request is late and each lock is lost" outage_misses
if [ -n "${ROWS:-}" ]; then
  tests/bench/links.sh 2>&1 | sed -u 's/^/# /'
  ok "kvd meets the target in the rows $ROWS" test "${PIPESTATUS[0]}" = 0
else
  skip "kvd meets the target" "needs ROWS"
fi
done_testing
