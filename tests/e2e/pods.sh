#!/bin/bash
# tests/e2e/pods.sh - runs the pods of ops/kubernetes/ as processes, with pod.py.
#
# Sourced after lib.sh, in private mount and network namespaces. Each pod is a network namespace
# on one bridge. A hosts file has the names that the headless service would provide.
# shellcheck disable=SC2154  # lib.sh sets $work, $python and $e2e

install -m 644 /dev/null "$work/hosts"
must mount --bind "$work/hosts" /etc/hosts
ip link add br0 type bridge
ip addr add 10.77.0.1/16 dev br0
ip link set br0 up
ip link set lo up
pods=() networks=() addresses=() subnet=0
has_ipv6=true
ip addr add fd77::1/64 dev br0 nodad 2> /dev/null || has_ipv6=false

# use_networks NAME VARIANT ipv4|ipv6|dual: creates the networks of four pods.
use_networks() {
  local i family=$3 setup
  $has_ipv6 || family=ipv4
  home=$work/$1 variant=$2 domain=kvd.$1.svc.cluster.local subnet=$((subnet + 1))
  mkdir -p "$home"/kvd-{join,offline,tls,login}
  is_unshared() { ! [ "/proc/$1/ns/net" -ef /proc/self/ns/net ]; }
  for i in 0 1 2 3; do
    addresses[i]='' setup='ip link set lo up; ip link set eth0 up'
    if [ "$family" != ipv6 ]; then
      addresses[i]=10.77.$subnet.1$i setup+="; ip addr add 10.77.$subnet.1$i/16 dev eth0"
    fi
    if [ "$family" != ipv4 ]; then
      addresses[i]+=${addresses[i]:+,}fd77::$subnet:1$i setup+="; ip addr add fd77::$subnet:1$i/64 dev eth0 nodad"
    fi
    echo "${addresses[i]%,*} kvd-$i.$domain" >> "$work/hosts"
    unshare -n sleep 3600 &
    networks[i]=$!
    must within 10 is_unshared $!
    must ip link add "pod$subnet$i" up master br0 type veth peer name eth0 netns $!
    must nsenter -n -t $! sh -ec "$setup"
  done
}
container() {
  POD_IPS=${addresses[$1]} exec nsenter -n -t "${networks[$1]}" unshare -m "$python" "$e2e/pod.py" "$variant" "$home" "kvd-$1" "${@:2}"
}
in_pod() { (container "$@"); }
start() {
  local i
  for i; do
    container "$i" > "$home/log$i" 2>&1 &
    pods[i]=$!
  done
}
stop() {
  local i
  for i; do kill "${pods[i]}"; done
  for i; do wait "${pods[i]}" || return; done
}
# each COMMAND POD...
each() {
  local i
  for i in "${@:2}"; do "$1" "$i" || return; done
}
# probe POD PATH: like the kubelet, it uses no name. Each address of the pod must answer.
probe() {
  local address
  for address in ${addresses[$1]/,/ }; do
    [[ $address != *:* ]] || address=[$address]
    curl -fsSg --noproxy '*' --max-time 60 "http://$address:7412/$2" || return
  done
}
ready() { probe "$1" readyz; }
