#!/bin/bash
# tests/e2e/343_continuous_backup.sh - a deletion is undone and a lost cluster is rebuilt, with the commands of docs/backup.md.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/follow_lib.sh"
plan 21

site=$work/site
mkdir "$site"
mapfile -t told < <(sed '/^## Continuous backup/q' docs/backup.md | sed -n '/^```sh/,/^```$/{/^```/!p}')
copy=$(grep '^rsync ' docs/backup.md)
must test "${#told[@]}" = 7

# run COMMAND [OFFSET_S]: replaces the shell, and shifts the wall clock as 242_clock_skew.sh does.
run() {
  if [ $# -gt 1 ]; then
    mkdir "$work/clock$2"
    "$python" -c 'import struct, sys; sys.stdout.buffer.write(struct.pack("<40xq4048x", int(sys.argv[1]) * 1000))' "$2" > "$work/clock$2/control"
    export LD_PRELOAD=$BIN/libkvlayer.so KVLAYER_DIR=$work/none KVLAYER_STATE=$work/clock$2
  fi
  cd "$site" && KVCTL_ENDPOINTS=127.0.0.1:$(client_port 1) exec bash -c "exec $1"
}
finish_run() { (run "$@"); }
has_file() { compgen -G "$site/backups/*-$1.jsonl"; }
users() { ctl export | jq -r '"\(.key)=\(.value)"' | xargs; }
metric() { curl -fsS "http://127.0.0.1:$(http_port 1)/metrics" | awk '/^kvd_recovery_point_timestamp_seconds/ { printf "%d\n", $2 }'; }
metric_reaches() { [ "$(metric)" -ge "$1" ]; }

must up 3
must ctl txn 'then' put user/1 ann 'then' put user/2 bob 'then' put other 1

# ---- undo a deletion ----

# The first point is dated 25 s early, so that "ten minutes ago" can lie well between two points.
run "${told[0]}" -25 2> "$work/first.err" &
ok "the backup writes a base" within 30 has_file base
exits "a second backup in the directory is refused" 4 finish_run "${told[0]}"
kill -KILL $! && wait $! 2> /dev/null
must ctl del --prefix user/
must ctl txn 'then' put user/2 eve 'then' put other 2
resumed_s=$(date +%s)
run "${told[0]}" 2> "$work/second.err" &
follower[told]=$!
ok "after SIGKILL, the same command adds a recovery point" within 30 has_file changes
says "it resumes without a new base" 0 "kvctl: resuming after the recovery point *Z" cat "$work/second.err"
says "the list has one period" 0 "*Z to *Z  ? recovery points"$'\n'"The last recovery point is * old." finish_run "${told[1]}"
ok "the keys of ten minutes ago are imported" finish_run "${told[2]}" $((600 - 25))
is "the deleted key is back, and newer writes remain" "other=2 user/1=ann user/2=eve" users
ok "the metric has the time of the point" within 30 metric_reaches "$resumed_s"
ok "check shows its age" within 30 fits '[01]' "*recovery point*" ctl check
follow_end told

# ---- rebuild a lost cluster ----

ln -s site/backups "$work/latest"
follow_begin latest --every 100ms
must points_go_on latest
ok "rsync copies the directory meanwhile" finish_run "${copy/\/mnt\/offsite\/kvd/offsite}"
says "the copy is valid" 0 "*verified: 3 keys*" ctl backup verify "$site/offsite/"
follow_end latest
must cluster wipe
says "the backup is verified without a cluster" 0 "*verified: 3 keys*" finish_run "${told[3]}"
must up 1
ok "it is restored into a new cluster" finish_run "${told[4]}"
is "which has the keys of the last point" "other=2 user/1=ann user/2=eve" users
says "the old directory is refused for the new cluster" 4 "*another cluster*" finish_run "${told[0]}"
ok "it is moved away" finish_run "${told[5]}"
run "${told[6]}" 2> "$work/third.err" &
follower[told]=$!
ok "the new cluster is backed up" within 30 has_file base
follow_end told

# ---- an idle cluster ----

logs() { "$python" -B "$e2e/rpc.py" call "$(endpoints)" cluster.status | jq -ce '[.epoch, .groups[].applied] | select(all)'; }
# The restore may still cause entries in the background, so this can take several attempts.
points_write_nothing() {
  local before
  before=$(logs) && points_go_on latest 5 && [ "$(logs)" = "$before" ]
}
follow_begin latest --every 100ms
ok "points change neither the map's epoch nor any log" within 10 points_write_nothing
follow_end latest
must within 30 metric_reaches "$resumed_s"
ok "--unmonitor succeeds" ctl backup --unmonitor
ok "and removes the metric" within 30 fits 0 "" metric
exits "no run reported an error" 1 grep -E 'error|warning' "$work"/{first,second,third,latest}.err
done_testing
