#!/bin/bash
# tests/e2e/440_overload.sh - under overload, requests get BUSY with a retry delay, but leases, hello and status are served.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
source "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 9

locks=6

# Floods one node, which has capacity for about 7,000 requests.
flood() {
  "$python" -B "$e2e/flood.py" "$(client_port 1)" 2 32 "$locks" 3600000 > "$work/flood"
}
figure() {
  awk -v name="$1" '$1 == name { print $2 }' "$work/flood"
}
refusals() {
  curl -sf --max-time 60 "http://127.0.0.1:$(http_port 1)/metrics" |
    awk -v name="kvd_lane_busy_total{lane=\"$1\"}" '$1 == name { print $2 }'
}
counted() {
  [ "$(refusals bulk)" -gt 0 ] && [ "$(refusals ordinary)" -gt 0 ] && [ "$(refusals urgent)" -eq 0 ]
}

KVD_ARGS+=" --memory-bytes 16M"
ok "three nodes with little memory start" up 3
ok "a flood runs beside lockers" flood
ok "requests of the flood are refused" test "$(figure requests_refused)" -gt 0
is "each rejection has a retry delay" 0 figure refused_without_time
ok "keepalives are answered meanwhile" test "$(figure keepalives)" -ge $((3 * locks))
is "no keepalive, release, hello or status gets BUSY" 0 figure urgent_refused
is "each lock is released during the flood" "$locks" figure leases_held
ok "the node counts rejections by priority class" counted
ok "bulk work is served again afterwards" within 60 ctl count --prefix flood/
done_testing
