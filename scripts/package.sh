#!/bin/bash
# scripts/package.sh - the sources as a tar file, and Debian packages made of that.
#
#   package.sh dist VERSION    $BUILD/kvd-VERSION.tar.gz
#   package.sh deb VERSION     the same, then $BUILD/deb/*.deb; symbols in $BUILD/deb/debug/
#   package.sh wheel VERSION   $BUILD/wheel/*.whl, the Python client
#   package.sh static VERSION FILE...   $BUILD/kvd-VERSION-linux-ARCH.tar.gz, from the programs in
#                              $BUILD/static/build and the notices of the packages that own the FILEs
#
# It packs the files that git knows, as they are now; without git, those that the tar file
# had. Nothing is written outside $BUILD.
# Env: BUILD (build), JOBS (1).
set -euo pipefail
umask 022
name=kvd-${2:?usage: package.sh dist|deb|wheel|static VERSION}
mkdir -p "${BUILD:-build}"
build=$(cd "${BUILD:-build}" && pwd)

die() {
  echo "$1" >&2
  exit 1
}

dist() {
  local file stage=$build/dist
  rm -rf "$stage"
  mkdir "$stage"
  if [ -e .git ]; then
    git ls-files | while IFS= read -r file; do
      [ ! -e "$file" ] || echo "$file"
    done > "$stage/.files"
    git describe --always --dirty --exclude '*' > "$stage/.commit"
  elif [ -f .files ]; then
    cp .files .commit "$stage/"
  else
    die "this is neither a checkout nor what make dist has packed: it is not known which files are sources"
  fi
  tar -c --owner=0 --group=0 --numeric-owner --mode=go=rX --transform "s,^,$name/,S" \
    --mtime "$(sed -n '/^ -- /{s/.*>  //p;q}' debian/changelog)" \
    --verbatim-files-from -T "$stage/.files" -C "$stage" .files .commit | gzip -n > "$stage/tar"
  mv "$stage/tar" "$build/$name.tar.gz"
  rm -rf "$stage"
}

deb() {
  local out=$build/deb
  [ "kvd-$(dpkg-parsechangelog -S Version)" = "$name" ] ||
    die "debian/changelog does not begin with ${name#kvd-}, the Makefile's VERSION; add an entry there"
  rm -rf "$out"
  mkdir -p "$out/debug"
  tar -xf "$build/$name.tar.gz" -C "$out"
  echo "building the packages; the log is $out/log"
  if ! (cd "$out/$name" && dpkg-buildpackage -b -us -uc "-J${JOBS:-1}") > "$out/log" 2>&1; then
    tail -n 30 "$out/log" >&2
    die "the packages could not be built"
  fi
  rm -rf "${out:?}/$name" "$out"/*.changes "$out"/*.buildinfo
  mv "$out"/*-dbgsym_* "$out/debug/"
  printf '  %s\n' "$out"/*.deb
  echo "Install them: sudo apt install $(printf %q "$out")/*.deb"
}

static() {
  local file package license out
  out=$name-linux-$(uname -m)
  rm -rf "$build/static/$out"
  mkdir -p "$build/static/$out/notices"
  for file; do
    if [[ $file == */src/llhttp.c ]]; then # A release of llhttp, which no package owns.
      cat "${file%/src/llhttp.c}"/LICENSE* > "$build/static/$out/notices/llhttp"
      continue
    fi
    package=$(dpkg-query -S "$(realpath "$file")") || die "no package owns $file, so its notice is unknown"
    package=${package%%:*}
    { dpkg-query -W "$package" && cat "/usr/share/doc/$package/copyright"; } > "$build/static/$out/notices/$package"
  done
  install -D -m 644 -t "$build/static/$out/systemd" ops/*.service ops/*.timer ops/kvd.conf ops/sysusers.conf
  install ops/restart.sh "$build/static/$out/systemd/restart"
  install -m 644 ops/alerts.yml "$build/static/$out/"
  cd "$build/static"
  for license in /usr/share/common-licenses/*; do
    ! grep -rqwF "$license" "$out/notices" || cp "$license" "$out/notices/"
  done
  install -s build/{kvd,kvctl,kvjepsen,libkvlayer.so} "$out/"
  tar -c --owner=0 --group=0 --numeric-owner --sort=name "$out" | gzip -9n > "$out.tar.gz"
  mv "$out.tar.gz" "$build/"
  echo "$build/$out.tar.gz needs $(objdump -T "$out"/{kv*,*.so} | grep -o 'GLIBC_[0-9.]*' | sort -V | sed -n '$s/GLIBC_/glibc /p')"
}

# setuptools writes into the source directory, so it gets a copy.
wheel() {
  local out=$build/wheel
  rm -rf "$out"
  mkdir "$out"
  cp -RL client/python "$out/source"
  /usr/bin/python3 -m pip wheel --quiet --no-deps --no-index --no-build-isolation --no-cache-dir --wheel-dir "$out" "$out/source"
  rm -rf "$out/source"
  [ -f "$out/$name-py3-none-any.whl" ] ||
    die "client/python/kvd/__init__.py does not have the Makefile's VERSION ${name#kvd-}; change it there"
  echo "$out/$name-py3-none-any.whl"
}

case $1 in
  dist) dist; echo "$build/$name.tar.gz" ;;
  deb) dist; deb ;;
  wheel) wheel ;;
  static) static "${@:3}" ;;
  *) die "usage: package.sh dist|deb|wheel|static VERSION" ;;
esac
