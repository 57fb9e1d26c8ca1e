#!/bin/bash
# tests/e2e/280_kubernetes.sh - the pod commands of ops/kubernetes/ bootstrap, scale, back up and recover a cluster.
# Tier: long
#
# pods.sh runs the pods inside the namespaces of this script. ../system/kubernetes.sh tests the
# manifests against an API server.
. "$(dirname "$0")/lib.sh"

tests=$((${KV_TEST_LONG:-0} ? 35 : 19))
if [ "${KV_TEST_MOUNTNS:-}" != entered ]; then
  plan $tests
  if ! { unshare -mn true && command -v ip && "$python" -c 'import yaml'; } > /dev/null 2>&1; then
    skip_all $tests kubernetes "needs network namespaces and python3-yaml"
    done_testing
  fi
  KV_TEST_MOUNTNS=entered unshare -mn "$BASH" "$0"
  exit
fi

must install -D -t "$work/image" "$BIN/kvd" "$BIN/kvctl" ops/kvd.conf
. "$e2e/pods.sh"
lives() { probe "$1" livez; }
is_offline() { grep 'kept stopped' "$home/log$1" && ! lives "$1"; }
kvctl() { in_pod 0 kvctl --timeout 1m "$@"; }
offline() { in_pod "$1" kvd --data-dir /data/kvd "${@:2}"; }
add_node() { kvctl node add "$1" --listen "kvd-3.$domain:7410" | grep -oP -- '--join \K\S+' > "$home/kvd-join/kvd-3"; }
back_up() { unshare -m "$python" "$e2e/pod.py" "$variant" "$home" kvd-backup && grep greeting "$home"/kvd-backup/kvd/*.jsonl; }
show_logs() { [ "$test_failed" -eq 0 ] || tail -n 8 "$work"/*/log* | sed 's/^/# /'; }
at_exit show_logs

# ---- the continuous backup ----

follow_container() { exec unshare -m "$python" "$e2e/pod.py" "$variant" "$home" kvd-backup-follow-0 "$@"; }
follow_start() {
  follow_container >> "$home/log-follow" 2>&1 &
  follower=$!
}
# follow_stop SIGNAL
follow_stop() { kill -"$1" "$follower" && ! wait "$follower"; }
follow_files() { echo "$home/backup-kvd-backup-follow-0/kvd"; }
# is_recorded KEY: a recovery point follows the key in the files.
is_recorded() { sed -n "\\,\"key\":\"$1\",,\$p" "$(follow_files)"/*.jsonl | grep -E '^\{"(point|end)"'; }
# The options of kvctl for a user who can write.
as_writer=()
records() { kvctl "${as_writer[@]}" put "$1" ann && within 30 is_recorded "$1"; }
# manual TEXT [SED-SCRIPT]: runs the `kubectl exec` commands of the manual's code block that contains TEXT.
manual() (
  kubectl() { [ "$1" != exec ] || (while [ "$1" != -- ]; do shift; done && follow_container "${@:2}"); }
  commands=$(awk -v RS='```' -v text="$1" '$1 == "sh" && index($0, text) { sub(/^sh/, ""); print }' docs/kubernetes.md |
    sed -E "s,kvctl (import|restore),& --timeout 1m ${as_writer[*]},; ${2:-}" | grep .) && cd "$work" || exit
  while read -r line <&3; do eval "$line" || exit; done 3<<< "$commands"
)
undoes_deletion() {
  local before
  records user/1 && before=$(date -u +%FT%T.%3NZ) && kvctl "${as_writer[@]}" del --prefix user/ && records later &&
    manual '--missing' "s/--at [^ ]+/--at $before/" && [ "$(kvctl get user/1)" = ann ]
}

# ---- network access ----

# reached VARIANT YAML NAMESPACE/APP...: prints the ports that these pods reach, with YAML beside the manifests.
reached() {
  { COMPONENTS="follow restore" "$python" "$e2e/pod.py" "$1" && printf '%s' "${2:+$'\n---'$2}"; } |
    "$python" "$e2e/network_policy.py" "${@:3}" | paste -sd ' '
}
for variant in base tls; do
  is "$variant: only the namespace reaches the nodes, and only they reach the peer port" \
    "shop/kvd: 7410 7411 7412 shop/kvd-backup: 7410 7412 shop/kvd-backup-follow: 7410 7412 web/kvd: web/cart:" \
    reached "$variant" "" shop/{kvd,kvd-backup,kvd-backup-follow} web/{kvd,cart}
done
policy=$(awk -v RS='```' '$1 == "yaml" && /NetworkPolicy/ { sub(/^yaml/, ""); print }' docs/kubernetes.md)
is "the manual's policy admits clients and monitoring from other namespaces" \
  "web/cart: 7410 monitoring/prometheus: 7412 other/cart:" reached base "$policy" web/cart monitoring/prometheus other/cart

# ---- the variants ----

use_networks shop base ipv4
for i in 0 1 2; do echo "10.77.1.1$i kvd-$i.kvd"; done >> "$work/hosts" # The resolver's search path.
start 0
ok "the first pod is live" within 20 lives 0
is "without an IPv6 address, it opens no IPv6 socket" "" nsenter -n -t "${networks[0]}" ss -Hltn6
exits "it is not ready alone, which is why the pods must start in Parallel" 22 ready 0
start 1 2
ok "all pods become ready once they are connected" within 30 each ready 0 1 2
ok "kvctl writes from within a pod" kvctl put greeting hello
is "HTTP clients read by the service's name" hello \
  curl -fsS --noproxy '*' --max-time 60 --resolve "$domain:7410:10.77.1.10" "http://$domain:7410/v1/kv/greeting"
ok "the backup job writes a backup" back_up
follow_start
ok "the continuous backup writes a recovery point" within 30 is_recorded greeting
must add_node 7
start 3
ok "a fourth pod joins, with any node ID" within 30 ready 3

must stop 1
touch "$home/kvd-offline/kvd-1"
start 1
ok "kvd-offline keeps a node stopped" within 20 is_offline 1
ok "offline commands run in its pod" offline 1 --report
rm "$home/kvd-offline/kvd-1"
ok "the node starts once that is deleted" within 30 ready 1

if [ "${KV_TEST_LONG:-0}" = 1 ]; then
  must stop 0
  start 0
  must within 30 ready 0
  ok "the continuous backup continues after nodes have restarted" records restarted
  must follow_stop KILL
  must kvctl put unobserved ann
  follow_start
  resumes() { within 30 is_recorded unobserved && [ "$(find "$(follow_files)" -name '*-base.jsonl' | wc -l)" = 1 ]; }
  ok "it resumes after SIGKILL, without a new base" resumes
  ok "the manual undoes a deletion" undoes_deletion
fi
must follow_stop TERM

if [ "${KV_TEST_LONG:-0}" = 1 ]; then
  # The command that rollout.sh passes to `kubectl exec POD -c kvd --`.
  exec_in_pod() { in_pod "${2#kvd-}" "${@:6}"; }
  eval "kubectl=(exec_in_pod); $(sed -n '/^check_without()/,/^}/p' ops/kubernetes/rollout.sh)"
  ok "the check of rollout.sh passes in an initial and in an added pod" within 60 each check_without kvd-0 kvd-3

  # recover COMMAND POD...: starts the pods offline, runs COMMAND for each, and reads a key.
  recover() {
    touch "$home/kvd-offline/all"
    start "${@:2}"
    within 20 each is_offline "${@:2}" >&2 && each "$@" >&2 && rm "$home/kvd-offline/all" &&
      within 60 each ready "${@:2}" && [ "$(kvctl get greeting)" = hello ]
  }
  restored() { offline "$1" --restored; }
  trusted() { offline "$1" --trusted; }
  cloned() { offline "$1" --clone staging; }
  must stop 0 1 2 3
  ok "the pods serve after --restored" recover restored 0 1 2 3
  must stop 0 1 2 3
  must cp -a "$home" "$work/staging"
  must cp -a "$home" "$work/moved"
  rm -r "$home" && mv "$work/moved" "$home"
  ok "three of four copied volumes serve after --trusted" recover trusted 0 1 2
  must stop 0 1 2

  use_networks staging base dual
  ok "copies in another namespace serve after --clone" recover cloned 0 1 2 3
  names_only_staging() { kvctl status > "$work/status" && grep kvd-3.kvd.staging "$work/status" && ! grep kvd.shop "$work/status"; }
  is "dual-stack pods serve clients at their second address" hello \
    "$BIN/kvctl" --timeout 1m --endpoints "$(sed -E 's/.*,(.*)/[\1]/' <<< "${addresses[1]}"):7410" get greeting
  ok "all their addresses are in that namespace" within 30 names_only_staging
  must stop 0 1 2 3
  rescued() {
    [ -e "$work/plan" ] || { offline 0 --report > "$work/n1.json" && offline 1 --report > "$work/n2.json" &&
      "$BIN/kvctl" rescue plan --lost 3,7 "$work"/n[12].json > "$work/plan"; } || return
    in_pod "$1" sh -c 'cat > /tmp/plan && kvd --data-dir /data/kvd --rescue /tmp/plan' < "$work/plan"
  }
  ok "two of four pods serve after --rescue" recover rescued 0 1
  must stop 0 1
else
  must stop 0 1 2 3
fi

use_networks vault tls ipv6
# add_certificate POD NODE
add_certificate() {
  cp "$work/prod/node$2/ca.crt" "$home/kvd-tls/" &&
    cp "$work/prod/node$2/tls.crt" "$home/kvd-tls/kvd-$1.crt" && cp "$work/prod/node$2/tls.key" "$home/kvd-tls/kvd-$1.key"
}
must "$BIN/kvctl" cert create "$work/prod" kvd-{0,1,2}."$domain"
for i in 0 1 2; do must add_certificate $i $((i + 1)); done
start 0 1 2
ok "the pods of the TLS variant become ready$($has_ipv6 && echo ", with only IPv6")" within 30 each ready 0 1 2
exits "they refuse a client without a login" 6 "$BIN/kvctl" --endpoints "kvd-0.$domain:7410" get greeting
must in_pod 0 tar -x -C /dev/shm < <(tar -c -C "$work/prod" root)
must kvctl --context /dev/shm/root user add ops admin read,watch:
must kvctl --context /dev/shm/root put greeting hello
must "$BIN/kvctl" cert user "$work/prod" ops
# The files of a mounted Secret are symbolic links.
must install -D -t "$home/kvd-login/..data" "$work/prod/user-ops"/*
must ln -sr "$home/kvd-login/..data"/* "$home/kvd-login/"
ok "the backup job logs in" back_up
must add_node 4
must "$BIN/kvctl" cert node "$work/prod" 4 "kvd-3.$domain"
must add_certificate 3 4
start 3
ok "a fourth pod joins with a certificate that was added to the Secret" within 30 ready 3
if [ "${KV_TEST_LONG:-0}" = 1 ]; then
  as_writer=(--context /dev/shm/root)
  follow_start
  must manual 'exec -i kvd-backup-follow-0'
  ok "the manual undoes a deletion as root" undoes_deletion
  must stop 0 1 2 3
  ok "it verifies the backup of a lost cluster" manual 'backup verify'
  must follow_stop TERM
  rm -r "$home"/data-kvd-? "$home"/kvd-join/*
  COMPONENTS=$(sed -n '/^### Rebuild/,/^## /s/^components: //p' docs/kubernetes.md | tr -d '[],') start 0 1 2
  must within 30 each ready 0 1 2
  is_closed() { kvctl "${as_writer[@]}" --timeout 1s put early x 2>&1 | grep 'being restored'; }
  ok "its new pods are ready, but refuse clients" within 30 is_closed
  ok "it restores that backup into a new cluster" manual 'mv -T'
  is "which has the keys and the user of kvd-login" ann kvctl get later
  follow_start
  ok "the continuous backup then records the new cluster" records rebuilt
  must follow_stop TERM
  must stop 0 1 2
else
  must stop 0 1 2 3
fi
done_testing
