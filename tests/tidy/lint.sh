#!/bin/bash
# tests/tidy/lint.sh - runs shellcheck, clang-tidy and mypy, and prints TAP.
#
# .shellcheckrc and .clang-tidy say which checks are on. Headers are seen through the
# C files that include them.
# Env: LINT_FLAGS, the compiler's flags, quoted for a shell; TIDY_ROOT (.), the tree;
#      LINT_SINCE, a commit: only the C files that scripts/changed.py prints for it.
set -u
cd "${TIDY_ROOT:-.}" || exit 1
failed=0

# lint NUMBER TOOL FILES-AT-ONCE ARGUMENTS...: TOOL over the files that stdin names.
lint() {
  local n=$1 tool=$2 some=$3
  shift 3
  if ! command -v "$tool" > /dev/null; then
    echo "ok $n # SKIP $tool is not installed"
  elif xargs -r -n "$some" -P "$(nproc)" sh -c "$*" "$tool"; then
    echo "ok $n - $tool"
  else
    echo "not ok $n - $tool"
    failed=1
  fi
}

# rival_etcd.c wants a library that only `make bench-versus` needs.
c_files() {
  if [ -z "${LINT_SINCE:-}" ] || ! scripts/changed.py "$LINT_SINCE"; then
    find common raft rpc storage server client jepsen tests -name '*.c'
  fi | grep '\.c$' | grep -v '/rival_etcd\.c$'
}

echo "1..3"
lint 1 shellcheck 20 'exec "$0" -f gcc "$@"' \
  < <(find scripts tests .ci ops debian docs -name '*.sh' -o -path .ci/run -o -name 'kvd.p*inst' -o -name 'kvd.p*rm' 2> /dev/null)
# What it says on stderr is a count of warnings in system headers.
lint 2 clang-tidy 4 'exec "$0" --quiet "$@" --' "${LINT_FLAGS:-}" '2> /dev/null' \
  < <(c_files)
# Python files with type annotations must have them everywhere.
lint 3 mypy 100 'exec "$0" --strict --cache-dir=/dev/null --no-error-summary "$@"' \
  < <(grep -rlE --include='*.py' '^def .* -> ' ops scripts docs 2> /dev/null)
exit $failed
