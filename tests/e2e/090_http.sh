#!/bin/bash
# tests/e2e/090_http.sh - health, readiness, status and metrics over HTTP.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 17

ok "three nodes start" up 3
must ctl put greeting hello
http() {
  curl -sS --max-time 60 "http://127.0.0.1:$(http_port "$1")$2"
}
code() {
  curl -sS --max-time 60 -o /dev/null -w '%{http_code}' "$@"
}
answers() { [ "$("${@:2}")" = "$1" ]; }
url="http://127.0.0.1:$(http_port 1)"
is "/livez answers 200" 200 code "$url/livez"
ok "/readyz answers 200" within 10 answers 200 code "$url/readyz"
haproxy_check() { code -X OPTIONS --http1.0 -H Host: "$url/readyz"; }
ok "and answers OPTIONS in HTTP/1.0 without Host, as HAProxy sends it" within 10 answers 200 haproxy_check
verbose() { http 1 '/readyz?verbose' | grep disk; }
ok "/readyz?verbose says what it checked" verbose
is "an unknown path answers 404" 404 code "$url/nothing"
is "POST is refused with 405" 405 code -X POST -d x "$url/livez"
json() { http 1 /v1/status | "$python" -c 'import json,sys; json.load(sys.stdin)'; }
ok "/v1/status is JSON" json
is "/ stays 404 for scripts" 404 code "$url/"
is "and is the page for browsers" 200 code -H 'Accept: text/html' "$url/"
policy() {
  local hash
  hash=$(http 1 /index.html | "$python" -c 'import base64, hashlib, sys
script = sys.stdin.buffer.read().split(b"<script>")[1].split(b"</script>")[0]
print(base64.b64encode(hashlib.sha256(script).digest()).decode())')
  curl -sSI --max-time 60 "$url/index.html" | grep -F "Content-Security-Policy: default-src 'none'; script-src 'sha256-$hash';"
}
ok "whose policy names the hash of its script" policy
nodes() { http 1 /v1/cluster | "$python" -c 'import json,sys; print(*(n["id"] for n in json.load(sys.stdin)["nodes"]))'; }
is "/v1/cluster has all nodes, at the first call" "1 2 3" nodes
http 1 /metrics > "$work/metrics"
ok "/metrics has counters of this node" grep -q '^kvd_' "$work/metrics"
promtool=$(command -v promtool || echo "$tools/promtool")
if [ -x "$promtool" ]; then
  check_metrics() { "$promtool" check metrics < "$work/metrics"; }
  ok "promtool finds nothing wrong in /metrics" check_metrics
else
  skip "promtool finds nothing wrong in /metrics" "promtool is not available"
fi
must cluster kill 2 3
ok "without a majority /readyz turns to 503" within 10 answers 503 code "$url/readyz"
ok "also for OPTIONS" within 10 answers 503 haproxy_check
is "while /livez stays 200" 200 code "$url/livez"
done_testing
