#!/bin/bash
# tests/e2e/195_once.sh - a write with an idempotency key is applied once, also across a crash of all nodes.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 5

ok "three nodes start" up 3
incr() { ctl --timeout 1m incr named "$@" --idem order-1; }
is "a write with an idempotency key is applied" 1 incr
must cluster kill 1 2 3
must up 3
is "after a crash another process gets the same result" 1 incr
exits "the key of another request is refused" 4 incr 5
is "the counter was incremented once" 1 ctl --timeout 1m get named
done_testing
