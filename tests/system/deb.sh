#!/bin/bash
# tests/system/deb.sh - the packages of make deb install, upgrade, remove and purge in a fresh Debian root.
#
# For `make deb-test`; needs root. The root is made by mmdebstrap from the Debian mirror that
# this machine's apt has. No systemd runs there: a stand-in for systemctl records what the
# packages start and stop. kvd runs in a network of its own. A copy of the root boots in qemu
# meanwhile, for the checks that need a real systemd (systemd.sh).
# Env: DEBS, a directory with prebuilt packages.
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
. "$checkout/tests/system/debian_root.sh" || exit 1
. "$checkout/tests/system/systemd.sh" || exit 1
. "$checkout/tests/system/kvjepsen.sh" || exit 1
cd "$checkout" || exit 1 # The sources are packed as files, not as links.
machine_tests=$(($(systemd_checks | wc -l) + 1))
tests=$((29 + kvjepsen_tests + machine_tests))

plan $tests
if why=$(root_impossible); then
  skip_all $tests packages "$why"
  done_testing
fi

root=$work/root
debs=${DEBS:-$built/deb}
version=$(dpkg-parsechangelog -S Version)
chmod 755 "$work"

root_make "$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)" "$root" > "$work/root.log" 2>&1 &
maker=$!

if [ -n "${DEBS:-}" ]; then
  skip_all 2 "make deb" "DEBS is set"
else
  around() { git status --porcelain 2>&1; find "$built" -maxdepth 1 -name 'kvd' -o -name debug -o -name log; }
  before=$(around)
  ok "make deb" make deb BUILD="$built"
  is "the checkout and its builds stay as they were" "$before" around
fi
is "there are six packages" "kvctl kvd kvjepsen libkv-dev libkv0 python3-kvd" sh -c "cd '$debs' && ls *.deb | sed 's/_.*//' | paste -sd ' '"
lintian --fail-on error,warning "$debs"/*.deb > "$work/lintian.log" 2>&1 &
linter=$!
waited() { wait "$1" || ! cat "$2"; }
ok "a fresh Debian is made" waited $maker "$work/root.log" || done_testing

# inside COMMAND: runs with network access, for apt. No process or mount outlives it.
inside() {
  unshare -mpf --kill-child --mount-proc="$root/proc" "${apart[@]}" env -i PATH=/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin \
    DEBIAN_FRONTEND=noninteractive chroot "$root" sh -ec "$1"
}
apart=()
# alone COMMAND: with loopback only.
alone() {
  local apart=(-n sh -c 'ip link set lo up && exec "$@"' -)
  inside "$1"
}
# serving START COMMAND: the command, while a node runs.
serving() {
  alone "$1 2> /tmp/log & for i in \$(seq 300); do kvctl status > /dev/null 2>&1 && break; sleep 0.2; done; $2"
}
node="setpriv --reuid kvd --regid kvd --clear-groups $(sed -n 's/^ExecStart=//p' ops/kvd.service)"

# ---- ops/Containerfile ----

image_build() {
  local verb rest
  while read -r verb rest; do
    case $verb in
      COPY) cp "$debs"/{kvd,kvctl,kvjepsen}_*.deb "$root${rest##* }" ;;
      RUN) inside "$rest" ;;
      USER) image_user=$rest ;;
      ENTRYPOINT | CMD) image_command="$image_command ${rest//[][,]/}" ;;
      WORKDIR | VOLUME | EXPOSE | '#') ;;
      *) echo "$verb is not known here"; false ;;
    esac || return
  done < <(tac ops/Containerfile | sed '/^FROM /,$d' | tac)
}
image_user='' image_command=''
cp -a "$root" "$work/image"
root=$work/image
ok "the last stage of the Containerfile works" image_build
is "its command serves, as user 10001" "hello 10001" serving \
  "setpriv --reuid ${image_user%:*} --regid ${image_user#*:} --clear-groups $image_command" \
  'kvctl put greeting hello > /dev/null; echo $(kvctl get greeting) $(stat -c %u /data/kvd)'
root=$work/root

# ---- a machine ----

cp -r "$debs" "$root/debs"
ok "the packages can be installed, and systemd takes their units" inside "apt-get update && apt-get install -y --no-install-recommends \
  systemd gcc libc6-dev pkgconf /debs/*.deb && systemd-analyze verify --man=no /lib/systemd/system/kvd* &&
  dpkg --purge kvjepsen kvd && userdel kvd"
dpkg-deb -R "$debs"/kvd_*.deb "$work/newer"
sed -i "s/^Version: .*/Version: $version+1/" "$work/newer/DEBIAN/control"
dpkg-deb -Znone -b "$work/newer" "$root/newer.deb" > /dev/null
if ! no_machine=$(systemd_impossible); then
  cp -a "$root" "$work/machine"
  root=$work/machine systemd_boot > "$work/machine.log" 2>&1 &
  machine=$!
fi
mkdir -p "$root/run/systemd/system"
mv "$root/bin/systemctl" "$root/opt/systemctl"
cat > "$root/bin/systemctl" << 'SH'
#!/bin/sh
case " $* " in
  *" is-active "*) [ -e /run/active ] ;;
  *" daemon-reload "*) ;;
  *" stop "*"kvd.service "*) rm -f /run/active; echo stop >> /run/asked ;;
  *" start kvd.service "*) touch /run/active; echo "$*" >> /run/asked ;;
  *"start "* | *" stop "*) echo "$*" >> /run/asked ;;
  *) SYSTEMD_OFFLINE=1 exec /opt/systemctl "$@" ;;
esac
SH
chmod 755 "$root/bin/systemctl"
# asked COMMAND: prints the units that COMMAND starts and stops. Its output is in $work/said.
asked() {
  : > "$root/run/asked"
  alone "$1" > "$work/said" 2>&1 || cat "$work/said"
  sed 's/--[a-z]* //g' "$root/run/asked"
}
is "installing kvd starts it" "start kvd.service" asked "dpkg -i /debs/kvd_*.deb"
ok "and says where it is" grep '^kvd runs on 127.0.0.1:7410, alone' "$work/said" || sed 's/^/# /' "$work/said"
is "kvd is enabled, the backups are not" kvd.service find "$root/etc/systemd/system" -name 'kvd*' -printf '%f\n'
is "kvctl finds the node" hello serving "$node" 'kvctl put greeting hello > /dev/null; kvctl get greeting'
is "without the node it says where to look" 1 alone "kvctl get greeting 2>&1 | grep -c 'systemctl status kvd'"
ok "the command of kvd-backup.service makes a backup" serving "$node" \
  "install -d -o kvd /var/lib/kvd-backup; runuser -u kvd -- $(sed -n 's/^ExecStart=//p' ops/kvd-backup.service)
   kvctl backup verify /var/lib/kvd-backup/*.jsonl"
ok "pages, completion and the rest are in their places" inside "cd /usr/share; ls man/man1/kvctl.1.gz man/man5/kvd.conf.5.gz \
  man/man8/kvd.8.gz bash-completion/completions/kvctl zsh/vendor-completions/_kvctl fish/vendor_completions.d/kvctl.fish \
  kvd/alerts.yml kvd/from-redis.py doc/kvd/install.md doc/kvd/program-testing.md doc/kvd/pictures/ring.svg; test -x /usr/lib/kvd/restart
  test -z \"\$(grep -lF '](../' doc/kvd/*.md)\"
  test -x kvd/kubernetes/rollout.sh; ls kvd/kubernetes/tls/kustomization.yaml kvd/kubernetes/follow/backup.yaml"
ok "the examples build with libkv-dev, shared and static" inside 'cd /tmp; for f in /usr/share/doc/libkv-dev/examples/*.c; do
  gcc $f $(pkg-config --cflags --libs libkv libuv) -o $(basename $f .c)
  gcc $f $(pkg-config --cflags --libs --static libkv | sed s/-lkv/-l:libkv.a/) -o static; done'
is "python3-kvd writes and reads a key" hi serving "$node" "python3 -c 'import kvd; kv = kvd.Client(); kv.put(\"py\", \"hi\"); print(kv.get(\"py\"))'"
is "a C example runs" hello serving "$node" "/tmp/sync 127.0.0.1:7410"
ok "kvjepsen installs, with its manual page" alone "dpkg -i /debs/kvjepsen_*.deb; ls /usr/share/man/man1/kvjepsen.1.gz; useradd -m ann"
as_ann() { alone "cd /home/ann; runuser -u ann -- ${*@Q}"; }
kvjepsen_test as_ann kvjepsen
ok "the packaged fencing example passes under pauses" as_ann kvjepsen --nemesis client-pause --copies 3 --interval 2 --time 10 \
  -- python3 /usr/share/doc/kvd/examples/counter.py
must alone "dpkg --purge kvjepsen"

echo "zone = mine" >> "$root/etc/kvd/kvd.conf"
follow="try-restart kvd-backup-follow.service"
is "an upgrade stops nothing, and leaves the node's restart to kvd-restart" "$follow
start --no-block kvd-restart.service" asked "dpkg -i /newer.deb"
is "as does needrestart" "start --no-block kvd-restart.service" asked /etc/needrestart/restart.d/kvd.service
is "a stopped node stays so" "$follow" asked "rm /run/active; dpkg -i /newer.deb"
is "settings and data are kept" "zone = mine hello" serving "$node" 'echo $(tail -n 1 /etc/kvd/kvd.conf) $(kvctl get greeting)'
is "removing stops it" stop asked "touch /run/active; dpkg --remove kvd"
is "installing it again starts it" "start kvd.service" asked "dpkg -i /debs/kvd_*.deb"
asked "dpkg --purge kvd kvctl libkv0 libkv-dev python3-kvd" > /dev/null
ok "purging says that the data stays" grep 'the data in /var/lib/kvd stays' "$work/said"
is "and leaves nothing else" "" find "$root/etc" "$root/usr" -name 'kvd*' -o -name '*kvctl*' -o -name 'libkv*'
asked "dpkg -i /debs/kvd_*.deb /debs/kvctl_*.deb" > /dev/null
is "the next installation has it again" hello serving "$node" 'kvctl get greeting'
ok "lintian has no error and no warning" waited $linter "$work/lintian.log"

if [ -n "$no_machine" ]; then
  skip_all $machine_tests systemd "$no_machine"
else
  ok "a virtual machine boots and powers off" waited "$machine" "$work/machine.log"
  systemd_report
fi
done_testing
