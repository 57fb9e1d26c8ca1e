#!/bin/bash
# tests/e2e/patient.sh - timeouts that only end hangs, and checks of output by pattern.
#
# Sourced after lib.sh. The `kvctl` in PATH waits a minute instead of 5 s, as `ctl` does, and so do
# the nodes. A check that expects a timeout passes its own --timeout, which takes precedence.
# shellcheck disable=SC2154  # $work is from lib.sh

mkdir "$work/.patient"
# shellcheck disable=SC2016  # for the script
printf '#!/bin/sh\nexec "%s/kvctl" --timeout 60s "$@"\n' "$BIN" > "$work/.patient/kvctl"
chmod +x "$work/.patient/kvctl"
PATH=$work/.patient:$BIN:$PATH
export KVD_ARGS="--request-deadline-ms 60000 --redis-deadline-ms 60000 --journal-bytes 8M --reserve-bytes 1M"

# fits STATUS PATTERN COMMAND...: its exit status and all that it prints fit these shell patterns.
fits() {
  local got status
  got=$("${@:3}" 2>&1)
  status=$?
  echo "status $status: $got"
  # shellcheck disable=SC2053
  [[ $status == $1 && $got == $2 ]]
}

# says "sentence" STATUS PATTERN COMMAND...
says() { ok "$1" fits "${@:2}"; }
