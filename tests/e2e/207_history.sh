#!/bin/bash
# tests/e2e/207_history.sh - kvctl history lists every kind of change, in order, for a permitted user.
# Tier: ci, asan-long
#
# 208_history_faults.sh has restarts, snapshots, resharding and forgotten changes.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/history_lib.sh"
set -o pipefail
plan 16

export NGROUPS=4
SECURE=1 ok "a secured cluster starts" up 3
is "a key that never existed has no changes" "# 0 changes; the history is complete since the cluster was created" \
  ctl history k

before=$(date -u +%FT%T)
is_gone() { ! ctl get k; }
must ctl put k one
must ctl put k2 other
must ctl del k
must ctl put k '' --ttl 1h
must ctl touch k 1ms
must within 60 is_gone
must ctl txn 'then' put k $'\e[2J\n' 'then' put other 1
must ctl del --prefix k
without_numbers() { ctl history "$@" | sed -E 's/^[0-9T:.-]{23}Z (.*) rev=[0-9]+$/\1/'; }
is "each change of a key is one line, with control characters escaped" 'put k one
del k
put k 
expire k
put k \x1b[2J\x0a
delrange k
# 6 changes; the history is complete since the cluster was created' without_numbers k
has_times() {
  ctl history k -o json | jq -e --arg before "$before" --arg after "$(date -u -d '1 second' +%FT%T)" \
    '[.changes[].time] | length == 6 and all(. > $before and . < $after)'
}
ok "their times are those of the writes" has_times

must write_numbers 24
ok "each key has its changes" has_numbers
is "a prefix lists the changes of all groups in the order of the writes" "$(seq 24)" values --prefix n/
has_revision() { [ "$(ctl history n/0 -o json | jq '.changes[-1].rev')" = "$(ctl get n/0 -o json | jq .rev)" ]; }
ok "the last revision is that of the key" has_revision

head -c 1048576 /dev/urandom > "$work/large"
must ctl put large - < "$work/large"
must ctl put large - < "$work/large"
must ctl del large
# Runs the manual's commands for the key `large`.
undelete() (
  # shellcheck disable=SC2317  # The manual's commands call it.
  kvctl() { ctl "$@"; }
  cd "$work" && eval "$(sed -n '/^### Restore a deleted value/,/^## /p' "$e2e/../../docs/watches.md" |
    sed -n '/^```sh/,/^```/{/^```/d;s|cfg/color|large|g;p}')" && ctl get --raw large | cmp - "$work/large"
)
ok "the manual's commands restore a deleted binary value of the largest size" undelete

secret=$(ctl user add ann read,watch,history:n/ read:k all:shop/ admin 2>&1 | grep -o 'kvd_[A-Za-z0-9]*')
ann() { kvctl --endpoints "kvds://ann@$(endpoints)/?ca=$CLUSTER_DIR/tls/ca.crt" --secret-file <(echo "$secret") "$@"; }
ok "a restricted user gets the history of permitted keys" within 30 fits 0 '*# 24 changes;*' ann history --prefix n/
says "not that of a wider prefix" 6 'kvctl: *DENIED*' ann history --prefix n
says "nor that of a key without the watch permission" 6 'kvctl: *DENIED*watch*' ann history k
says "neither all nor admin includes it" 6 'kvctl: *DENIED*user allow ann history:shop/' ann history --prefix shop/

must cluster kill 1
ok "the history is complete while a node is down" within 30 has_numbers
must write_numbers 1
is "it has the write that was just acknowledged" $'1\n9\n17\n25' values n/1
exits "output that cannot be written is an error" 7 eval 'ctl history --prefix "" > /dev/full'
must cluster kill 2
says "without a majority, nothing passes for a complete history" 4 'kvctl: *' ctl history k --timeout 1s
done_testing
