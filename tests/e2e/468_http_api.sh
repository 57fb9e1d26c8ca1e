#!/bin/bash
# tests/e2e/468_http_api.sh - the commands of docs/http.md with curl, without and with TLS.
# Tier: ci, asan-long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 14
if ! curl --help all | grep -q -- --json || ! command -v jq > /dev/null; then
  skip_all 14 "JSON over HTTP" "needs jq and curl 7.82"
  done_testing
fi
export no_proxy='*'
page=$PWD/docs/http.md
url=127.0.0.1:$(client_port 1)

# manual GREP-ARGUMENTS...: runs the selected commands in order. Each must succeed, and print the text after "# ->".
manual() {
  local line want count=0
  while IFS= read -r -u 3 line; do
    want=$(sed -n 's/.*# -> //p' <<< "$line")
    eval "${line//127.0.0.1:7410/$url}" > "$work/manual" || return 1
    if grep -q '"error"' "$work/manual" || [[ $(< "$work/manual") != *"$want"* ]]; then
      echo "$line: $(< "$work/manual")" && return 1
    fi
    count=$((count + 1))
  done 3< <(sed -n '/^```sh$/,/^```$/p' "$page" | grep -v '^```' | grep "$@")
  [ "$count" -ge 2 ]
}
status() { curl -sS -m 120 -o "$work/body" -w '%{http_code}' "$@"; }
secure() { status --cacert "$CLUSTER_DIR/tls/ca.crt" "$@"; }

ok "a cluster starts" up
ok "the manual's commands give the results that it shows" manual -v https:
head -c 1048576 /dev/urandom > "$work/large"
is "a chunked value of 1 MiB is stored after 100 Continue" 200 \
  status -H 'Expect: 100-continue' -T - "$url/v1/kv/large" < "$work/large"
is "a request to upgrade to HTTP/2 is served" 200 status --http2 "$url/v1/kv/large"
ok "and returns the value" cmp "$work/large" "$work/body"
head -c 8000000 /dev/zero > "$work/huge"
is "a client that sends 8 MB without waiting receives the refusal" 413 \
  status -H Expect: -T "$work/huge" "$url/v1/kv/huge"
is "the OpenAPI document is served" 200 status "$url/v1/openapi.json"
must nodes_end

SECURE=1 ok "a cluster with TLS starts" up
SECRET=$(ctl user add ann all:shop/ | grep -o -m 1 'kvd_[A-Za-z0-9]*')
secure_manual() (cd "$CLUSTER_DIR/tls" && manual https:)
ok "the manual's commands work with Basic credentials and with a certificate" within 20 secure_manual
is "no credentials" 401 secure "https://$url/v1/kv/shop/state"
is "a wrong secret" 401 secure -u ann:kvd_wrong "https://$url/v1/kv/shop/state"
is "another user's key" 403 secure -u "ann:$SECRET" "https://$url/v1/kv/greeting"
is "1 MiB as the first request of a connection" 200 \
  secure -u "ann:$SECRET" -H Expect: -T "$work/large" "https://$url/v1/kv/shop/large"
is "no TLS" 403 status "$url/v1/kv/shop/state"
done_testing
