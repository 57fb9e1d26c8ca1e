#!/bin/bash
# tests/e2e/341_backup_cost.sh - a continuous backup stores only the new bits of Bloom filters, and restores them exactly.
# Tier: ci, asan-long
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/follow_lib.sh"
plan 6

redis() { "$python" "$e2e/backup.py" redis "$(client_port 1)" 'select 1' "$@"; }
step() { redis "$@" && points_go_on chain; }
# The bits of all filters, from a single backup.
bits() { ctl backup - --fast 2> /dev/null | grep '^{"filter' | sort | cksum; }
filter_bytes() { cat "$work"/chain/*-changes.jsonl | grep '^{"filter' | wc -c; }
restored_bits() { { cluster wipe && up 1 && ctl restore "$@"; } > "$work/restore.out" 2>&1 && bits || ! cat "$work/restore.out"; }

export NGROUPS=1
must up 1
must redis 'bf.reserve large 0.01 20000' 'bf.add large '{1..100} 'bf.add again old' 'bf.add moved 1'
follow_begin chain --every 100ms --fast
must points_go_on chain 1
must step 'bf.add '{large,again,moved}' first'

before=$(filter_bytes)
must step 'bf.add large '{101..120}
if [ -z "${KV_PORTION:-}" ]; then
  ok "20 items take less than one row" test $(($(filter_bytes) - before)) -lt 4096
else
  skip "20 items take less than one row" "small steps limit the copies of rows"
fi
early=$(last_point chain) early_bits=$(bits)

# New layers, a recreated filter, a renamed one, one with a TTL, and more bits than a list may have.
must step 'bf.add growing '{1..350} 'del again' 'bf.add again new' 'rename moved there' 'bf.add there 2' \
  'rename there moved' 'expire growing 3600' 'bf.reserve dense 0.000000001 500' 'bf.add dense 0'
must redis_at 1 -n 1 bf.madd dense {1..100}
must step 'bf.add '{dense,growing,again,moved}' last'
follow_end chain KILL
follow_begin chain --every 100ms --fast
must step 'bf.add large resumed'
must step 'bf.add large '{121..140}
late_bits=$(bits)
follow_end chain

ok "the filters have changed between the two points" test "$early_bits" != "$late_bits"
is "kvctl 0.5.0 would refuse each file with single bits" '"v":2' \
  bash -c "grep -l bits_b64 '$work'/chain/*.jsonl | xargs head -qn 1 | cut -d, -f2 | sort -u"
exits "no base has single bits" 1 grep bits_b64 "$work"/chain/*-base.jsonl
is "the last point has exactly the cluster's bits" "$late_bits" restored_bits "$work/chain/"
is "an earlier point has no later bits" "$early_bits" restored_bits "$work/chain/" --at "$early"
done_testing
