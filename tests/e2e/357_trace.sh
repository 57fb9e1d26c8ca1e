#!/bin/bash
# tests/e2e/357_trace.sh - --trace, the slow request log and cluster.facts work as docs/troubleshooting.md describes.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
source "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 18

id=0123456789abcdef0123456789abcdef
ms='[0-9]+\.[0-9]+'

# traced ASKED NODE ARG...: a request to node ASKED reports NODE's stages, whose sum is within the total.
traced() {
  local asked=$1 node=$2
  shift 2
  ctl_at "$asked" "$1" --trace "${@:2}" > "$work/out" 2> "$work/err" || return 1
  cat "$work/err"
  grep -qxE "sent to node $asked, $ms ms total; node $node: queue $ms  disk $ms  peers $ms  apply $ms  answer $ms ms" \
    "$work/err" &&
    awk '/^sent to / { sum = $11 + $13 + $15 + $17 + $19; exit !(sum > 0 && sum <= $5 + 0.1) }' "$work/err"
}
# Sends the request through a node that is currently a follower.
passed_on() {
  local leader
  leader=$(busiest) && traced $((leader % 3 + 1)) "$leader" "$@"
}
# facts NODE EXPRESSION: evaluates it over `nodes` and `own`, the diagnostics of NODE.
facts() {
  PYTHONPATH=$e2e "$python" -B - "$(client_port "$1")" "$2" << 'END'
import sys, msgpack, rpc
rows = lambda table: [dict(zip(table[0], row)) for row in table[1:]]
report = msgpack.unpackb(rpc.Conn(int(sys.argv[1]), timeout=120).call("cluster.facts")[b"value"])
nodes = rows(report["nodes"])
own = next(n["facts"] for n in nodes if n["id"] == report["asked"])
print(eval(sys.argv[2]))
END
}
facts_say() { # NODE EXPRESSION WANT
  local got
  got=$(facts "$1" "$2") && echo "$got" && [ "$got" = "$3" ]
}

KVD_ARGS+=" --election-timeout-ms 2000" # A repeated request has no stages.
NGROUPS=1 ok "a cluster starts" up
ok "a forwarded put reports the leader's stages" within 60 passed_on put secret-key hello
ok "a get has them" traced 2 '[123]' get secret-key
is "and stdout has the value alone" hello cat "$work/out"
others() {
  ctl put a 0 && traced 1 '[123]' getset a 1 && traced 2 '[123]' cas a 1 2 && traced 3 '[123]' incr a &&
    traced 1 '[123]' txn if value a = 3 'then' put a 4 && traced 2 '[123]' del a &&
    ctl put a 0 && traced 3 3 del --prefix a
}
ok "so have the other writes" others
is "without --trace a get prints only the value" hello ctl_at 1 get secret-key
ok "stderr is empty" test ! -s "$work/is.err"
TRACEPARENT=$'00-x\nforged=1' ok "an invalid TRACEPARENT is ignored" traced 1 '[123]' put a 1
ok "kvctl warns about it" grep -q '^kvctl: ignoring TRACEPARENT' "$work/err"

# ---- diagnostics ----

ok "each node returns diagnostics" within 60 facts_say 1 '[n["answer"] for n in nodes]' '[2, 2, 2]'
is "they include the machine's resources" True facts 2 \
  'own["fs"] != "" and 0 < own["disk_free_bytes"] <= own["disk_bytes"] and 5 < own["files_open"] < own["files_max"]'

# ---- a slow request ----

must cluster kill 2
must cluster kill 3
slow_put() {
  TRACEPARENT=00-$id-0123456789abcdef-01 ctl_at 1 --timeout 2s put --trace secret-key x
  grep -E "request=slow method=kv.put group=1 outcome=[A-Z_]+ ms=[0-9]{3,} .* trace=$id$" "$CLUSTER_DIR/n1/log"
}
ok "a put without a majority is logged, with the id of its trace" within 60 slow_put
is "the diagnostics list it among the slowest requests" True facts 1 "any(s['trace'] == '$id' for s in rows(own['slow']))"
is "diagnostics are returned although two nodes are down" '[2, 0, 0]' facts 1 '[n.get("answer", 0) for n in nodes]'
is "neither the diagnostics nor the log contain the key" "False 0" echo "$(facts 1 '"secret-key" in str(report)')" \
  "$(grep -cE 'secret-key|forged' "$CLUSTER_DIR/n1/log")"

# ---- with authentication ----

ok "the cluster stops" nodes_end
SECURE=1 NGROUPS=1 ok "a secured one starts" up
ok "and traces as well" traced 2 '[123]' put a 1

done_testing
