#!/bin/bash
# tests/tidy/lint.sh - runs each language's linter, and prints TAP.
#
# .shellcheckrc, .clang-tidy and tests/tidy/eslint.config.js say which checks are on. Python
# outside tests/ must also pass mypy --strict.
# Env: LINT_FLAGS, the compiler's flags, quoted for a shell; TIDY_ROOT (.), the tree;
#      LINT_SINCE, a commit: only the files that differ from it, if git knows the commit,
#      and without clang's static analyzer, which takes most of the time;
#      BUILD (build), whose tools/ has ESLint.
set -u
here=$(cd "$(dirname "$0")" && pwd)
export NODE_PATH
NODE_PATH=$(realpath -m "${BUILD:-build}/tools/npm/node_modules")
PATH=$PATH:$NODE_PATH/.bin
cd "${TIDY_ROOT:-.}" || exit 1

# clang_tidy ARGUMENT...: its standard error only counts the warnings in system headers.
clang_tidy() {
  eval "clang-tidy --quiet \"\$@\" -- ${LINT_FLAGS:-}" 2> /dev/null
}

# Runs clang-tidy on a file, unless it has passed before with the same input: the linter's
# version and settings, the file, and every header that it includes.
clang_tidy_cached() {
  local file=$1 cache=${XDG_CACHE_HOME:-$HOME/.cache}/kvd-lint key
  eval "set -- ${LINT_FLAGS:-}"
  key=$({ echo "$CLANG_TIDY_VERSION" "$@" && cat .clang-tidy "$file" && clang -E -C -dD "$@" "$file"; } 2>&1 | sha256sum)
  key=${key%% *}
  [ ! -e "$cache/$key" ] || return 0
  clang_tidy "$file" || return 1
  { mkdir -p "$cache" && : > "$cache/$key"; } 2> /dev/null || true
}
CLANG_TIDY_VERSION=$(clang-tidy --version 2>&1)
export CLANG_TIDY_VERSION
export -f clang_tidy clang_tidy_cached

files=$(find .ci common raft rpc storage server client jepsen tests scripts ops debian docs -type f 2> /dev/null | sort)
if [ -n "${LINT_SINCE:-}" ] && changed=$(git diff --name-only "$LINT_SINCE" -- && git ls-files --others --exclude-standard); then
  files=$(grep -xFf <(echo "$changed") <<< "$files")
fi

n=0
failed=0
# lint TOOL PATTERN FILES-AT-ONCE COMMAND...: runs COMMAND on the files that match PATTERN.
lint() {
  local tool=$1 some=$3 matching
  mapfile -t matching < <(grep -P "$2" <<< "$files")
  shift 3
  n=$((n + 1))
  if ! command -v "$tool" > /dev/null; then
    echo "not ok $n - $tool is not installed; run: make deps"
    failed=1
  elif [ ${#matching[@]} -eq 0 ] || printf '%s\0' "${matching[@]}" | xargs -0 -n "$some" -P "$(nproc)" "$@"; then
    echo "ok $n - $tool: ${#matching[@]} files"
  else
    echo "not ok $n - $tool"
    failed=1
  fi
}

echo "1..7"
lint shellcheck '\.sh$|^\.ci/run$|^debian/.*\.p(re|ost)(inst|rm)$' 10 shellcheck -f gcc
if [ -n "${LINT_SINCE:-}" ]; then # Without the analyzer, the cache's key would cost as much as the check.
  lint clang-tidy '\.[ch]$' 10 bash -c 'clang_tidy "$@"' - --checks='-clang-analyzer-*'
else
  lint clang-tidy '\.[ch]$' 1 bash -c 'clang_tidy_cached "$0"'
fi
lint pyflakes3 '\.py$' 100 pyflakes3
lint mypy '^(?!tests/).*\.py$' 100 env MYPYPATH=scripts mypy --strict --cache-dir=/dev/null --no-error-summary
lint eslint '\.[cm]?js$' 100 eslint --config "$here/eslint.config.js"
lint gofmt '\.go$' 100 sh -c '! gofmt -d "$@" 2>&1 | grep .' gofmt
# shellcheck disable=SC2016  # for the inner shell
lint go '\.go$' 1 sh -c 'if [ "$0" = tests/bench/go_puts.go ]; then tests/bench/go_puts.sh vet
  else cd "${0%/*}" && GOFLAGS=-buildvcs=false go vet .; fi'
exit $failed
