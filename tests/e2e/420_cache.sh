#!/bin/bash
# tests/e2e/420_cache.sh - kvctl cache and kv_fill() compute a value once for many concurrent callers.
# Tier: long, asan-full-steps
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 29

# Runs are counted on a single node, because each leader change may cause another run.
ok "a node starts" up 1
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS

# job NAME OUTPUT: records its run, and prints OUTPUT once $work/NAME.go exists.
cat > "$work/job" << EOF
#!/bin/sh
echo run >> "$work/\$1.runs"
while [ ! -e "$work/\$1.go" ] && [ -d "$work" ]; do sleep 0.05; done
echo "\$2"
EOF
chmod +x "$work/job"
cache() { kvctl cache "$@"; }
runs() { wc -l < "$work/$1.runs"; }
has_runs() { [ -e "$work/$1.runs" ] && [ "$(runs "$1")" -ge "$2" ]; }
holds() { [ "$(ctl get --raw "$1")" = "$2" ]; }

# crowd NAME N: starts N callers in the background. crowd_end NAME: releases the job and waits for them.
crowd() {
  pids=()
  for _ in $(seq "$2"); do
    cache "$1" --ttl 1h -- "$work/job" "$1" value >> "$work/$1.out" &
    pids+=($!)
  done
}
crowd_end() {
  touch "$work/$1.go"
  for pid in "${pids[@]}"; do wait "$pid" || echo failed >> "$work/$1.out"; done
}
printed() { sort "$work/$1.out" | uniq -c | xargs; }

herd=20
[ "${KV_TEST_LONG:-}" != 1 ] || herd=100
crowd herd $herd
must within 60 has_runs herd 1
exits "a caller with --wait 0 fails while the command runs" 1 cache herd --ttl 1h --wait 0 -- true
exits "a command may take longer than its token's 5 s" 1 cache herd --ttl 1h --wait 6s -- true
crowd_end herd
is "$herd processes print the output" "$herd value" printed herd
is "and one has run the command" 1 runs herd
is "the next one runs nothing" value cache herd --ttl 1h -- false
must ctl del herd
is "until the key is deleted" new cache herd --ttl 1h -- echo new

exits "a command's exit status is passed through" 7 cache bad --ttl 1h -- sh -c 'echo half; exit 7'
exits "it has stored nothing" 1 ctl get bad
is "and the next one does not wait" good cache bad --ttl 1h --wait 0 -- echo good
exits "a command that does not exist" 127 cache none --ttl 1h -- /no/such/command
bytes() { cache bytes --ttl 1h -- "$@" | od -An -tx1 | xargs; }
bytes printf 'a\0\377' > /dev/null
is "any bytes are kept" "61 00 ff" bytes false
long() { cache long --ttl 1h -- head -c 3000000 /dev/zero 2> /dev/null | wc -c; }
is "a long output is printed in full" 3000000 long
exits "and not kept" 1 ctl get long
exits "without --ttl it says so" 2 cache k -- true

is "a value that was invalidated meanwhile is printed" old \
  cache race --ttl 1h -- sh -c 'kvctl del race > /dev/null 2>&1; echo old'
exits "and not kept" 1 ctl get race

stale() { cache stale --ttl 100ms --stale 1h -- "$work/job" stale second; }
is_refreshing() { [ "$(stale)" = first ] && has_runs stale 1; }
cache stale --ttl 100ms --stale 1h -- echo first > /dev/null
ok "a stale value is printed while the refresh runs" within 30 is_refreshing
is "to others, too" first stale
touch "$work/stale.go"
ok "the value is refreshed in the background" within 30 holds stale second
is "by one of them" 1 runs stale

kvctl cache killed --ttl 1h -- "$work/job" killed value > /dev/null &
filler=$!
must within 30 has_runs killed 1
crowd killed 5
{ kill -9 "$filler" && wait "$filler"; } 2> /dev/null
must within 60 has_runs killed 2
crowd_end killed
is "a filler that is killed is replaced" "5 value" printed killed
is "by one" 2 runs killed

sanitize=()
[ "${BIN##*/}" != asan ] || sanitize=('-fsanitize=address,undefined')
ok "a program with kv_fill() is built" gcc -I. "${sanitize[@]}" "$e2e/client_fill.c" "$BIN/libkv.a" \
  -o "$work/fill" -luv -lmsgpackc -lssl -lcrypto
pids=()
for way in loop wait loop wait loop wait; do
  "$work/fill" "$KVCTL_ENDPOINTS" program $way >> "$work/program.out" &
  pids+=($!)
done
crowd_end program
is "33 calls in six processes compute once" "1 computed 33 value" printed program

must nodes_end
ok "three nodes start" up 3
KVCTL_ENDPOINTS=$(endpoints)
must ctl put herd value
group=$(ctl get herd -o json | "$python" -c 'import json, sys; print(json.load(sys.stdin)["at"]["group"])')
leader_find() {
  leader=$(ctl status -o json | "$python" -c 'import json, sys
print(next(g["leader"] for g in json.load(sys.stdin)["groups"] if g["id"] == int(sys.argv[1])))' "$group") &&
    [ "$leader" -gt 0 ]
}
crowd '{herd}lost' 10
must within 30 has_runs '{herd}lost' 1
must within 30 leader_find # Only now: in a new cluster leaders still move.
must cluster kill "$leader"
ok "the next leader lets another one run it" within 60 has_runs '{herd}lost' 2
crowd_end '{herd}lost'
is "all print the output" "10 value" printed '{herd}lost'
ok "which is kept" holds '{herd}lost' value

done_testing
