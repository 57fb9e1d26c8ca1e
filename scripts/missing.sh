#!/bin/bash
# scripts/missing.sh - says what the build lacks, and how to install it on this system.
#
#   missing.sh NAME:MODULE:VERSION...    for scripts/make/flags.mk
#   missing.sh --manager                 prints this system's package manager
#
# Commands stand indented on their own lines. Env: PKG_CONFIG (pkg-config).
set -u

packages='
name     apt-get          dnf                 pacman      apk            conda
cc       build-essential  gcc                 gcc         build-base     gcc
pkgconf  pkg-config       pkgconf-pkg-config  pkgconf     pkgconf        pkg-config
uv       libuv1-dev       libuv-devel         libuv       libuv-dev      libuv
msgpack  libmsgpack-dev   msgpack-devel       msgpack-c   msgpack-c-dev  msgpack-c
lmdb     liblmdb-dev      lmdb-devel          lmdb        lmdb-dev       lmdb=0.9
xxhash   libxxhash-dev    xxhash-devel        xxhash      xxhash-dev     xxhash
jansson  libjansson-dev   jansson-devel       jansson     jansson-dev    jansson
tls      libssl-dev       openssl-devel       openssl     openssl-dev    openssl
llhttp   -                llhttp-devel        llhttp      llhttp-dev     -
hiredis  libhiredis-dev   hiredis-devel       hiredis     hiredis-dev    libhiredis
cmocka   libcmocka-dev    libcmocka-devel     cmocka      cmocka-dev     cmocka
nghttp2  libnghttp2-dev   libnghttp2-devel    libnghttp2  nghttp2-dev    libnghttp2'

# A conda environment counts only if it has build tools, because many shells activate one.
manager_find() {
  local name
  for name in make gcc; do
    [[ -z ${CONDA_PREFIX:-} || $(command -v $name) != "$CONDA_PREFIX"/* ]] || { echo conda && return; }
  done
  for name in apt-get dnf pacman apk; do
    ! PATH=$PATH:/sbin command -v $name > /dev/null || { echo $name && return; }
  done
}

# Minimal systems have no awk.
package_of() {
  local head row i
  read -ra head
  while read -ra row; do
    for i in "${!head[@]}"; do
      [[ ${row[0]} != "$1" || ${head[i]} != "$manager" || ${row[i]} == - ]] || printf ' %s' "${row[i]}"
    done
  done
} <<< "${packages:1}"

manager=$(manager_find)
[ "${1:-}" != --manager ] || exec echo "$manager"

names='' install=''
for item; do
  IFS=: read -r name module version <<< "$item"
  found=$(${PKG_CONFIG:-pkg-config} --modversion "$module" 2> /dev/null)
  [ -z "$version" ] || { [ "$name" = lmdb ] && version+=.x; } || version=">= $version"
  names+=", $module${version:+ $version}${found:+ (found $found)}"
  [[ -n $found && $manager != conda ]] || install+=$(package_of "$name")
done
echo "The build needs${names#,}."

sudo='sudo '
[ "$(id -u)" -ne 0 ] || sudo=
case $manager in
  dnf) command="${sudo}dnf install diffutils findutils gawk$install" ;;
  pacman) command="${sudo}pacman -S --needed diffutils$install" ;;
  apk) command="${sudo}apk add linux-headers coreutils$install" ;;
  conda) # Its compiler cannot use the system's libraries, so it needs all of its own.
    [ -x "$CONDA_PREFIX/bin/pkg-config" ] ||
      install=$(for name in pkgconf uv msgpack lmdb xxhash jansson tls; do package_of $name; done)
    [[ -x $CONDA_PREFIX/bin/gcc || $install == *gcc* ]] || install+=$(package_of cc)
    command="$(basename "$(command -v micromamba || echo "${MAMBA_EXE:-conda}")") install -c conda-forge$install"
    ;;
  *) command="$sudo$manager install$install" ;;
esac
[ -z "$install" ] || printf 'Install the packages:\n  %s\n' "$command"
if [[ " $*" == *" llhttp:"* ]]; then
  [[ $install == *llhttp* ]] && echo "If there is no package of llhttp, get its sources:" || echo "Get the sources of llhttp:"
  echo "  git clone --depth 1 --branch release/v9.3.0 https://github.com/nodejs/llhttp"
fi
[ "$manager" = conda ] || echo "Without root, or if the system lacks these versions, see docs/install.md#other-systems."
