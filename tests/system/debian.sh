#!/bin/bash
# tests/system/debian.sh - the commands of README.md in an empty Debian root.
#
#   debian.sh 12|13 root|sudo smoke|full
#
# For `make debian-test`; needs root. The root has only what README.md asks for. With
# `sudo` an ordinary user runs the commands, and each sudo line that they print. `smoke`
# leaves out the test and packaging commands, and treats compiler warnings as errors.
# The output is a transcript. Env: README_PORT_BASE (free ports), for the cluster.
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
. "$checkout/tests/system/debian_root.sh" || exit 1

case ${1:-}/${2:-}/${3:-} in
  1[23]/root/smoke | 1[23]/root/full | 1[23]/sudo/smoke | 1[23]/sudo/full) ;;
  *) echo "usage: debian.sh 12|13 root|sudo smoke|full" >&2 && exit 2 ;;
esac
declare -A suite=([12]=bookworm [13]=trixie)
settings="PORT_BASE=${README_PORT_BASE:-$PORT_BASE} README_SUDO=1"
leave_out='^$'
if [ "$3" = smoke ]; then
  leave_out='^make (test|partition-test|deb)'
  settings="$settings WERROR=1"
fi

tests=$(($("$e2e/readme.sh" list "$leave_out" | wc -l) + 3))
plan $tests
if why=$(root_impossible); then
  skip_all $tests "Debian $1" "$why"
  done_testing
fi

root=$work/root
chmod 755 "$work"
ok "an empty Debian $1 is created" root_make "${suite[$1]}" "$root" --include=git,make,ca-certificates,sudo,passwd ||
  done_testing

# inside COMMAND: no process or mount outlives it.
inside() {
  unshare -mpf --kill-child --mount-proc="$root/proc" env -i PATH=/usr/sbin:/usr/bin:/sbin:/bin sh -ec '
    mount -t tmpfs tmpfs "$0/dev/shm"
    mount -t devpts -o ptmxmode=666 devpts "$0/dev/pts"
    exec chroot "$0" sh -ec "$1"' "$root" "$1"
}
user=root
[ "$2" = root ] || user=ann
checkout_make() {
  (cd "$checkout" && BUILD=$work/dist scripts/package.sh dist 0) &&
    tar -xf "$work/dist/kvd-0.tar.gz" -C "$root/srv" &&
    printf '127.0.0.1 localhost %s\n::1 localhost\n' "$(hostname)" > "$root/etc/hosts" &&
    echo 'ann ALL=(ALL) NOPASSWD: ALL' > "$root/etc/sudoers.d/ann" &&
    inside "useradd -m ann; mv /srv/kvd-0 /srv/kvd; chown -R $user /srv/kvd"
}
ok "the sources are copied there, for $user" checkout_make || done_testing
run_clients inside "cd /srv/kvd; runuser -u $user -- env $settings tests/e2e/readme.sh run '$leave_out'"
# The names in static libraries differ between releases, and can clash with kvd's.
ok "the static programs link" inside "cd /srv/kvd; make static CFLAGS=-O0 DEBUG_INFO= LTO="
done_testing
