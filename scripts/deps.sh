#!/bin/bash
# scripts/deps.sh - installs the Debian packages that building or testing needs.
#
#   deps.sh KIND...
#
#   build      the compiler and the libraries
#   up         build without kvjepsen's hiredis; for root also redis-cli and curl, for the README
#   test       build, and what `make test` needs
#   ci         test, and what the longer stages need: clang, linters, shells, clients, a browser
#   old        what earlier releases need, for the mixed-version tests
#   deb        what `make deb` needs
#   static     what `make static` needs
#   container-test   what `make container-test` needs
#   wheel      what `make wheel` needs
#   deb-test   what tests in empty Debian roots need
#   arm64      clang and qemu-user, and the libraries for arm64, unpacked into $BUILD/tools
#   bench      what the benchmarks need, except etcd
#   etcd       etcd 3.5 of Debian 13, unpacked into $BUILD/tools, unless ETCD names a program
#   etcd-clients     Go, python3-etcd3, and etcd's Go client, unpacked into $BUILD/tools
#   kubernetes the Kubernetes servers, kubectl and etcd in $BUILD/tools, from conda-forge;
#              without micromamba, their test is skipped
#   compose    Docker Compose in the same way, unless docker has it
#   python     Python 3.9 to 3.14, in the same way
#   tools      etcd, promtool, HAProxy and npm packages, unpacked into $BUILD/tools; a test
#              is skipped if its tool cannot be downloaded
#
# As root it installs missing packages with apt-get. For another user it prints the one
# command that does so, and exits with status 2. That command writes nothing into the
# source tree. If nothing is missing, the script prints and changes nothing.
set -u

# A|B: the first of these that the Debian release has.
build_packages="gcc libc6-dev make pkg-config libuv1-dev libmsgpack-dev liblmdb-dev
  libxxhash-dev libllhttp-dev|node-llhttp libjansson-dev liblua5.1-0-dev lua-cjson-dev
  libisal-dev libssl-dev liburing-dev"
jepsen_packages="libhiredis-dev"
test_packages="$jepsen_packages libcmocka-dev python3 python3-msgpack lmdb-utils procps"
wheel_packages="python3-pip python3-setuptools python3-wheel"
ci_packages="clang libclang-rt-dev clang-format-14|clang-format clang-tidy lld shellcheck curl
  python3-pynvim python3-yaml ca-certificates iproute2 nftables openssl redis-tools python3-redis
  jq zstd rsync btrfs-progs e2fsprogs mandoc zsh fish systemd mypy pyflakes3 gunicorn libnghttp2-dev libmd-dev musl-dev
  golang-go $wheel_packages python3-venv git valgrind chromium-headless-shell|chromium"
npm_packages="msgpack5rpc@1.1.0 ioredis@6.2.0 redis@6.4.0 axe-core@4.14.1
  eslint@9.39.5 @eslint/js@9.39.5 globals@17.15.1"

want=
want_tools=
want_etcd=
want_etcd_clients=
want_kubernetes=
want_compose=
want_pythons=
kinds=
for kind in "${@:-build}"; do
  case $kind in
    build) want="$want $build_packages $jepsen_packages" ;;
    up)
      want="$want $build_packages"
      [ "$(id -u)" -ne 0 ] || want="$want redis-tools curl"
      ;;
    test) want="$want $build_packages $test_packages" ;;
    ci)
      want="$want $build_packages $test_packages $ci_packages"
      # npm conflicts with a Node.js that came from elsewhere.
      command -v npm > /dev/null || want="$want nodejs npm"
      ;;
    old) want="$want $build_packages libmd-dev" ;;
    deb) want="$want $build_packages $jepsen_packages build-essential debhelper dh-python python3" ;;
    static)
      want="$want $build_packages $jepsen_packages zlib1g-dev libzstd-dev" # For the static OpenSSL of Debian 13.
      command -v dpkg-query > /dev/null || { echo "The static programs can be built only on Debian." >&2 && exit 2; }
      ;;
    container-test) want="$want mmdebstrap iproute2 nftables buildah jq curl" ;;
    wheel) want="$want $wheel_packages" ;;
    deb-test)
      want="$want lintian mmdebstrap iproute2 e2fsprogs"
      [ "$(uname -m)" != x86_64 ] || want="$want qemu-system-x86"
      ;;
    arm64) want="$want $build_packages clang lld qemu-user" ;;
    bench) want="$want libnghttp2-dev redis-tools curl" ;;
    etcd) want_etcd=1 && continue ;;
    etcd-clients) want="$want golang-go python3-etcd3" want_etcd_clients=${BUILD:+1} ;;
    kubernetes) want_kubernetes=1 && continue ;;
    compose) want_compose=1 && continue ;;
    python) want_pythons='3.9 3.10 3.11 3.12.1 3.13 3.14' && continue ;;
    tools) want_tools=1 && continue ;;
    *) echo "usage: deps.sh build|up|test|ci|old|deb|static|container-test|wheel|deb-test|arm64|bench|etcd|etcd-clients|kubernetes|compose|python|tools ..." >&2; exit 2 ;;
  esac
  kinds="$kinds $kind"
done

tools=${BUILD:-build}/tools

# conda_install NAME PROGRAM PACKAGE...: into $tools/NAME, for what Debian lacks.
conda_install() {
  [ ! -x "$tools/$1/bin/$2" ] || return 0
  mkdir -p "$tools" || exit 1
  if ! micromamba create -y -p "$(realpath "$tools")/$1" --override-channels -c conda-forge "${@:3}" > "$tools/$1.log" 2>&1; then
    rm -rf "${tools:?}/$1"
    echo "deps: micromamba is missing or cannot install $3; see $tools/$1.log" >&2
  fi
}
[ -z "$want_kubernetes" ] || conda_install kubernetes kube-apiserver kubernetes-server kubernetes-client etcd
[ -z "$want_compose" ] || docker compose version > /dev/null 2>&1 || conda_install compose docker-compose docker-compose
for version in $want_pythons; do conda_install "python$version" python "python=$version"; done

# On other systems the build itself says what is missing.
command -v dpkg-query > /dev/null || exit 0
[ "$("$(dirname "$0")/missing.sh" --manager)" = apt-get ] || exit 0

is_installed() {
  local package
  for package in ${1//|/ }; do
    # In Debian 13 this package no longer contains the C sources.
    [ "$package" != node-llhttp ] || [ -e /usr/share/llhttp/llhttp.c ] || continue
    # dpkg-query prints a line for each architecture.
    dpkg-query -W -f='${db:Status-Status}\n' "$package" 2> /dev/null | grep -qx installed && return
  done
  return 1
}

# Prints the first of the alternatives that apt can install, or else the last one.
available() {
  local package
  for package in ${1//|/ }; do
    [[ $1 == *'|'* && $(LC_ALL=C apt-cache policy "$package") == *'Candidate: '[0-9]* ]] && break
  done
  echo "$package"
}

apt_install() {
  local package names=()
  # A third-party source that is down must not block packages from the other sources.
  apt-get -q -o DPkg::Lock::Timeout=300 update
  for package; do
    names+=("$(available "$package")")
  done
  DEBIAN_FRONTEND=noninteractive apt-get -q -y -o DPkg::Lock::Timeout=300 install \
    --no-install-recommends "${names[@]}"
}

missing=
for p in $want; do
  [[ "$missing " == *" $p "* ]] || is_installed "$p" || missing="$missing $p"
done

if [ -n "$missing" ]; then
  if [ "$(id -u)" -ne 0 ]; then
    echo "kvd needs packages that are not installed:${missing//|/ or }" >&2
    echo "To build without root, see docs/install.md#other-systems." >&2
    echo "Otherwise install them with this command (as root, without sudo), then try again:" >&2
    printf 'sudo %q%s\n' "$(realpath "$0")" "$kinds"
    exit 2
  fi
  echo "installing:${missing//|/ or }"
  log=$(mktemp)
  # shellcheck disable=SC2086
  if ! apt_install $missing > "$log" 2>&1; then
    tail -n 30 "$log" >&2
    rm -f "$log"
    echo "deps: apt-get could not install:$missing" >&2
    exit 2
  fi
  rm -f "$log"
fi

# The sudo line above must write nothing into the tree, and sudo does not pass BUILD on.
if [[ "$kinds " == *" arm64 "* && -n ${BUILD:-} ]]; then
  libraries=()
  for p in $build_packages; do
    p=$(available "$p")
    [[ $p != gcc && $p != *-dev ]] || libraries+=("$p") # gcc brings libgcc.
  done
  "$(dirname "$0")/sysroot.sh" arm64 "$BUILD/tools/arm64" "${libraries[@]}" || exit 2
fi

[ -n "$want_tools$want_etcd$want_etcd_clients" ] || exit 0
mkdir -p "$tools" || exit 1

# unpack PACKAGE DIR: a Debian package's files, without its service or its scripts.
unpack() {
  (cd "$2" && apt-get -q download "$1" > log 2>&1 && dpkg-deb -x "$1"_*.deb .)
}

# The benchmarks compare with the same etcd on every release. apt reads Debian 13's index
# from this machine's mirror, with a state of its own.
if [[ -n $want_etcd && -z ${ETCD:-} && ! -x $tools/etcd-3.5/usr/bin/etcd ]]; then
  tmp=$(realpath "$(mktemp -d "$tools/deb.XXXXXX")")
  chmod 755 "$tmp"
  mkdir -p "$tmp"/{lists/partial,none}
  # shellcheck disable=SC2016  # apt's own variable
  apt-get indextargets --format 'deb $(REPO_URI) trixie main' 'Created-By: Packages' \
    'Label: Debian' 'Component: main' | head -n 1 > "$tmp/sources.list"
  cat > "$tmp/apt.conf" << END
#clear APT::Update;
Acquire::Languages "none";
Dir { State "$tmp"; State::status "/dev/null"; Cache "$tmp"; };
Dir::Etc { SourceList "$tmp/sources.list"; SourceParts "$tmp/none"; };
END
  if ! (cd "$tmp" && apt-get -qq -c apt.conf update && apt-get -qq -c apt.conf download etcd-server &&
    dpkg-deb -x etcd-server_*.deb root && root/usr/bin/etcd --version > /dev/null); then
    rm -rf "$tmp"
    echo "deps: cannot get etcd from Debian 13; run apt-get update, or set ETCD to an etcd 3.5" >&2
    exit 2
  fi
  rm -rf "$tools/etcd-3.5"
  mv "$tmp/root" "$tools/etcd-3.5"
  rm -rf "$tmp"
fi

# Only the Go sources are unpacked. Installing them would also bring protoc and systemd's headers.
if [[ -n $want_etcd_clients && ! -d $tools/etcd-go ]]; then
  tmp=$(mktemp -d "$tools/deb.XXXXXX")
  chmod 755 "$tmp"
  mapfile -t sources < <(apt-get -s install --no-install-recommends golang-etcd-server-dev | awk '/^Inst golang-.*-dev / { print $2 }')
  if ! (cd "$tmp" && apt-get -qq download golang-etcd-server-dev "${sources[@]}" &&
    printf '%s\n' ./*.deb | xargs -I {} dpkg-deb -x {} root); then
    rm -rf "$tmp"
    echo "deps: cannot get etcd's Go client, golang-etcd-server-dev; run apt-get update" >&2
    exit 2
  fi
  mv "$tmp/root/usr/share/gocode" "$tools/etcd-go"
  rm -rf "$tmp"
fi

[ -n "$want_tools" ] || exit 0
# Like prometheus below, etcd-server would start a service.
if [ ! -x "$tools/etcd/usr/bin/etcdctl" ] && ! { command -v etcd && command -v etcdctl; } > /dev/null; then
  tmp=$(mktemp -d "$tools/deb.XXXXXX")
  chmod 755 "$tmp"
  if unpack etcd-server "$tmp" && unpack etcd-client "$tmp"; then
    rm -rf "$tmp"/*.deb "$tools/etcd"
    mv "$tmp" "$tools/etcd"
  else
    rm -rf "$tmp"
    echo "deps: etcd is not available, its test will be skipped" >&2
  fi
fi

# The prometheus package would start a service: only its checker is unpacked.
if ! command -v promtool > /dev/null && [ ! -x "$tools/promtool" ]; then
  tmp=$(mktemp -d "$tools/deb.XXXXXX")
  chmod 755 "$tmp"
  if unpack "$(available "promtool|prometheus")" "$tmp" &&
    mv "$tmp/usr/bin/promtool" "$tools/promtool"; then
    :
  else
    echo "deps: promtool is not available, its test will be skipped" >&2
  fi
  rm -rf "$tmp"
fi

# HAProxy would also start a service. It is unpacked with the libraries that are missing.
if ! command -v haproxy > /dev/null && [ ! -x "$tools/haproxy/usr/sbin/haproxy" ]; then
  tmp=$(mktemp -d "$tools/deb.XXXXXX")
  chmod 755 "$tmp"
  for p in $(apt-get -s install --no-install-recommends haproxy 2> /dev/null | awk '/^Inst lib/ { print $2 }') haproxy; do
    unpack "$p" "$tmp" || break
  done
  if [ -x "$tmp/usr/sbin/haproxy" ]; then
    rm -rf "$tmp"/*.deb "$tools/haproxy"
    mv "$tmp" "$tools/haproxy"
  else
    rm -rf "$tmp"
    echo "deps: HAProxy is not available, its test will be skipped" >&2
  fi
fi

missing=
for p in $npm_packages; do
  grep -qsF "\"version\": \"${p##*@}\"" "$tools/npm/node_modules/${p%@*}/package.json" || missing="$missing $p"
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
