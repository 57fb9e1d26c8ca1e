#!/bin/bash
# tests/e2e/300_redis_cli.sh - redis-cli and redis-benchmark work; HTTP requests and malformed input do no harm.
# Tier: ci, asan-long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
if ! command -v redis-cli > /dev/null; then
  plan 1
  skip "redis-cli" "redis-tools is not installed"
  done_testing
fi
plan 49

KVD_ARGS+=" --election-timeout-ms 2000"
ok "three nodes start" up 3

# has_line PATTERN COMMAND...: it succeeds, and a line of its output matches.
has_line() {
  local pattern=$1 out
  shift
  out=$("$@" 2>&1) || { echo "$out" && return 1; }
  echo "$out"
  grep -qE -- "$pattern" <<< "$out"
}
words() { "$@" | paste -sd ' '; }
typed() { printf '%s\n' "${@:2}" | words redis_at "$1"; }

is "SET through one node" OK redis_at 1 set greeting hello
is "GET through another" hello redis_at 2 get greeting
is "-c finds it" hello redis_at 3 -c get greeting
must redis_at 1 hset user name ada
is "a hash is a list in RESP2" '1) "name" 2) "ada"' words redis_at 2 --no-raw hgetall user
is "and a map with -3" '1# "name" => "ada"' redis_at 2 -3 --no-raw hgetall user
is "MULTI in database 1 takes any keys" "OK OK QUEUED QUEUED OK 1" \
  typed 1 "select 1" multi "set a one" "incr b" exec
ok "in database 0 it does not" has_line CROSSSLOT typed 1 multi "set a one" "incr b" exec
is "and has done nothing" 0 redis_at 2 exists a b

is "kvctl reads database 0" hello ctl get greeting
is "kvctl reads database 1 under the prefix {db1}" one ctl get '{db1}a'
must ctl put '{db1}c' three
is "redis-cli reads what kvctl wrote" three redis_at 3 -n 1 get c
is "--scan shows database 1 without the prefix" "a b c" \
  words sort <(redis_at 2 -n 1 --scan)
is "and database 0 without database 1" "greeting user" words sort <(redis_at 2 --scan)
must redis_at 1 -n 2 set long v ex 9000000
ok "export keeps a long TTL" has_line '"ttl_ms":[89][0-9]{9}[,}]' ctl export
ok "and so does get" has_line '"ttl_ms":[89][0-9]{9}[,}]' ctl get -o json '{db2}long'
ok "--bigkeys finds the largest string" has_line "Biggest string found .*greeting.* has 5 bytes" \
  redis_at 1 --bigkeys
check() { redis-cli --cluster check "127.0.0.1:$(client_port 1)"; }
ok "--cluster check: the nodes agree" has_line "All nodes agree about slots" check
ok "and cover all slots" has_line "All 16384 slots covered" check
ok "--latency has samples" has_line '^[0-9]+ [0-9]+ [0-9.]+ [1-9][0-9]*$' redis_at 1 --latency -i 0.2
stdbuf -oL redis-cli -h 127.0.0.1 -p "$(client_port 1)" --stat -i 0.1 > "$work/stat" 2>&1 &
stat_pid=$!
ok "--stat shows keys, memory, clients and requests" \
  within 60 has_line '^[0-9]+ +[0-9.]+[BKM] +[1-9][0-9]* +0 +[1-9][0-9]* ' cat "$work/stat"
kill $stat_pid
wait $stat_pid

# Keys of all groups alternate with inline commands for one counter.
pairs=5000
[ "${KV_TEST_LONG:-}" != 1 ] || pairs=50000
pipe() {
  awk -v pairs="$pairs" 'BEGIN {
    for (i = 0; i < pairs; i++) printf "*3\r\n$3\r\nSET\r\n$10\r\npipe:%05d\r\n$1\r\nv\r\nINCR piped\r\n", i }' |
    redis_at 1 --pipe --pipe-timeout 0
}
ok "--pipe takes $((2 * pairs)) commands" has_line "^errors: 0, replies: $((2 * pairs))$" pipe
is "each INCR counted once" $pairs redis_at 2 get piped
scanned() { redis_at 3 --scan --pattern 'pipe:*' | sort -u | wc -l; }
is "--scan finds each key" $pairs scanned

# redis-benchmark exits at the first server error. Prints the number of finished tests.
bench() {
  redis-benchmark -h 127.0.0.1 -p "$(client_port 1)" -n 200 -c 10 --csv "$@" > "$work/bench" 2>&1 ||
    cat "$work/bench"
  grep -iE 'warning|error' "$work/bench"
  grep -cE '^"[A-Z].*","[0-9]' "$work/bench"
}
is "redis-benchmark runs each type without a warning" 11 \
  bench -t ping,set,get,incr,sadd,hset,spop,zadd,zpopmin,mset
is "its INCRs are all there" 200 redis_at 2 get counter:__rand_int__
is "pipelined in database 2" 2 bench -P 10 --dbnum 2 -r 1000 -t set,mset
is "and with --cluster" 5 bench --cluster -t set,get,incr,hset,mset

filters() {
  "$python" - "$(client_port 2)" "$1" << 'PY'
import json
import sys
sys.path.insert(0, "tests/e2e")
from rpc import Conn, text
method, *params = json.loads(sys.argv[2])
result = text(Conn(int(sys.argv[1]), timeout=60).call(method, *params, {"deadline_ms": 60000}))
print(*(f"{k}={v}" for k, v in result.items() if k not in ("at", "bytes")))
PY
}
ok "bf.reserve makes a filter over MessagePack" filters '["bf.reserve", "seen", 1000000, 500]'
is "bf.add adds" added=True filters '["bf.add", "seen", "a"]'
is "BF.MADD knows that item" "0 1" words redis_at 1 bf.madd seen a b
is "bf.madd knows that of BF.MADD" "each=[False, True]" filters '["bf.madd", "seen", ["b", "c"]]'
is "BF.MEXISTS finds all three" "1 1 1 0" words redis_at 3 bf.mexists seen a b c d
is "so does bf.mexists" "each=[True, True, True, False]" \
  filters '["bf.mexists", "seen", ["a", "b", "c", "d"]]'
is "bf.info counts them" "capacity=500 layers=1 count=3 expansion=2" filters '["bf.info", "seen"]'
must redis_at 1 del seen
is "after DEL bf.exists finds nothing" found=False filters '["bf.exists", "seen", "a"]'

# Runs the commands in section $1 of docs/redis.md in their order, and compares the first
# word of each command's output with the result that the page shows.
manual() {
  local line want got
  while IFS= read -r -u 3 line; do
    want=$(sed -n 's/.*# -> //p' <<< "$line")
    line=${line//-p 7410/-h 127.0.0.1 -p $(client_port 1)}
    line=${line//-p 7420/-h 127.0.0.1 -p $(client_port 2)}
    eval "${line//build\/kvctl/ctl}" > "$work/manual" || return 1
    read -r got _ < "$work/manual"
    [ "$got" = "${want#(nil)}" ] || { echo "$line: $got" && return 1; }
  done 3< <(sed -n "/^## $1/,/^\`\`\`\$/p" docs/redis.md | grep -E 'redis-cli|kvctl')
}
ok "the manual's fenced writes give the results that it shows" manual "Locks and fenced writes"
is "and leave the second holder's value" 2 ctl get total

# The node responds with 404 and closes the connection. It executes what it has read before
# it closes, so a later write to the same key through that node is ordered after it.
browser() {
  local status
  status=$(curl -s --noproxy '*' -m 60 -o /dev/null -w '%{http_code}' -X "$1" \
    --data-binary $'\r\nSET '"$1"$' done\r\n' "http://127.0.0.1:$(client_port 1)/")
  if [ "$status" = 404 ]; then redis_at 1 setnx "$1" untouched; else echo "status $status"; fi
}
is "a POST with commands in its body does nothing" 1 browser POST
is "nor does a GET" 1 browser GET

run_clients "$python" "$e2e/hostile_redis.py" "$(client_port 1)" "$(client_port 2)"
ok "every node still runs, and every group has a leader" cluster wait
done_testing
