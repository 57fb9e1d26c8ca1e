#!/bin/bash
# tests/e2e/411_service_outage.sh - kvctl service follow keeps instances with a TTL through an outage.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"

heard() { [ "$(tail -n 1 "$work/heard")" = "$1" ]; }
is_gone() { fits 1 '*' ctl get "$1"; }

plan 6
must up 1
must ctl put --ttl 10s '{svc/web}/listed' 1
# shellcheck disable=SC2016
"$BIN/kvctl" --endpoints "$(endpoints)" service follow web -- sh -c 'paste -sd" " >> "$0"' "$work/heard" &
at_exit kill $!
ok "the follower reads the list" within 20 heard listed
must ctl put --ttl 10s '{svc/web}/put' 1
must ctl put --ttl 1h '{svc/web}/quits' 1
ok "and applies puts" within 20 heard 'listed put quits'
must ctl put '{svc/web}/permanent' 1 # The follower reads the TTLs before it reports this key.
must within 20 heard 'listed permanent put quits'

node=$(< "$CLUSTER_DIR/n1/pid")
at_exit kill -CONT "$node"
must kill -STOP "$node"
sleep 11 # Longer than the TTL.
must kill -CONT "$node"
ok "the keys expire after the outage" within 20 is_gone '{svc/web}/put'
must ctl del '{svc/web}/quits'
ok "their instances stay listed, unlike one that has deregistered" within 20 heard 'listed permanent put'
ok "they are removed one TTL later" within 30 heard permanent
must ctl put --ttl 3s '{svc/web}/dead' 1
must within 20 heard 'dead permanent'
ok "an instance expires without an outage" within 20 heard permanent
done_testing
