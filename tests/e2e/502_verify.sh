#!/bin/bash
# tests/e2e/502_verify.sh - kvd --verify, --check and --report on sound and damaged data directories.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 19

data=$work/data
node=(--id 1 --data-dir "$data" --listen "127.0.0.1:$(client_port 1)" --reserve-bytes 1M --journal-bytes 1M)

# says STATUS TEXT ARGUMENT...: kvd exits with STATUS, and prints TEXT.
says() {
  "$BIN/kvd" "${@:3}" > "$work/out" 2>&1
  local status=$?
  cat "$work/out"
  [ "$status" -eq "$1" ] && grep -qF -- "$2" "$work/out"
}
listing() { (cd "$data" && find . -printf '%p %s %T@ %C@\n' | sort); }

# zero FILE: a copy of the stopped node has zeros in each leaf of that file with the key key-150.
zero() {
  rm -rf "$data" && cp -a "$work/whole" "$data" || return
  grep -abo key-150 "$data/$1" | while IFS=: read -r offset _; do
    dd if=/dev/zero of="$data/$1" bs=4096 seek=$((offset / 4096)) count=1 conv=notrunc status=none
  done
}

released() {
  local archive dir
  for archive in tests/data/0.[2-9]*/{three,fences,continuous}.tar.gz; do
    [ -f "$archive" ] || continue
    rm -rf "$work/old" && mkdir "$work/old" && tar -xzf "$archive" -C "$work/old" || return
    for dir in "$work"/old/n[1-9]; do
      says 0 "No damage" --data-dir "$dir" --verify || return
    done
  done
}
ok "the data of each release since 0.2.0 is sound" released
ok "a directory without data is an error" says 7 "holds no data" --data-dir "$work" --verify

"$BIN/kvd" "${node[@]}" --groups 1 --checkpoint-ms 100 > "$work/log" 2>&1 &
pid=$!
must within 30 ctl_at 1 put key value
for i in {100..299}; do printf '{"key":"key-%d","value":"value-%d%0100d"}\n' "$i" "$i" 0; done > "$work/keys.jsonl"
must ctl_at 1 import "$work/keys.jsonl"
must within 30 grep -q key-299 "$data/state/data.mdb"
ok "the directory of a running node is refused" says 7 "stop the node" --data-dir "$data" --verify
kill "$pid"
must wait "$pid"
before=$(listing)
ok "a stopped node is sound" says 0 "No damage" --data-dir "$data" --verify
is "no file has changed" "$before" listing
must cp -a "$data" "$work/whole"

must zero state/data.mdb
ok "a zeroed leaf of the state is named" says 1 "NO state/data.mdb: page" --data-dir "$data" --verify
ok "--check does not promise a start" says 0 "needs other replicas" "${node[@]}" --check
# Which page is zeroed varies. If opening the store reads it, --report has already verified the file.
has_remedy() { says 7 state/data.mdb --data-dir "$data" --report && grep -E "run kvd --verify|start the node: it rebuilds" "$work/out"; }
ok "--report names the file and the remedy" has_remedy

must rm -r "$data"
must cp -a "$work/whole" "$data"
must gcc -shared -fPIC -o "$work/unreadable.so" "$e2e/unreadable_block.c"
unreadable() {
  printf 'an unreadable block' | dd of="$data/log/data.mdb" conv=notrunc status=none &&
    KV_UNREADABLE_OFFSET=0 LD_PRELOAD=$work/unreadable.so says "$@"
}
ok "a read error is not taken for damage" unreadable 7 "?  log/data.mdb: page 0 cannot be read" --data-dir "$data" --verify

must zero log/data.mdb
ok "a zeroed leaf of the log needs a replacement" says 8 "kvctl node replace" --data-dir "$data" --verify
ok "--check says so too" says 8 "This node cannot start" "${node[@]}" --check
must touch "$data/SUSPECT.log"
ok "a start confirms that suspicion, and stops for good" says 8 "log/data.mdb: page" "${node[@]}"

must rm -r "$data"
must cp -a "$work/whole" "$data"
must touch "$data/SUSPECT.state"
"$BIN/kvd" "${node[@]}" > "$work/log" 2>&1 &
pid=$!
unconfirmed() { within 30 grep damage=not_confirmed "$work/log" && [ ! -e "$data/SUSPECT.state" ]; }
ok "a suspicion of a sound file is dropped" unconfirmed
must within 30 ctl_at 1 get key
kill "$pid"
must wait "$pid"

# The same node with a compacted log, from which it cannot replay its state.
"$BIN/kvd" "${node[@]}" --checkpoint-ms 100 --log-window 64 > "$work/log" 2>&1 &
pid=$!
must within 30 ctl_at 1 put key value
compacted() {
  for i in {1..20}; do ctl_at 1 put key "$i" > /dev/null || return; done
  curl -fsS "http://127.0.0.1:$(http_port 1)/metrics" | grep '^kvd_group_compactions_total{.*group="1".*} [1-9]'
}
must within 30 compacted
kill "$pid"
must wait "$pid"
must rm -r "$work/whole"
must cp -a "$data" "$work/whole"
must zero state/data.mdb
ok "--verify tells a single node to restore a backup" says 8 "restore a backup" --data-dir "$data" --verify
ok "--check says so too" says 8 "restore a backup" "${node[@]}" --check
ok "and so does the start" says 8 "restore a backup" "${node[@]}"

# flip FILE TEXT: a copy of the stopped node has another last byte in each TEXT of that file.
flip() {
  rm -rf "$data" && cp -a "$work/whole" "$data" || return
  grep -abo "$2" "$data/$1" | while IFS=: read -r offset _; do
    printf '!' | dd of="$data/$1" bs=1 seek=$((offset + ${#2} - 1)) conv=notrunc status=none
  done
}
must flip state/data.mdb value-150
ok "a damaged row needs a backup too" says 8 "rows of group 1" --data-dir "$data" --verify
"$BIN/kvd" "${node[@]}" > "$work/log" 2>&1 &
pid=$!
ok "a start halts that group with the same advice" within 30 grep "is=halted.*restore a backup" "$work/log"
kill "$pid"
must wait "$pid"

must rm -r "$data/state"
ok "a missing state is not called damage" says 7 "restore the original files" --data-dir "$data" --verify
done_testing
