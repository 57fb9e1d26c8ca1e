#!/bin/bash
# tests/e2e/538_jepsen_installed.sh - kvjepsen works where make install-jepsen puts it, and has a manual page.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 10

dest="$work/my programs"
ok "make install needs no hiredis" make install DESTDIR="$dest" PREFIX=/usr LIBS_hiredis= CFLAGS_hiredis=
exits "and leaves kvjepsen out" 1 test -e "$dest/usr/bin/kvjepsen"
ok "make install-jepsen" make install-jepsen DESTDIR="$dest" PREFIX=/usr

# kvjepsen_in DIRECTORY: a short run of the kvjepsen there.
kvjepsen_in() {
  "$1/kvjepsen" --store "$work/store" --nodes 1 --groups 1 --nemesis power --clean 1 --time 3 --interval 2 --quiet 2 \
    --rate 50 --rate-min 1 --no-progress
}
ok "it runs from a directory whose name has a space" kvjepsen_in "$dest/usr/bin"
exits "and its node has loaded the layer" 1 grep 'cannot be preloaded' "$work/store/latest/n1/log"

refuses() {
  local status=0
  kvjepsen_in "$1" 2> "$work/refusal" || status=$?
  [ "$status" -eq 3 ] && grep "$2" "$work/refusal"
}
must cp -a "$dest" "$work/a:b"
ok "it refuses a directory whose name has a colon" refuses "$work/a:b/usr/bin" colon
must install -D -t "$work/shared/bin" "$dest"/usr/bin/kv{d,jepsen}
must cp "$dest/usr/lib/kvjepsen/libkvlayer.so" "$work/shared/"
chmod 1777 "$work/shared"
ok "it takes no layer from a parent directory that all users can write to" refuses "$work/shared/bin" 'libkvlayer.so: not found'

page=$dest/usr/share/man/man1/kvjepsen.1
# Compares words, because the page wraps its lines differently, and drops the colons of headings.
words() { tr -d : | tr -s ' \t\n' ' '; }
shows() { mandoc -T ascii -O width=400 "$page" | sed 's/.\x08//g; /^OPTIONS$/d' | words | grep -qF -e "$("$BIN/kvjepsen" "$1" | words)"; }
if command -v mandoc > /dev/null; then
  ok "mandoc finds nothing wrong in its page" mandoc -T lint -W warning "$page"
  is_complete() { shows help && shows list; }
  ok "which has all of help and list" is_complete
else
  skip_all 2 "the page" "mandoc is not installed"
fi
uninstalled() { make uninstall DESTDIR="$dest" PREFIX=/usr && [ -z "$(find "$dest" -type f -o -name kvjepsen)" ]; }
ok "make uninstall removes it" uninstalled
done_testing
