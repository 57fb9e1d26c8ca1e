#!/bin/bash
# tests/system/kubernetes.sh - applies ops/kubernetes/ to a real API server and controller manager.
#
# There is no kubelet: this script sets the pods' readiness, and answers `kubectl exec`. Only
# for the upgrade from the latest release, which needs root, does it run the pods' commands;
# 280_kubernetes.sh covers the rest of them. The servers listen on loopback, and come from
# `scripts/deps.sh kubernetes` or from PATH.
if [ "${KV_TEST_MOUNTNS:-}" != entered ] && unshare -mn ip link set lo up 2> /dev/null; then
  KV_TEST_MOUNTNS=entered exec unshare -mn bash -c 'ip link set lo up && exec "$0"' "$0"
fi
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
upgrade_tests=10
tests=$((48 + upgrade_tests))
plan $tests

PATH=$tools/kubernetes/bin:$PATH
if ! { hash etcd kube-{apiserver,controller-manager,scheduler} kubectl jq openssl && "$python" -c 'import yaml'; } 2> /dev/null; then
  skip_all $tests kubernetes "needs etcd, the Kubernetes servers, kubectl, jq, openssl and python3-yaml"
  done_testing
fi
manifests=$checkout/ops/kubernetes
released=tests/data/0.4.0/kubernetes.yaml

# block LANGUAGE TEXT [PAGE]: prints the manual's code block that contains TEXT.
block() {
  awk -v RS='```' -v language="$1" -v text="$2" '$1 == language && index($0, text) { sub(/^[a-z]*/, ""); print }' "docs/${3:-kubernetes}.md"
}

# ---- the control plane ----

# serve PROGRAM FLAG...: its state is temporary, so it needs no clean shutdown.
serve() {
  "$@" > "$work/$1.log" 2>&1 &
  disown $!
  at_exit kill -KILL $!
}
show_logs() { [ "$test_failed" -eq 0 ] || tail -n 8 "$work"/*.log | sed 's/^/# /'; }
at_exit show_logs
export KUBECONFIG=$work/kubeconfig KUBECACHEDIR=$work/cache
etcd=http://127.0.0.1:$(client_port 1) etcd_peer=http://127.0.0.1:$(peer_port 1) token=$(openssl rand -hex 16)
echo "$token,admin,admin,system:masters" > "$work/tokens"
must openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=test -addext subjectAltName=IP:127.0.0.1 \
  -keyout "$work/key" -out "$work/crt"
cat > "$KUBECONFIG" << END
clusters: [{name: test, cluster: {server: "https://127.0.0.1:$(client_port 2)", certificate-authority: crt}}]
users: [{name: test, user: {token: "$token"}}]
contexts: [{name: test, context: {cluster: test, user: test}}]
current-context: test
END
serve etcd --data-dir "$work/etcd" --listen-client-urls "$etcd" --advertise-client-urls "$etcd" \
  --listen-peer-urls "$etcd_peer" --initial-advertise-peer-urls "$etcd_peer" --initial-cluster "default=$etcd_peer"
serve kube-apiserver --etcd-servers "$etcd" --bind-address 127.0.0.1 --secure-port "$(client_port 2)" \
  --advertise-address 127.0.0.1 --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24 \
  --tls-cert-file "$work/crt" --tls-private-key-file "$work/key" --token-auth-file "$work/tokens" \
  --authorization-mode RBAC --service-account-issuer test --service-account-key-file "$work/key" \
  --service-account-signing-key-file "$work/key"
is_serving() { sleep 1 && kubectl get --raw /readyz; }
must within 60 is_serving
serve kube-controller-manager --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false \
  --controllers statefulset,disruption,serviceaccount,job,pvc-protection,resourcequota

# For rollout.sh: `exec` runs $work/check instead of a command in the pod.
mkdir "$work/bin"
cat > "$work/bin/kubectl" << END
#!/bin/bash
[[ " \$* " != *" exec "* ]] || exec bash -e "$work/check" "\$@"
exec "$(command -v kubectl)" "\$@"
END
chmod +x "$work/bin/kubectl"
echo true > "$work/check"

# ---- pods ----

k() { kubectl -n "$namespace" "$@"; }
# use_namespace NAME POD-SECURITY-LEVEL
use_namespace() {
  export namespace=$1
  must kubectl create namespace "$1"
  must kubectl config set-context --current --namespace "$1" # For the commands of the manual.
  must kubectl label namespace "$1" pod-security.kubernetes.io/{enforce,warn}="$2"
  must within 30 k get serviceaccount default
}
# set_ready True|False ORDINAL...
set_ready() {
  local i
  for i in "${@:2}"; do
    within 30 k patch pod "kvd-$i" --subresource status \
      -p "{\"status\": {\"phase\": \"Running\", \"conditions\": [{\"type\": \"Ready\", \"status\": \"$1\"}]}}" || return
  done
}
# Prints the ready pods. A pod that was stopped is not among them until set_ready.
ready_pods() {
  k get pods -l app=kvd -o json | jq -r '[.items[] | select(.status.conditions[0].status == "True").metadata.name] | join(" ")'
}
has() { k get "$1" kvd -o json | jq -e "$2"; }
# settle READY: waits until both controllers have processed the latest changes.
settle() {
  within 30 has statefulset ".status.observedGeneration == .metadata.generation and .status.readyReplicas == $1" &&
    within 30 has pdb ".status.currentHealthy == $1"
}
# change_template VALUE: like `kubectl rollout restart`, which works only once per second.
change_template() {
  k set env statefulset/kvd "CHANGE=$1" && within 30 has statefulset '.status.observedGeneration == .metadata.generation'
}
rollout() { PATH=$work/bin:$PATH "$manifests/rollout.sh" -n "$namespace" "$@"; }
# Runs rollout.sh until it has to wait, and prints the pods that are still ready.
ready_after_rollout() {
  rollout --wait 0 "$@" > "$work/rollout.log" 2>&1
  [ $? -eq 1 ] && grep -q '^waiting' "$work/rollout.log" && ready_pods
}
update_with_first_pod_unready() {
  { set_ready True 1 2 && set_ready False 0 && settle 2 && change_template first; } >&2 && ready_pods
}

# ---- admission ----

renders_alike() {
  local normal='sort_by(.kind) | del(.[].metadata.namespace) | del(.. | nulls)'
  diff <("$python" "$e2e/pod.py" "$1" | jq -S "$normal") <(k create -k "$work/$1/kvd" --dry-run=client -o json | jq -sS "$normal")
}
# quota CPUS: the API server then refuses each pod that requests no CPU, or too much.
quota() {
  k create quota cpu --hard "requests.cpu=$1" --dry-run=client -o json | k apply -f - &&
    within 30 has_quota "$1"
}
has_quota() { k get quota cpu -o json | jq -e --arg cpus "$1" '.status.hard["requests.cpu"] == $cpus and .status.used'; }
reached() { k get statefulsets,networkpolicies -o json | jq .items | "$python" "$e2e/network_policy.py" "$@"; }
has_pods() { [ "$(k get pods -o name | wc -l)" -eq "$1" ]; }
for variant in tls base; do
  use_namespace "$variant" restricted
  must quota 2
  ok "$variant: applies without a warning under the level restricted" k apply --warnings-as-errors -k "$manifests/$variant"
  is "$variant: the stored policy keeps other namespaces out" $'shop/cart: 7410 7412\nweb/cart:' reached shop/cart web/cart
  must k create job --from cronjob/kvd-backup now
  ok "$variant: three nodes and a backup pod are admitted under a CPU quota" within 30 has_pods 4
  must mkdir "$work/$variant"
  must cp -r "$manifests" "$work/$variant/kvd"
  { echo "resources: [$variant]" && block yaml "[follow]"; } > "$work/$variant/kvd/kustomization.yaml"
  ok "$variant: the component follow applies without a warning" k apply --warnings-as-errors -k "$work/$variant/kvd"
  ok "$variant: its pod is admitted" within 30 has_pods 5
  ok "$variant: pod.py renders what kustomize does" renders_alike "$variant"
done
is "no container has a CPU limit" "" k get pods -o 'jsonpath={..limits.cpu}'
exits "the manifest of 0.4.0 violates that level" 1 k create --dry-run=server --warnings-as-errors \
  -f <(sed 's/{name: kvd}/{name: old}/' $released)

# ---- rollouts ----

is "a new template stops no pod while kvd-0 is unready" "kvd-1 kvd-2" update_with_first_pod_unready
ok "the disruption budget does not count the backup pods" has pdb '.status.expectedPods == 3'
is "rollout.sh stops no second pod either" "kvd-1 kvd-2" ready_after_rollout
ok "it replaces the unready pod" grep -x 'replacing kvd-0' "$work/rollout.log"
must set_ready True 0
must settle 3
echo false > "$work/check"
is "it stops no pod while kvctl check fails" "kvd-0 kvd-1 kvd-2" ready_after_rollout
{ declare -p work && declare -f k within has settle set_ready && echo 'set_ready False 0; settle 2'; } > "$work/check"
is "nor if a pod becomes unready just before the eviction" "kvd-1 kvd-2" ready_after_rollout
ok "because the disruption budget refuses it" grep 'disruption budget' "$work/rollout.log"
must set_ready True 0
must settle 3
echo false > "$work/check"
is "with --no-check, it stops one pod and waits for it" "kvd-0 kvd-1" ready_after_rollout --no-check
echo true > "$work/check"
must set_ready False 2
must change_template corrected
must settle 2
must ready_after_rollout
ok "a corrected template replaces the pod that never became ready" grep -x 'replacing kvd-2' "$work/rollout.log"

# Runs two rollouts at once, and makes each new pod ready. Fails if two pods are ever unready.
complete_rollout() {
  local first second ready i
  rollout --wait 300 & first=$!
  rollout --wait 300 & second=$!
  while kill -0 "$first" 2> /dev/null; do
    sleep 2 # Gives the rollouts time to stop a second pod.
    ready=$(ready_pods)
    [[ $ready == *' '* ]] || { echo "ready: $ready" && return 1; }
    for i in 0 1 2; do [[ $ready == *$i* ]] || set_ready True "$i"; done
  done
  wait "$first" && wait "$second" && within 30 has statefulset '.status.updatedReplicas == 3'
}
ok "two concurrent rollouts replace all pods, one at a time" complete_rollout

rollout_says() { ready_after_rollout --no-check && grep "$1" "$work/rollout.log"; }
use_namespace tight restricted
must quota 1
must k apply -k "$manifests"
ok "rollout.sh prints why a quota refuses the third pod" within 30 rollout_says 'FailedCreate.*exceeded quota: cpu'
must quota 2
ok "a larger quota admits it" within 60 has_pods 3
exits "rollout.sh then omits the event" 1 rollout_says FailedCreate

# ---- clusters that have the manifest of 0.4.0 ----

use_namespace released baseline
must k apply -f $released
is "with the manifest of 0.4.0, a new template stops a second pod" kvd-1 update_with_first_pod_unready
use_namespace upgraded baseline
must k apply -f $released
must set_ready True 0 1 2
exits "rollout.sh refuses that StatefulSet" 1 rollout
ok "the TLS variant can be applied over it" k apply --dry-run=server -k "$manifests/tls"
ok "so can the kustomization" k apply -k "$manifests"
ok "that stops no pod" settle 3
ok "rollout.sh then replaces all pods" complete_rollout

# ---- clusters that have the manifests of the latest release ----

git -C "$checkout" archive --prefix latest/ "$("$e2e/released.sh" commit):ops/kubernetes" | tar xf - -C "$work"
use_namespace latest baseline
must k apply -k "$work/latest"
must set_ready True 0 1 2
ok "the kustomization can be applied over that of the latest release" k apply -k "$manifests"
ok "that stops no pod" settle 3
is "and keeps other namespaces out" web/cart: reached web/cart
ok "rollout.sh then replaces all pods" complete_rollout

# ---- the upgrade from the latest release and its rollback, with running nodes ----

if [ "${KV_TEST_MOUNTNS:-}" = entered ]; then
  . "$checkout/tests/system/kubernetes_upgrade.sh"
else
  skip_all $upgrade_tests upgrade "needs root"
fi

# ---- the manual ----

customize() {
  cp -r "$manifests" "$work/kvd" && block yaml patches: >> "$work/kvd/kustomization.yaml" && k apply -k "$work/kvd" &&
    has statefulset '.spec.template.spec.containers[0].args == ["--insecure", "--initial-cluster-state=existing"]'
}
ok "the manual's patch adds a flag" customize
admit_clients() { block yaml NetworkPolicy | k apply --warnings-as-errors -f - >&2 && reached web/cart; }
is "the manual's policy admits the clients of another namespace" "web/cart: 7410" admit_clients
mount_backups() {
  bash -e <(block sh 'sleep') &&
    k get job kvd-files -o json | jq -e '.spec.template.spec.containers[0].command[0] == "sleep"'
}
ok "the manual's job for reading backups is accepted" mount_backups
add_certificate() (
  commands="kvctl() { :; }; $(block sh 'cert create') $(block sh 'cert node')"
  cd "$work" && mkdir -p prod/node{1..4} && echo pem | tee prod/node{1..4}/{ca.crt,tls.crt,tls.key} && bash -ec "$commands" &&
    k get secret kvd-tls -o json | jq -e '.data | length == 9 and has("kvd-0.crt") and has("kvd-3.key")'
)
ok "the manual adds a certificate to the Secret and keeps the others" add_certificate
claim_uid() { k get pvc "$1" -o 'jsonpath={.metadata.uid}'; }
is_new_claim() { local uid && uid=$(claim_uid "$1") && [ "$uid" != "$2" ]; }
rebuild() {
  local backup data commands
  backup=$(claim_uid backup-kvd-backup-follow-0) && data=$(claim_uid data-kvd-2) && commands=$(block sh 'delete pvc -l') || return
  sed -i "s/^components: .*/$(block yaml restore | grep .)/" "$work/base/kvd/kustomization.yaml" || return
  (cd "$work/base" && PATH=$work/bin:$PATH exec bash -ec "$commands") &
  within 30 is_new_claim data-kvd-2 "$data" && set_ready True 0 1 2 && wait $! &&
    [ "$(claim_uid backup-kvd-backup-follow-0)" = "$backup" ] &&
    k get pod kvd-0 -o json | jq -e '.spec.containers[0].args[-1] == "--initial-cluster-state=restore"'
}
namespace=base
must kubectl config set-context --current --namespace base
ok "the manual's rebuild replaces the nodes' claims and keeps that of the continuous backup" rebuild
enable_follow() {
  sed -i 's/^# components/components/; s/newName: kvd/newName: registry.test\/kvd/' "$work/kvd/kustomization.yaml" &&
    k create -k "$work/kvd" --dry-run=client -o json | jq -se '.[] | select(.metadata.name == "kvd-backup-follow").spec |
      .replicas == 1 and all(.template.spec.containers[]; (.image | test("^registry.test/kvd:[0-9]")) and .imagePullPolicy == "IfNotPresent")'
}
ok "the kustomization gives the continuous backup its image, but not the number of nodes" enable_follow
use_namespace server-side baseline
must k apply --server-side -f $released
must bash -e <(block sh OnDelete upgrading)
ok "after the manual's patch, server-side apply updates the manifest of 0.4.0" k apply --server-side -k "$manifests"

# ---- one host, with a real scheduler ----

must kubectl delete statefulsets,jobs,pods --all --all-namespaces --wait=false
use_namespace laptop restricted
serve kube-scheduler --kubeconfig "$KUBECONFIG" --secure-port 0 --leader-elect=false
must kubectl create -f - << END
{apiVersion: v1, kind: Node, metadata: {name: laptop, labels: {kubernetes.io/hostname: laptop}},
 status: {capacity: {pods: "9", cpu: "2", memory: 4Gi}}}
END
must kubectl taint node laptop node.kubernetes.io/not-ready-
must cp -r "$manifests" "$work/laptop"
cat >> "$work/laptop/kustomization.yaml" << END # There is no storage driver.
patches:
- target: {kind: StatefulSet}
  patch: |
    - {op: remove, path: /spec/volumeClaimTemplates}
    - {op: add, path: /spec/template/spec/volumes/-, value: {name: data, emptyDir: {}}}
END
scheduled() { [ "$(k get pods --field-selector spec.nodeName=laptop -o name | wc -l)" -eq "$1" ]; }
must k apply -k "$work/laptop"
ok "on one host, rollout.sh prints why a pod is pending" within 30 rollout_says 'kvd-.: .*anti-affinity'
ok "and names the component one-host" rollout_says one-host
# Without --force, the deletion would wait for a kubelet.
stop_as_advised() { bash -ec "$(grep -m 2 '^  kubectl ' "$work/rollout.log") --force" && has_pods 0; }
must within 30 stop_as_advised
echo 'components: [one-host]' >> "$work/laptop/kustomization.yaml"
ok "that component applies without a warning" k apply --warnings-as-errors -k "$work/laptop"
ok "all three pods are then scheduled" within 30 scheduled 3
done_testing
