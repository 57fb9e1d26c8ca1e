#!/bin/bash
# tests/e2e/221_export.sh - an export of several pages is one point in time, or says why not; pages fit a narrow link.
# Tier: long
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
set -o pipefail
plan 18

count=21000
py() { "$python" -B "$e2e/backup.py" "$@"; }
fill() { seq -f "{\"key\":\"$1m/%05g\",\"value\":\"v\"}" "$count" | ctl import -; }
turns() { wc -l < "$work/turns"; }
has_turns() { [ "$(turns)" -ge "$1" ]; }
shuffle_begin() {
  : > "$work/turns"
  "$python" -B "$e2e/backup.py" shuffle "$1" "$2" >> "$work/turns" &
  shuffler=$!
  within 60 has_turns 50
}
shuffle_end() { kill "$shuffler" && wait "$shuffler"; }
# Blocks the export after its first line until many transactions have run.
read_slowly() {
  local line
  read -r line && within 60 has_turns $(($(turns) + 50)) && echo "$line" && cat
}
# is_whole PREFIX COMMAND...: the two shufflers add three keys each.
is_whole() { "${@:2}" export "$1" | read_slowly > "$work/export" && py whole "$work/export" $((count + 6)); }
quietly() { "$@" > "$work/out"; }
lines() { "$@" | wc -l; }

# With one replica of each group, a stopped node leaves some groups without a quorum.
REPLICAS=1 NGROUPS=6 ok "three nodes start" up 3
must fill p/
must ctl put q outside
must shuffle_begin "$(endpoints)" p/
ok "an export beside transactions and renames is whole and sorted" is_whole p/ ctl
ok "also within a lock" is_whole p/ ctl lock guard -- "$BIN/kvctl" --timeout 60s --endpoints "$(endpoints)"
must ctl put p/z/ttl v --ttl 1h
is "--from leaves out earlier keys that change, and a TTL stays" "p/z/sum p/z/ttl 60" \
  eval "ctl export p/ --from p/m/05000 | jq -r 'select(.key | test(\"^p/[az]/(sum|ttl)\")) | .key[:7], (.ttl_ms // empty | . / 60000 | ceil)' | uniq | xargs"
must ctl del p/z/ttl
shuffle_end
says "a weaker level says that it is paged" 0 '*not one point in time*--level linearizable' quietly ctl export p/ --level stale
no_room() { TMPDIR=$work/none quietly ctl export p/; }
says "so does an export without a temporary file, which fails" 1 '*not one point in time*TMPDIR*' no_room
ok "but has every key" py whole "$work/out" $((count + 6))
says "a range of 10,000 keys is one page" 0 '' quietly ctl range --prefix p/ --limit 10000
says "a longer one says that it is paged" 0 '*not one point in time*' quietly ctl range --prefix p/
is "and so does a count" true eval "ctl count -o json | jq .paged"

must fill '{tag}'
holder=$(ctl get '{tag}m/00001' --explain 2>&1 | grep -oP 'node=\K[0-9]+')
must cluster kill $((holder % 3 + 1))
must shuffle_begin "127.0.0.1:$(client_port "$holder")" '{tag}'
exits "other groups have no quorum" 4 ctl_at "$holder" --timeout 1s count
ok "the export of a tag needs only its group" is_whole '{tag}' ctl_at "$holder"
shuffle_end
must cluster wipe

# ---- a narrow link ----

ok "one node starts" up 1
must ctl import - < <(py rows 4000)
"$python" "$e2e/narrow_link.py" "$(client_port 1)" 400000 > "$work/port" &
link=$!
must within 30 test -s "$work/port"
is "2 MB are exported although the timeout allows for half" 4000 lines ctl_to "127.0.0.1:$(cat "$work/port")" --timeout 2500ms export
kill "$link"
must cluster wipe

# ---- permissions ----

SECURE=1 NGROUPS=2 ok "a secured node starts" up 1
must fill p/
secret=$(ctl user add reader read:p/ | grep -m 1 -oE 'kvd_[A-Za-z0-9]{32}')
reader() {
  KVCTL_ENDPOINTS="kvds://reader:$secret@127.0.0.1:$(client_port 1)/?ca=$CLUSTER_DIR/tls/ca.crt" kvctl export p/ > "$work/out"
}
says "a user who may only read a prefix gets its pages" 0 '*not one point in time*user allow reader read,watch:p/' reader
is "with every key" "$count" lines cat "$work/out"
must ctl user allow reader read,watch:p/
says "the watch permission on the prefix is enough for one point in time" 0 '' reader
done_testing
