#!/bin/bash
# tests/e2e/208_history_faults.sh - kvctl history after restarts, snapshots and resharding, and beyond its sizes.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/history_lib.sh"
set -o pipefail
plan 20

patient=$KVD_ARGS
fill() { ctl bench --count "$1" --bytes "$2" --keys 64 --clients 2 --flight 16 --warmup 0s > /dev/null; }
reach() { ctl history "$@" | tail -n 1; }
# The history of the prefix n/ admits a gap, and has every number that was written after the time that it names.
is_honest() { # FIRST: a number that was written after the gap
  ctl history --prefix n/ -o json > "$work/listed" &&
    jq -e '.complete == false and .since != null' "$work/listed" &&
    jq -r '.since as $since | .changes[] | select(.time > $since) | .value' "$work/listed" | sort -n > "$work/numbers" &&
    [ "$(head -n 1 "$work/numbers")" -le "$1" ] && diff "$work/numbers" <(seq "$(head -n 1 "$work/numbers")" "$written")
}

# ---- restarts and snapshots ----

export KVD_ARGS="$patient --log-window 100 --checkpoint-ms 200"
NGROUPS=2 ok "three nodes with a short log start" up 3
must write_numbers 8
must cluster kill 1 2 3
must up 3
ok "the history survives a crash of all nodes" has_numbers
must cluster stop 3
must write_numbers 8
has_snapshots() { [ "$(grep -c 'snapshot=installed' "$CLUSTER_DIR/n3/log")" -ge 2 ]; }
compacted() {
  fill 500 10 && curl -fsS --max-time 60 "http://127.0.0.1:$(http_port "$1")/metrics" |
    awk '/^kvd_group_compactions_total/ && $2 >= 10 { n++ } END { exit n < 2 }'
}
must within 120 compacted 1
must within 120 compacted 2
KVD_ARGS="$KVD_ARGS --lead" must cluster start 3
ok "node 3 is rebuilt from snapshots" within 60 has_snapshots
must up 3
must write_numbers 8
ok "the other nodes supply what it has missed" has_numbers
must cluster stop 1
must cluster stop 2
rm -r "$CLUSTER_DIR/n2/data/history"
must cluster start 2
must write_numbers 8
ok "without them, the history begins at the snapshots" is_honest 17
says "and names the node that may have more" 0 '*kvctl: node 1 has not responded*' ctl history n/1
must cluster wipe

# ---- six nodes, and resharding ----

export KVD_ARGS=$patient
written=0
NGROUPS=3 REPLICAS=3 ok "six nodes start with three replicas of each group" up 6
must write_numbers 16
from_each() {
  local i
  for i in 1 2 3 4 5 6; do
    ctl_at "$i" history --prefix n/ | grep "^# $written changes" || return
  done
}
ok "each node can be the only endpoint" from_each
pid=$(< "$CLUSTER_DIR/n2/pid")
kill -STOP "$pid"
ok "a paused node changes nothing" has_numbers
kill -CONT "$pid"
must ctl group set-count 6
during_moves() { write_numbers 8 && has_numbers; }
ok "the history is complete while groups are added" during_moves
must within 300 ctl group set-count 6 --wait 5m
must write_numbers 8
ok "and afterwards, for the keys that have moved" has_numbers
must within 30 ctl group set-count 2 --wait 5m
must write_numbers 8
ok "removing groups shortens the history, which says so" is_honest 33
must cluster wipe

# ---- five nodes, and sizes ----

written=0
NGROUPS=1 ok "five nodes start" up 5
must write_numbers 8
must cluster kill 1 2
ok "two of them may be down" within 30 has_numbers
must cluster wipe

export KVD_ARGS="$patient --watch-history-bytes 4M"
written=0
NGROUPS=1 ok "one node starts with a history of 4 MiB" up 1
seq -f '{"key":"many/%06g","value":"1"}' 12000 | must ctl import -
must ctl del --prefix many/
types() { ctl history --prefix many/ | cut -d ' ' -f 2,3 | sort -u | cut -d ' ' -f 1 | uniq -c | xargs; }
is "changes that fill several pages are all listed" "1 24000 12000 delrange 12000 put" types
must write_numbers 8
must fill 1200 8000 # More than the history in memory, too.
must write_numbers 8
ok "beyond the budget, the oldest changes are forgotten" is_honest 9
says "the last line says how far back the history reaches" 0 '# 1 change; the history is complete since 2*Z' reach n/1
# The reader takes one line, and the rest only after more than the whole history was replaced.
overtaken() {
  ctl history --prefix '' | {
    read -r time _ && fill 1200 8000 && tail -n 1 | awk -v time="$time" '{ print } $NF > time { found = 1 } END { exit !found }'
  }
}
ok "a reader that writes overtake ends, and reports the later time" overtaken
must cluster wipe

# ---- the files of 0.7.0 ----

mkdir -p "$CLUSTER_DIR/n1"
tar xzf tests/data/0.7.0/continuous.tar.gz -C "$work" --no-same-owner n1
mv "$work/n1" "$CLUSTER_DIR/n1/data"
echo "1 3 $PORT_BASE" > "$CLUSTER_DIR/params"
must "$BIN/kvd" --data-dir "$CLUSTER_DIR/n1/data" --trusted
KVD_ARGS=$patient NGROUPS=3 SECURE=1 must up 1
must within 30 ctl cluster upgrade
must ctl put new 1
old_and_new() {
  ctl history --prefix '' -o json |
    jq -e '(.changes | length > 10 and .[0].time == null and .[-1].key == "new" and .[-1].time != null) and .since == null'
}
ok "changes from the files of 0.7.0 come first, without times" old_and_new
done_testing
