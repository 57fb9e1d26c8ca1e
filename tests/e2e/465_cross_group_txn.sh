#!/bin/bash
# tests/e2e/465_cross_group_txn.sh - cross-group transactions with kvctl, libkv and Redis clients, and under node failures.
# Tier: ci, asan-long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 37

# Two of five nodes are the majority of some groups, and not of others.
KVD_ARGS+=" --replicas 3"
ok "five nodes start" up 5
txn() { ctl txn "$@"; }
group_of() { ctl get --explain "$1" 2>&1 | sed -n 's/.* group=\([0-9]*\) .*/\1/p'; }

# ---- kvctl ----

# After a leader change a reply may be marked `repeated` and lack results, so callers retry.
transcript() {
  txn then put ann 100 then put bob 50 &&
    fits 0 $'70\n80\n'"groups=2 decided=$(group_of ann) rev=[1-9]*,[1-9]* tries=[1-9] waited=*ms" \
      txn if value ann = 100 then incr ann -30 then incr bob 30 --explain
}
ok "ann and bob are of two groups" test "$(group_of ann)" != "$(group_of bob)"
ok "a transfer between them succeeds, and --explain describes it" within 30 transcript
is "both are read at one point in time" $'70\n80' txn then get ann then get bob
exits "a false compare in the other group" 1 txn if value ann = 70 if value bob = 0 then del ann then del bob
says "--one-slot refuses them" 4 '*CROSS_SLOT*"ann"*"bob"*{tag}*' txn --one-slot then del ann then del bob
ok "and takes one tag" txn --one-slot then put '{t}a' x then put '{t}b' y
says "what fails in one group is done in none" 4 '*OVERFLOW*' txn then del ann then incr bob 9223372036854775807
says "a range needs one tag" 4 '*CROSS_SLOT*' txn then del ann then range a b
is "none of these has left a trace" $'70\n80' txn then get ann then get bob
says "JSON lists the groups after the single-slot fields" 0 \
  '{"succeeded":true,"rev":*,"at":{*},"results":?{*},{*}?,"ats":?{"group":*},{"group":*}?,"tries":*,"waited_ms":*}' \
  txn -o json then get ann then get bob
twice() { for _ in 1 2; do txn --idem pay-1 --token "$work/seen" then incr ann -5 then incr bob 5 || return; done; }
says "with --idem it is done once" 0 '*has already applied*' twice
seen() { for key in ann bob; do ctl_at 5 get --level session --token "$work/seen" "$key"; done; }
is "and its token stands for both groups" $'65\n85' seen

# ---- kv_atomic() ----

sanitize=()
[ "${BIN##*/}" != asan ] || sanitize=('-fsanitize=address,undefined')
ok "the example with kv_atomic() is built" gcc -Iclient "${sanitize[@]}" client/examples/transfer.c "$BIN/libkv.a" \
  -o "$work/transfer" -luv -lmsgpackc -lssl -lcrypto
nodes=$(endpoints)
ok "the example aborts on insufficient funds" within 30 fits 1 'refused in run 1' "$work/transfer" "$nodes" ann bob 66
ok "it aborts on a missing account" within 30 fits 1 'refused in run 1' "$work/transfer" "$nodes" nobody bob 1
# Pays from the pot to a key that is missing at first, until it is refused.
drain() {
  local rc=0 end=$((SECONDS + 300))
  while [[ $rc == [045] && $SECONDS -lt $end ]]; do
    "$work/transfer" "$nodes" pot "$1" 1
    rc=$?
  done
}
must txn then put pot 40
pids=()
for key in left right left right; do
  drain $key >> "$work/drained" 2>&1 &
  pids+=($!)
done
wait "${pids[@]}"
echo "# $(grep -c '^moved' "$work/drained") moved, $(grep '^moved' "$work/drained" | grep -vc 'run 1$') of them in a later run"
sum() { awk '{ sum += $1 } END { print sum }'; }
is "four processes empty a pot" 0 txn then get pot
is "each until it is refused" 4 grep -c '^refused' "$work/drained"
is "and nothing is paid twice, or lost" 40 sum < <(txn then get left then get right)

# ---- a bank, and Redis clients beside it ----

"$python" "$e2e/bank.py" 3600 "$(for i in 1 2 3 4 5; do client_port $i; done | paste -sd ,)" bank/ > "$work/bank" 2>&1 &
bank=$!
goes_on() {
  local want=$(($(grep -c going "$work/bank") + 3))
  more() { [ "$(grep -c going "$work/bank")" -ge "$want" ]; }
  within 60 more
}
ok "a bank works over groups" goes_on
if command -v redis-cli > /dev/null; then
  beside() {
    txn then put ann 0 then put bob 0 || return
    redis_at 1 -r 30 incr bob > /dev/null &
    for _ in $(seq 10); do txn then incr ann 1 then incr bob 100 || return; done
    wait $!
  }
  ok "redis-cli counts on a key that transactions write" beside
  is "and sees all of both" $'10\n1030' redis_at 2 mget ann bob
else
  skip_all 2 "redis-cli" "redis-tools is not installed"
fi
must cluster kill "$(busiest)"
ok "transfers continue when a node is killed" goes_on
ok "which comes back" up 5
ok "transfers still continue" goes_on
kill "$bank"
ok "each sum that it saw was right" wait "$bank"
grep -v going "$work/bank" | sed 's/^/# /'
read -ra accounts < <(printf 'then get bank/%d ' 0 1 2 3 4 5 6 7)
is "so is the last" 800 sum < <(txn "${accounts[@]}")

# ---- a group without a majority ----

# Prints two voters of ann's group, and keys of two groups that have a majority without them.
choose() {
  PYTHONPATH=$e2e "$python" - "$(client_port 1)" << 'PY'
import itertools, sys, rpc
conn = rpc.Conn(int(sys.argv[1]), timeout=60)
voters = {g[b"id"]: set(g[b"voters"]) for g in conn.call("cluster.status")[b"groups"]}
group = lambda key: conn.call("kv.get", key)[b"at"][0]
keys = {group(f"k{i}"): f"k{i}" for i in range(40)}
for down in itertools.combinations(voters[group("ann")], 2):
    safe = [key for g, key in keys.items() if len(voters[g] - set(down)) >= 2]
    if len(safe) >= 2:
        print(*down, *safe[:2])
        break
PY
}
must within 60 choose
read -r one two near far < "$work/within.out"
lost=$(group_of ann)
ok "three keys are set" txn then put ann 10 then put "$near" 10 then put "$far" 10
must cluster kill "$one" "$two"
ok "without two nodes, other groups stay available" txn then incr "$near" 1 then incr "$far" -1
# Use one node: a client that fails over from a silent node cannot know the outcome.
living=$(seq 5 | grep -vxm 1 -e "$one" -e "$two")
ok "a group without a majority is named, and nothing is done" within 60 fits 4 "*TIMEOUT*group ${lost}[!0-9]*" \
  ctl_at "$living" --timeout 1s txn then incr "$near" 5 then incr "$far" 5 then incr ann -10
is "the other keys of that transaction are free" $'11\n9' txn then get "$near" then get "$far"
ok "the nodes come back" up 5
is "all three keys have the right values" $'10\n11\n9' txn then get ann then get "$near" then get "$far"

# ---- permissions ----

secure() { nodes_end && SECURE=1 KVD_ARGS=${KVD_ARGS% --replicas 3} up 1; }
ok "a secured node starts" secure
secret=$(ctl user add shop all:ann read:bob | grep -o 'kvd_[A-Za-z0-9]*')
shop() { KVCTL_ENDPOINTS="kvds://shop:$secret@127.0.0.1:$(client_port 1)/?ca=$CLUSTER_DIR/tls/ca.crt" kvctl txn "$@"; }
ok "a user writes one key and compares another" within 30 shop if exists bob = false then put ann 1
says "the transaction is denied if one key is not writable" 6 '*DENIED user shop lacks the write permission on bob*' shop then put ann 2 then put bob 2
is "and nothing is written" $'1\n(not found)' txn then get ann then get bob
done_testing
