#!/bin/bash
# tests/system/compose.sh - builds the image with buildah, and runs the Compose files' services in Linux namespaces.
#
# For `make container-test`; needs root. The script has its own network, and keeps the machine's
# in descriptor 8, for apt.
if [ "${KV_TEST_NETNS:-}" != entered ] && unshare -n true 2> /dev/null; then
  exec 8< /proc/self/ns/net
  KV_TEST_NETNS=entered exec unshare -n bash -c 'ip link set lo up && exec "$0"' "$0"
fi
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
. "$checkout/tests/system/debian_root.sh" || exit 1
. "$e2e/hosts_lib.sh"
. "$checkout/tests/system/kvjepsen.sh" || exit 1
tests=$((28 + $(grep -c '^docker compose ' README.md) + kvjepsen_tests))
plan $tests
compose=("$tools/compose/bin/docker-compose")
[ -x "${compose[0]}" ] || compose=(command docker compose)
if ! "${compose[@]}" version > /dev/null 2>&1; then
  skip_all $tests compose "needs Docker Compose 2, or micromamba to install it"
  done_testing
fi
if why=$(root_impossible) || ! bridge_create; then
  skip_all $tests compose "${why:-no bridges here}"
  done_testing
fi
chmod 755 "$work"
outside() { nsenter --net=/proc/$$/fd/8 "$@"; }
buildah() { outside buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs "$@"; }
file=compose.yaml
setting() { jq -er "$1" "$work/$file.json"; }
resolve() { "${compose[@]}" -f "$checkout/$1" --profile '*' config --format json > "$work/$1.json"; }

ok "Compose accepts the file for three nodes" resolve compose.yaml || done_testing
ok "and that for five" resolve compose.five.yaml || done_testing
ok "ports are published only on 127.0.0.1" \
  jq -se 'all(.[].services[].ports[]?; .host_ip == "127.0.0.1")' "$work"/compose*.json
ok "the nodes of both files differ only in the list of members" \
  jq -se '[.[].services.kvd1 | del(.entrypoint[1])] | .[0] == .[1]' "$work"/compose*.json

# ---- the image ----

base_make() {
  local container
  outside bash -c "$(declare -p work && declare -f root_make)"'; root_make bookworm "$work/base.tar" \
    --dpkgopt=path-{exclude=/usr/share/{doc,info,locale,man}/\*,include=/usr/share/doc/\*/copyright}' &&
    container=$(buildah from scratch) && buildah add "$container" "$work/base.tar" / &&
    buildah commit --rm "$container" debian:12-slim
}
must base_make
# Every file is executable, as in a context from Windows.
mkdir "$work/context"
git -C "$checkout" ls-files | tar -c -C "$checkout" --mode=755 -T - | tar -x -C "$work/context"
containerfile=$work/context/$(setting .services.kvd1.build.dockerfile)
build() { buildah build --pull-never --isolation chroot --layers -f "$containerfile" "$@" "$work/context"; }
must build --target tools --iidfile "$work/tools.before"
echo >> "$work/context/README.md"
must build --target tools --iidfile "$work/tools.after"
ok "a change of the sources does not install the build's tools again" cmp "$work"/tools.{before,after}
image=$(sed -n 's/^podman build .* -t \([^ ]*\) .*/\1/p' docs/kubernetes.md)
ok "the image is built from the sources" build -t "$image" || done_testing
ok "it has the name that Kubernetes makes of the kustomization's" grep -xF \
  "$(sed -n 's,.*newName: \(.*\)\, newTag: \([^}]*\)}.*,docker.io/library/\1:\2,p' ops/kubernetes/kustomization.yaml)" \
  <(buildah images --format '{{.Name}}:{{.Tag}}')
buildah images --format '# {{.Name}} {{.Size}}'
root=$(buildah mount "$(buildah from --pull-never "$image")")
# With an empty $root, the functions below would overwrite this machine's /etc/hosts.
must test -d "$root"
user=$(buildah inspect --type image "$image" | jq -r .OCIv1.config.User)
directory=$(buildah inspect --type image "$image" | jq -r '.OCIv1.config.WorkingDir // "/"')

# ---- the containers; the last digit of an address is also the number of its host ----

declare -A containers
host_of() { sed -n "s/^10.0.0.\(.\) $1\$/\1/p" "$root/etc/hosts"; }
# in_container SERVICE COMMAND...: replaces this shell. COMMAND is process 1.
in_container() {
  local volume target options mounts='' network=(nsenter -n -t)
  while read -r volume target options; do
    volume=$work/volumes/$volume
    # A new volume gets the owner of its mount point in the image, or else root.
    mkdir -p "$root$target" "$work/volumes"
    [ -d "$volume" ] || cp -a "$root$target" "$volume"
    mounts+="mount -o $options '$volume' '$root$target'; "
  done < <(setting "$(printf '.name as $project | .services["%s"].volumes // [] | ' "$1")"'
    if any(.target == "/data") then . else . + [{source: "anonymous", target: "/data"}] end | .[] |
    "\($project)_\(.source) \(.target) bind\(if .read_only then ",ro" else "" end)"')
  if setting ".services[\"$1\"].network_mode == \"none\"" > /dev/null; then
    network=(unshare -n sh -c 'ip link set lo up && exec "$@"' -)
  else
    network+=("${hosts[$(host_of "$1")]}")
  fi
  # shellcheck disable=SC2046  # one word for each variable
  exec "${network[@]}" unshare -mpf --kill-child --mount-proc="$root/proc" \
    env -i PATH=/usr/sbin:/usr/bin $(setting ".services[\"$1\"].environment // {} | to_entries[] | .key + \"=\" + .value") \
    sh -ec "mount --rbind /dev '$root/dev'; $mounts"'exec "$@"' - \
    chroot --userspec "$(setting ".services[\"$1\"].user // \"$user\"")" "$root" env -C "$directory" "${@:2}"
}
# run SERVICE WORDS [ARGUMENT...]: WORDS is a jq expression on the service.
run() {
  local words
  # `config` leaves the dollar signs escaped.
  eval "words=($(setting ".services[\"$1\"] | ($2) | map(gsub(\"[$][$]\"; \"$\")) | @sh"))"
  in_container "$1" "${words[@]}" "${@:3}"
}
is_healthy() (run "$1" '.healthcheck.test[1:]')
is_unhealthy() { ! is_healthy "$1"; }
# start SERVICE HOST: a name resolves only while its container runs.
start() {
  echo "10.0.0.$2 $1" >> "$root/etc/hosts"
  run "$1" '.entrypoint + .command' >> "$work/$1.log" 2>&1 &
  containers[$1]=$!
}
order=.
compose_up() {
  local service services host=0
  services=$(setting ".services | map_values(select(.profiles | not)) | keys | $order | .[]")
  for service in $services; do
    host=$((host + 1))
    [ -n "${containers[$service]:-}" ] || start "$service" "$host"
  done
  for service in $services; do within 30 is_healthy "$service" || return; done
}
compose_down() {
  local pid status=0
  for pid in "${containers[@]}"; do pkill -TERM -P "$pid"; done
  for pid in "${containers[@]}"; do wait "$pid" || status=1; done
  containers=()
  echo '127.0.0.1 localhost' > "$root/etc/hosts"
  return $status
}
compose_exec() (in_container "$@")
compose_run() ([ "$1" = --rm ] && run "$2" .entrypoint "${@:3}")
# docker compose [-f FILE] COMMAND [ARGUMENT...]
docker() {
  local file=compose.yaml
  shift
  [ "$1" != -f ] || { file=$2 && shift 2; }
  "compose_$1" "${@:2}"
}
commands_of() { sed -n '/^docker compose /s/ *\(#.*\)\?$//p' "$1"; }
# manual TEXT [ARGUMENT...]: runs the manual's command that contains TEXT.
manual() {
  local command
  command=$(commands_of docs/kubernetes.md | grep -F -e "$1") && eval "$command" '"${@:2}"'
}

for host in 1 2 3 4 5; do must host_create $host; done
compose_down
at_exit compose_down

# ---- three nodes ----

start kvd1 1
must within 30 curl -fsS --noproxy '*' http://10.0.0.1:7412/livez
exits "one node alone is not healthy" 1 is_healthy kvd1
mapfile -t commands < <(commands_of README.md)
for command in "${commands[@]}"; do ok "$command" eval "$command"; done
is "kvctl works from outside, where the names do not resolve" hello ctl_on 2 get greeting
is "so does HTTP" hello curl -fsS --noproxy '*' -H 'Host: localhost:7430' http://10.0.0.3:7410/v1/kv/greeting
backs_up() { manual 'kvctl backup' --timeout 1m && docker compose exec kvd1 grep greeting /data/kvd.jsonl; }
ok "a backup is written to the working directory" backs_up
ok "the demo runs beside a node" manual 'kvctl demo' --script 'c2 1s a q'
ok "the nodes stop cleanly" docker compose down
order='[.[2], .[0], .[1]]'
ok "they start again with each other's addresses" docker compose up
is "and have the data" hello docker compose exec kvd3 kvctl get greeting
must docker compose run --rm partition 3
ok "a node that is cut off becomes unhealthy" within 30 is_unhealthy kvd3
for nodes in '' 4 '1 1' '1 2 3'; do
  # shellcheck disable=SC2086
  exits "partition refuses the nodes '$nodes'" 2 docker compose run --rm partition $nodes
done
must docker compose run --rm heal
ok "after heal it is healthy again" within 30 is_healthy kvd3
must docker compose down

# ---- five nodes ----

order=.
ok "five nodes start" manual 'five.yaml up'
five() { docker compose -f compose.five.yaml "$@"; }
exits "they are a separate cluster" 1 five exec kvd5 kvctl --timeout 1m get greeting
must manual 'rm partition 1 2'
are_cut_off() { file=compose.five.yaml is_unhealthy kvd1 && file=compose.five.yaml is_unhealthy kvd2; }
ok "two nodes that are cut off become unhealthy" within 30 are_cut_off
ok "the other three accept a write" manual 'put planet' --timeout 1m
must manual 'rm heal'
ok "after heal, all five are healthy" five up
is "and the two have the write" world five exec kvd1 kvctl --timeout 1m get planet
must manual 'five.yaml down'

# ---- kvjepsen ----

ok "the partition test is valid" manual partition-test
kvjepsen_test compose_exec partition-test kvjepsen
done_testing
