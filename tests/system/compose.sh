#!/bin/bash
# tests/system/compose.sh - builds the image of compose.yaml with buildah, and runs its services in Linux namespaces.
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
tests=11
plan $tests
if why=$(root_impossible) || ! bridge_create; then
  skip_all $tests compose "${why:-no bridges here}"
  done_testing
fi
chmod 755 "$work"
outside() { nsenter --net=/proc/$$/fd/8 "$@"; }
buildah() { outside buildah --root "$work/images" --runroot "$work/run" --storage-driver vfs "$@"; }
setting() { "$python" -c 'import json, yaml; print(json.dumps(yaml.safe_load(open("compose.yaml"))))' | jq -er "$1"; }

ok "docker-compose accepts the file" docker-compose -f "$checkout/compose.yaml" config
ok "ports are published only on 127.0.0.1" setting 'all(.services[].ports[]; startswith("127.0.0.1:"))'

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
ok "the image is built from the sources" buildah build --pull-never --isolation chroot -t kvd \
  -f "$work/context/$(setting .services.kvd1.build.dockerfile)" "$work/context" || done_testing
buildah images --format '# {{.Name}} {{.Size}}'
root=$(buildah mount "$(buildah from --pull-never kvd)")
# With an empty $root, the functions below would overwrite this machine's /etc/hosts.
must test -d "$root"
user=$(buildah inspect --type image kvd | jq -r .OCIv1.config.User)

# ---- the containers; the last digit of an address is also the number of its host ----

declare -A containers
host_of() { sed -n "s/^10.0.0.\(.\) $1\$/\1/p" "$root/etc/hosts"; }
# in_container SERVICE COMMAND...: replaces this shell. COMMAND is process 1.
in_container() {
  local volume
  volume=$(setting ".services.$1.volumes[0]")
  [ -d "$work/${volume%:*}" ] || cp -a "$root${volume#*:}" "$work/${volume%:*}"
  exec nsenter -n -t "${hosts[$(host_of "$1")]}" unshare -mpf --kill-child --mount-proc="$root/proc" \
    env -i PATH=/usr/sbin:/usr/bin sh -c 'mount --rbind /dev "$0/dev" && mount --bind "$1" "$0$2" && shift 2 && exec "$@"' \
    "$root" "$work/${volume%:*}" "${volume#*:}" chroot --userspec "$user" "$root" "${@:2}"
}
# run SERVICE WORDS: WORDS is a jq expression on the service.
run() {
  local words
  mapfile -t words < <(setting ".services.$1 | ($2)[]")
  in_container "$1" "${words[@]}"
}
is_healthy() (run "$1" '.healthcheck.test[1:]')
# start SERVICE HOST: a name resolves only while its container runs.
start() {
  echo "10.0.0.$2 $1" >> "$root/etc/hosts"
  run "$1" '.entrypoint + .command' >> "$work/$1.log" 2>&1 &
  containers[$1]=$!
}
compose_up() {
  local service host=0
  for service in $order; do
    host=$((host + 1))
    [ -n "${containers[$service]:-}" ] || start "$service" "$host"
  done
  for service in $order; do within 30 is_healthy "$service" || return; done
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
docker() { "$1_$2" "${@:3}"; }

for host in 1 2 3; do must host_create $host; done
compose_down
at_exit compose_down
start kvd1 1
must within 30 curl -fsS --noproxy '*' http://10.0.0.1:7412/livez
exits "one node alone is not healthy" 1 is_healthy kvd1
order='kvd1 kvd2 kvd3'
mapfile -t commands < <(sed -n '/^docker /s/ *\(#.*\)\?$//p' README.md)
for command in "${commands[@]}"; do ok "$command" eval "$command"; done
is "kvctl works from outside, where the names do not resolve" hello ctl_on 2 get greeting
is "so does HTTP" hello curl -fsS --noproxy '*' -H 'Host: localhost:7430' http://10.0.0.3:7410/v1/kv/greeting
ok "the nodes stop cleanly" docker compose down
order='kvd3 kvd1 kvd2'
ok "they start again with each other's addresses" docker compose up
is "and have the data" hello docker compose exec kvd3 kvctl get greeting
done_testing
