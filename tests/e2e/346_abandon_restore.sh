#!/bin/bash
# tests/e2e/346_abandon_restore.sh - kvctl restore --abandon reopens a cluster that was closed with a conflicting key.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 25

file="$work/it's a backup"

# Leaves the state of a restore that was killed right after closing the cluster.
close() {
  PYTHONPATH=$e2e "$python" -B -c '
import rpc, sys
rpc.Conn(int(sys.argv[1]), timeout=60).call("cluster.close", int(sys.argv[2], 16))' "$(client_port 1)" "$id"
}

ok "a node starts" up 1
must ctl put a old
must ctl put --ttl 1h b old
must ctl put c old
ok "a backup is taken" ctl backup "$file"
id=$(sed -n '1s/.*"id":"\([0-9a-f]*\)".*/\1/p' "$file")
says "an open cluster has no restore to abandon" 0 "*no restore is in progress." ctl restore --abandon

must ctl del a
must ctl del c
must ctl put --ttl 1h b mine
ok "the cluster is closed with a conflicting key" close
says "the restore does not overwrite that key" 4 "refused: key \"b\" was written before *: kvctl --endpoints * restore --abandon $id" ctl restore "$file"
says "without an id, --abandon names it" 4 "refused: * kvctl --endpoints * restore --abandon $id" ctl restore --abandon
says "a wrong one is refused" 4 "refused: * kvctl --endpoints * restore --abandon $id" ctl restore --abandon 0000000000000002
ok "the cluster is still closed" within 10 fits 4 "*being restored*" ctl --timeout 1s get b
says "with the id it opens" 0 "The cluster is open with its current data; *" ctl restore --abandon "$id"
says "--abandon is idempotent" 0 "*no restore is in progress." ctl restore --abandon "$id"
is "the key is as it was" mine ctl get b
is "no other key exists" 1 ctl count
says "import adds the rest" 0 "kvctl: 2 keys imported; 1 already present" ctl import "$file" --missing

must ctl del c
must ctl del b
must close
says "a restore resumes over keys that match the backup" 0 "*resuming*restored 3 keys *" ctl restore "$file"
must cluster down
says "an unreachable cluster is reported" 3 "kvctl: cannot reach any endpoint: *HOST:PORT,..." ctl --timeout 1s restore "$file"

# ---- a cluster that is bootstrapped closed ----

bootstrap_closed() { cluster wipe && KVD_ARGS+=" --initial-cluster-state restore" up 1; }
must cluster wipe
KVD_ARGS+=" --first-rev $((1 << 52))" must up 1
must ctl put a future
must ctl backup "$work/future"
ok "a closed cluster becomes ready" bootstrap_closed
says "it refuses HTTP clients" 0 "*being restored*" curl -sS --noproxy '*' -X PUT -d x "http://$(endpoints)/v1/kv/a"
redis_set() { exec 3<> "/dev/tcp/127.0.0.1/$(client_port 1)" && printf 'SET a x\r\n' >&3 && head -n 1 <&3; }
says "and Redis clients" 0 "-*being restored*" redis_set
says "a backup with higher revisions is refused" 4 "refused: *first-rev*" ctl restore "$work/future"
says "also the second time" 4 "refused: *first-rev*" ctl restore "$work/future"
says "the cluster stays closed" 4 "*being restored*" ctl --timeout 300ms get a
says "and accepts another backup" 0 "restored 3 keys *" ctl restore "$file"
must bootstrap_closed
says "without a backup, --abandon explains" 4 "refused: *no keys, run: kvctl --endpoints * restore --abandon 0*4" ctl restore --abandon
ok "and opens the cluster" ctl restore --abandon 0000000000000004
is "which is empty" 0 ctl count
done_testing
