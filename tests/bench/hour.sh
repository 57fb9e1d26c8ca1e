#!/bin/bash
# tests/bench/hour.sh - `make bench-hour`: does a cluster under full load keep its leaders?
#
#   hour.sh [SECONDS]        (3600)
#
# Three nodes; 64 clients with 16 requests under way on each, half puts and half gets.
# Every new term since the load began is an election. Those that a leader asked for, to
# gather or spread the leaders, are told apart by the nodes' metrics; any other is
# spurious, as nothing fails here: then it prints what the nodes logged, and exits 1.
#
# Env: KEYS (100000), VALUE_BYTES (256), CLIENTS (64), FLIGHT (16).
. "$(dirname "$0")/lib.sh"

seconds=${1:-3600}
[[ $# -le 1 && $seconds =~ ^[1-9][0-9]{0,5}$ ]] || die "usage: hour.sh [SECONDS]"

# elections FILE: terms of the groups, and elections won. The nodes are asked one by one, so
# only what they say twice in a row is of one moment, with no leader moving meanwhile.
elections() {
  local tries last='' now
  for ((tries = 0; tries < 100; tries++)); do
    now=$(node_metrics max | grep '^kvd_group_term' | sort && node_metrics sum | grep '^kvd_group_elections' | sort)
    [ "$now" != "$last" ] || break
    last=$now
    sleep 0.2
  done
  echo "$now" > "$1"
}

quietly up 3
elections "$work/before"
for log in "$CLUSTER_DIR"/n*/log; do
  : > "$log" # Appended to; what was before the load is of no use here.
done
ctl -o simple bench --mix get=1,put=1 --clients "${CLIENTS:-64}" --flight "${FLIGHT:-16}" --fill \
  --keys "${KEYS:-100000}" --bytes "${VALUE_BYTES:-256}" --duration "${seconds}s" || exit 1
elections "$work/after"
echo "load average $(cut -d' ' -f1-3 /proc/loadavg)"

# change METRIC: by how much it grew, over all groups.
change() {
  awk -v name="kvd_$1" '
    { sub(/{.*/, "", $1) }
    $1 == name { sum += FILENAME ~ /before$/ ? -$2 : $2 }
    END { printf "%d\n", sum }' "$work/before" "$work/after"
}
terms=$(change group_term)
won=$(change group_elections_won_total)
asked=$(change group_elections_asked_total)
spurious=$((terms > won ? terms - asked : won - asked))
echo "$seconds s: $terms new terms, $won elections won, $asked of them by leadership transfer; spurious elections: $spurious"
[ $spurious -eq 0 ] && exit 0
grep -hE 'became=(candidate|leader)|transfer_to=|link=|process=|loop=slow' "$CLUSTER_DIR"/n*/log | sort | head -n 100
exit 1
