#!/bin/bash
# tests/tidy/musl.sh - compiles sources against musl's headers, and reports as TAP.
#
# Env: MUSL_SRC, the sources, and MUSL_FLAGS, the compiler's flags. `make musl-check` sets both.
set -u
machine=$(gcc -print-multiarch)
musl=/usr/include/${machine/gnu/musl}
echo "1..1"
if [ ! -d "$musl" ]; then
  echo "ok 1 # SKIP $musl is missing; Debian has it in musl-dev"
  exit 0
fi

# /usr/include also has glibc's headers, so only those of the kernel and the libraries are linked.
others=$(mktemp -d) || exit 1
trap 'rm -rf "$others"' EXIT
shopt -s nullglob
for dir in /usr/include "/usr/include/$machine"; do
  mkdir -p "$others$dir"
  for path in "$dir"/{asm,cmocka,hiredis,isa-l,jansson,liburing,linux,llhttp,lmdb,lua5.1,msgpack,openssl,uv,xxh}*; do
    ln -s "$path" "$others$dir"
  done
done

# kvd needs musl 1.2.5, which has added two functions to the 1.2.3 of Debian 12.
mkdir "$others/sys"
grep -qw statx "$musl/sys/stat.h" || cat > "$others/sys/stat.h" << 'END'
#include_next <sys/stat.h>
#include <linux/stat.h>
int statx(int, const char *, int, unsigned, struct statx *);
END
grep -qw preadv2 "$musl/sys/uio.h" || cat > "$others/sys/uio.h" << 'END'
#include_next <sys/uio.h>
#define RWF_NOWAIT 8
ssize_t preadv2(int, const struct iovec *, int, off_t, int);
END

eval "flags=($MUSL_FLAGS)"
# shellcheck disable=SC2154  # set by eval
if ! xargs -n 20 -P "$(nproc)" gcc -fsyntax-only -nostdinc -isystem "$others" -isystem "$musl" \
  -isystem "$(gcc -print-file-name=include)" -isystem "$others/usr/include" -isystem "$others/usr/include/$machine" \
  -Werror=implicit-function-declaration -Werror=incompatible-pointer-types -Werror=int-conversion "${flags[@]}" <<< "$MUSL_SRC"; then
  echo "not ok 1 - these files do not compile against musl's headers"
  exit 1
fi
echo "ok 1 - $(wc -w <<< "$MUSL_SRC") files compile against musl's headers"
