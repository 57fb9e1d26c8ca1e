#!/bin/bash
# tests/e2e/347_import_from_other_stores.sh - kvctl import loads data from a real etcd, a real Redis, a Consul export and custom JSON.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 32

PATH=$tools/etcd/usr/bin:$PATH
export ETCDCTL_API=3
unset REDISCLI_AUTH REDISCLI_USER
ok "a node starts" up 1

# ---- etcd ----

etcd_url=http://127.0.0.1:$(client_port 6)
etcdctl() { command etcdctl --endpoints "$etcd_url" --command-timeout 60s "$@"; }
etcd_start() {
  etcd --data-dir "$1" --listen-client-urls "$etcd_url" --advertise-client-urls "$etcd_url" \
    --listen-peer-urls "http://127.0.0.1:$(peer_port 6)" > "$work/etcd.log" 2>&1 &
  etcd_pid=$!
  within 60 etcdctl get nothing
}
etcd_fill() {
  local block lease i
  for block in $(seq 10 39); do
    { echo; seq -f "put e/$block/%g value-ä" 100; printf '\n\n'; } | etcdctl txn > /dev/null || return 1
  done
  etcdctl put e/empty '' && printf '\0\377\n' | etcdctl put $'e/\xff' &&
    head -c 1200000 /dev/zero | etcdctl put e/long && etcdctl put "e/$(printf '%0500d' 1)" 1 || return 1
  lease=$(etcdctl lease grant 3600 | cut -d ' ' -f 2)
  for i in $(seq 17); do etcdctl put --lease "$lease" "leased/$i" 1 || return 1; done
}
from_etcd() { etcdctl get "" --prefix -w json | ctl import - "$@" 2>&1; }
same_as_etcd() {
  "$python" - <(etcdctl get e/ --prefix -w json) <(ctl export e/) << 'END'
import json, sys
from base64 import b64decode
theirs = {b64decode(i["key"]): b64decode(i.get("value", "")) for i in json.load(open(sys.argv[1]))["kvs"]}
part = lambda line, name: line[name].encode() if name in line else b64decode(line[name + "_b64"])
ours = {part(l, "key"): part(l, "value") for l in map(json.loads, open(sys.argv[2]))}
print(len(ours), ours == {k: v for k, v in theirs.items() if len(k) <= 480 and len(v) <= 1 << 20})
END
}
if command -v etcd > /dev/null && type -P etcdctl > /dev/null; then
  must etcd_start "$work/etcd"
  ok "etcd takes keys" etcd_fill
  says "they are imported, and what is left out is a failure" 1 \
    '*3,002 keys imported; not as one transaction; 17 skipped, the first "leased/1" *--leased*; 2 skipped, the first "e/000*' from_etcd
  is "byte for byte" "3002 True" same_as_etcd
  is "none had a lease" 0 ctl count --prefix leased/
  from_etcd leased/ --leased > /dev/null
  is "--leased takes those" 17 ctl count --prefix leased/
  etcdctl snapshot save "$work/snapshot.db" > /dev/null 2>&1
  exits "a snapshot is not read" 7 ctl import "$work/snapshot.db"
  ok "it is recognized" grep -x "kvctl: .* is an etcd snapshot, .* etcdctl snapshot restore FILE .*" "$work/exits.out"
  kill "$etcd_pid" && wait "$etcd_pid" 2> /dev/null
  ctl del --prefix e/1 > /dev/null
  etcdctl snapshot restore "$work/snapshot.db" --data-dir "$work/old" > /dev/null 2>&1
  must etcd_start "$work/old"
  from_etcd e/ --missing > "$work/missing.out"
  ok "the procedure in the error message imports its keys" grep "1,000 keys imported; 2,002 already present" "$work/missing.out"
  kill "$etcd_pid" && wait "$etcd_pid" 2> /dev/null
else
  skip_all 8 etcd "etcd or etcdctl is not installed; run: make deps"
fi

# ---- Redis ----

old() { REDISCLI_AUTH=word redis-cli -h 127.0.0.1 -p "$(client_port 7)" "$@"; }
from_redis() { "$python" ops/from-redis.py "127.0.0.1:$(client_port 7)" "$@"; }
# The answers of both to commands on stdin.
alike() { tee "$work/asked" | old --raw > "$work/theirs" && redis_at 1 < "$work/asked" | diff -a "$work/theirs" -; }
if command -v redis-check-rdb > /dev/null; then
  # Debian's redis-server is this link, and a service.
  ln -s "$(command -v redis-check-rdb)" "$work/redis-server"
  "$work/redis-server" --bind 127.0.0.1 --port "$(client_port 7)" --dir "$work" --requirepass word --save '' > "$work/redis.log" &
  must within 60 old ping
  {
    seq -f 'set r/%g text' 700
    cat << END
set bytes "\x00\xff\r\n"
set magic "\xff\xfekvd\x00\x01\xfdh\x01a\x01b"
set empty ""
set session 1 ex 3600
set year 1 ex 31536000
hset hash name ann long $(printf '%0200d' 1) none ""
sadd set 1 2 3
zadd zset 2.5 b 2.5 a -inf first 1000 last
rpush list 1
pfadd "visitors\x1b" ann
geoadd places 13.36 38.11 Palermo
setbit bits 7 1
setrange long 1048576 x
set {db3}mine 1
select 3
hset hash of three
save
END
  } | old --raw > /dev/null
  exits "from-redis.py needs the password" 1 from_redis
  ok "and says so" grep -x "from-redis: .* NOAUTH .* Set REDISCLI_AUTH" "$work/exits.out"
  bring() { (set -o pipefail && REDISCLI_AUTH=word from_redis 2> "$work/redis.err" | ctl import - 2>&1); }
  says "a running Redis is imported, and what is left out is a failure" 1 "kvctl: 712 lines imported; not as one transaction" bring
  says "what is left out is counted" 0 "*712 keys; *1 of type list (first key: ?list?); *1 too long*1 whose name*" \
    head -n 1 "$work/redis.err"
  says "values whose commands kvd lacks are reported" 0 \
    '*PFCOUNT*"visitors?u001b"*GEO *"places"*(SETBIT)*(PFADD)*(GEOADD)*(RPUSH)*' cat "$work/redis.err"
  ok "kvd answers as Redis does" alike << 'END'
get r/700
get bytes
type magic
get magic
exists empty
hgetall hash
smembers set
zrange zset 0 -1 withscores
ttl hash
select 3
hgetall hash
END
  ok "keys keep their TTLs" test "$(redis_at 1 ttl session)" -gt 3000 -a "$(redis_at 1 ttl year)" -gt 31530000
  one() { (set -o pipefail && REDISCLI_AUTH=word from_redis 3 | wc -l); }
  is "one database can be chosen, and is complete" 1 one
  exits "dump.rdb is not read" 7 ctl import "$work/dump.rdb"
  ok "it is recognized" grep -x "kvctl: .* is a dump.rdb, .*from-redis.py.*" "$work/exits.out"
else
  skip_all 10 Redis "redis-tools is not installed"
fi
exits "from-redis.py prints its usage" 2 "$python" ops/from-redis.py 6379
exits "it reports an unreachable server" 1 "$python" ops/from-redis.py "127.0.0.1:$(peer_port 7)"
is "in one line" 1 wc -l < "$work/exits.out"

# ---- Consul, which Debian lacks ----

printf '[\n\t{\n\t\t"key": "c/",\n\t\t"flags": 0,\n\t\t"value": ""\n\t},\n\t{\n\t\t"key": "c/1",\n\t\t"flags": 42,\n\t\t"value": "YW5u"\n\t}\n]\n' > "$work/consul.json"
says "Consul's export is imported" 0 "*keys with flags*: 1, *2 keys imported" ctl import - < "$work/consul.json"
is "with its values" ann ctl get c/1
(cd "$work" && echo '{}' > meta.json && tar czf consul.snap meta.json)
exits "its snapshot is not read" 7 ctl import "$work/consul.snap"
unpacked() { zcat "$work/consul.snap" | ctl import - 2>&1 | grep "stdin is a Consul snapshot"; }
ok "the snapshot is recognized after the suggested zcat" unpacked

# ---- custom JSON: the jq command in kvctl's error converts it ----

# advised PATTERN: imports own.json through the suggested jq filter that starts with PATTERN.
advised() {
  local filter
  filter=$(ctl import "$work/own.json" 2>&1 | grep -o "jq -c '$1[^']*'" | cut -d "'" -f 2)
  jq -c "${filter/FIELD/data}" "$work/own.json" | ctl import -
}
if command -v jq > /dev/null; then
  echo '{"own/a": "text", "own/b": {"n": 1}}' > "$work/own.json"
  ok "one object of names and values" advised to_entries
  is "its data is imported" '{"n":1}' ctl get own/b
  echo '[{"id": 7, "name": "ann"}]' > "$work/own.json"
  ok "a list of records" advised '\.\[\]'
  is "its data is imported" '{"id":7,"name":"ann"}' ctl get user/7
  echo '{"data": [{"key": "own/c", "value": "3"}]}' > "$work/own.json"
  ok "a list in a field" advised '\.FIELD'
  is "its data is imported" 3 ctl get own/c
else
  skip_all 6 "own JSON" "jq is not installed"
fi
done_testing
