#!/bin/bash
# tests/e2e/replicas.sh - checks of the replication factor. Sourced after lib.sh.

keys=()        # One key of each group; see keys_find.
keys_written=0 # How often every_group_serves has written them.

# Prints the ids of the data groups.
groups_of_ring() {
  ctl --timeout 60s ring | awk 'NR > 1 { print $1 }'
}

group_of_key() {
  ctl --timeout 60s ring "$1" | sed -n '1s/.*, group //p'
}

groups_of_keys() {
  local key
  for key in "${keys[@]}"; do group_of_key "$key"; done
}

# Fills `keys`, in the order of their groups.
keys_find() {
  local i count group
  count=$(groups_of_ring | grep -c .) || return
  keys=() keys_written=0
  for ((i = 0; ${#keys[@]} < count && i < 500; i++)); do
    group=$(group_of_key "key$i" | grep .) || return
    keys[group]=key$i
  done
}

# groups_have "W of N": `kvctl status` shows this write quorum and number of voters for
# every data group.
groups_have() {
  local status count
  count=$(groups_of_ring | grep -c .) || return
  status=$(ctl --timeout 60s status | tee /dev/stderr | sed -n '/^GROUP/,$p')
  [ "$(grep -cE "^[0-9]+ .* $1 " <<< "$status")" -eq "$count" ]
}

# key_serves KEY: it still has its previous value, takes a new one, and returns that.
key_serves() {
  local next=$((keys_written + 1))
  [ $keys_written -eq 0 ] || [ "$(ctl --timeout 60s get "$1")" = $keys_written ] || return
  ctl --timeout 60s put "$1" $next && [ "$(ctl --timeout 60s get "$1")" = $next ]
}

every_group_serves() {
  local key pid pids=() rc=0
  for key in "${keys[@]}"; do
    key_serves "$key" &
    pids+=($!)
  done
  for pid in "${pids[@]}"; do
    wait "$pid" || rc=1
  done
  keys_written=$((keys_written + 1))
  [ ${#keys[@]} -gt 0 ] && return $rc
}

# survives NODE...: kills the nodes, uses every group, and starts the nodes again.
survives() {
  cluster kill "$@" && every_group_serves
  local rc=$?
  cluster up && return $rc
}

# says TEXT COMMAND...: the command succeeds, and its output contains TEXT.
says() {
  local said
  said=$("${@:2}" 2>&1) || { echo "$said" && return 1; }
  echo "$said"
  [[ $said == *"$1"* ]]
}
