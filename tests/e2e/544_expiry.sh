#!/bin/bash
# tests/e2e/544_expiry.sh - check, /metrics and kvctl warn before a client's certificate or its CA expires.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 17

certs=$work/prod
port=$(client_port 1)
as() { "$BIN/kvctl" --timeout 60s --context "$certs/$1" "${@:2}"; }
# says PATTERN COMMAND...; lacks PATTERN COMMAND...
says() { "${@:2}" > "$work/says.out" 2>&1; cat "$work/says.out"; grep -aEq -- "$1" "$work/says.out"; }
lacks() { "${@:2}" > "$work/says.out" 2>&1; test -s "$work/says.out" && ! grep -aE -- "$1" "$work/says.out"; }
# https LOGIN PORT PATH
https() {
  curl -fsS -m 60 --cacert "$certs/ca.crt" --cert "$certs/$1/tls.crt" --key "$certs/$1/tls.key" "https://127.0.0.1:$2$3"
}
metrics() { curl -fsS -m 60 "http://127.0.0.1:$(http_port 1)/metrics" | grep client_credential; }
redis_ping() {
  printf 'PING\r\nQUIT\r\n' | timeout 60 openssl s_client -quiet -connect "127.0.0.1:$port" -CAfile "$certs/ca.crt" \
    -cert "$certs/$1/tls.crt" -cert_chain "$certs/$1/tls.crt" -key "$certs/$1/tls.key"
}
key_request() { openssl req -new -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1" -keyout "$2"; }
# issue DIRECTORY DAYS ISSUER EXTENSION...: the issuer's directory has tls.crt and tls.key.
issue() {
  mkdir -p "$certs/$1" && key_request "$1" "$certs/$1/tls.key" |
    openssl x509 -req -CA "$certs/$3/tls.crt" -CAkey "$certs/$3/tls.key" -days "$2" -out "$certs/$1/tls.crt" \
      -extfile <(printf '%s\n' "${@:4}") && cat "$certs/$3/tls.crt" >> "$certs/$1/tls.crt" &&
    cp "$certs/ca.crt" "$certs/$1/" && echo "kvds://127.0.0.1:$port" > "$certs/$1/url"
}
issuer() { issue "$1" "$2" ca 'basicConstraints = critical, CA:true' 'keyUsage = keyCertSign'; }
client() { issue "$1" 365 "$2" 'extendedKeyUsage = clientAuth' "subjectAltName = URI:kvd://prod/user/$3"; }

# A CA that expires in 20 days puts a new one-year certificate into its warning period at once.
certificates() {
  mkdir -p "$certs/ca" && key_request ca "$certs/ca/tls.key" |
    openssl x509 -req -signkey "$certs/ca/tls.key" -days 3650 -out "$certs/ca/tls.crt" \
      -extfile <(echo 'basicConstraints = critical, CA:true') && cp "$certs/ca/tls.crt" "$certs/ca.crt" &&
    issue node1 365 ca 'extendedKeyUsage = serverAuth,clientAuth' 'subjectAltName = URI:kvd://prod/node/1,IP:127.0.0.1' &&
    issue root 7 ca 'extendedKeyUsage = clientAuth' 'subjectAltName = URI:kvd://prod/root' &&
    issuer ending 20 && issuer renewed 1000
}
must certificates
"$BIN/kvd" --id 1 --data-dir "$work/data" --groups 1 --journal-bytes 8M --reserve-bytes 1M --tls "$certs/node1" \
  --initial-cluster "1=127.0.0.1:$port:$(peer_port 1)" 2> "$work/log" &
node=$!
for user in shop cache scraper ann; do
  must within 60 as root user add "$user" all:
done
sleep 1 # A certificate's start is rounded down to a second, and must not precede its user.
for user in shop cache scraper; do
  must client "$user" ending "$user"
done
must client ann renewed ann
must client shop-new renewed shop

ok "a new root certificate of 7 days causes no warning" lacks 'expires' as root check
ok "the metric shows it all the same" says 'warning_seconds.*user="root"\} 151200$' metrics

exits "kvctl succeeds with a certificate that expires soon" 0 as shop put a 1
stdout_of() { "$@" 2> /dev/null; }
ok "it warns on stderr" says 'warning: an intermediate CA of context .*shop expires on' as shop get a
ok "and not in its JSON" lacks warning stdout_of as shop get a -o json
ok "check names the user of those short connections" \
  says 'a CA in the certificate chain of user shop expires in 19 days \(.* from 127.0.0.1\)' as root check
ok "so does a local scrape" says '_credential_seconds.*kind="certificate",user="shop"\} 17[0-9]{5}$' metrics
ok "and a scrape by root" says 'user="shop"' https root "$(http_port 1)" /metrics
ok "another user's check has the warning" says 'certificate chain of a client expires' as ann check
ok "but not the name" lacks 'shop|error|usage' as ann check -o json
ok "nor has that user's scrape, whatever its query" lacks shop https ann "$(http_port 1)" '/metrics?users'
ok "nor the cluster report" lacks shop https ann "$(http_port 1)" '/v1/cluster?users'

must redis_ping cache
must https scraper "$(http_port 1)" /metrics
ok "a Redis client is reported" says 'user cache expires' as root check
ok "so is a client of the HTTP port" says 'user scraper expires' as root check

must as shop-new get a
ok "a login with the renewed certificate ends the warning" within 60 lacks 'user shop' as root check
must as shop get a
must as shop-new get a
ok "unless another program still uses the old one" says 'user shop expires' as root check
must as root user cut shop
ok "a revoked certificate is forgotten" within 60 lacks 'user shop' as root check
kill "$node" && wait "$node"
done_testing
