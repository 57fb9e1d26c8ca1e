#!/bin/bash
# tests/e2e/343_continuous_backup.sh - a deletion is undone and a lost cluster is rebuilt, with the manual's commands.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/follow_lib.sh"
plan 36

site=$work/site
mkdir -p "$site/offsite"
mapfile -t told < <(sed '/^## Continuous backup/q' docs/backup.md | sed -n '/^```sh/,/^```$/{/^```/!p}')
mapfile -t -O 3 told < <(grep -E '^(kvctl (backup|restore)|mv) .*backups/' docs/rebuild-cluster.md)
copy=$(grep -B 1 '^  rsync ' docs/backup.md)
must test "${#told[@]}" = 7

# run COMMAND: replaces the shell.
run() {
  cd "$site" && KVCTL_ENDPOINTS=127.0.0.1:$(client_port 1) exec bash -c "exec $1"
}
finish_run() { (run "$@"); }
copy() { (cd "$site" && bash -c "${copy/\/mnt\//}"); }
finding() { ctl check --all -o json | jq -r '.findings[] | select(.id == $id).severity' --arg id "${1:-recovery-point}"; }
are_unlocked() { for file in "$site"/backups/*.jsonl; do flock -ns "$file" true || return; done; }
has_file() { compgen -G "$site/backups/*-$1.jsonl"; }
users() { ctl export | jq -r '"\(.key)=\(.value)"' | xargs; }
metric() { curl -fsS "http://127.0.0.1:$(http_port 1)/metrics" | awk '/^kvd_recovery_point_timestamp_seconds/ { printf "%d\n", $2 }'; }
metric_reaches() { [ "$(metric)" -ge "$1" ]; }

must up 3
must ctl txn 'then' put user/1 ann 'then' put user/2 bob 'then' put other 1

# ---- undo a deletion ----

run "${told[0]}" 2> "$work/first.err" &
ok "the backup writes a base" within 30 has_file base
exits "a second backup in the directory is refused" 4 finish_run "${told[0]}"
kill -KILL $! && wait $! 2> /dev/null
must ctl del --prefix user/
must ctl txn 'then' put user/2 eve 'then' put other 2
resumed_s=$(date +%s)
run "${told[0]}" 2> "$work/second.err" &
follower[told]=$!
ok "after SIGKILL, the same command adds a recovery point" within 30 has_file changes
says "it resumes without a new base" 0 "kvctl: resuming after the recovery point *Z" tail -n 1 "$work/second.err"
says "the log shows the deletion" 0 "*1 deleted*; before: --at *Z*" finish_run "${told[1]}"
at=$(finish_run "${told[1]}" 2> /dev/null | sed -n '/ deleted/s/.*--at //p')
ok "the keys of the point before it are imported" finish_run "${told[2]% *} $at"
is "the deleted key is back, and newer writes remain" "other=2 user/1=ann user/2=eve" users
ok "the metric has the time of the point" within 30 metric_reaches "$resumed_s"
ok "check shows its age" within 30 fits '[01]' "*recovery point*" ctl check
ok "no file with points is locked" within 30 are_unlocked
must ctl put other 3
follow_end told
says "SIGTERM makes a last point" 0 "*1 changed*1 changed*" ctl backup log "$site/backups/" other

# ---- rebuild a lost cluster ----

ln -s site/backups "$work/latest"
follow_begin latest --every 100ms
must points_go_on latest
must finish_run "$(grep '^touch ' docs/backup.md)"
ok "a base is taken on request" within 30 grep 'wrote a base' "$work/latest.err"
ok "rsync copies the directory meanwhile" copy
copied=$(echo "$site"/offsite/*)
says "the copy is valid" 0 "*verified: 3 keys*" ctl backup verify "$copied"
sums=$(cksum "$copied"/*.jsonl)
follow_end latest
must cluster wipe
says "the backup is verified without a cluster" 0 "*verified: 3 keys*" finish_run "${told[3]}"
KVD_ARGS+=" --$(grep -x 'initial-cluster-state = restore' docs/rebuild-cluster.md | tr -d ' ')" must up 1
says "the new cluster refuses clients" 4 "*being restored*" ctl --timeout 300ms put other 0
ok "it is restored into a new cluster" finish_run "${told[4]}"
is "which has the keys of the last point" "other=3 user/1=ann user/2=eve" users
is "check warns that it has no backup" warn finding
is "in one finding" "" finding backup
says "the old directory is refused for the new cluster" 4 "*another cluster*" finish_run "${told[0]}"
ok "it is moved away" finish_run "${told[5]}"
mkdir "$site/backups"
exits "an empty directory is not copied" 1 copy
run "${told[6]}" 2> "$work/third.err" &
follower[told]=$!
ok "the new cluster is backed up" within 30 has_file base
ok "and the warning ends" within 30 fits 0 ok finding
follow_end told
ok "the new directory is copied" copy
is "the copy of the old cluster is unchanged" "$sums" cksum "$copied"/*.jsonl
copies=("$site"/offsite/*/*.jsonl)
sums=$(cksum "${copies[@]}")
truncate -s -9 "$site"/backups/*.jsonl
printf '{"kvd":"ba' > "$site/backups/0-base.jsonl"
ok "a directory with truncated files is copied" copy
is "which shortens no copy" "$sums" cksum "${copies[@]}"
rm "$site"/backups/*

# ---- as process 1, in an emptied directory ----

if unshare -rpf true 2> /dev/null; then
  run "unshare -rpf --kill-child ${told[0]}" 2> "$work/init.err" &
  init=$!
  must within 30 has_file base
  kill "$(pgrep -P $init)"
  wait $init
  is "process 1 reports SIGTERM in its exit status" 143 echo $?
else
  skip_all 1 "process 1 reports SIGTERM in its exit status" "needs a PID namespace"
fi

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
ok "the emptied directory is copied with its new files" copy
ok "which erases no earlier file" ls "${copies[@]}"
must within 30 metric_reaches "$resumed_s"
ok "--unmonitor succeeds" ctl backup --unmonitor
ok "and removes the metric" within 30 fits 0 "" metric
exits "no run reported an error" 1 grep -E 'error|warning' "$work"/{first,second,third,latest}.err
done_testing
