#!/bin/bash
# tests/e2e/322_closed_logins.sh - a cluster that waits for its restore blames no login, in any protocol.
# Tier: ci
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 9

cd "$work" || exit 1
at_exit cd "$e2e/../.."
port=$(client_port 1)

# start DIR FLAG...
start() {
  "$BIN/kvd" --id 1 --data-dir "$1" --listen "127.0.0.1:$port" --http "127.0.0.1:$(http_port 1)" --tls prod/node1 \
    --journal-bytes 2M --reserve-bytes 1M "${@:2}" < /dev/null > "$1.log" 2>&1 &
  node=$!
  within 60 kvctl user list
}
stop() { kill "$node" && wait "$node"; }
http() { curl -sS --noproxy '*' --cacert prod/ca.crt -w ' %{http_code}' "$@" "https://127.0.0.1:$port/v1/kv/a"; }
# redis COMMAND [CERTIFICATE KEY]: prints the first line of the reply.
redis() {
  "$python" -c '
import socket, ssl, sys
context = ssl.create_default_context(cafile="prod/ca.crt")
if sys.argv[3:]:
    context.load_cert_chain(*sys.argv[3:])
conn = context.wrap_socket(socket.create_connection(("127.0.0.1", sys.argv[1]), 60), server_hostname="127.0.0.1")
conn.sendall(sys.argv[2].encode() + b"\r\n")
print(conn.makefile().readline())' "$port" "$@"
}

must kvctl cert create prod "127.0.0.1:$port"
must start old
must kvctl put a 1
kvctl user add shop all: > added
grep -o 'kvd_[A-Za-z0-9]*' added > secret
secret=$(cat secret) url=$(grep -o "kvds://[^']*" added)
must kvctl cert user prod shop
must kvctl backup backup.jsonl
must stop
must start new --initial-cluster-state restore

# kvctl retries until its timeout, which on a busy machine may end before the first reply.
is_told() { "$BIN/kvctl" --timeout 1s "$@" 2>&1 | grep 'being restored'; }
ok "kvctl with a certificate learns of the restore" within 60 is_told --context prod/user-shop get a
ok "so does kvctl with a secret" within 60 is_told login "$url" --secret-file secret --context shop
says "HTTP with a certificate" 0 "*being restored* 503" http --cert prod/user-shop/tls.crt --key prod/user-shop/tls.key
says "HTTP with a secret" 0 "*being restored* 503" http --user "shop:$secret"
says "Redis with a certificate" 0 "-*being restored*" redis "GET a" prod/user-shop/tls.{crt,key}
says "Redis with a secret" 0 "-*being restored*" redis "AUTH shop $secret"
says "a client without credentials is asked for them" 0 "* 401" http
must kvctl restore backup.jsonl
ok "the certificate works after the restore" within 30 kvctl --context prod/user-shop get a
says "a wrong secret is then refused as such" 0 "-WRONGPASS*" redis "AUTH shop kvd_wrong"
must stop
done_testing
