#!/bin/bash
# tests/system/kubernetes_upgrade.sh - rollout.sh upgrades running nodes of the latest release, and rolls them back.
#
# Sourced by kubernetes.sh, which has that release's manifests in $work/latest. In place of a kubelet,
# sync_pods runs each pod as the API server has stored it, with the programs that its image names.
# shellcheck disable=SC2154,SC2317  # kubernetes.sh and pods.sh set the variables; ok() calls the functions
. "$e2e/released.sh"
. "$e2e/pods.sh"
old=$(released_list | tail -n 1) new=$("$BIN/kvd" --version | cut -d ' ' -f 2)
must released_build "$old"
use_namespace running restricted
use_networks running base ipv4
# pod.py finds the programs beside the directory of the volumes.
must install -D -t "$work/kvd:$old/image" "$BUILD/$old"/{build/kvd,build/kvctl,ops/kvd.conf}
must install -D -t "$work/kvd:$new/image" "$BIN"/{kvd,kvctl} ops/kvd.conf
for version in "$old" "$new"; do ln -s "$home" "$work/kvd:$version/running"; done

# as_stored COMMAND ORDINAL ARGUMENT...: a command of pods.sh, for the pod that runs now.
as_stored() {
  local file=$home/pod$2.json
  POD_FILE=$file home=$work/$(jq -r '.spec.containers[0].image' "$file")/running "$@"
}
# The arguments of `kubectl exec` end in: POD -c kvd -- COMMAND...
{
  declare -p work home variant networks addresses python e2e
  declare -f as_stored container
  echo 'while [ "$1" != exec ]; do shift; done; as_stored container "${2#kvd-}" "${@:6}"'
} > "$work/check"

# Restarts the pods that were replaced, and reports those that have become ready.
# Fails if a pod is replaced before the previous one has become ready.
sync_pods() {
  local i stored
  stored=$(k get pods -l app=kvd -o json) || return
  for i in 0 1 2; do
    jq -e ".items[] | select(.metadata.name == \"kvd-$i\")" <<< "$stored" > "$work/pod.json" || continue
    if [ "$(jq -r .metadata.uid "$work/pod.json")" != "${uids[i]:-}" ]; then
      [ -z "${uids[i]:-}" ] || { [ "$(ready_pods | wc -w)" -eq 2 ] && stop $i; } || return
      uids[i]=$(jq -r .metadata.uid "$work/pod.json")
      cp "$work/pod.json" "$home/pod$i.json"
      as_stored start $i
    elif ! jq -e '.status.conditions[0].status == "True"' "$work/pod.json" > /dev/null && ready $i; then
      set_ready True $i || return
    fi
  done
}
uids=()
stop_pods() { kill -KILL "${pods[@]}" 2> /dev/null; }
at_exit stop_pods
all_are_ready() { sync_pods && [ "$(ready_pods)" = "kvd-0 kvd-1 kvd-2" ]; }
rolls_out() {
  local script
  rollout --wait 300 & script=$!
  while kill -0 "$script" 2> /dev/null; do
    sync_pods || { kill "$script"; return 1; }
    sleep 1
  done
  wait "$script"
}

nodes=$(printf "kvd-%d.$domain:7410\n" 0 1 2 | paste -sd ,)
old_ctl() { "$BUILD/$old/build/kvctl" --endpoints "$nodes" --timeout 1m "$@"; }
# Prints the release and the feature level of the nodes, once if they agree.
running() {
  local i
  for i in 0 1 2; do
    echo "$("/proc/${pods[i]}/exe" --version | cut -d ' ' -f 2)/$(probe $i metrics | sed -n 's/^kvd_level //p')"
  done | sort -u
}
# Writes new keys until the file `stop` exists, or a write fails.
write() {
  local n
  for ((n = 0; ; n++)); do
    old_ctl put "$1/$n" x > /dev/null && echo "$1/$n" >> "$work/acked" || return
    [ ! -e "$work/stop" ] || return 0
    sleep 0.05
  done
}
has_all_writes() {
  touch "$work/stop"
  wait "$writer" || ! cat "$work/writer.log" || return
  old_ctl range --keys-only | sort | comm -13 - <(sort "$work/acked") | diff - /dev/null
}
# rolls NAME MANIFESTS VERSION: five tests.
rolls() {
  rm -f "$work/stop"
  : > "$work/acked"
  write "$1" > "$work/writer.log" 2>&1 &
  writer=$!
  ok "$1: the manifests of $3 apply" k apply -k "$2"
  ok "$1: rollout.sh replaces the pods, one at a time" rolls_out
  is "$1: all run $3, at the feature level of $old" "$3/$old_level" running
  ok "$1: no write fails or is lost" has_all_writes
  ok "$1: the cluster is healthy" within 30 as_stored in_pod 0 kvctl check --without 1
  echo "# $(wc -l < "$work/acked") writes"
}

read -r _ _ old_level < <(released_find "$old")
must k apply -k "$work/latest"
must within 60 all_are_ready
must test "$(running)" = "$old/$old_level"
rolls upgrade "$manifests" "$new"
rolls rollback "$work/latest" "$old"
must stop 0 1 2
pods=()
echo true > "$work/check"
must kubectl config set-context --current --namespace latest
export namespace=latest
