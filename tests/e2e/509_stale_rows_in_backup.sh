#!/bin/bash
# tests/e2e/509_stale_rows_in_backup.sh - backups read a replica that has older rows in its state file.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
plan 7

write_lose() { "$python" "$e2e/lose_write.py" "$CLUSTER_DIR/n$1/data/state/data.mdb" "$(client_port "$1")" "$2"/{10..19}; }
values() { jq -r --arg p "$2/" 'select(.key // "" | startswith($p)).value' "$1" | sort | uniq -c | xargs; }
has_base() { compgen -G "$work/dir/*-base.jsonl"; }
is_repaired() { [ "$(ctl_at "$1" get "$2" --level stale)" = newer ] && grep -q 'snapshot=installed' "$CLUSTER_DIR/n$1/log"; }
leads() { [ "$(busiest)" = 1 ]; }

# Only the backups may find the stale rows.
export KVD_ARGS+=" --checkpoint-ms 100 --scrub-bytes-per-s 0"
NGROUPS=1 LEAD=1 must up 3
must within 30 leads

# ---- a single backup through a follower ----

must write_lose 2 a
is "the follower has stale rows" older ctl_at 2 get a/10 --level stale
ctl_at 2 backup "$work/single.jsonl" 2> "$work/single.err"
ok "the backup starts over, and names the node" grep "restarting the backup: the keys from node 2" "$work/single.err"
is "it has the acknowledged values" "10 newer" values "$work/single.jsonl" a
ok "the follower is repaired" within 30 is_repaired 2 a/10

# ---- a continuous backup through the leader ----

must write_lose 1 b
"$BIN/kvctl" --endpoints "127.0.0.1:$(client_port 1)" backup "$work/dir/" --follow 2> "$work/follow.err" &
ok "a base is written" within 30 has_base
kill $! && wait $!
ok "it was started over" grep "restarting the base: the keys from node 1" "$work/follow.err"
is "it has the acknowledged values" "10 newer" values "$(has_base)" b
done_testing
