#!/bin/bash
# tests/system/archive.sh - the programs of `make static` serve with TLS, restore a backup and inject faults, in a root that has only glibc.
. "$(dirname "$0")/../e2e/lib.sh" || exit 1
. "$checkout/tests/system/kvjepsen.sh" || exit 1
tests=$((10 + kvjepsen_tests))
plan $tests
if ! unshare -m true 2> /dev/null; then
  skip_all $tests archive "needs root"
  done_testing
fi

root=$work/root
archive=$BUILD/$("$BIN/kvd" --version | sed -n '1s/ /-/p')-linux-$(uname -m).tar.gz
mkdir -p "$root"/{dev,proc,tmp}
must tar -xf "$archive" -C "$root" --strip-components 1
ldd "$root/kvd" | grep -oE '/[^ ]*/(libc|libm|ld-[^ ]*)\.so[.0-9]*' | xargs cp --parents -t "$root"
echo "# $(du -h "$archive")"
inside=(unshare -m --mount-proc="$root/proc" sh -c 'mount --rbind /dev "$0/dev" && exec chroot "$0" "$@"' "$root")
kvctl() { KVCTL_CONTEXT=/tls/root "${inside[@]}" /kvctl --timeout 60s "$@"; }

pids=()
nodes_start() {
  local i members
  members=$(for i in 1 2 3; do echo "$i=127.0.0.1:$(client_port "$i"):$(peer_port "$i")"; done | paste -sd ,)
  for i in 1 2 3; do
    "${inside[@]}" /kvd --id "$i" --data-dir "/$1$i" --tls "/tls/node$i" --initial-cluster "$members" >> "$work/$i.log" 2>&1 &
    pids[i]=$!
  done
  within 30 kvctl check --without 1
}
nodes_stop() { [ ${#pids[@]} -eq 0 ] || { kill "${pids[@]}" && wait "${pids[@]}" && pids=(); }; }
at_exit nodes_stop

ok "each library has its notice" ls "$root"/notices/{*{uv1,msgpack,lmdb,xxhash,jansson,ssl,llhttp,lua5,cjson,uring,hiredis}*,Apache-2.0}
must "${inside[@]}" /kvctl cert create tls 127.0.0.1:{"$(client_port 1)","$(client_port 2)","$(client_port 3)"}
ok "three nodes start with TLS" nodes_start first
ok "they accept a write" kvctl put greeting hello
ok "a backup is taken" kvctl backup /backup.jsonl
must nodes_stop
must nodes_start second
ok "a new cluster restores it" kvctl restore /backup.jsonl
is "and has the key" hello kvctl get greeting
echo '{"key":"k","value":"v"}' | iconv -t UTF-16 > "$root/wide.jsonl"
names_the_converter() { kvctl import /wide.jsonl 2>&1 | grep "iconv cannot convert; save it as UTF-8"; }
ok "an import of UTF-16 names the missing converter" names_the_converter
must nodes_stop

# The manual's commands install into $work/system.
units_install() (
  cd "$root" && bash -ec "$(sed -n "/^install -D /s, /, $work/system/,p" "$checkout/docs/install.md")" && cd "$work/system" &&
    sed -nE 's,^ExecStart=/([^ ]*).*,\1,p' etc/systemd/system/kvd{,-restart,-backup,-backup-follow}.service | xargs ls &&
    usr/bin/kvd --config etc/kvd/kvd.conf --data-dir "$work/unused" --listen "127.0.0.1:$(client_port 1)" --check
)
ok "the manual installs the units, their programs and the settings" units_install
glibc_of() { objdump -T "$@" | grep -o 'GLIBC_[0-9.]*' | sort -V | tail -n 1; }
is "no file needs a newer glibc than kvd" "$(glibc_of "$root/kvd")" glibc_of "$root"/{kv*,*.so}
ok "the archive has the alerts" cmp "$root/alerts.yml" ops/alerts.yml

# The program under test is a shell script.
must cp --parents -t "$root" /bin/sh
must mkdir "$root/opt"
must tar -xf "$archive" -C "$root/opt" --strip-components 1
must install -d -o 10001 "$root/home"
chmod 755 "$work"
as_user() {
  unshare -mn --mount-proc="$root/proc" sh -c 'ip link set lo up && mount --rbind /dev "$0/dev" &&
    exec unshare --root "$0" --wd /home --setuid 10001 --setgid 10001 "$@"' "$root" "$@"
}
kvjepsen_test as_user /opt/kvjepsen
done_testing
