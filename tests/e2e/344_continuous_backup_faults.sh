#!/bin/bash
# tests/e2e/344_continuous_backup_faults.sh - recovery points are exact under faults, and each failure leaves the earlier ones restorable.
# Tier: long
# recovery_points.py has the load and the check. POINTS (50) is the number of points that are restored from the
# directory, and again from its copies.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/follow_lib.sh"
plan 55

points() { "$python" -B "$e2e/recovery_points.py" "$1" "$BIN" $((PORT_BASE + 70)) "$work/history" "${@:2}"; }
periods() { ctl backup list "$work/$1" -o json | jq '.periods | length'; }
said() { grep -- "$2" "$work/$1.err"; }
has_bases() { [ "$(grep -c 'wrote a base' "$work/$1.err")" -ge "$2" ]; }

# ---- faults that must cause no gap ----

# `all` keeps every point. `recent` deletes old files, and is the one that rsync copies.
both_begin() {
  follow_begin all --every 200ms
  follow_begin recent --every 200ms --keep-for 5s
}
both_kill() { follow_end all KILL && follow_end recent KILL; }
steps_reach() { [ "$(grep -c '"bank1"' "$work/history")" -ge "$1" ]; }
transfers_go_on() { within 60 steps_reach $(($(grep -c '"bank1"' "$work/history") + 5)); }
all_goes_on() { transfers_go_on && points_go_on all && points_go_on recent; }
copies=()
# Status 24 means that a file was deleted while rsync ran.
copy() {
  copies+=("$work/copy${#copies[@]}")
  rsync -a --delete --exclude '*.part' "$work/recent/" "$work/offsite/" || [ $? = 24 ] || return
  cp -al "$work/offsite" "${copies[-1]}"
}
# survives "fault" COMMAND...
survives() {
  must "${@:2}"
  ok "points continue $1" all_goes_on || done_testing
  must copy
}
# isolate I [PORT]: in the script's own network namespace, drops node I's connections to its peers, all new
# connections between peers, and the packets of PORT.
isolate() {
  local peers ports
  peers="$(peer_port 1), $(peer_port 2), $(peer_port 3)"
  ports=$(ss -Htnp state established | awk -v pid="pid=$(cat "$CLUSTER_DIR/n$1/pid")," -v peers="$peers" '
    { sub(/.*:/, "", $3); sub(/.*:/, "", $4) } index($5, pid) && index(peers, $4) { printf "%s, ", $3 }')
  ports="$ports$(peer_port "$1")${2:+, $2}"
  nft "table ip cut { chain i { type filter hook input priority 0; tcp dport { $ports } drop; tcp sport { $ports } drop;
    tcp dport { $peers } tcp flags == syn drop; }; }"
}
heal() { nft delete table ip cut && cluster wait; }
node_restart() { cluster stop "$1" && cluster start "$1" && cluster wait; }
backup_restart() { both_kill && transfers_go_on && both_begin; }
groups_add() { ctl group add 2 && backup_restart && ctl group set-count 6 --wait 10m; }

NGROUPS=4 must up 3
: > "$work/history"
"$python" -B "$e2e/recovery_points.py" write "$(endpoints)" "$work/history" 2> "$work/writers.err" &
writers=$!
must transfers_go_on
survives "under load" both_begin
survives "after SIGKILL" backup_restart
survives "while a node is down" cluster kill 1
survives "after SIGKILL without that node" backup_restart
survives "when it is back" cluster start 1
must cluster wait
if [ "${KV_TEST_NETNS:-}" = entered ] && nft list tables > /dev/null; then
  survives "while a node is cut off from its peers" isolate 1
  must heal
  survives "while a node is cut off from everything" isolate 3 "$(client_port 3)"
  must heal
else
  skip_all 2 "points continue in partition" "needs a network namespace and nftables"
fi
survives "through group add and SIGKILL" groups_add
must cluster kill 2 3
survives "after a loss of quorum" cluster up
survives "through group remove" ctl group remove 1 5 --wait 10m
for i in 1 2 3; do
  survives "through the restart of node $i" node_restart $i
done
ok "several bases were taken" within 60 has_bases all 4
first_base=$(said recent 'wrote a base' | head -n 1 | grep -o '[^ ]*Z$')
ok "retention has deleted the first one" within 30 fits 4 "*before the first*" ctl backup verify "$work/recent" --at "$first_base"
must copy
kill $writers
ok "the writers end" wait $writers
must both_kill
exits "no gap or other error was reported" 1 grep -E 'error|warning|restarting' "$work/all.err" "$work/recent.err"
is "all points form one period" 1 periods all
unlisted() { ctl backup list "$work/all" --all -o json | jq -r '.points[].point' | comm -13 - <(jq -r .point "$work/all.points"); }
is "it has every point that was reported" "" unlisted
must cluster wipe
ok "random points have the right total and exactly the writes of their interval" points judge "${POINTS:-50}" "$work/all"
ok "so have those of the copies" points judge "${POINTS:-50}" "${copies[@]}"
ok "wrong states would be noticed" points doubt "$work/all"

# ---- failures, on one node ----

# point_with NAME VALUE: writes the key k, and sets at[VALUE] to a point that has this value.
declare -A at
point_with() { ctl put k "$2" && points_go_on "$1" && at[$2]=$(last_point "$1"); }
spare() { CLUSTER_DIR=$work/spare PORT_BASE=$((PORT_BASE + 40)) NGROUPS=1 "$@"; }
spare_wipe() { spare cluster wipe > /dev/null; }
at_exit spare_wipe
# restored NAME [OPTION...]: restores into a new cluster, and prints its k.
restored() { { spare_wipe && spare up 1 && spare ctl restore "$work/$1" "${@:2}"; } >&2 && spare ctl get k; }
# follow_fails NAME STATUS TEXT: the backup exits with this status and last message.
follow_fails() {
  within 30 follow_has_exited "$1" || return
  wait "${follower[$1]}"
  [ $? = "$2" ] && tail -n 1 "$work/$1.err" | grep -- "$3" || ! cat "$work/$1.err"
}
chain_begin() { : > "$work/chain.err" && follow_begin chain --every 100ms; }
fill() { ctl bench --clients 1 --keys 1000 --bytes 100000 --warmup 0 --count "$1"; }

NGROUPS=2 must up 1
for value in a b c; do
  chain_begin
  must point_with chain $value
  must follow_end chain
done
files=("$work"/chain/*-changes.jsonl)
middle=${files[1]##*/}
flip() { sed -i 's/"value":"b"/"value":"x"/' "$1"; }
halve() { truncate -s $(($(stat -c %s "$1") / 2)) "$1"; }
for damage in flip halve rm; do
  rm -rf "$work/damaged" && cp -a "$work/chain" "$work/damaged"
  must $damage "$work/damaged/$middle"
  says "after $damage on a middle file, a restore fails and names a usable point" 7 "*-changes.jsonl*--at *Z" restored damaged
  exits "verify fails too" 7 ctl backup verify "$work/damaged"
  is "an earlier point is restored" a restored damaged --at "${at[a]}"
done
follow_begin damaged --every 100ms
must point_with damaged d
must follow_end damaged
ok "the backup reports the damage at its next start" said damaged 'error: a file is missing.*Taking a new base'
is "and its new points are restored" d restored damaged

# A limit on the size of files stands in for a full disk if the script cannot mount one.
mkdir "$work/full"
if mount -t tmpfs -o size=1m tmpfs "$work/full" 2> /dev/null; then
  at_exit umount "$work/full"
  follow_begin full --every 100ms
  make_space() { mount -o remount,size=16m "$work/full"; }
else
  follow_begin full --every 100ms
  prlimit --pid "${follower[full]}" --fsize=1000000
  make_space() { :; }
fi
must point_with full fits
must fill 15
ok "a full disk ends the backup" follow_fails full 7 'cannot write.*Earlier recovery points are intact'
is "its last point is restored" fits restored full
must make_space
follow_begin full --every 100ms
ok "with more space it resumes" point_with full resumed
must follow_end full
is "without a gap" 1 periods full

# has_gap VALUE CAUSE: the backup reports a gap, and continues.
has_gap() { point_with chain "$1" && said chain "error: there is a gap after the recovery point .*$2"; }
must cluster down
rm -r "$CLUSTER_DIR/n1/data/history"
cp -a "$CLUSTER_DIR/n1/data" "$work/volume"
must up 1
gap_time=$(date -u +%FT%T.%3NZ)
chain_begin
ok "lost history causes a gap and a new base" has_gap e discarded
says "a time in the gap is refused" 4 "*is in a gap*" restored chain --at "$gap_time"
is "the point before the gap is restored" c restored chain --at "${at[c]}"

# roll_back [OPTION]: the backup keeps running meanwhile.
roll_back() {
  fill 50 && points_go_on chain && cluster down && : > "$work/chain.err" &&
    rm -r "$CLUSTER_DIR/n1/data" && cp -a "$work/volume" "$CLUSTER_DIR/n1/data" &&
    { [ $# = 0 ] || "$BIN/kvd" --data-dir "$CLUSTER_DIR/n1/data" "$@"; } && up 1
}
must ctl put abandoned 1
must roll_back
ok "an undeclared rollback causes a gap" has_gap f 'rolled back'
is "the new points are restored" f restored chain
exits "without the abandoned writes" 1 spare ctl get abandoned
must ctl put abandoned 2
must roll_back --restored
ok "so does a declared rollback" has_gap g 'rolled back'
is "the new points are restored" g restored chain
exits "without the abandoned writes" 1 spare ctl get abandoned
is "a point before the rollbacks is restored" e restored chain --at "${at[e]}"

must cluster wipe
NGROUPS=2 must up 1
must ctl put k other
ok "another cluster at the same address ends the backup" follow_fails chain 3 'another cluster.*recovery points are intact'
before=$(cksum "$work"/chain/*)
chain_begin
ok "which does not start again" follow_fails chain 4 'another cluster.*No file was changed'
is "and changes no file" "$before" cksum "$work"/chain/*
is "the last point is restored" g restored chain
must cluster wipe

# ---- users ----

users() { "$@" user list -o json | jq -c 'del(.rev)' | grep .; }
users_at() { SECURE=1 restored users --at "${at[$1]}" > /dev/null && users spare ctl; }
audit_lines() { cat "$CLUSTER_DIR"/n1/data/audit/*.jsonl | wc -l; }
declare -A users_of
# users_change NAME COMMAND...
users_change() { ctl user "${@:2}" && point_with users "$1" && users_of[$1]=$(users ctl); }
SECURE=1 NGROUPS=2 must up 1
must ctl user add ann read:a/
follow_begin users --every 100ms
must points_go_on users
must users_change added add bob all:b/
must users_change changed allow ann write:c/
must users_change removed del bob
lines=$(audit_lines)
must points_go_on users 20
ok "20 points do not flood the audit log" test "$(audit_lines)" -lt $((lines + 5))
must follow_end users
for change in added changed removed; do
  is "a point has the users of its time: one was $change" "${users_of[$change]}" users_at $change
done
done_testing
