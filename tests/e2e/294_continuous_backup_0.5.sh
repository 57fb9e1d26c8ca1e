#!/bin/bash
# tests/e2e/294_continuous_backup_0.5.sh - the continuous backup of kvd 0.5.0 is resumed, and restored at each point.
# Tier: long
#
#   294_continuous_backup_0.5.sh [RELEASE]    the same for a later release
#
# tests/data/README.md describes the data.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/follow_lib.sh"
. tests/data/contents.sh
set -o pipefail
export SECURE=1 NGROUPS=3

tar xzf "tests/data/${1:-0.5.0}/continuous.tar.gz" -C "$work" --no-same-owner || exit 1
mapfile -t points < <(ls "$work/contents")
plan $((8 + ${#points[@]}))
cp -a "$work/backups" "$work/resumed"

listed() { "$BIN/kvctl" backup list "$work/backups/" --all -o json | jq -r '.problems[], .points[].point' | xargs; }
is_unchanged() { for file in "$work"/backups/*.jsonl; do cmp "$file" "$work/resumed/${file##*/}" || return; done; }
# restores DIRECTORY POINT CONTENTS
restores() {
  cluster wipe && up 1 && ctl restore "$work/$1/" --at "$2" && contents "$(client_port 1)" | diff - "$work/$3"
}

ok "the backup verifies" "$BIN/kvctl" backup verify "$work/backups/"
is "it lists its points" "${points[*]}" listed

mkdir -p "$CLUSTER_DIR/n1"
mv "$work/n1" "$CLUSTER_DIR/n1/data"
echo "1 3 $PORT_BASE" > "$CLUSTER_DIR/params"
must "$BIN/kvd" --data-dir "$CLUSTER_DIR/n1/data" --trusted
must up 1
follow_begin resumed --every 100ms
ok "it gets more points" points_go_on resumed
follow_end resumed
ok "after its last one" grep "resuming after the recovery point ${points[-1]}" "$work/resumed.err"
exits "without an error" 1 grep error "$work/resumed.err"
ok "its old files are unchanged" is_unchanged
ok "the resumed backup verifies" ctl backup verify "$work/resumed/"
ok "its first new point has the changes in between" restores resumed "$(jq -rs '.[0].point' "$work/resumed.points")" final

for point in "${points[@]}"; do
  ok "$point has its keys, TTLs, users and filter" restores backups "$point" "contents/$point"
done
done_testing
