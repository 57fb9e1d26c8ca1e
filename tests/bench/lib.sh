#!/bin/bash
# tests/bench/lib.sh - what the measuring scripts share beyond tests/e2e/lib.sh.
#
# Sourced. Three nodes of etcd and a redis-server beside the cluster, processor time,
# counters of the nodes.
# Everything is ended with the script.
. "$(dirname "${BASH_SOURCE[0]}")/../e2e/lib.sh"

ulimit -Sn hard # Some loads have thousands of connections.

etcd=${ETCD:-$tools/etcd-3.5/usr/bin/etcd}
etcd_version=-
etcd_nodes=3
peer_host=127.0.0.1 # Where nodes listen for their peers, which connect to 127.0.0.1.
declare -A etcd_pid=()
etcd_flags=()
tls_dir= # A directory of `kvctl cert create`: clients and peers then use mutual TLS.

bench_finish() {
  local job
  # First what runs beside: it may be about to start a node.
  for job in $(jobs -p); do
    [[ " $(etcd_pids) " == *" $job "* ]] || stop_pids "$job"
  done
  etcd_stop
  CLUSTER_DIR=$work/cluster # The script may end while it deals with a second one.
}
at_exit bench_finish

die() {
  echo "$(basename "$0" .sh): $1" >&2
  exit 2
}

# quietly COMMAND...: its output is shown only when it fails, which ends the script.
quietly() {
  "$@" > "$work/quietly.out" 2>&1 || { cat "$work/quietly.out" >&2; exit 1; }
}

stop_pids() {
  local pid
  for pid in "$@"; do
    kill "$pid" 2> /dev/null
    kill -CONT "$pid" 2> /dev/null # It may stand still.
    wait "$pid" 2> /dev/null
  done
}

# Processor time that the threads of processes have used, in microseconds.
cpu_us() {
  local pid
  for pid in "$@"; do
    cat "/proc/$pid"/task/*/schedstat
  done | awk '{ ns += $1 } END { printf "%.0f\n", ns / 1000 }'
}

node_pids() {
  cat "$CLUSTER_DIR"/n*/pid
}

# Bytes that all nodes wrote to their disk since they began: those of every thread but the
# loop, which writes to sockets. write_bytes of /proc/PID/io is far off: where the page
# cache has large folios, it counts all of a folio for one page.
disk_bytes() {
  local pid io
  for pid in $(node_pids); do
    for io in "/proc/$pid/task"/*/io; do
      [ "$io" = "/proc/$pid/task/$pid/io" ] || cat "$io"
    done
  done | awk '/^wchar:/ { sum += $2 } END { printf "%.0f\n", sum }'
}

# node_metrics sum|max: lines "name value" of all nodes, added up, or the greatest.
node_metrics() {
  local i
  for i in $(seq "$(node_pids | wc -l)"); do
    curl -sf --max-time 5 "http://127.0.0.1:$(http_port "$i")/metrics" || die "node $i gives no metrics"
  done | awk -v how="$1" '
    /^#/ { next }
    !($1 in v) || how == "max" && $2 > v[$1] { v[$1] = $2; next }
    how == "sum" { v[$1] += $2 }
    END { for (name in v) printf "%s %.17g\n", name, v[name] }'
}

# Waits until leaders are where they belong: none has moved for 7 s. They begin to
# move 5 s after the last node came.
leaders_rest() {
  local before='' now rest=0
  while [ $rest -lt 7 ]; do
    sleep 1
    now=$(node_metrics sum | awk '/^kvd_group_elections_asked_total/ { sum += $2 } END { print sum + 0 }')
    rest=$((rest + 1))
    [ "$now" = "$before" ] || rest=0
    before=$now
  done
}

# ---- redis-server: a job like others, which bench_finish ends ----

redis_port=$((PORT_BASE + 70))
redis_pid=

redis_needed() {
  [ -x /usr/bin/redis-check-rdb ] || die "redis-tools is not installed; run: make deps-bench"
}

redis_start() {
  # redis-tools holds the server under the name of its checker; argv[0] decides.
  mkdir -p "$work/redis"
  (exec -a redis-server /usr/bin/redis-check-rdb --port "$redis_port" --bind 127.0.0.1 \
    --appendonly yes --appendfsync always --save '' --dir "$work/redis") \
    > "$work/redis.log" 2>&1 &
  redis_pid=$!
  sleep 0.5
  kill -0 $redis_pid 2> /dev/null || { tail "$work/redis.log"; die "redis did not start"; }
}

# ---- etcd ----

# Sets and prints etcd's version.
etcd_needed() {
  command -v "$etcd" > /dev/null || die "$etcd is not installed; set ETCD, or run: make deps-bench"
  etcd_version=$("$etcd" --version | sed -n 's/^etcd Version: //p')
  echo "etcd $etcd_version ($etcd)" >&2
}

# Between the ports of kvd's nodes.
etcd_client() { echo $((PORT_BASE + 10 * $1 + 5)); }
etcd_peer() { echo $(($(etcd_client "$1") + 1)); }

etcd_all() {
  local i
  for i in $(seq "$etcd_nodes"); do
    echo "127.0.0.1:$(etcd_client "$i")"
  done | paste -sd ,
}

etcd_pids() {
  echo "${etcd_pid[@]}"
}

# Prints the number of the node that leads.
etcd_leader_node() {
  local i login=()
  [ -z "$tls_dir" ] ||
    login=(--cacert "$tls_dir/ca.crt" --cert "$tls_dir/root/tls.crt" --key "$tls_dir/root/tls.key")
  for i in $(seq "$etcd_nodes"); do
    curl -s --max-time 2 "${login[@]}" "http${tls_dir:+s}://127.0.0.1:$(etcd_client "$i")/metrics" |
      grep -q '^etcd_server_is_leader 1' && echo "$i" && return
  done
  return 1
}

etcd_leader() {
  local i
  i=$(etcd_leader_node) && echo "127.0.0.1:$(etcd_client "$i")"
}

# etcd_start [I...]: starts these nodes, or all, with ${etcd_flags[@]}, and waits for a leader.
etcd_start() {
  local i side all='' scheme=http${tls_dir:+s} secure
  for i in $(seq "$etcd_nodes"); do
    all="$all${all:+,}n$i=$scheme://127.0.0.1:$(etcd_peer "$i")"
  done
  # shellcheck disable=SC2046
  [ $# -gt 0 ] || set -- $(seq "$etcd_nodes")
  for i in "$@"; do
    secure=()
    for side in ${tls_dir:+-- --peer-}; do
      secure+=("${side}client-cert-auth" "${side}trusted-ca-file" "$tls_dir/ca.crt"
        "${side}cert-file" "$tls_dir/node$i/tls.crt" "${side}key-file" "$tls_dir/node$i/tls.key")
    done
    "$etcd" --name "n$i" --data-dir "$work/etcd$i" --initial-cluster "$all" \
      --listen-client-urls "$scheme://127.0.0.1:$(etcd_client "$i")" \
      --advertise-client-urls "$scheme://127.0.0.1:$(etcd_client "$i")" \
      --listen-peer-urls "$scheme://$peer_host:$(etcd_peer "$i")" \
      --initial-advertise-peer-urls "$scheme://127.0.0.1:$(etcd_peer "$i")" \
      "${secure[@]}" "${etcd_flags[@]}" >> "$work/etcd$i.log" 2>&1 &
    etcd_pid[$i]=$!
    echo $! > "$work/etcd$i.pid"
  done
  within 30 etcd_leader || { tail "$work"/etcd*.log; die "etcd elected no leader"; }
}

# Kills all nodes, or these. After SIGTERM, a leader would wait for a successor.
etcd_stop() {
  local i
  [ $# -gt 0 ] || set -- "${!etcd_pid[@]}"
  for i in "$@"; do
    kill -KILL "${etcd_pid[$i]}"
    wait "${etcd_pid[$i]}"
    unset "etcd_pid[$i]"
  done 2> /dev/null
}
