#!/bin/bash
# tests/e2e/294_stored_states.sh - clusters that a release has left in a particular state keep their data, and are upgraded.
# Tier: ci
#
# tests/data/README.md describes the data. KV_TEST_LONG=1 adds the rows of the tier long.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
set -o pipefail

# TIER ARCHIVE NODES GROUPS TLS CHECK: NODES and GROUPS are those of the flags.
mapfile -t rows < <(grep -E "^(ci${KV_TEST_LONG:+|long}) " << 'END'
long 0.2.0/six         6 4 0 survives_a_lost_zone
long 0.6.0/fences      1 3 0 has_exact_fences
long 0.7.0/fences      1 3 0 has_exact_fences
long 0.7.0/previous    3 3 1 loses_no_results
long 0.7.0/rescued     3 3 0 fills_new_disks
long 0.7.0/unrestored  1 3 1 takes_its_restore
ci   0.8.0/fences      1 3 0 has_exact_fences
ci   0.8.0/interrupted 1 3 0 has_no_locked_keys
ci   0.8.0/previous    3 3 1 loses_no_results
ci   0.8.0/rescued     3 3 0 fills_new_disks
END
)
plan $((4 * ${#rows[@]}))

data=$work/data
requests() { "$python" "$e2e/old_data.py" "$(client_port "$1")" "$data/$2.jsonl"; }
# An export that meets a Bloom filter has the exit status 1.
same_keys() { { ctl_at "$1" export --level stale || [ $? -eq 1 ]; } | grep -v '"ttl_ms"' | diff - "$data/keys.jsonl"; }
zones=(- a b c a b c)
zone() { [ "$nodes" -lt 6 ] || echo "--zone ${zones[$1]}"; }

start() {
  local i
  cluster wipe && rm -rf "$data" && mkdir "$data" "$CLUSTER_DIR" &&
    tar xzf "tests/data/$archive.tar.gz" -C "$data" --no-same-owner || return
  # A cluster raises itself from the level of the release before.
  sed -i '/the level was not raised/d' "$data/requests.jsonl"
  echo "$nodes $groups $PORT_BASE" > "$CLUSTER_DIR/params"
  mapfile -t stored < <(find "$data" -maxdepth 1 -name 'n?' -printf '%P\n' | tr -d n)
  for i in "${stored[@]}"; do
    mkdir "$CLUSTER_DIR/n$i" && mv "$data/n$i" "$CLUSTER_DIR/n$i/data" || return
    [ ! -e "$data/n$i.join" ] || sed "s/BLOCK/$((PORT_BASE / 100))/g" "$data/n$i.join" > "$CLUSTER_DIR/n$i/join"
    # An unpacked directory is a copy, which would otherwise begin a generation.
    "$BIN/kvd" --data-dir "$CLUSTER_DIR/n$i/data" --trusted
  done
  if [ "$tls" = 1 ]; then
    SECURE=1 up "$nodes"
    return
  fi
  for i in "${stored[@]}"; do
    KVD_ARGS="$KVD_ARGS $(zone "$i")" cluster start "$i" || return
  done
  for i in $(seq "$nodes"); do echo "127.0.0.1:$(client_port "$i")"; done | paste -sd , > "$CLUSTER_DIR/endpoints"
  within 30 ctl ring
}

# The keys come first, because some requests write.
has_contents() {
  local i
  for i in "${stored[@]}"; do
    [ ! -e "$data/keys.jsonl" ] || within 30 same_keys "$i" || return
  done
  for i in "${stored[@]}"; do
    requests "$i" requests || return
  done
}

# Nodes that the archive lacks first get new disks.
upgrade() {
  local i
  for ((i = ${#stored[@]} + 1; i <= nodes; i++)); do
    cluster start "$i" && within 30 ctl node replace "$i" --wait 5m || return
  done
  within 30 ctl cluster upgrade
}

survives_a_lost_zone() { cluster kill 1 4 && ctl export | diff - "$data/keys.jsonl"; }
has_exact_fences() { requests 1 upgraded; }
loses_no_results() { requests 1 retries && within 30 same_keys 1; }
has_no_locked_keys() { [ "$(ctl del --prefix pairs/)" = 60 ]; }
fills_new_disks() { within 30 same_keys 2 && within 30 same_keys 3; }
takes_its_restore() {
  ! ctl --timeout 2s put early 1 && gzip -dc tests/data/0.7.0/backup.jsonl.gz | ctl restore - &&
    [ "$(ctl get '{a}cas')" = 2 ]
}

for row in "${rows[@]}"; do
  read -r _ archive nodes groups tls check <<< "$row"
  ok "$archive: its nodes start" start || done_testing
  ok "$archive: each has the keys, and answers as the release did" has_contents
  ok "$archive: the cluster is upgraded" upgrade
  ok "$archive: it ${check//_/ }" "$check"
done
done_testing
