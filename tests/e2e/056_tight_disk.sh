#!/bin/bash
# tests/e2e/056_tight_disk.sh - every kind of delete frees space on a full disk, so that puts succeed again.
# Tier: ci
# Needs a mount namespace for its file systems.
. "$(dirname "$0")/lib.sh"

if ! unshare -rm mount -t tmpfs none "$work" 2> /dev/null; then
  plan 1
  skip "deleting on a full disk" "needs a mount namespace"
  done_testing
fi
KVD=$BIN/kvd WORK=$work unshare -rm "$python" "$e2e/tight_disk.py" "$@" &
wait $!
