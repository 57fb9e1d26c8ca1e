#!/bin/bash
# tests/system/deb_upgrade.sh - the packages upgrade a cluster of the latest release under writes, and roll it back.
#
# For `make deb-test`, after deb.sh has built the packages; needs root. Each of three nodes has
# its own Debian root, and all share one private network. dpkg, the maintainer scripts and
# /usr/lib/kvd/restart are real; ../e2e/service.py stands in for systemd.
# Env: DEBS, a directory with prebuilt packages.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
. "$checkout/tests/system/debian_root.sh" || exit 1
. "$e2e/released.sh" || exit 1
cd "$checkout" || exit 1
old=$(released_list | tail -n 1) new=$(dpkg-parsechangelog -S Version)
read -r _ _ old_level < <(released_find "$old")
tests=16

plan $tests
if why=$(root_impossible || released_missing "$old"); then
  skip_all $tests "package upgrade" "$why"
  done_testing
fi

# ---- three machines ----

must released_debs "$old"
must root_make "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$work/n1" --include python3
must install -D -t "$work/n1/debs/$old" "$BUILD/$old/deb"/{kvd,kvctl}_*.deb
must install -D -t "$work/n1/debs/$new" "${DEBS:-$built/deb}"/{kvd,kvctl}_*.deb
must unshare -mpf --kill-child --mount-proc="$work/n1/proc" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin DEBIAN_FRONTEND=noninteractive \
  chroot "$work/n1" sh -ec "apt-get update; apt-get install -y --no-install-recommends /debs/$old/*.deb; apt-get clean"
install "$e2e/service.py" "$work/n1/opt/"
mkdir -p "$work/n1/run/systemd/system"
cat > "$work/n1/usr/bin/systemctl" << 'SH'
#!/bin/sh
case $* in
  *"is-active kvd.service") [ -s "$NODE/pid" ] ;;
  "start --no-block kvd-restart.service") { /usr/lib/kvd/restart; echo $? > /run/restarted; } < /dev/null > /run/restart.log 2>&1 & ;;
  "show "* | *"start kvd.service" | "stop kvd.service") NO_JAIL=1 exec /opt/service.py "$@" ;;
esac
SH
chmod 755 "$work/n1/usr/bin/systemctl"
must cp -a "$work/n1" "$work/n2"
must cp -a "$work/n1" "$work/n3"
touch "$work/turns"
for i in 1 2 3; do
  mkdir -p "$work/n$i/n$i/bin"
  ln -s /usr/bin/kvd "$work/n$i/n$i/bin/"
  ln -s /etc/kvd/kvd.conf "$work/n$i/n$i/"
  ln "$work/turns" "$work/n$i/"
  # The addresses are those of the stored cluster in tests/data/0.1.0.
  printf '%s\n' "id = $i" "data-dir = /var/lib/kvd/node" "groups = 3" "journal-bytes = 8M" "reserve-bytes = 1M" "[initial-cluster]" \
    "1 = 127.0.0.1:23010:23011" "2 = 127.0.0.1:23020:23021" "3 = 127.0.0.1:23030:23031" > "$work/n$i/etc/kvd/kvd.conf"
done
# No process or mount outlives this one.
unshare -mnpf --kill-child bash -ec 'ip link set lo up; for root; do mount -t proc proc "$root/proc"; done; echo ready; sleep infinity & wait' \
  - "$work"/n[123] > "$work/namespaces" &
machines=$!
disown $machines
at_exit kill -KILL $machines
must within 10 grep ready "$work/namespaces"

# on NODE COMMAND
on() {
  nsenter --target $machines --mount --net --pid=/proc/$machines/ns/pid_for_children \
    env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin NODE="/n$1" chroot "$work/n$1" sh -ec "$2"
}
on_all() { on 1 "$1" && on 2 "$1" && on 3 "$1"; }
show_logs() { [ "$test_failed" -eq 0 ] || tail -n 12 "$work"/n?/{run/restart.log,n?/journal} | sed 's/^/# /'; }
at_exit show_logs

# ---- checks ----

# installs VERSION: on all machines at once. Succeeds when their kvd-restart has.
installs() {
  local i pids=()
  : > "$work/turns"
  for i in 1 2 3; do
    on "$i" "rm -f /run/restarted; dpkg --force-confold -i /debs/$1/*.deb" &
    pids+=($!)
  done
  for i in 1 2 3; do
    wait "${pids[i - 1]}" && within 60 test -s "$work/n$i/run/restarted" && grep -x 0 "$work/n$i/run/restarted" || return
  done
}
took_turns() { paste -sd ' ' "$work/turns" | grep -xE 'down (n.) up \1 down (n.) up \2 down (n.) up \3'; }
# Prints the release of each running node, and its feature level.
running() {
  on_all 'echo $(/proc/$(cat $NODE/pid)/exe --version | cut -d " " -f 2)/$(kvctl status -o json --timeout 1m |
    python3 -c "import json, sys; print(json.load(sys.stdin)[\"level\"])")' | sort -u
}
ctl_all="kvctl --endpoints 127.0.0.1:23010,127.0.0.1:23020,127.0.0.1:23030 --timeout 1m"
# The writer uses whichever kvctl the first machine has at the moment.
writes_begin() {
  rm -f "$work/n1/run/stop"
  : > "$work/n1/run/acked"
  on 1 "n=0; until [ -e /run/stop ]; do n=\$((n + 1)); $ctl_all put $1/\$n x > /dev/null; echo $1/\$n >> /run/acked; sleep 0.05; done" \
    > "$work/writer.log" 2>&1 &
  writer=$!
  must within 30 test -s "$work/n1/run/acked"
}
# Succeeds if no write has failed, and none is lost.
writes_end() {
  touch "$work/n1/run/stop"
  wait "$writer" || ! cat "$work/writer.log" || return
  on 1 "$ctl_all range --keys-only" | sort | comm -13 - <(sort "$work/n1/run/acked") | diff - /dev/null
}
# rolls NAME VERSION: four tests.
rolls() {
  writes_begin "${1// /-}"
  ok "$1: the packages of $2 restart the nodes" installs "$2"
  ok "$1: one at a time" took_turns
  is "$1: all run $2 at feature level $old_level" "$2/$old_level" running
  ok "$1: no write fails or is lost" writes_end
  echo "# $(wc -l < "$work/n1/run/acked") writes"
}

must on_all "systemctl start kvd.service"
must within 60 on 1 "kvctl check --without 1"
rolls upgrade "$new"
rolls rollback "$old"

# The new kvctl must take the lock and check the cluster while all nodes are still old.
must on_all "systemctl stop kvd.service; rm -r /var/lib/kvd/node"
for i in 1 2 3; do
  must tar xzf tests/data/0.1.0/three.tar.gz -C "$work/n$i/var/lib/kvd" --no-same-owner --transform "s/^n$i/node/" n$i
done
must on_all "systemctl start kvd.service"
must within 60 on 1 "kvctl cluster set-w majority" # Some stored groups need all nodes.
must within 60 on 1 "kvctl check --without 1"
must test "$(running)" = "$old/$((old_level - 1))" # To which that release raises the stored level.
rolls "upgrade from a lower level" "$new"
rolls "its rollback" "$old"
done_testing
