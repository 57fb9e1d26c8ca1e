#!/bin/bash
# tests/apps/shell/app.sh - what the shell applications share: their argument, directory and running time.
#
# An application sources this file, defines `step` and perhaps `check`, and calls `main "$@"`.
set -u

has_bug() { [ "$mode" = bug ]; }

fail() {
  echo "$*" >&2
  exit 1
}

main() {
  mode=${1:-}
  cd "$KVJEPSEN_DIR" || exit 2
  case $mode in
    bug | fixed)
      while ((SECONDS < KVJEPSEN_SECONDS)); do
        step
        sleep 0.5
      done
      ;;
    check) check ;;
    *) fail "usage: $0 bug|fixed|check" ;;
  esac
}
