#!/bin/bash
# tests/bench/storm.sh - a reconnect storm: many clients connect to one node while others write.
#
#   storm.sh             `make bench-storm`
#
# Each round has one storm at the plain cluster and one at the secure cluster (locked.sh),
# where each client does a TLS handshake and logs in with a secret. The clients share one
# thread on the same machine, so the table also shows their CPU time. Times have no target.
# Fails when a client or a put fails, or on an election other than a leadership transfer.
#
# Env: ROUNDS (5), CLIENTS (4096), WRITERS (64), QUIET_MS (8000: as long as a storm, so that
#      checkpoints fall into both).
# shellcheck source=tests/bench/locked.sh
. "$(dirname "$0")/locked.sh"

clients=${CLIENTS:-4096}
status=0

# Counts the new terms of all groups, excluding leadership transfers. Fails
# without metrics, which would otherwise count as no election.
elections() {
  { node_metrics max | grep '^kvd_group_term'; node_metrics sum | grep '^kvd_group_elections_asked_total'; } |
    awk '{ sum += /^kvd_group_term/ ? $2 : -$2 } END { print sum + 0; exit sum <= 0 }'
}

# storm ROUND NAME: prints a row. Fails if a client, a put or a leader did.
storm() {
  local before after in_ms failed quiet_us storm_us puts_failed clients_ms lost spurious
  before=$(elections) || die "the nodes report no terms"
  read -r in_ms failed quiet_us storm_us puts_failed clients_ms lost _ < \
    <("$BIN/kvstorm" "$clients" "${WRITERS:-64}" "${QUIET_MS:-8000}") || die "kvstorm gave no numbers"
  after=$(elections) || die "the nodes report no terms"
  spurious=$((after - before))
  echo "| $1 | $2 | $in_ms | $clients_ms | $lost | $quiet_us | $storm_us |" \
    "$(awk -v a="$storm_us" -v b="$quiet_us" 'BEGIN { printf "%.2f", (b > 0 ? a / b : 0) }') |" \
    "$failed | $puts_failed | $spurious |"
  [ $((failed + puts_failed)) -eq 0 ] && [ "$spurious" -le 0 ]
}

both_up "$clients"
at open leaders_rest
at user leaders_rest
echo "| round | authentication | $clients connected after ms | their CPU ms | connections lost | p99 of puts before, us | during | ratio" \
  "| clients failed | puts failed | elections |"
echo "|---|---|---|---|---|---|---|---|---|---|---|"
for ((round = 1; round <= ${ROUNDS:-5}; round++)); do
  at open storm $round off || status=1
  at user storm $round required || status=1
done
[ $status -eq 0 ] || echo "storm: a client or a put has failed, or there was an election" >&2
exit $status
