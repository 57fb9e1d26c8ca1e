#!/bin/bash
# tests/e2e/325_tls.sh - TLS with openssl, curl and Python; certificate reloads; enabling TLS node by node.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 45

certs=$work/prod
pids=()
members=$(for i in 1 2 3; do echo "$i=127.0.0.1:$(client_port $i):$(peer_port $i)"; done | paste -sd,)
root=(--cert "$certs/root/tls.crt" --key "$certs/root/tls.key")

# start I FLAGS...; stop I
start() {
  local i=$1
  shift
  "$BIN/kvd" --id "$i" --data-dir "$work/data$i" --groups 2 --journal-bytes 8M --reserve-bytes 1M \
    --initial-cluster "$members" "$@" 2>> "$work/log$i" &
  pids[i]=$!
}
stop() { kill "${pids[$1]}" && wait "${pids[$1]}"; }
plain() { curl -sS -m 60 "http://127.0.0.1:$(http_port "$1")$2"; }
secure() { curl -sS -m 60 --cacert "$certs/ca.crt" "${@:3}" "https://127.0.0.1:$(http_port "$1")$2"; }
all_ready() { for i in 1 2 3; do [ "$(plain "$i" /readyz)" = ok ] || return; done; }
# says PATTERN COMMAND...
says() { "${@:2}" > "$work/says.out" 2>&1; cat "$work/says.out"; grep -aEq -- "$1" "$work/says.out"; }
lacks() { "${@:2}" > "$work/says.out" 2>&1 && ! grep -aE -- "$1" "$work/says.out"; }
metric() { plain "$1" /metrics | awk -v name="kvd_$2" '$1 == name { print $2 }'; }
s_client() { timeout 60 openssl s_client -connect "127.0.0.1:$1" -CAfile "$certs/ca.crt" -verify_return_error "${@:2}"; }
shake() { s_client "$@" < /dev/null; }
serial() { shake "$(client_port 1)" 2> /dev/null | openssl x509 -noout -serial; }

(cd "$work" && "$BIN/kvctl" cert create prod 127.0.0.1 127.0.0.1 127.0.0.1 &&
  "$BIN/kvctl" cert create other 127.0.0.1 --context none) > "$work/create.out" 2>&1 || cat "$work/create.out"

ok "another node's certificate directory is rejected" says "identifies node 2, but --id is 1" \
  "$BIN/kvd" --id 1 --data-dir "$work/none" --listen "127.0.0.1:$(client_port 1)" --tls "$certs/node2"
exits "a missing certificate directory is a configuration error" 2 "$BIN/kvd" --id 1 --data-dir "$work/none" --listen "127.0.0.1:$(client_port 1)" --tls "$work/nowhere"
ok "neither attempt created a data directory" test ! -e "$work/none"

# ---- from authentication off to required ----
start 1
start 2
start 3 --tls "$certs/node3" --insecure
ok "a node with --tls --insecure connects to plaintext peers" within 60 all_ready
ok "a node without TLS answers a handshake with an alert" says "alert handshake failure" shake "$(client_port 1)"
ok "and so does its HTTP port" says "handshake failure" secure 1 /livez
ok "/readyz names the nodes that do not require authentication" within 30 says "authentication is not required at node 3" plain 1 '/readyz?verbose'
must stop 2
start 2 --tls "$certs/node2" --insecure
has_links() { [ "$(metric 2 tls_handshakes_total)" -ge 1 ] && all_ready; }
ok "two nodes with --tls --insecure use TLS between them" within 60 has_links
must stop 3
start 3 --tls "$certs/node3"
must stop 2
ok "a node that requires TLS rejects a plaintext peer and logs why" within 60 grep -q 'tls=refused port=peer.*without' "$work/log3"
must stop 1
start 1 --tls "$certs/node1"
start 2 --tls "$certs/node2"
ok "three nodes that require TLS are ready" within 60 all_ready
ok "all nodes require authentication" within 30 lacks "authentication is not required" plain 3 '/readyz?verbose'
ok "the banner shows the certificate's identity" grep -q "^  tls  *$certs/node1: kvd://prod/node/1, expires 20" "$work/log1"

# ---- openssl s_client ----
port=$(client_port 1)
ok "TLS 1.3" says "New, TLSv1.3, Cipher is TLS_" shake "$port" -verify_ip 127.0.0.1
ok "TLS 1.2" says "New, TLSv1.2, Cipher is ECDHE-ECDSA-" shake "$port" -tls1_2
ok "TLS 1.1 is refused" says "alert protocol version" shake "$port" -tls1_1 -cipher 'ALL:@SECLEVEL=0'
ok "a cipher that is no AEAD is refused" says "alert handshake failure" shake "$port" -tls1_2 -cipher ECDHE-ECDSA-AES128-SHA256
ok "a wrong name is seen" says "hostname mismatch" shake "$port" -verify_hostname db9.example
ok "ALPN kvd is taken" says "ALPN protocol: kvd$" shake "$port" -alpn h2,kvd
ok "and HTTP/1.1" says "ALPN protocol: http/1.1$" shake "$port" -alpn h2,http/1.1
ok "another protocol's ALPN gets an alert" says "no application protocol" shake "$port" -alpn h2
renegotiate() { s_client "$port" -tls1_2 < <(echo R; exec tail --pid=$$ -f /dev/null); }
ok "no renegotiation" says "no renegotiation" renegotiate
talk() { printf 'PING\r\nQUIT\r\n' | s_client "$port" -ign_eof -cert "$certs/root/tls.crt" -key "$certs/root/tls.key" "$@"; }
ok "a request is answered, and the connection closes with close_notify" says "^closed" talk
ok "no tickets in 1.3" lacks "Session Ticket" talk
ok "none in 1.2" lacks "TLS session ticket" talk -tls1_2
ok "a certificate from another CA is rejected" says "alert unknown ca" \
  shake "$port" -ign_eof -cert "$work/other/root/tls.crt" -key "$work/other/root/tls.key"
ok "the peer port requires a certificate" says "alert certificate required" shake "$(peer_port 1)" -ign_eof
ok "the peer port rejects root's certificate" says "alert bad certificate" \
  shake "$(peer_port 1)" -ign_eof -cert "$certs/root/tls.crt" -key "$certs/root/tls.key"
ok "the peer port requires TLS 1.3" says "alert protocol version" shake "$(peer_port 1)" -tls1_2 -cert "$certs/node2/tls.crt" -key "$certs/node2/tls.key"

# ---- curl ----
is "/livez needs no login" ok secure 1 /livez
ok "nor does /readyz" within 30 says '^ok$' secure 1 /readyz
ok "/metrics does" says "^401 Unauthorized: authentication required" secure 1 /metrics
ok "a wrong secret is refused" within 30 says "^401 Unauthorized: wrong user or secret" secure 1 /metrics --user 'ann:a chosen password'
ok "a certificate logs in" says '^kvd_certificate_seconds\{file="tls.crt"\} [0-9]{9}$' secure 1 /metrics "${root[@]}"
ok "/readyz?verbose checks the certificates" says '^\[\+\]certificates ok$' secure 1 '/readyz?verbose' "${root[@]}"

# ---- reloads, while one connection of Python writes and reads ----
"$python" - "$port" "$certs/root" "$work/enough" > "$work/python.out" 2>&1 <<'PYTHON' &
import os, socket, ssl, sys, time
port, directory, enough = sys.argv[1:]
context = ssl.create_default_context(cafile=directory + "/ca.crt")
context.load_cert_chain(directory + "/tls.crt", directory + "/tls.key")
link = context.wrap_socket(socket.create_connection(("127.0.0.1", port), 60), server_hostname="localhost")
answers, rounds = link.makefile("rb"), 0
while rounds < 3 or not os.path.exists(enough):
    time.sleep(0.05)  # Limits the load.
    value = os.urandom(100000)
    link.sendall(b"*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$100000\r\n" + value + b"\r\n")
    answer = answers.readline()
    if answer.startswith(b"-"):  # A busy machine has elections.
        continue
    link.sendall(b"GET k\r\n")
    if not answers.readline().startswith(b"-"):
        assert answer == b"+OK\r\n" and answers.read(100002) == value + b"\r\n"
        rounds += 1
        print("round", flush=True)
PYTHON
writer=$!
ok "Python writes and reads" within 60 grep -q round "$work/python.out"
before=$(serial)
must test -n "$before"
cp -a "$certs/node1" "$work/good"
refused() { kill -HUP "${pids[1]}" && within 30 grep -q "tls=not_reloaded.*$1" "$work/log1" && [ "$(serial)" = "$before" ]; }
{ cat "$work/good/ca.crt"; head -c 300 "$work/good/ca.crt"; } > "$certs/node1/ca.crt"
ok "a truncated ca.crt is not loaded" refused "ca.crt is truncated"
ok "/readyz reports the failed reload" says 'certificates.*the new certificate files were rejected' plain 1 '/readyz?verbose'
cp "$work/good/ca.crt" "$certs/node1/"
cp "$certs/node2/tls.key" "$certs/node1/"
ok "a key that does not match is not loaded" refused "tls.key does not match tls.crt"
ok "both are counted" test "$(metric 1 tls_reloads_failed_total)" -ge 2
cp "$work/good/tls.key" "$certs/node1/"
must "$BIN/kvctl" cert node "$certs" 1 127.0.0.1
openssl x509 -in "$certs/ca.crt" -signkey "$certs/ca.key" -days 31 -out "$certs/node1/ca.crt"
is_new() { serial > "$work/serial" && [ "$(< "$work/serial")" != "$before" ]; }
ok "changed files are reloaded without a signal" within 60 is_new
ok "/readyz reports a CA that expires soon" within 30 says "certificates ok, CA certificate expires in 31 days: kvctl cert rotate prod" plain 1 '/readyz?verbose'
ok "also in the log" within 30 grep -q 'certificates=ending' "$work/log1"
touch "$work/enough"
wait $writer
rc=$?
grep -v round "$work/python.out" | sed 's/^/# /'
ok "the connection survives all reloads" test $rc -eq 0
ok "all nodes are still ready" within 60 all_ready
for i in 1 2 3; do stop $i; done
is "all stop cleanly" "3" sh -c "tail -qn 1 '$work'/log[123] | grep -c 'kvd: stopped'"
[ $test_failed -eq 0 ] || tail -n 20 "$work"/log[123] | sed 's/^/# /'
done_testing
