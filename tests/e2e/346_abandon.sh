#!/bin/bash
# tests/e2e/346_abandon.sh - kvctl restore --abandon reopens a cluster that was closed with a conflicting key.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
plan 15

file="$work/it's a backup"

# says "sentence" PATTERN COMMAND...: its status and all that it prints fit the shell's pattern.
says() {
  local sentence=$1 pattern=$2 got
  shift 2
  got=$("$@" 2>&1)
  got="$? $got"
  fits() {
    echo "$got"
    # shellcheck disable=SC2053
    [[ $got == $pattern ]]
  }
  ok "$sentence" fits
}
slow() { ctl --timeout 1m "$@"; }
# Leaves the state of a restore that was killed right after closing the cluster.
close() {
  PYTHONPATH=$e2e "$python" -B -c '
import rpc, sys
rpc.Conn(int(sys.argv[1])).call("cluster.close", int(sys.argv[2], 16))' "$(client_port 1)" "$id"
}

ok "a node starts" up 1
slow put a old > /dev/null
slow put --ttl 1h b old > /dev/null
slow put c old > /dev/null
ok "a backup is taken" slow backup "$file"
id=$(sed -n '1s/.*"id":"\([0-9a-f]*\)".*/\1/p' "$file")
says "an open cluster has no restore to abandon" "0 *no restore is in progress." slow restore --abandon

slow del a > /dev/null
slow del c > /dev/null
slow put --ttl 1h b mine > /dev/null
ok "the cluster is closed with a conflicting key" close
says "the restore does not overwrite that key" "4 refused: key \"b\" was written before *: kvctl restore --abandon $id" slow restore "$file"
says "without an id, --abandon names it" "4 refused: * kvctl restore --abandon $id" slow restore --abandon
says "a wrong one is refused" "4 refused: * kvctl restore --abandon $id" slow restore --abandon 0000000000000002
says "the cluster is still closed" "4 *being restored*" ctl --timeout 1s get b
says "with the id it opens" "0 The cluster is open with its current data; *" slow restore --abandon "$id"
says "--abandon is idempotent" "0 *no restore is in progress." slow restore --abandon "$id"
is "the key is as it was" mine slow get b
is "no other key exists" 1 slow count
says "import adds the rest" "0 kvctl: 2 keys imported; 1 already present" slow import "$file" --missing

slow del c > /dev/null
slow del b > /dev/null
close
says "a restore resumes over keys that match the backup" "0 *resuming*restored 3 keys *" slow restore "$file"
cluster down > /dev/null
says "an unreachable cluster is reported" "3 kvctl: cannot reach any endpoint: *HOST:PORT,..." ctl restore "$file"
done_testing
