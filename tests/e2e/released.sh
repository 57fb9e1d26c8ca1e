#!/bin/bash
# tests/e2e/released.sh - builds released versions of kvd from the git history.
#
#   released.sh build RELEASE...    builds each release and prints its bin directory
#
# RELEASE is a version or its commit: 0.1.0 (14880c8) or 0.2.0 (62f777f). Its sources go
# to $BUILD/VERSION; kvd, kvctl, libkv.a and libkv.so go to $BUILD/VERSION/build, compiled
# with -O0. A finished build is reused, and concurrent callers wait for each other.
# Exit status: 0 built, 1 failed, 2 wrong usage, 77 git history or packages are missing.
#
# Test scripts source this file after lib.sh:
#
#   released_or_skip 62f777f        # before `plan`
#   old=$(released_build 62f777f) || exit 1

# released_find RELEASE: prints "VERSION COMMIT".
released_find() {
  case $1 in
    0.1.0 | 14880c8*) echo 0.1.0 14880c8a9f338167dd069d316c82ccf57ac652b6 ;;
    0.2.0 | 62f777f*) echo 0.2.0 62f777f3cf09235c7b06dbdba6c7a93e725a0d96 ;;
    *) echo "released.sh: $1 is not a release; use 0.1.0 or 0.2.0" >&2 && return 2 ;;
  esac
}

# released_build RELEASE: prints the absolute path of the release's bin directory.
# Returns the exit statuses listed above, with the reason on standard error.
released_build() (
  found=$(released_find "$1") || exit
  read -r version commit <<< "$found"
  dir=$(realpath -m "${BUILD:-build}/$version")
  mkdir -p "$dir" && exec 9> "$dir/lock" && flock 9 || exit 1
  if [ ! -e "$dir/built" ]; then
    reason=$(released_missing "$1") && echo "released.sh: $reason" >&2 && exit 77
    git archive "$commit" | tar xf - -C "$dir" || exit 1
    # The variables of a calling make must not reach the release's Makefile.
    if ! env -u MAKEFLAGS -u MFLAGS -u MAKELEVEL -u T -u C \
      make -j"${JOBS:-$(nproc)}" -C "$dir" MODE=release BUILD=build WARN=-w \
      CFLAGS_release=-O0 server client > "$dir/make.log" 2>&1 9>&-; then
      tail -n 20 "$dir/make.log" >&2
      echo "released.sh: kvd $version does not build; see $dir/make.log" >&2
      exit 1
    fi
    touch "$dir/built"
  fi
  echo "$dir/build"
)

# released_missing RELEASE: succeeds and prints the reason if the release is not built
# yet and cannot be built here.
released_missing() {
  local version commit
  read -r version commit < <(released_find "$1") || return 1
  if [ -e "${BUILD:-build}/$version/built" ]; then
    return 1
  elif ! git cat-file -e "$commit^{commit}" 2> /dev/null; then
    echo "commit ${commit:0:7} is not in the git history"
  elif [ "$version" = 0.1.0 ] && ! pkg-config --exists inih; then
    echo "kvd 0.1.0 needs libinih; install it with: scripts/deps.sh old"
  else
    return 1
  fi
}

# released_or_skip RELEASE: ends the calling script as skipped if released_missing.
released_or_skip() {
  local reason
  reason=$(released_missing "$1") || return 0
  plan 1
  skip "tests with release $1" "$reason"
  exit 0
}

if [ "${BASH_SOURCE[0]}" = "$0" ]; then
  set -u
  cd "$(dirname "$0")/../.." || exit 1
  if [ $# -lt 2 ] || [ "$1" != build ]; then
    echo "usage: released.sh build 0.1.0|14880c8|0.2.0|62f777f ..." >&2
    exit 2
  fi
  for release in "${@:2}"; do
    released_build "$release" || exit
  done
fi
