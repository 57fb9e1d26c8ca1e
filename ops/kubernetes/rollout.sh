#!/bin/bash
# ops/kubernetes/rollout.sh - replaces the outdated pods of the StatefulSet kvd, one at a time.
#
# A pod is stopped only while all other pods are ready. If it is ready itself, `kvctl check
# --without` must also pass in it, because a node with a full disk is ready too. The pod is
# evicted instead of deleted, so that the API server applies the PodDisruptionBudget, which
# also covers a concurrent drain or rollout. The script keeps no state and can be repeated.
set -u

usage() {
  cat << END
usage: $0 [--wait SECONDS] [--no-check] [KUBECTL-OPTION...]

Replaces the outdated pods of the StatefulSet kvd, one at a time.

  --wait SECONDS   exit with status 1 after this long without progress (default: 1800)
  --no-check       rely on the pods' readiness alone, without running kvctl check in them
  KUBECTL-OPTION   such as --namespace NAME or --context NAME
END
}

fail() {
  echo "rollout: $1" >&2
  exit 1
}

# Prints "NAME UID REVISION STATE" for each pod. STATE is True if it is ready and not terminating.
list_pods() {
  local pod='{.metadata.name} {.metadata.uid} {.metadata.labels.controller-revision-hash}'
  local state='{.status.conditions[?(@.type=="Ready")].status}{.metadata.deletionTimestamp}'
  "${kubectl[@]}" get pods -l app=kvd,statefulset.kubernetes.io/pod-name -o "jsonpath={range .items[*]}$pod $state{'\\n'}{end}"
}

# Prints a line for each pod that the scheduler or the kubelet says it cannot start.
pending_reasons() {
  local why='{.status.conditions[?(@.type=="PodScheduled")].message}{.status.containerStatuses[*].state.waiting.message}'
  why=$("${kubectl[@]}" get pods -l app=kvd -o "jsonpath={range .items[*]}  {.metadata.name}: $why{'\\n'}{end}" | grep -v ': $')
  [ -z "$why" ] || printf '\n%s' "$why"
  # If an old pod's anti-affinity rejects a new pod, some schedulers retry only after five minutes.
  [[ $why != *anti-affinity* ]] ||
    printf '\n  %s' 'Each node needs its own host. For a trial, stop all pods, and then apply the component one-host:' \
      "$(printf '%q ' "${kubectl[@]}")"{'scale statefulset kvd --replicas 0','delete pods -l app=kvd --ignore-not-found'}
}

# Prints the latest reason for which the API server refused a pod, such as a quota.
refusal_reason() {
  local why
  # The permission to list events is optional.
  why=$("${kubectl[@]}" get events --field-selector reason=FailedCreate,involvedObject.kind=StatefulSet,involvedObject.name=kvd \
    --sort-by .lastTimestamp -o "jsonpath={range .items[*]}{.message}{'\\n'}{end}" 2> /dev/null | tail -n 1)
  [ -z "$why" ] || printf '\n  latest FailedCreate event: %s' "$why"
}

# check_without POD: an added node's ID is the start of its --join value.
check_without() {
  "${kubectl[@]}" exec "$1" -c kvd -- sh -c \
    "kvctl check --without \$(cut -d. -f1 /join/$1 2> /dev/null || echo $((${1##*-} + 1)))"
}

# evict NAMESPACE POD UID: the UID keeps a late request from stopping the pod's successor.
evict() {
  "${kubectl[@]}" create --raw "/api/v1/namespaces/$1/pods/$2/eviction" -f - << END
{"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": "$2"},
 "deleteOptions": {"preconditions": {"uid": "$3"}}}
END
}

# Evicts one pod, or sets `reason` and returns 1. Exits when the rollout is complete.
step() {
  local fields namespace strategy replicas generation observed wanted pods i name uid revision state
  local unready='' next='' next_uid='' has_all_pods=true
  fields='{.metadata.namespace} {.spec.updateStrategy.type} {.spec.replicas} {.metadata.generation}'
  fields=$("${kubectl[@]}" get statefulset kvd -o "jsonpath=$fields {.status.observedGeneration} {.status.updateRevision}") || exit 1
  read -r namespace strategy replicas generation observed wanted <<< "$fields"
  [ "$strategy" = OnDelete ] || fail "the StatefulSet kvd has the update strategy $strategy; apply the current manifests first"
  if [ "$observed" != "$generation" ]; then
    reason="the controller has not processed the latest change$(refusal_reason)"
    return 1
  fi

  pods=$(list_pods) || exit 1
  for ((i = 0; i < replicas; i++)); do
    read -r name uid revision state <<< "$(grep "^kvd-$i " <<< "$pods")"
    [ -n "$name" ] || has_all_pods=false
    # An unready pod goes first, so that a corrected template can replace a broken one.
    if [[ $name && $revision != "$wanted" && $uid != "$evicted_uid" && -z $unready ]]; then
      next=$name next_uid=$uid
    fi
    [[ $state == True && $uid != "$evicted_uid" ]] || unready+=" kvd-$i"
  done
  if [ -z "$next$unready" ]; then
    echo "all $replicas pods are up to date and ready"
    exit 0
  fi
  reason="not ready:$unready$(pending_reasons)"
  # An event outlives its cause, so it matters only while a pod is missing.
  $has_all_pods || reason+=$(refusal_reason)
  [[ -z $unready || $unready == " $next" ]] || return 1
  if [ -z "$unready" ] && $checks; then
    reason="kvctl check fails in $next: $(check_without "$next" 2>&1)" || return 1
  fi
  reason="cannot evict $next: $(evict "$namespace" "$next" "$next_uid" 2>&1)" || return 1
  evicted_uid=$next_uid
  echo "replacing $next"
}

kubectl=(kubectl) wait_s=1800 checks=true evicted_uid=none printed=''
while [ $# -gt 0 ]; do
  case $1 in
    -h | --help) usage && exit 0 ;;
    --no-check) checks=false ;;
    --wait)
      [[ ${2:-} =~ ^(0|[1-9][0-9]*)$ ]] || { usage >&2 && exit 2; }
      wait_s=$2
      shift
      ;;
    *) kubectl+=("$1") ;;
  esac
  shift
done

while :; do
  deadline=$((SECONDS + wait_s))
  until step; do
    [ "$reason" = "$printed" ] || echo "waiting: $reason"
    printed=$reason
    [ $SECONDS -lt $deadline ] || fail "no progress for $wait_s s; remove the cause above, and run this again"
    sleep 1
  done
done
