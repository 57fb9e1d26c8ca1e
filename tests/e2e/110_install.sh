#!/bin/bash
# tests/e2e/110_install.sh - make install, and a program that uses the installed libkv.
# Tier: long
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 26

dest=$work/dest
export NOBODY=127.0.0.1:$((PORT_BASE + 10)) # No node listens there.
linked=$(stat -L -c %y "$BUILD/kvd" "$BUILD/kvctl")
ok "make install into DESTDIR" make install DESTDIR="$dest" PREFIX=/usr LIBDIR=/usr/lib/kv
for f in /usr/bin/kvd /usr/bin/kvctl /usr/lib/kv/libkv.a /usr/lib/kv/libkv.so.0 \
  /usr/include/kv.h /usr/lib/kv/pkgconfig/libkv.pc /usr/share/man/man1/kvctl.1 \
  /usr/share/man/man5/kvd.conf.5 /usr/share/bash-completion/completions/kvctl; do
  ok "$f is there" test -e "$dest$f"
done
cat > "$work/use.c" << 'C'
#include <kv.h>
#include <stdio.h>
#include <stdlib.h>
int main(void)
{
    struct kv_client *c = NULL;
    const struct kv_result *r;
    if (kv_open(getenv("NOBODY"), &c) != 0) {
        return 1;
    }
    r = kv_wait(c, kv_get(kv_str("greeting")));
    printf("%s %s\n", kv_version(), kv_errname(r->error));
    kv_result_free(r);
    kv_free(c);
    return 0;
}
C
pc() { PKG_CONFIG_PATH=$dest/usr/lib/kv/pkgconfig PKG_CONFIG_SYSROOT_DIR=$dest pkg-config "$@"; }
use_shared() {
  # shellcheck disable=SC2046
  gcc -Wall -Wextra -Werror $(pc --cflags libkv) "$work/use.c" -o "$work/shared" $(pc --libs libkv) &&
    LD_LIBRARY_PATH=$dest/usr/lib/kv "$work/shared" | grep -F "$(pc --modversion libkv) "
}
use_static() {
  # shellcheck disable=SC2046
  gcc -Wall -Wextra -Werror $(pc --cflags libkv) "$work/use.c" -o "$work/static" \
    "$dest/usr/lib/kv/libkv.a" $(pc --libs --static libkv | sed 's/-lkv//') && "$work/static" | grep -F "$(pc --modversion libkv) "
}
ok "a program links with the shared library" use_shared
ok "and with the static one" use_static
# DESTDIR changes no path here, but keeps make from running ldconfig.
guide_commands() (
  make install DESTDIR=/ PREFIX="$work/home/.local" && cp "$work/use.c" "$work/home/program.c" || exit
  commands=$(awk -v RS='```' '$1 == "sh" && /PKG_CONFIG_PATH/ { sub(/^sh/, ""); print }' docs/libkv.md)
  cd "$work/home" && HOME=$PWD sh -ec "$commands" && ./shared && rm .local/lib/libkv.so* && ./static
)
ok "the commands of docs/libkv.md link a program under another prefix" guide_commands
# Compiled when struct kv_options ended before `user`: nothing behind it may be written.
cat > "$work/old.c" << 'C'
#include <kv.h>
#include <stdlib.h>
#undef kv_options_init
int main(void)
{
    struct kv_options options;
    struct kv_client *c = NULL;
    options.user = options.secret = options.tls_dir = "not of this struct";
    kv_options_init(&options);
    options.endpoints = getenv("NOBODY");
    if (options.size != offsetof(struct kv_options, user) || options.user == NULL) {
        return 1;
    }
    return kv_new(&options, &c) == 0 ? (kv_free(c), 0) : 1;
}
C
use_old() {
  # shellcheck disable=SC2046
  gcc -Wall -Wextra -Werror $(pc --cflags libkv) "$work/old.c" -o "$work/old" $(pc --libs libkv) &&
    LD_LIBRARY_PATH=$dest/usr/lib/kv "$work/old"
}
ok "a program with the shorter options of an earlier header works" use_old
examples() {
  # shellcheck disable=SC2046
  for f in client/examples/*.c; do gcc -fsyntax-only $(pc --cflags libkv) "$f" || return 1; done
}
ok "the examples compile with the installed header" examples
home() { HOME=$work make -n install PREFIX="~/usr" | grep -F "install -d '$work/usr/bin'"; }
ok "the home folder may be a ~ that the shell left" home
# A program may have functions of its own with the names of our inner ones.
cat > "$work/names.c" << 'C'
const char *buf_init(void);
const char *map_free(void);
const char *buf_init(void)
{
    return "buf_init of the program";
}
const char *map_free(void)
{
    return "map_free of the program";
}
C
static_exports() {
  nm -g --defined-only "$dest/usr/lib/kv/libkv.a" | awk 'NF == 3 { print $3 }' | sort > "$work/defined"
  grep -oE '\bkv_[a-z_]+;' client/libkv.map | tr -d ';' | sort | diff - "$work/defined"
}
ok "the static library defines what the shared one exports, and nothing else" static_exports
use_names() {
  # shellcheck disable=SC2046
  gcc -Wall -Wextra -Werror $(pc --cflags libkv) "$work/use.c" "$work/names.c" -o "$work/names" \
    "$dest/usr/lib/kv/libkv.a" $(pc --libs --static libkv | sed 's/-lkv//') && "$work/names" | grep -F "$(pc --modversion libkv) "
}
ok "names of the program's own do not disturb it" use_names
exports() {
  nm -D --defined-only "$dest/usr/lib/kv/libkv.so.0" | awk '$3 !~ /^(kv_|LIBKV_)/ { print; bad = 1 } END { exit bad }'
}
ok "the shared library exports kv_* only" exports
used_soname() { objdump -p "$work/shared" | grep 'NEEDED.*libkv.so.0'; }
ok "its soname is libkv.so.0" used_soname
uninstalled() { make uninstall DESTDIR="$dest" PREFIX=/usr LIBDIR=/usr/lib/kv && [ -z "$(find "$dest" -type f)" ]; }
ok "make uninstall leaves no file" uninstalled
service() { make "$1" DESTDIR="$work/a b" PREFIX=/opt/kvd MANDIR=/opt/man; }
ok "make install-service" service install-service
is "its units name the programs where they are" "/opt/kvd/bin/kvctl /opt/kvd/bin/kvctl /opt/kvd/lib/kvd/restart /opt/kvd/bin/kvd" \
  sh -c 'sed -n "s/^ExecStart=\([^ ]*\).*/\1/p" "$0"/*.service | paste -sd " "' "$work/a b/opt/kvd/lib/systemd/system"
echo "id = 7" > "$work/a b/etc/kvd/kvd.conf"
again() { service install-service && test -s "$work/a b/opt/man/man8/kvd.8" && service uninstall; }
ok "again, then uninstall" again
is "only the settings are left, as they were" "id = 7" find "$work/a b" -type f -exec cat {} +
is "the programs, which other scripts are running, were not linked again" "$linked" \
  stat -L -c %y "$BUILD/kvd" "$BUILD/kvctl"
done_testing
