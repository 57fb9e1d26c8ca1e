#!/bin/bash
# tests/e2e/281_long_host_names.sh - nodes work with host names of 253 characters.
# Tier: ci
. "$(dirname "$0")/lib.sh"

if [ "${KV_TEST_MOUNTNS:-}" != entered ]; then
  if ! unshare -m true 2> /dev/null; then
    plan 1
    skip "long names" "no mount namespaces here"
    exit 0
  fi
  KV_TEST_MOUNTNS=entered unshare -m "$BASH" "$0"
  exit
fi
plan 5

label=$(printf '%061d' 0 | tr 0 n)
name() { echo "kvd-$1.$label.$label.$label.$label"; }
address() { echo "$(name "$1"):$((PORT_BASE + 10 * $1))"; }
for i in 1 2 3; do echo "127.0.0.1 $(name $i)"; done > "$work/hosts"
must mount --bind "$work/hosts" /etc/hosts
export KVCTL_ENDPOINTS=127.0.0.1:$((PORT_BASE + 10))
pids=()
start() { # NODE FLAGS...
  "$BIN/kvd" --data-dir "$work/n$1" "${@:2}" 2> "$work/log$1" &
  pids+=($!)
}
status_has() { [[ $("$BIN/kvctl" status) = *"$(address "$1")  up"* ]]; }

for i in 1 2; do
  start $i --id $i --insecure --replicas 2 \
    --initial-cluster "1=$(address 1):$((PORT_BASE + 11)),2=$(address 2):$((PORT_BASE + 21))"
done
ok "two nodes form a cluster" within 30 "$BIN/kvctl" put greeting hello
ok "status shows the full names" within 30 status_has 2
line=$("$BIN/kvctl" node add --timeout 1m --listen "$(address 3)" | sed -n 's/^start there:  kvd --data-dir DIR //p')
read -r -a words <<< "$line"
start 3 "${words[@]}"
ok "a third one joins" "$BIN/kvctl" moves --wait 2m
ok "under its name" within 30 status_has 3
is "and serves" hello "$BIN/kvctl" --endpoints "$(address 3)" --timeout 1m get greeting
kill "${pids[@]}"
wait
done_testing
