#!/bin/bash
# tests/e2e/released.sh - builds released versions of kvd from the git history.
#
#   released.sh list                prints the versions, oldest first
#   released.sh commit              prints the commit of the latest release
#   released.sh build RELEASE...    builds each release and prints its bin directory
#
# RELEASE is a version or its commit. Its sources go to $BUILD/VERSION; kvd, kvctl, libkv.a
# and libkv.so go to $BUILD/VERSION/build, compiled with -O0. A finished build is reused,
# and concurrent callers wait for each other.
# Exit status: 0 built, 1 failed, 2 wrong usage, 77 the git history is missing.
#
# Test scripts source this file after lib.sh, and call released_or_skip before `plan`.
# KV_TEST_RELEASES names the releases that they test; the default is the latest.

# Prints "VERSION COMMIT FEATURE_LEVEL" for each release that tests run, oldest first.
released_table() {
  cat << 'END'
0.7.0 c8bee20cda94813109af926e30d031bedee1280e 18
0.8.0 9fac4c471c0fc8d1001662d5b235bee6caa5b342 19
END
}

released_list() {
  released_table | cut -d ' ' -f 1
}

# released_find RELEASE: prints its row of the table.
released_find() {
  released_table | awk -v name="$1" '$1 == name || length(name) >= 7 && index($2, name) == 1 { print; found = 1 }
    END { exit !found }' && return
  echo "released.sh: $1 is not a release; use one of: $(released_list | xargs)" >&2
  return 2
}

# released_build RELEASE: prints the absolute path of the release's bin directory.
# Returns the exit statuses listed above, with the reason on standard error.
released_build() (
  found=$(released_find "$1") || exit
  read -r version commit _ <<< "$found"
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

# released_debs VERSION: builds the release's Debian packages in $BUILD/VERSION/deb, with -O0.
released_debs() (
  read -r _ commit _ < <(released_find "$1") || exit
  dir=$(realpath -m "${BUILD:-build}/$1/deb")
  [ ! -e "$dir/built" ] || exit 0
  rm -rf "$dir" && mkdir -p "$dir/source" && git archive "$commit" | tar xf - -C "$dir/source" && cd "$dir/source" || exit
  env -i PATH="$PATH" HOME="$HOME" DEB_BUILD_OPTIONS=noopt dpkg-buildpackage -b -us -uc -J"${JOBS:-$(nproc)}" &&
    rm -rf "$dir/source" && touch "$dir/built"
)

# released_missing RELEASE: succeeds and prints the reason if the release is not built
# yet and cannot be built here.
released_missing() {
  local version commit
  read -r version commit _ < <(released_find "$1") || return 1
  if [ -e "${BUILD:-build}/$version/built" ]; then
    return 1
  elif ! git cat-file -e "$commit^{commit}" 2> /dev/null; then
    echo "commit ${commit:0:7} is not in the git history"
  else
    return 1
  fi
}

# Sets `releases` to the versions that KV_TEST_RELEASES names, oldest first, and the maps
# `release_bin` and `release_level` by version. Builds the releases if necessary, and ends
# the calling script as skipped if one is released_missing.
# shellcheck disable=SC2034  # The caller uses the variables.
released_or_skip() {
  local name row version level reason
  declare -gA release_bin=() release_level=()
  for name in ${KV_TEST_RELEASES:-$(released_list | tail -n 1)}; do
    row=$(released_find "$name") || exit
    read -r version _ level <<< "$row"
    if reason=$(released_missing "$version"); then
      plan 1
      skip "tests with release $version" "$reason"
      exit 0
    fi
    release_bin[$version]=$(released_build "$version") || exit
    release_level[$version]=$level
  done
  mapfile -t releases < <(printf '%s\n' "${!release_bin[@]}" | sort -V)
}

if [ "${BASH_SOURCE[0]}" = "$0" ]; then
  set -u
  cd "$(dirname "$0")/../.." || exit 1
  if [ "$*" = list ]; then
    released_list
  elif [ "$*" = commit ]; then
    released_table | tail -n 1 | cut -d ' ' -f 2
  elif [ $# -ge 2 ] && [ "$1" = build ]; then
    for release in "${@:2}"; do
      released_build "$release" || exit
    done
  else
    echo "usage: released.sh list | commit | build RELEASE..." >&2
    exit 2
  fi
fi
