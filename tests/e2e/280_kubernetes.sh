#!/bin/bash
# tests/e2e/280_kubernetes.sh - the pod command of docs/kubernetes.md bootstraps a cluster and adds a node.
#
# Each pod is a network namespace on one bridge, all inside a namespace of this script.
# A hosts file has the names that the headless service would provide.
. "$(dirname "$0")/lib.sh"

if [ -z "${KVD_PODS:-}" ]; then
  plan 7
  if ! unshare -mn true 2> /dev/null || ! command -v ip > /dev/null; then
    for i in 1 2 3 4 5 6 7; do skip "kubernetes $i" "no network namespaces here"; done
    done_testing
    exit
  fi
  KVD_PODS=1 unshare -mn "$BASH" "$0"
  exit
fi

# The lines after "- |", without their indentation.
awk '/^ *- \|$/ { on = 1; next } on && !/^          / { exit } on { sub(/^ +/, ""); print }' \
  docs/kubernetes.md > "$work/command"
domain=kvd.default.svc.cluster.local
for i in 0 1 2 3; do echo "10.77.0.1$i kvd-$i.$domain"; done > "$work/hosts"
must mount --bind "$work/hosts" /etc/hosts
ip link add br0 type bridge
ip addr add 10.77.0.1/24 dev br0
ip link set br0 up
ip link set lo up
pods=()
pod() {
  mkdir -p "$work/pod$1"
  # shellcheck disable=SC2016 # The pod's shell is to read it.
  HOSTNAME=kvd-$1 PATH=$BIN:$PATH unshare -mn sh -c '
    mount --bind "$1" /mnt && mkdir -p /mnt/data && cd /mnt
    until ip link show eth0 > /dev/null 2>&1; do sleep 0.05; done
    ip link set lo up; ip addr add "$2/24" dev eth0; ip link set eth0 up
    sed "s,/data/kvd,/mnt&,; s,/join/,/mnt&," "$3" > /mnt/command; exec sh /mnt/command' \
    pod "$work/pod$1" "10.77.0.1$1" "$work/command" > "$work/log$1" 2>&1 &
  pods[$1]=$!
  in_pod() { [ "$(readlink "/proc/${pods[$1]}/ns/net")" != "$(readlink /proc/self/ns/net)" ]; }
  within 10 in_pod "$1" || return
  ip link add "pod$1" master br0 type veth peer name eth0 netns "${pods[$1]}"
  ip link set "pod$1" up
}
ready() { curl -fsS --max-time 60 "http://kvd-$1.$domain:7412/readyz"; }
lives() { curl -fsS --max-time 60 "http://kvd-$1.$domain:7412/livez"; }
export KVCTL_ENDPOINTS=kvd-0.$domain:7410,kvd-1.$domain:7410,kvd-2.$domain:7410

must pod 0
ok "the first pod is live" within 20 lives 0
exits "it is not ready alone, which is why the pods must start in Parallel" 22 ready 0
must pod 1
must pod 2
all_ready() { ready 0 && ready 1 && ready 2; }
ok "all pods become ready once they are connected" within 30 all_ready
ok "clients write by the pods' names" "$BIN/kvctl" --timeout 1m put greeting hello
is "and read" hello "$BIN/kvctl" --timeout 1m get greeting
is "HTTP clients read by the service's name" hello \
  curl -fsS --max-time 60 --resolve "$domain:7410:10.77.0.10" "http://$domain:7410/v1/kv/greeting"
mkdir -p "$work/pod3/join"
"$BIN/kvctl" --timeout 1m node add 4 --listen "kvd-3.$domain:7410" | sed -n 's/.*--join //p' > "$work/pod3/join/kvd-3"
must pod 3
ok "a fourth pod joins with the same command" within 30 ready 3
[ $test_failed -eq 0 ] || for i in 0 1 2; do tail -n 5 "$work/log$i" | sed "s/^/# pod $i: /"; done
kill "${pods[@]}"
wait
done_testing
