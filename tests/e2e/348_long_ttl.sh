#!/bin/bash
# tests/e2e/348_long_ttl.sh - every way of copying keys keeps TTLs of any length, for every type.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 9
if ! command -v redis-cli > /dev/null; then
  skip_all 9 "long TTLs" "redis-cli is not installed"
  done_testing
fi

day=86400000
# Both sides of the limits of 30 days and 2^32 ms, a century, and nearly the longest TTL.
ttls=($((29 * day)) $((31 * day)) $((50 * day)) $((36500 * day)) 9223370000000000000)
types=("set KEY v" "hset KEY f v" "sadd KEY m" "zadd KEY 1 m" "bf.add KEY m")

fill() {
  for ttl in "${ttls[@]}"; do
    for type in "${types[@]}"; do
      echo "${type/KEY/${type%% *}/$ttl}"
      echo "pexpire ${type%% *}/$ttl $ttl"
    done
  done | redis_at 1
}
# Prints each key whose TTL is more than an hour from the one in its name.
wrong_ttls() {
  local ttl type left
  for ttl in "${ttls[@]}"; do
    for type in "${types[@]}"; do
      left=$(redis_at 1 pttl "${type%% *}/$ttl")
      ((left > 0 && ttl - left < 3600000 && left - ttl < 3600000)) || echo "${type%% *}/$ttl has $left"
    done
  done
}
# wrong_after COMMAND...: empties the cluster, runs the command, and checks the TTLs.
wrong_after() {
  ctl del --range '' '' > /dev/null && ctl "$@" >&2 && wrong_ttls || echo failed
}

NGROUPS=2 ok "a node starts" up 1
must fill
is "Redis commands set the TTLs" "" wrong_ttls
ok "a backup is taken" ctl backup "$work/backup"
ctl export 2> /dev/null | grep -v '"bf.add/' > "$work/export"
TMPDIR=$work ok "a drill reads the TTLs back" ctl backup drill "$work/backup"
is "restore keeps them" "" wrong_after restore "$work/backup"
is "with the bits of a Bloom filter" 1 redis_at 1 bf.exists "bf.add/${ttls[3]}" m
is "an import of the backup keeps them" "" wrong_after import "$work/backup"
is "so does one with --missing" "" wrong_after import "$work/backup" --missing
unset 'types[-1]' # An export cannot carry a Bloom filter.
is "and so does an import of an export" "" wrong_after import "$work/export"
done_testing
