#!/bin/bash
# tests/e2e/340_backup.sh - kvctl backup and verify: point-in-time consistency, all key types, and output failures.
# Tier: ci
# shellcheck disable=SC2016,SC2317  # scripts for other shells; functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 59

file=$work/kvd.jsonl

# Each message has one line.
says() { ok "$1" fits_one_line "${@:2}"; }
fits_one_line() { fits "$@" > "$work/said" && [ "$(wc -l < "$work/said")" = 1 ] || ! cat "$work/said"; }
verify() { ctl backup verify "$@"; }
py() { "$python" -B "$e2e/backup.py" "$@"; }
has_lines() { [ "$(wc -l < "$1")" -ge "$2" ]; }

# stalled NAME FLAGS...: starts a backup, $saver, into a pipe that blocks after the first
# line. `flows NAME` reads the rest into that file and returns kvctl's exit status.
stalled() {
  mkfifo "$work/$1.fifo"
  "$BIN/kvctl" --endpoints "$(endpoints)" --timeout 1m backup - "${@:2}" > "$work/$1.fifo" 2> "$work/$1.err" &
  saver=$!
  exec 7< "$work/$1.fifo"
  head -c 1000 <&7 > "$work/$1"
}
flows() {
  cat <&7 >> "$work/$1"
  exec 7<&-
  wait "$saver"
}

# ---- five nodes, of which none has all groups ----

NGROUPS=5 ok "five nodes start" up 5
says "an empty cluster has a backup" 0 '0 keys, 0.? kB in * s, as of 20??-??-?? ??:??:??.??? UTC, within * ms' \
  ctl backup "$file"
is "only the owner can read the backup, and no .part file remains" "600 $file" stat -c '%a %n' "$file"*
must ctl import - --flight 256 < <(py rows 6000)

"$python" -B "$e2e/backup.py" write "$(endpoints)" > "$work/acked" &
writers=$!
must within 60 has_lines "$work/acked" 200
stalled moving
# kvctl contacts node 1 first.
must cluster kill 1
must within 60 has_lines "$work/acked" $(($(wc -l < "$work/acked") + 300))
ok "a backup waits for its pipe, and outlives a node" kill -0 $saver
flows moving
is "the backup succeeds" 0 echo $?
kill $writers
wait $writers
ok "it has every write acknowledged before its barrier, and none that began after it" \
  py judge "$work/moving" "$work/acked"
ok "it prints its summary on stderr" grep -E '^[0-9]+ keys, [0-9]+ changes during the backup, ' "$work/moving.err"
says "a pipe is verified" 0 'verified: * keys, * changes during the backup, *' verify - < "$work/moving"
must cluster wipe

# ---- all kinds of keys ----

NGROUPS=2 ok "one node starts" up 1
port=$(client_port 1)
must ctl import - --flight 256 < <(py rows 6000)
must ctl import - <<< '{"key_b64":"AP8=","value_b64":"AAH/"}'
must ctl put --ttl 1h a-session 1
must ctl put a-kept 1
must ctl put --ttl 1h a-saved 1
must py redis "$port" 'hset a-hash name ada' 'sadd a-set x' 'bf.add a-filter x' 'bf.reserve a-empty 0.01 100' 'select 15' 'zadd z 1 x'
stalled kinds --fast
# The scan has passed these keys, so their changes arrive through the watch.
must ctl put --ttl 1h a-code 1
must ctl del --prefix k000
must py redis "$port" 'expire a-kept 3600' 'persist a-saved' 'hset a-hash age 36' 'bf.add a-later y'
ok "a backup of all kinds of keys" flows kinds
ctl export > "$work/export"
is "has the keys and values of an export" "$(py sum "$work/export")" py sum "$work/kinds"
is "it records which keys expire, and when" "a-code a-kept a-session" py ending "$work/kinds" 3600
ok "has those of other databases" grep -F '{"key":"{db15}z"' "$work/kinds"
is "and the bits of Bloom filters" "a-filter a-later" \
  sh -c 'sed -n "s/^{\"filter\":\"\([^\"]*\)\".*/\1/p" "$1" | sort -u | paste -sd " "' - "$work/kinds"
ok "a drill restores all of them" ctl backup drill "$work/kinds"

stalled restarted --fast
must cluster kill 1
must cluster start 1 7<&-
must cluster wait
ok "a backup outlives the restart of the only node" flows restarted
ok "that backup verifies" verify "$work/restarted"
is "it matches the export" "$(py sum "$work/export")" py sum "$work/restarted"

# While kvctl is paused, the node discards its history of changes.
stalled again --fast
kill -STOP $saver
must cluster kill 1
KVD_ARGS+=" --watch-history-bytes 0" must cluster start 1 7<&-
must cluster wait
must ctl del k00100
for i in $(seq 12); do printf '{"key":"k00101","value":"%01000000d"}\n' "$i"; done | ctl import - 2> /dev/null
must ctl del k00101
kill -CONT $saver
ok "a backup restarts when its changes have been compacted" flows again
is "in a pipe it marks the earlier lines as void" 1 grep -c '^{"again"' "$work/again"
ctl export > "$work/export"
is "the restarted backup matches the export" "$(py sum "$work/export")" py sum "$work/again"

# ---- verify ----

says "the backup of an earlier cluster at the same addresses is not replaced" 4 \
  "kvctl: $file is a backup of cluster *" ctl backup "$file"
mv "$file" "$work/earlier"
must ctl backup "$file" --fast
says "a file replaces the old one" 0 '5??? keys, ?.? MB in *' ctl backup "$file" --fast
ok "the new file verifies" verify "$file"
ok "it also verifies with a BOM and CRLF line endings" verify - < <(printf '\xef\xbb\xbf' && sed 's/$/\r/' "$file")
says "a truncated file is rejected" 7 'kvctl: stdin: incomplete: the file ends after line 812' verify - < <(head -n 812 "$file")
says "a file with a changed byte is rejected" 7 'kvctl: stdin: damaged: lines 1 to * do not match their checksum' \
  verify - < <(sed '100s/vv/vw/' "$file")
says "a compressed file is recognized" 7 '*it is compressed*gzip -dc' verify - < <(gzip -1 < "$file")
says "an export is recognized" 7 '*an export can only be imported' verify "$work/export"
says "no cluster is needed" 0 'verified: *' ctl_to "127.0.0.1:$(client_port 7)" backup verify "$file"

# ---- what fails leaves the old file alone ----

before=$(sha256sum "$file"*)
limited() { (ulimit -f 500 && ctl backup "$file"); }
says "a file that cannot grow" 7 "kvctl: cannot write $file.part: File too large. No backup was written*" limited
says "a full disk" 7 'kvctl: cannot write /dev/full: No space left on device*' ctl backup /dev/full
says "a missing directory" 7 'kvctl: cannot create *: No such file*' ctl backup "$work/no/kvd.jsonl"
says "an unreachable cluster" 3 'kvctl: cannot reach *' ctl_to "127.0.0.1:$(client_port 7)" backup "$file"
left() { ctl backup - > >(head -c 1 > /dev/null); }
says "a pipe whose reader has left" 7 'kvctl: cannot write to stdout: Broken pipe*' left

# It is stopped as soon as its file is there.
exec 8< <(py catch "$file.part" "$BIN/kvctl" --endpoints "$(endpoints)" --timeout 1m backup "$file")
read -r saver <&8
says "a second backup to the same file is refused" 4 'kvctl: another backup is writing *' ctl backup "$file"
ok "and leaves the part of the first" test -f "$file.part"
kill -TERM "$saver"
kill -CONT "$saver"
is "a signal terminates a backup" -15 cat <&8
is "after these failures the old file is unchanged, and no other file remains" "$before" sh -c 'sha256sum "$1"*' - "$file"
stalled deaf
kill -TERM $saver
wait $saver
is "a signal also terminates a backup that is blocked on its pipe" 143 echo $?
exec 7<&-
echo left over > "$file.part"
chmod 644 "$file.part"
ln -s "$file" "$work/link"
ok "a leftover .part file does not block a backup" ctl backup "$work/link" --fast
is "its mode is not inherited, and a symbolic link is preserved" "600 777" sh -c 'stat -c %a "$1"* "$2" | paste -sd " "' - "$file" "$work/link"

# ---- a backup directory ----

must ctl del --prefix k
says "the directory is created" 0 "$work/all/kvd-20*Z-*.jsonl: * keys, *" ctl backup "$work/all/"
first=$(echo "$work"/all/*)
touch "$work/all/notes.txt" "$work/all/kvd-20200101T000000.000Z-0123456789abcdef.jsonl"
must ctl backup "$work/all" --keep 2
ok "--keep 2 keeps two" test -f "$first"
ok "and deletes the third" fits 0 "kvctl: deleted $first*, 1 older backup deleted" ctl backup "$work/all/" --keep 2
ok "which is the oldest" test ! -f "$first"
is "other files stay, and the backups of other clusters" 4 sh -c 'ls "$1" | wc -l' - "$work/all"
says "--keep requires a directory" 2 'kvctl: --keep must be *' ctl backup "$file" --keep 2
says "and keeps one at least" 2 'kvctl: --keep must be *' ctl backup "$work/all/" --keep 0
says "verify needs a file" 2 'kvctl: an argument is missing; usage: kvctl backup verify *' ctl backup verify
must cluster wipe

# ---- a secured cluster ----

SECURE=1 NGROUPS=2 ok "a secured node starts" up 1
must ctl put shop/1 x
says "a cluster with the same --initial-cluster does not replace the backup" 4 "kvctl: $file is a backup of cluster *" ctl backup "$file"
rm "$file"
says "root makes a backup without users" 0 '1 key, 0.? kB *' ctl backup "$file"
secret=$(ctl user add saver all:shop/ | grep -m 1 -oE 'kvd_[A-Za-z0-9]{32}')
saver() {
  KVCTL_ENDPOINTS="kvds://saver:$secret@127.0.0.1:$(client_port 1)/?ca=$CLUSTER_DIR/tls/ca.crt" \
    "$BIN/kvctl" --timeout 1m backup "$work/saved"
}
says "a user who cannot read all keys is denied" 6 'kvctl: DENIED a backup needs permission to read all keys, *kvctl --endpoints * user allow saver read,watch: admin' saver
must ctl user allow saver read:
says "a user without the admin permission is denied" 6 'kvctl: DENIED a backup needs permission to read the users, *' saver
must ctl user allow saver admin
says "a user without the watch permission is denied" 6 'kvctl: DENIED a backup needs permission to watch *' saver
ok "a denied backup leaves no file" test ! -e "$work/saved" -a ! -e "$work/saved.part"
must ctl user allow saver read,watch: admin
says "the permissions that the error names are sufficient" 0 '1 key, 1 user, *' saver
ok "users come with the hashes of their secrets" py knows "$work/saved" saver "$secret"

done_testing
