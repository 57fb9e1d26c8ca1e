#!/bin/bash
# tests/e2e/rebuild_lib.sh - shared by the scripts that damage a node's state file.
#
# Sourced after lib.sh. The logs are short, so every group needs a snapshot.
# shellcheck disable=SC2154  # set by lib.sh
export NGROUPS=2 KVD_ARGS="--log-window 32 --checkpoint-ms 200 --journal-bytes 8M"
keys=400

data() { echo "$CLUSTER_DIR/n$1/data"; }
logged() { grep -q "$2" "$CLUSTER_DIR/n$1/log"; }
runs() { kill -0 "$(cat "$CLUSTER_DIR/n$1/pid")"; }

# fill PREFIX: writes the keys, one log entry each.
fill() {
  "$python" - "$1" $keys << 'END' | ctl import - > /dev/null
import json, sys
for n in range(int(sys.argv[2])):
    print(json.dumps({"key": f"{sys.argv[1]}{n:03}", "value": "v" * 160}))
END
}

is_checkpointed() {
  [ "$(grep -aoE 'k/[0-9]{3}' "$(data "$1")/state/data.mdb" | sort -u | wc -l)" = $keys ]
}

# damage I KIND: stops the node, and zeroes a page of its state.
damage() {
  within 5 is_checkpointed "$1" && cluster stop "$1" &&
    "$python" "$e2e/state_page.py" "$(data "$1")" "$2"
}

# supervise I...: starts the nodes that have exited, as a service manager would.
supervise() {
  for i in "$@"; do
    runs "$i" 2> /dev/null || cluster start "$i"
  done
}

has_all_keys() {
  [ "$(ctl_at "$1" --timeout 2s range --prefix k/ --level stale | wc -l)" = $keys ]
}

# is_rebuilt REPAIRS I...: supervises the nodes. Each has made so many repairs, has deleted
# the damaged file, and serves all keys.
is_rebuilt() {
  local repairs=$1
  shift
  supervise "$@"
  for i in "$@"; do
    [ "$(wc -l < "$(data "$i")/REPAIRED")" = "$repairs" ] || return
    [ "$(find "$(data "$i")/state" -mindepth 1 | wc -l)" = 2 ] || return
    has_all_keys "$i" || return
  done
}

check_says() {
  ctl check 2>&1 | tr -s ' \n' ' ' | grep -F -- "$1"
}

metric_is() {
  curl -s "http://127.0.0.1:$(http_port "$1")/metrics" | grep -E "^$2(\{.*\})? $3\$"
}

is_healthy() {
  ctl check
}
