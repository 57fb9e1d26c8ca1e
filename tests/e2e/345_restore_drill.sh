#!/bin/bash
# tests/e2e/345_restore_drill.sh - a backup taken under load and faults is recovered by drill, import and restore.
# Tier: long
# shellcheck disable=SC2016,SC2317  # scripts for other shells; functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 59

file=$work/kvd.jsonl
items=$(seq -s ' ' 500)
mkdir "$work/tmp"
export TMPDIR=$work/tmp

# How many keys a backup or an export holds, and their sum; read without kvctl.
sum_of() {
  "$python" -c '
import hashlib, json, sys
keys = {}
for line in map(json.loads, sys.stdin):
    key = line.get("key", line.get("key_b64"))
    if "again" in line:
        keys = {}
    elif key is not None:
        keys[key] = None if "gone" in line else line.get("value", line.get("value_b64"))
        if key.startswith("seen/"):  # A filter gets another id.
            keys[key] = "filter"
pairs = sorted(p for p in keys.items() if p[1] is not None)
print(len(pairs), hashlib.sha256(repr(pairs).encode()).hexdigest())'
}
# Clusters that are bootstrapped within the same second start at the same revision.
next_second() {
  local now
  now=$(date +%s)
  while [ "$(date +%s)" -le "$now" ]; do sleep 0.05; done
}
with_redis() {
  if command -v redis-cli > /dev/null; then "$@"; else skip "$2" "redis-cli is not installed"; fi
}
# Prints how many items the filters contain, a lookup in the empty filter, and a TTL in hours.
filters() {
  printf '%s\n' "bf.mexists seen/large $items" "bf.mexists seen/layers $items" 'bf.exists seen/ends 1' | redis_at 2 | grep -cx 1
  redis_at 2 bf.exists seen/empty 1
  echo $((($(redis_at 2 ttl seen/ends) + 1800) / 3600))
}
# A write with a session and a sequence number, as a client would retry it.
numbered() {
  PYTHONPATH=$e2e "$python" -B -c '
import rpc, sys
try:
    rpc.Conn(int(sys.argv[1]), timeout=60).call("kv.incr", b"paid", 5, {"session": 77, "seq": 1, "stamp": int(sys.argv[2])})
    print("done")
except rpc.RpcError as error:
    print(error)' "$(client_port 2)" "$stamp"
}

# ---- a cluster that is in use ----

ok "three nodes start" up 3
must ctl import - --flight 512 < <(seq -f '{"key":"user/%05g","value":"ann"}' 20000)
must ctl import - <<< '{"key_b64":"/wA=","value_b64":"AAH/"}'
must ctl put --ttl 1h session 1
stamp=$(date +%s%3N)
is "a write with a sequence number is applied" "done" numbered
must ctl put --token "$work/token" seen 1
rev=$(ctl get -o json seen | sed 's/.*"rev":\([0-9]*\).*/\1/')
fence=$(ctl lock job --wait 1m -- sh -c 'echo "$KVCTL_FENCE"')
"$BIN/kvctl" --endpoints "$(endpoints)" watch --pos --prefix user/ > /dev/null 2> "$work/pos" &
must within 60 test -s "$work/pos"
kill $! && wait $! 2> /dev/null
pos=$(grep -oE '[0-9a-f]{16,}' "$work/pos" | tail -n 1)
if command -v redis-cli > /dev/null; then
  printf '%s\n' 'sadd tags a' 'select 3' 'hset cart pears 2' 'zadd best 1.5 ann' | redis_at 1 > /dev/null
  {
    printf '%s\n' 'bf.reserve seen/large 0.001 200000' 'bf.reserve seen/empty 0.01 10' 'bf.add seen/ends 1' 'expire seen/ends 3600'
    echo "bf.madd seen/large $items"
    echo "bf.madd seen/layers $items"
  } | redis_at 1 > /dev/null
  script=$(redis_at 1 script load 'return 42')
fi
load_begin --writers 2
must load_goes_on 100
head -n -1 "$work/acked" > "$work/before"

# kvctl blocks on its pipe during its scan, while keys that it has read change and a node is killed.
mkfifo "$work/pipe"
kvctl --endpoints "$(endpoints)" backup - > "$work/pipe" 2> "$work/backup.out" &
backup=$!
exec 7< "$work/pipe"
sed -u '\,user/00002,q' <&7 > "$file"
ok "a backup is in progress" kill -0 $backup
must ctl del user/00001
must ctl put user/00002 changed
must cluster kill 1
cat <&7 >> "$file"
exec 7<&-
ok "it outlives a node" wait $backup
must load_end
must cluster start 1
ok "the backup verifies" ctl backup verify "$file"
sum=$(sum_of < "$file")
keys=$(sed -E ':a; s/([0-9])([0-9]{3})($|,)/\1,\2\3/; ta' <<< "${sum% *}")
head -n 8000 "$file" > "$work/cut"
sed 's|"user/12345","value":"ann"|"user/12345","value":"anm"|' "$file" > "$work/flipped"

# ---- the drill ----

says "a drill restores it here, and compares" 0 \
  "*$TMPDIR/kvd-drill.*: $keys keys *verified*" ctl backup drill "$file"
# stranger_served: pauses a drill once its node is ready, and asks the node for a key without a certificate.
stranger_served() {
  local drill port
  "$BIN/kvctl" --endpoints "$(endpoints)" backup drill "$file" > /dev/null 2>&1 &
  drill=$!
  until pgrep -P "$drill" > "$work/node"; do kill -0 "$drill" || return; done
  kill -STOP "$drill"
  within 60 grep -aq -e --initial-cluster "/proc/$(< "$work/node")/cmdline"
  port=$(grep -aoP '1=127.0.0.1:\K[0-9]+' "/proc/$(< "$work/node")/cmdline")
  within 60 curl -fsS --noproxy '*' "http://127.0.0.1:$((port + 2))/readyz" > /dev/null
  ctl_to "127.0.0.1:$port" count
  ctl_to "kvds://127.0.0.1:$port/?ca=$(echo "$TMPDIR"/kvd-drill.*/tls/ca.crt)" count
  stat -c %a "$TMPDIR"/kvd-drill.*
  kill -CONT "$drill"
  wait "$drill"
}
says "its node and its directory are private" 0 "*TLS*DENIED*700" stranger_served
is "nothing is left of it" "" ls -A "$TMPDIR"
noted() { ctl check --all | grep -i 'last drill' | grep '^ok'; }
ok "kvctl check shows the drill" within 30 noted
says "a changed byte fails a drill" 7 "kvctl: */flipped: *" ctl backup drill "$work/flipped"

# ---- keys were deleted by mistake ----

says "a cluster with keys is not restored" 4 \
  "*already has keys*kvctl --endpoints * import $file" ctl restore "$file"
ok "and stays open" ctl put user/00003 newer
must ctl del --prefix user/1
must ctl del seen
says "a damaged backup is not imported" 7 "kvctl: */flipped: *" ctl import "$work/flipped"
is "none of its keys was written" 0 ctl count --prefix user/1
says "a prefix is put back where it is missing" 0 "kvctl: 10,000 keys imported; 9,999 already present" \
  ctl import "$file" user/ --missing
is "what was written since stays" newer ctl get user/00003
exits "a key deleted before the backup barrier is not imported" 1 ctl get user/00001
exits "nor what has another prefix" 1 ctl get seen
says "without --missing the backup's value overwrites the key" 0 "kvctl: 1 key imported" ctl import - user/00003 < <(cat "$file")
is "also from a pipe" ann ctl get user/00003
must ctl del --prefix seen/
ctl import "$file" seen/ --missing 2> /dev/null
with_redis is "Bloom filters come back with their bits" $'1001\n0\n1' filters
must ctl backup "$work/other" --fast

# ---- the cluster is lost ----

ok "the cluster is wiped" nodes_end
NGROUPS=16 ok "five nodes with 16 groups start" up 5
says "a truncated file is not restored" 7 "kvctl: */cut: incomplete: *" ctl restore "$work/cut"
says "nor an export" 7 "kvctl: stdin is not a backup: * kvctl *import -" ctl restore - <<< '{"key":"a","value":"1"}'
says "nor what is compressed" 7 "kvctl: stdin is compressed by gzip; try: zcat FILE | kvctl *restore -" \
  ctl restore - < <(gzip -c "$work/cut")
is "which leaves the cluster open and empty" 0 ctl count

entries() { ctl status -o json | grep -o '"commit":[0-9]*' | awk -F : '{ n += $2 } END { print n }'; }
wanted=$(($(entries) + 300))
kvctl --endpoints "$(endpoints)" restore "$file" --flight 2 > "$work/first.out" 2>&1 &
restore=$!
has_begun() { [ "$(entries)" -ge "$wanted" ]; }
ok "a restore puts keys" within 60 has_begun
kill -KILL $restore
killed() { wait "$restore"; [ $? -eq 137 ]; }
ok "and is killed half-way" killed 2> /dev/null
ok "writes are rejected" within 10 fits 4 "*being restored*" ctl --timeout 1s put intruder 1
ok "reads are rejected" within 10 fits 4 "*being restored*" ctl --timeout 1s get paid
ok "stale reads are rejected" within 10 fits 4 "*being restored*" ctl_at 5 --timeout 1s range --level stale
with_redis says "Redis commands are rejected" 0 "*being restored*" redis_at 4 set intruder 1
with_redis says "so is an MGET of several slots" 0 "*being restored*" redis_at 4 mget paid intruder
with_redis says "and DBSIZE" 0 "*being restored*" redis_at 4 dbsize
exits "another backup is refused" 4 ctl restore "$work/other"
says "the same backup resumes, also from a pipe" 0 "*resuming*restored $keys keys *verified?The cluster is open*" ctl restore - < <(cat "$file")
exported() { ctl export | sum_of; }
is "number and sum are the backup's" "$sum" exported
is "the last line for a key determines its value" changed ctl get user/00002
ok "every write acknowledged before the backup is present" \
  "$BIN/kvload" verify --endpoints "$(endpoints)" --acked "$work/before"
says "a key keeps its remaining TTL" 0 '*"ttl_ms":3??????[,\}]*' ctl get -o json session
asked() { printf '%s\n' 'smembers tags' "evalsha $script 0" 'select 3' 'hget cart pears' 'zscore best ann' | redis_at 5 | xargs; }
with_redis is "Redis clients find their databases, types and scripts" "a 42 OK 2 1.5" asked
with_redis is "Bloom filters know their items" $'1001\n0\n1' filters

# ---- state that old clients still hold ----

says "an old token is refused" '[247]' "*token*" ctl get --level session --token "$work/token" seen
says "an old watch position is rejected" 2 "*pos belongs to another cluster*" timeout 120 kvctl --endpoints "$(endpoints)" watch --prefix user/ --from "$pos"
says "a retried write gets SESSION_EXPIRED" 0 "SESSION_EXPIRED*" numbered
is "it is not applied twice" 5 ctl get paid
exits "an old revision does not fit" 1 ctl put --if-rev "$rev" seen 2
must ctl lock job --wait 1m -- kvctl put seen 3
says "an old lock token loses against a new one" 4 "*FENCED*" ctl put --fence "$fence" seen 4

# ---- with users ----

ok "that cluster is wiped" nodes_end
SECURE=1 ok "a secured node starts" up 1
must ctl user add web all:web/ --no-login
ctl user add ann like:web | grep -o 'kvd_[A-Za-z0-9]*' > "$work/secret"
must ctl user add ops admin
must ctl put web/a 1
ok "its backup is taken" ctl backup "$work/users"
must nodes_end
next_second
says "a drill needs no cluster" 0 "*: 1 key *verified*" \
  "$BIN/kvctl" --endpoints "127.0.0.1:$(client_port 1)" backup drill - < <(cat "$work/users")
must up 1
says "users are not dropped for a cluster without TLS" 4 "*the backup has 3 users, *" ctl restore "$work/users"
must ctl put newer 1
says "import leaves them out, and says so" 0 "kvctl: 1 key imported; 3 users skipped: *" ctl import "$work/users"
must nodes_end
SECURE=1 ok "another secured node starts" up 1
must ctl user add ops read:ops/
says "restore names the users" 0 "restored 1 key in *
restored users: web, ann. *
users left unchanged in this cluster: ops
*" ctl restore "$work/users"
as_ann() {
  "$BIN/kvctl" --endpoints "kvds://ann@$(endpoints)/?ca=$CLUSTER_DIR/tls/ca.crt" --secret-file "$work/secret" --timeout 1m "$@"
}
is "restored users log in with their old secrets" 1 as_ann get web/a
exits "they have only their old permissions" 6 as_ann put other 1

# ---- a cluster that is older than the backup's ----

must ctl del web/a
old_dir=$CLUSTER_DIR
must cluster down
next_second
export CLUSTER_DIR=$work/newer
must up 1
must ctl put a 1
must ctl backup "$work/ahead"
must nodes_end
export CLUSTER_DIR=$old_dir
must cluster up
says "higher revisions than the cluster's are refused" 4 "refused: the backup has revisions up to * first-rev = *" \
  ctl restore "$work/ahead"
says "a backup of the same cluster is accepted" 0 "restored 1 key in *" ctl restore "$work/users"
done_testing
