#!/bin/bash
# scripts/deps.sh - installs the Debian packages that building or testing needs.
#
#   deps.sh build|up|test|bench|old|deb|deb-test ...
#
# As root it installs what is missing with apt-get. As another user it prints the
# one line that root has to run and exits 2. With everything there it says nothing
# and touches nothing. `test` also puts promtool, etcd, and from npm axe-core and some
# clients into $BUILD/tools (not the system); without them their tests are skipped.
# `up` is `build`, and for root also redis-cli, which the README goes on with.
# `bench` is what `make bench-versus` compares with.
# `old` is what kvd 0.1.0 needs beside `build`, for tests with nodes of both versions.
# `deb` is what `make deb` needs, `deb-test` what tests/e2e/deb.sh needs beside that.
set -u

build_packages="gcc libc6-dev make pkg-config libuv1-dev libmsgpack-dev liblmdb-dev
  libxxhash-dev node-llhttp libjansson-dev liblua5.1-0-dev lua-cjson-dev libmd-dev libssl-dev"
test_packages="libcmocka-dev clang-14 libclang-rt-14-dev clang-format-14 clang-tidy-14 lld shellcheck curl
  python3 python3-msgpack python3-pynvim ca-certificates
  iproute2 nftables openssl redis-tools python3-redis libhiredis-dev jq zstd
  mandoc zsh fish systemd"
npm_packages="msgpack5rpc@1.1.0 ioredis@6.2.0 redis@6.4.0 axe-core@4.14.1"

bench_packages="libnghttp2-dev redis-tools curl"
old_packages="libinih-dev"

want=
want_tools=
want_etcd=
for kind in "${@:-build}"; do
  case $kind in
    build) want="$want $build_packages" ;;
    up)
      want="$want $build_packages"
      [ "$(id -u)" -ne 0 ] || want="$want redis-tools"
      ;;
    test)
      want="$want $test_packages"
      # npm conflicts with a Node.js that came from elsewhere.
      command -v npm > /dev/null || want="$want nodejs npm"
      want_tools=1
      ;;
    bench)
      want="$want $bench_packages"
      want_etcd=1
      ;;
    old) want="$want $build_packages $old_packages" ;;
    deb) want="$want $build_packages build-essential debhelper" ;;
    deb-test) want="$want lintian mmdebstrap iproute2" ;;
    *) echo "usage: deps.sh build|up|test|bench|old|deb|deb-test" >&2; exit 2 ;;
  esac
done

if ! command -v dpkg-query > /dev/null; then
  echo "deps: not a Debian system; it needs the equivalents of:$want" >&2
  exit 0
fi

missing=
for p in $want; do
  # A line for each architecture that has it.
  dpkg-query -W -f='${db:Status-Status}\n' "$p" 2> /dev/null | grep -qx installed || missing="$missing $p"
done

if [ -n "$missing" ]; then
  if [ "$(id -u)" -ne 0 ]; then
    echo "kvd needs packages that are not installed. Run this as root, then again:" >&2
    echo "apt-get update && apt-get install -y --no-install-recommends$missing"
    exit 2
  fi
  echo "installing:$missing"
  export DEBIAN_FRONTEND=noninteractive
  log=$(mktemp)
  # shellcheck disable=SC2086
  if ! { apt-get -q -o DPkg::Lock::Timeout=300 update &&
    apt-get -q -y -o DPkg::Lock::Timeout=300 install --no-install-recommends $missing; } \
    > "$log" 2>&1; then
    tail -n 30 "$log" >&2
    rm -f "$log"
    echo "deps: apt-get could not install:$missing" >&2
    exit 2
  fi
  rm -f "$log"
fi

[ -n "$want_tools$want_etcd" ] || exit 0
tools=${BUILD:-build}/tools
mkdir -p "$tools" || exit 1

# unpack PACKAGE DIR: a Debian package's files, without its service or its scripts.
unpack() {
  (cd "$2" && apt-get -q download "$1" > log 2>&1 && dpkg-deb -x "$1"_*.deb .)
}

# Like prometheus below, etcd-server would start a service.
if [ ! -x "$tools/etcd/usr/bin/etcdctl" ] && ! { command -v etcd && command -v etcdctl; } > /dev/null; then
  tmp=$(mktemp -d "$tools/deb.XXXXXX")
  chmod 755 "$tmp"
  if unpack etcd-server "$tmp" && unpack etcd-client "$tmp"; then
    rm -rf "$tmp"/*.deb "$tools/etcd"
    mv "$tmp" "$tools/etcd"
  else
    rm -rf "$tmp"
    echo "deps: etcd cannot be downloaded; bench-versus needs it, and its test will be skipped" >&2
    [ -z "$want_etcd" ] || exit 2
  fi
fi

[ -n "$want_tools" ] || exit 0
# The prometheus package would start a service: only its checker is unpacked.
if ! command -v promtool > /dev/null && [ ! -x "$tools/promtool" ]; then
  tmp=$(mktemp -d "$tools/deb.XXXXXX")
  chmod 755 "$tmp"
  if unpack prometheus "$tmp" &&
    mv "$tmp/usr/bin/promtool" "$tools/promtool"; then
    :
  else
    echo "deps: promtool is not available, its test will be skipped" >&2
  fi
  rm -rf "$tmp"
fi

missing=
for p in $npm_packages; do
  grep -qsF "\"version\": \"${p#*@}\"" "$tools/npm/node_modules/${p%@*}/package.json" || missing="$missing $p"
done
if [ -n "$missing" ]; then
  # All in one call: npm removes what it is not told of.
  # shellcheck disable=SC2086
  if ! command -v npm > /dev/null ||
    ! npm install --prefix "$tools/npm" --no-package-lock --fetch-retries=1 --fetch-timeout=30000 --no-audit --no-fund \
      --ignore-scripts --save-exact --loglevel=error $npm_packages > "$tools/npm.log" 2>&1; then
    echo "deps: npm does not give$missing; their tests will be skipped" >&2
  fi
fi
exit 0
