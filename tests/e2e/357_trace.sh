#!/bin/bash
# tests/e2e/357_trace.sh - --trace, slow requests and cluster.facts, as docs/troubleshooting.md tells them.
# shellcheck disable=SC2317  # functions that ok() calls
source "$(dirname "$0")/lib.sh"
plan 18

id=0123456789abcdef0123456789abcdef
ms='[0-9]+\.[0-9]+'

# traced ASKED NODE ARG...: kvctl at node ASKED says the stages of NODE, which fit into the whole.
traced() {
  local asked=$1 node=$2
  shift 2
  ctl_at "$asked" --timeout 30s "$1" --trace "${@:2}" > "$work/out" 2> "$work/err" || return 1
  cat "$work/err"
  grep -qxE "sent to node $asked, $ms ms total; node $node: queue $ms  disk $ms  peers $ms  apply $ms  answer $ms ms" \
    "$work/err" &&
    awk '/^sent to / { sum = $11 + $13 + $15 + $17 + $19; exit !(sum > 0 && sum <= $5 + 0.1) }' "$work/err"
}
# Through a node that does not lead, whoever leads just now.
passed_on() {
  local leader
  leader=$(busiest) && traced $((leader % 3 + 1)) "$leader" "$@"
}
# facts NODE EXPRESSION: of `nodes` and `own`, the asked node's facts.
facts() {
  PYTHONPATH=$e2e "$python" -B - "$(client_port "$1")" "$2" << 'END'
import sys, msgpack, rpc
rows = lambda table: [dict(zip(table[0], row)) for row in table[1:]]
report = msgpack.unpackb(rpc.Conn(int(sys.argv[1])).call("cluster.facts")[b"value"])
nodes = rows(report["nodes"])
own = next(n["facts"] for n in nodes if n["id"] == report["asked"])
print(eval(sys.argv[2]))
END
}
facts_say() { # NODE EXPRESSION WANT
  local got
  got=$(facts "$1" "$2") && echo "$got" && [ "$got" = "$3" ]
}

NGROUPS=1 ok "a cluster starts" up
ok "a put that is passed on has the stages of the leader" within 60 passed_on put secret-key hello
ok "a get has them" traced 2 '[123]' get secret-key
is "and stdout has the value alone" hello cat "$work/out"
others() {
  ctl put a 0 && traced 1 '[123]' getset a 1 && traced 2 '[123]' cas a 1 2 && traced 3 '[123]' incr a &&
    traced 1 '[123]' txn if value a = 3 'then' put a 4 && traced 2 '[123]' del a &&
    ctl put a 0 && traced 3 3 del --prefix a
}
ok "so have the other writes" others
is "without --trace nothing is said" hello ctl_at 1 get secret-key
ok "on stderr either" test ! -s "$work/is.err"
TRACEPARENT=$'00-x\nforged=1' ok "a TRACEPARENT that is none is left out" traced 1 '[123]' put a 1
ok "and kvctl says so" grep -q '^kvctl: ignoring TRACEPARENT' "$work/err"

# ---- facts ----

ok "each node gives its facts" within 60 facts_say 1 '[n["answer"] for n in nodes]' '[2, 2, 2]'
is "with those of its machine" True facts 2 \
  'own["fs"] != "" and 0 < own["disk_free_bytes"] <= own["disk_bytes"] and 5 < own["files_open"] < own["files_max"]'

# ---- a slow request ----

cluster kill 2 > /dev/null
cluster kill 3 > /dev/null
slow_put() {
  TRACEPARENT=00-$id-0123456789abcdef-01 ctl_at 1 --timeout 2s put --trace secret-key x
  grep -E "request=slow method=kv.put group=1 outcome=[A-Z_]+ ms=[0-9]{3,} .* trace=$id$" "$CLUSTER_DIR/n1/log"
}
ok "a put without a majority is logged, with the id of its trace" within 60 slow_put
is "it is among the slowest in the facts" True facts 1 "any(s['trace'] == '$id' for s in rows(own['slow']))"
is "which are answered without the dead" '[2, 0, 0]' facts 1 '[n.get("answer", 0) for n in nodes]'
is "neither has the key" "False 0" echo "$(facts 1 '"secret-key" in str(report)')" \
  "$(grep -cE 'secret-key|forged' "$CLUSTER_DIR/n1/log")"

# ---- behind a locked door ----

ok "the cluster ends" nodes_end
SECURE=1 NGROUPS=1 ok "a secured one starts" up
ok "and traces as well" traced 2 '[123]' put a 1

done_testing
