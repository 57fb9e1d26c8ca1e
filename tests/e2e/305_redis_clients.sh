#!/bin/bash
# tests/e2e/305_redis_clients.sh - common usage patterns work with four Redis client libraries.
# Tier: long, asan-long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 52

KVD_ARGS+=" --election-timeout-ms 2000"
ok "three nodes start" up 3

# library NAME TESTS
library() {
  if has_library "$1"; then
    run_clients with_library "$1" uses "$(client_port 1)" "$(client_port 2)"
  else
    skip_all "$2" "$1" "the library is not installed"
  fi
}
library hiredis 6
library python 19
library ioredis 13
library redis 13
done_testing
