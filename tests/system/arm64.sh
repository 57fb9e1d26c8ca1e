#!/bin/bash
# tests/system/arm64.sh - cross-builds kvd and kvctl for arm64, and runs them under qemu-user beside x86-64 nodes.
#
# Emulation covers the wire and disk formats and arm64's unsigned char, but neither its memory
# ordering nor pages above 4 KiB.
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
checks=17
plan $checks
if [ "$(uname -m)" != x86_64 ] || ! scripts/deps.sh arm64 >&2 || [ ! -d "$tools/arm64" ]; then
  skip_all $checks "arm64" "needs Debian on x86-64, a mirror, clang and qemu-user"
  done_testing
fi
sysroot=$tools/arm64
ctl_options=(--timeout 60s)
export READY_SECONDS=300

cross_build() {
  MAKEFLAGS='' PKG_CONFIG_PATH='' PKG_CONFIG_SYSROOT_DIR=$sysroot \
    PKG_CONFIG_LIBDIR=$sysroot/usr/lib/aarch64-linux-gnu/pkgconfig:$sysroot/usr/lib/pkgconfig:$sysroot/usr/share/pkgconfig \
    make -C "$checkout" -j"$(nproc)" MODE=release BUILD="$BUILD/arm64/build" DEBUG_INFO=-g1 LDFLAGS=-fuse-ld=lld \
    CC="clang --target=aarch64-linux-gnu --sysroot=$sysroot" "$BUILD"/arm64/build/{kvd,kvctl}
}
ok "kvd and kvctl build for arm64" cross_build || done_testing

arm64=$work/.programs/arm64 x86=$BIN
mkdir "$arm64"
for program in kvd kvctl; do
  printf '#!/bin/bash\nexec qemu-aarch64 -L %q %q "$@"\n' "$sysroot" "$BUILD/arm64/build/$program" > "$arm64/$program"
  chmod +x "$arm64/$program"
done
on_arm64() { BIN=$arm64 "$@"; }

# start_as DIRECTORY...: starts nodes 1 to 3 with these programs.
start_as() {
  local i
  for i in 1 2 3; do
    BIN=${!i} cluster start "$i" || return
  done
  cluster wait
}

write_some() {
  load_begin --writers 4 --deadline-ms 60000
  must load_goes_on
}

# Each node's own replicas hold the same keys, values and revisions.
replicas_agree() {
  local i
  for i in 1 2 3; do
    ctl_at "$i" range --level stale --output json > "$work/range" || return
    grep -o '"key":[^}]*' "$work/range" > "$work/keys.$i" && cmp "$work/keys.1" "$work/keys.$i" || return
  done
}

# verify WHEN
verify() {
  ok "$1: every acknowledged write is there" load verify
  ok "$1: the replicas agree" within 30 replicas_agree
}

ok "three arm64 nodes form a cluster" on_arm64 up 3 || done_testing
bytes=$'\x80\xff\xc3\xa9'
must on_arm64 ctl put "key$bytes" "value$bytes"
must on_arm64 ctl incr counter -- -5
write_some
must load_end
must cluster down

ok "x86-64 opens two of their directories" start_as "$arm64" "$x86" "$x86"
is "x86-64 reads bytes above 127 as arm64 wrote them" "value$bytes" ctl_at 2 get --level stale "key$bytes"
is "and a negative counter" -5 ctl_at 2 get counter
write_some
must cluster kill 1 2 3
ok "after SIGKILL under load, every directory changes its architecture" start_as "$x86" "$arm64" "$arm64"
must load_goes_on
must load_end
verify "after SIGKILL"

must cluster down
ok "after a clean stop, they change back" start_as "$arm64" "$x86" "$x86"
must cluster stop 3
write_some
ok "one node of each architecture forms a majority" load_end
ok "the third node returns as arm64" start_as "$arm64" "$x86" "$arm64"
verify "after catching up"
exits "no node has logged an error" 1 grep ' ERROR ' "$CLUSTER_DIR"/n*/log

ok "kvctl for arm64 takes a backup" on_arm64 ctl backup "$work/backup"
must cluster wipe
must up 3
ok "x86-64 restores it" ctl restore "$work/backup"
ok "with every acknowledged write" load verify
done_testing
