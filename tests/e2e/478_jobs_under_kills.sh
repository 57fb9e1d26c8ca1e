#!/bin/bash
# tests/e2e/478_jobs_under_kills.sh - no job of 5 KB is lost or taken twice when nodes die before their responses arrive.
# Tier: long
#
# `TREE=DIR BIN=DIR/build` tests another checkout.
. "$(dirname "$0")/lib.sh"
. tests/clients/defaults/drivers.sh

plan 5
must drivers_build
NGROUPS=2 must up 3
run_clients "$python" "$defaults/kills.py" "$(client_port 1)" "$(client_port 2)" "$(client_port 3)"
done_testing
