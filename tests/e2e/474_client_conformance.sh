#!/bin/bash
# tests/e2e/474_client_conformance.sh - the clients behave as the table in docs/failover.md requires.
# Tier: ci
#
# Each row runs with one client. KV_TEST_LONG selects all clients and the slow rows.
# ROWS is a pattern that selects rows, and CLIENTS selects from "libkv py aio go". Arguments, NAME=DRIVER,
# add other clients.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/clients_lib.sh"

clients_need_tools
scenarios=$PWD/tests/clients
plan $((1 + $(grep -c '^= ' "$scenarios/conformance.txt")))

sed '/^| Silent node /i | Untested | A fault | A remedy |' docs/failover.md > "$work/page.md"
says "a row without a scenario fails the test" 1 'not ok*Untested*' \
  "$python" "$scenarios/run.py" --table "$work/page.md" "$scenarios/conformance.txt" none=true

# ---- partitioned clusters, on the ports between those of lib.sh; that of five forms during the other preparations ----

five() { CLUSTER_DIR=$work/five PORT_BASE=$((PORT_BASE + 3)) "$@"; }
six() { CLUSTER_DIR=$work/six PORT_BASE=$((PORT_BASE + 6)) "$@"; }
client_ports() { for i in $(seq "$1"); do client_port "$i"; done | xargs; }
up_partitioned() { # NODES CUT
  up "$1" && echo "$2" > "$CLUSTER_DIR/partition"
}
at_exit five nodes_end
NGROUPS=2 five up_partitioned 5 '1 2 | 3 4 5' > "$work/five.log" 2>&1 &
five_forms=$!

drivers=()
sanitize=()
[ "${BIN##*/}" != asan ] || sanitize=('-fsanitize=address,undefined')
export PYTHONPATH=$checkout/client/python
for client in ${CLIENTS-libkv py aio go}; do
  case $client in
    libkv)
      must gcc -I. "${sanitize[@]}" "$scenarios/driver.c" "$BIN/libkv.a" -o "$work/libkv" -luv -lmsgpackc -lssl -lcrypto
      drivers+=("libkv=exec $work/libkv")
      ;;
    py) drivers+=("py=exec $python -B $scenarios/driver.py") ;;
    aio) drivers+=("aio=exec $python -B $scenarios/driver.py aio") ;;
    go)
      must go_driver "$scenarios" "$checkout" "$work/go"
      drivers+=("go=GORACE=halt_on_error=1 exec $work/go/driver")
      ;;
  esac
done

# ---- certificates: the CA "old" is self-signed, and "new" is a company's intermediate ----

export PKI=$work/tls ROOT=$work/tls/root
new_key=(-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes)
is_ca=(-addext 'basicConstraints=critical,CA:true' -addext 'keyUsage=critical,keyCertSign')
umask 077

authority() { # NAME OPTION...
  mkdir -p "$PKI/$1" && openssl req -x509 -config /dev/null "${new_key[@]}" "${is_ca[@]}" -subj "/CN=$1" \
    -addext subjectKeyIdentifier=hash -keyout "$PKI/$1/ca.key" -out "$PKI/$1/ca.crt" "${@:2}"
}
issue() { # NAME CA DAYS SUBJECT_ALT_NAMES
  local usage=clientAuth
  [[ $1 != node* ]] || usage+=,serverAuth
  mkdir "$PKI/$1" && openssl req -new "${new_key[@]}" -subj "/CN=$1" -keyout "$PKI/$1/tls.key" |
    openssl x509 -req -CA "$PKI/$2/ca.crt" -CAkey "$PKI/$2/ca.key" -days "$3" -out "$PKI/$1/tls.crt" \
      -extfile <(printf '%s\n' keyUsage=critical,digitalSignature "extendedKeyUsage=$usage" "subjectAltName=$4") &&
    cat "$PKI/$2/ca.crt" >> "$PKI/$1/tls.crt" && cat "$PKI"/{old,new}/ca.crt > "$PKI/$1/ca.crt"
}
must authority old
must authority company
must authority new -CA "$PKI/company/ca.crt" -CAkey "$PKI/company/ca.key"
hosts=IP:127.0.0.1,IP:127.0.0.11,IP:127.0.0.12,IP:127.0.0.13 # Without the proxy's load balancer.
must issue node6 old 7 "URI:kvd://local/node/6,$hosts"
must issue node7 new 7 "URI:kvd://local/node/7,$hosts"
must issue node8 old 7 "URI:kvd://local/node/8,$hosts"
must issue root old 7 URI:kvd://local/root
must issue expired old 0 URI:kvd://local/user/ann

# ---- clusters: one amid the rotation from "old" to "new", two with wrong clocks, and a plain one ----

node_end() { kill -KILL "$1" && wait "$1"; } 2> /dev/null
node() { # ID OPTION...
  # shellcheck disable=SC2086  # a list of words
  kvd --id "$1" --data-dir "$work/n$1" --groups 1 --listen "127.0.0.1:$(client_port "$1")" \
    --peer "127.0.0.1:$(peer_port "$1")" --http "127.0.0.1:$(http_port "$1")" $KVD_ARGS "${@:2}" > "$work/n$1.log" 2>&1 &
  at_exit node_end $!
}
node_with_clock() { # ID OFFSET_MS; see 242_clock_skew.sh.
  mkdir "$work/layer$1"
  "$python" -c 'import struct, sys; sys.stdout.buffer.write(struct.pack("<40xq4048x", int(sys.argv[1])))' "$2" > "$work/layer$1/control"
  LD_PRELOAD=$BIN/libkvlayer.so KVLAYER_DIR=$work/none KVLAYER_STATE=$work/layer$1 node "$1"
}
is_ready() { curl -fsS "http://127.0.0.1:$(http_port "$1")/readyz" || ! tail "$work/n$1.log"; }
members=$(for i in 6 7 8; do echo "$i=127.0.0.1:$(client_port $i):$(peer_port $i)"; done | paste -sd ,)
for i in 6 7 8; do node $i --tls "$PKI/node$i" --initial-cluster "$members"; done
must test -e "$BIN/libkvlayer.so"
node_with_clock 4 -600000
node_with_clock 5 600000
NGROUPS=2 must up 3
for i in 4 5 6 7 8; do must within 5 is_ready $i; done
echo "kvds://127.0.0.1:$(client_port 6)" > "$ROOT/url"
SECRET=$(kvctl --context "$ROOT" user add ann all:shop/ | grep -o -m 1 'kvd_[A-Za-z0-9]*')
# A certificate that has the same second as its user may count as older.
ann_logs_in() {
  rm -rf "$PKI/ann" && issue ann old 7 URI:kvd://local/user/ann && cp "$ROOT/url" "$PKI/ann/" &&
    kvctl --context "$PKI/ann" put shop/ready 1
}
must within 5 ann_logs_in

five_has_formed() { wait "$five_forms" || ! cat "$work/five.log"; }
must five_has_formed
# answers PATTERN KEY NODE...: each of these nodes gives such a response to a get with fail_fast.
answers() {
  local i
  for i in "${@:3}"; do
    curl -sS "http://127.0.0.1:$(client_port "$i")/v1/kv.get" --json "{\"key\":\"$2\",\"fail_fast\":true,\"deadline_ms\":200}" |
      grep "$1" || return
  done
}
# find_tag VARIABLE SIDE OTHER_SIDE: a {tag} whose group has its quorum among the nodes of SIDE.
find_tag() {
  local tag
  for tag in {a..p}; do
    # shellcheck disable=SC2086  # lists of nodes
    answers cut_off_ms "{$tag}" $3 && answers found "{$tag}" $2 && export "$1={$tag}" && return
  done
}
must within 10 five find_tag MAJORITY_TAG '3 4 5' '1 2' # Any key will do; this waits for the refusals.
if [ -n "${KV_TEST_LONG:-}" ]; then
  at_exit six nodes_end
  NGROUPS=4 REPLICAS=3 must six up_partitioned 6 '1 2 3 | 4 5 6'
  must within 10 six find_tag LEFT_TAG '1 2 3' '4 5 6'
  must within 10 six find_tag RIGHT_TAG '4 5 6' '1 2 3'
fi

# lock-has NAME HOLDERS WAITERS
cat > "$work/.patient/lock-has" << END
#!/bin/sh
curl -sS http://127.0.0.1:$(client_port 1)/v1/lock.info --json "{\"name\":\"\$1\"}" |
  jq -en "input | debug | (.holders | length) == \$2 and .waiting == \$3"
END
# rival-has-place NAME PLACE: another owner joins the queue or stays in it.
cat > "$work/.patient/rival-has-place" << END
#!/bin/sh
curl -sS http://127.0.0.1:$(client_port 1)/v1/lock.acquire \\
  --json "{\"name\":\"\$1\",\"owner\":\"rival\",\"ttl_ms\":3600000,\"wait_ms\":3600000,\"deadline_ms\":1000}" |
  jq -en "input | debug | .place == \$2"
END
chmod +x "$work/.patient/"{lock-has,rival-has-place}

# Names need port 53 and /etc/resolv.conf, and thus namespaces of the script's own.
options=(--table docs/failover.md --rows "${ROWS:-}")
[ -n "${KV_TEST_LONG:-}" ] || options+=(--sample)
printf 'nameserver 127.0.0.1\noptions timeout:30\n' > "$work/resolv.conf"
echo 'hosts: files dns' > "$work/nsswitch.conf"
# shellcheck disable=SC2016  # for the shell in the namespace
with_names=(unshare -m sh -ec 'for f in resolv.conf nsswitch.conf; do mount --bind "$0/$f" /etc/$f; done; exec "$@"' "$work")
if [ "${KV_TEST_NETNS:-}" = entered ] && "${with_names[@]}" true 2> /dev/null; then
  options+=(--dns)
else
  with_names=()
fi

run_clients "${with_names[@]}" env TMPDIR="$work" SECRET="$SECRET" PLAIN="$(endpoints)" \
  NODE_PORTS="$(client_ports 3)" TWO_CUT_OFF="$(five client_ports 5)" SPLIT="$(six client_ports 6)" \
  FIRST_CUT_OFF="$(five client_ports 5 | cut -d ' ' -f 2-4)" \
  CLOCK_BEHIND="$(client_port 4)" CLOCK_AHEAD="$(client_port 5)" OLD="$(client_port 6)" NEW="$(client_port 7)" \
  HASH="$(openssl pkey -in "$PKI/old/ca.key" -pubout -outform DER | sha256sum | cut -c -64)" \
  "$python" "$scenarios/run.py" "${options[@]}" "$scenarios/conformance.txt" "${drivers[@]}" "$@"
done_testing
