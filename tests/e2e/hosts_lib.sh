#!/bin/bash
# tests/e2e/hosts_lib.sh - hosts 10.0.0.I in network namespaces, on a bridge. Sourced after lib.sh.

PATH=$PATH:/usr/sbin
hosts=() # The process that holds each namespace.

# Fails without root, bridges or nftables. The script itself has 10.0.0.254.
bridge_create() {
  [ "${KV_TEST_NETNS:-}" = entered ] && ip link add br0 type bridge && nft list tables > /dev/null &&
    ip addr add 10.0.0.254/24 dev br0 && ip link set br0 up
}

on() { nsenter -n -t "${hosts[$1]}" "${@:2}"; }
has_own_network() { [ "$(readlink "/proc/$1/ns/net")" != "$(readlink /proc/self/ns/net)" ]; }

host_create() {
  unshare -n tail --pid=$$ -f /dev/null &
  hosts[$1]=$!
  within 10 has_own_network $! && ip link add name "host$1" master br0 up type veth peer name eth0 netns $! &&
    on "$1" sh -c "ip addr add 10.0.0.$1/24 dev eth0 && ip link set eth0 up && ip link set lo up"
}

# links_cut [A-B | A:B]...: from now on, only these links drop packets; A:B only from A to B.
# Env: VERDICT (drop), of nftables.
# shellcheck disable=SC2120  # scripts pass links
links_cut() {
  local i link rules
  for i in "${!hosts[@]}"; do
    rules=
    for link in "$@"; do
      [ "${link:2}" != "$i" ] || rules+="ip saddr 10.0.0.${link:0:1} ${VERDICT:-drop}; "
      [ "${link:0:2}" != "$i-" ] || rules+="ip saddr 10.0.0.${link:2} ${VERDICT:-drop}; "
    done
    on "$i" nft "table ip cut; flush table ip cut; table ip cut { chain i { type filter hook input priority 0; $rules }; }" || return
  done
}

# ---- nodes on these hosts ----

node_pids=()

# nodes_plan COUNT plain|tls: stops the nodes, and prepares a new cluster.
nodes_plan() {
  nodes_kill "${!node_pids[@]}"
  rm -rf "${work:?}"/n[0-9]* "$work/prod"
  # shellcheck disable=SC2119
  links_cut || return
  members=$(for i in $(seq "$1"); do echo "$i=10.0.0.$i:7410:7411"; done | paste -sd,)
  unset KVCTL_CONTEXT
  [ "$2" = tls ] || return 0
  (cd "$work" && "$BIN/kvctl" cert create prod 10.0.0.{1..5}) && export KVCTL_CONTEXT=$work/prod/root
}

# node_start I [FLAG...]. Env: KVD, the program; CGROUP, a directory to join.
node_start() {
  local flags=(--insecure)
  [ ! -d "$work/prod/node$1" ] || flags=(--tls "$work/prod/node$1")
  (
    [ -z "${CGROUP:-}" ] || echo "$BASHPID" > "$CGROUP/cgroup.procs"
    exec nsenter -n -t "${hosts[$1]}" "${KVD:-$BIN/kvd}" --id "$1" --data-dir "$work/n$1" \
      --initial-cluster "$members" "${flags[@]}" --http 127.0.0.1:7412 "${@:2}"
  ) >> "$work/n$1.log" 2>&1 &
  node_pids[$1]=$!
}

nodes_kill() {
  local i
  for i in "$@"; do
    kill -KILL "${node_pids[i]}" && wait "${node_pids[i]}"
    unset "node_pids[$i]"
  done 2> /dev/null
}
nodes_kill_all() { nodes_kill "${!node_pids[@]}"; }

ctl_on() { ctl_to "10.0.0.$1:7410" "${@:2}"; }

# metric_on I PATTERN: the sum of the matching samples.
metric_on() {
  on "$1" curl -fsS --max-time 60 http://127.0.0.1:7412/metrics |
    awk -v name="^$2" '$1 ~ name { sum += $2 } END { printf "%.0f\n", sum; exit NR == 0 }'
}

# has_links I UP INDIRECT
has_links() { [ "$(metric_on "$1" kvd_hears) $(metric_on "$1" kvd_link_indirect)" = "$2 $3" ]; }

# Every node has a direct link to all others. Either one node leads, or all do.
nodes_are_settled() {
  local i leaders=0
  for i in "${!node_pids[@]}"; do
    has_links "$i" $((${#node_pids[@]} - 1)) 0 || return
    [ "$(metric_on "$i" kvd_groups_led)" = 0 ] || leaders=$((leaders + 1))
  done
  [ $leaders = 1 ] || [ $leaders = ${#node_pids[@]} ]
}

# nodes_serve [SECONDS]: every kind of request succeeds through every node.
nodes_serve() { PYTHONPATH=client/python "${python:?}" -B "${e2e:?}/every_request.py" "${1:-120}" "${!node_pids[@]}"; }
