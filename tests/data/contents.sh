#!/bin/bash
# tests/data/contents.sh - describes what a restore of continuous.tar.gz must bring back.
#
# Sourced by make_continuous.sh and by its test, which both define ctl.

# contents PORT: prints keys, TTLs in hours, users, and the answers of the Bloom filter.
# It omits revisions, including the one in a filter's value, because a restore changes them.
contents() {
  # An export that meets a Bloom filter has the exit status 1.
  { ctl export 2> /dev/null || [ $? -eq 1 ]; } | jq -c 'del(.rev) | if .key == "seen" then {key} elif .ttl_ms then .ttl_ms |= (. / 3600000 | round) else . end' &&
    ctl user list -o json | jq -c 'del(.rev)' &&
    redis_as_root "$1" BF.MEXISTS seen a b c d
}

# redis_as_root PORT WORD...
redis_as_root() {
  PYTHONPATH=tests/e2e /usr/bin/python3 -Bc 'import sys, old_data
print(old_data.Client(int(sys.argv[1])).redis(*sys.argv[2:]))' "$@"
}
