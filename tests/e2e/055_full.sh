#!/bin/bash
# tests/e2e/055_full.sh - a full quota rejects writes but not reads or deletes, and the cluster recovers.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 9

# Small, so that large values fill it quickly; log and state have this much each.
export KVD_ARGS="--quota-bytes 40M --log-bytes 2M --delta-bytes 2M"
ok "three nodes with a small quota start" up 3
head -c 900000 /dev/urandom > "$work/value"
put_one() { ctl --timeout 1m put "$1" - < "$work/value" 2> "$work/refusal"; }
# The log alone would not fit: what the state has is given up in time.
over_and_over() {
  local i
  for i in {1..50}; do
    within 10 put_one "big$((i % 10))" || return 1
  done
}
ok "50 values over 10 keys are more than the quota, and fit" over_and_over
full() { curl -sS --max-time 60 "http://127.0.0.1:$(http_port "$1")/readyz?verbose" | grep 'disk failed'; }
# A refusal may only mean that the log waits for compaction, so twenty in a row are needed.
stored=10 refusals=0
fill() {
  while [ "$stored" -lt 100 ] && put_one "big$stored"; do
    stored=$((stored + 1)) refusals=0
  done
  grep NO_SPACE "$work/refusal" && [ $((++refusals)) -ge 20 ] && { full 1 || full 2 || full 3; }
}
ok "new keys are refused with NO_SPACE, and /readyz names the full disk" within 60 fill
read_back() { ctl get --raw big1 | cmp - "$work/value"; }
ok "reads go on" read_back
ready() { curl -fsS --max-time 60 "http://127.0.0.1:$(http_port "$1")/readyz"; }
all_ready() { ready 1 && ready 2 && ready 3; }
ok "the nodes stay ready" within 10 all_ready
delete_some() {
  local i
  for ((i = 0; i < stored; i++)); do
    ctl --timeout 1m del "big$i" || [ $? -eq 1 ] || return 1
  done
}
ok "keys can be deleted" delete_some
ok "it heals by itself" within 30 put_one other
must cluster kill 2
ok "a killed node comes back" up 3
all_there() { ctl get --raw other | cmp - "$work/value"; }
ok "and what was written is there" all_there
done_testing
