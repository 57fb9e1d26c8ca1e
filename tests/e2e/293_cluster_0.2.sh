#!/bin/bash
# tests/e2e/293_cluster_0.2.sh - the data directories and the backup of kvd 0.2.0 are read without loss.
# Tier: ci
#
#   293_cluster_0.2.sh [RELEASE]    the same for a later release
#
# tests/data/README.md describes the data. Each cluster gets new certificates.
. "$(dirname "$0")/lib.sh"
set -o pipefail
release=${1:-0.2.0}
case $release in
  0.2.0) plan 37 ;;
  0.3.0) plan 39 ;;
  0.4.0) plan 41 ;;
  0.5.0 | 0.6.0) plan 42 ;;
  *) plan 47 ;;
esac

data=$work/data
mkdir "$data"
must tar xzf "tests/data/$release/three.tar.gz" -C "$data" --no-same-owner
gzip -dc "tests/data/$release/backup.jsonl.gz" > "$data/backup.jsonl"
export SECURE=1
# The recorded writes cannot be repeated, so a busy machine must not cause a leader change.
export KVD_ARGS="--election-timeout-ms 3000 --request-deadline-ms 60000 --redis-deadline-ms 60000"

root() { ctl --timeout 60s "$@"; }
requests() { "$python" "$e2e/old_data.py" "$(client_port "${2:-1}")" "$data/$1.jsonl"; }
# login USER SECRET ARG...: kvctl as that user.
login() {
  KVCTL_ENDPOINTS="kvds://$1:$2@127.0.0.1:$(client_port 1)/?ca=$CLUSTER_DIR/tls/ca.crt" "$BIN/kvctl" --timeout 60s "${@:3}"
}
user() { login "$1" "$(sed -n "s/^$1 //p" "$data/secrets")" "${@:2}"; }
# A restore assigns new revisions. A Bloom filter's value contains one; `reads` tests filters.
without_revs() { sed 's/,"rev":[0-9]*//; s/r:bloom",.*/r:bloom"}/'; }
# same_keys FILTER COMMAND...: the command's export, without keys that expire, is keys.jsonl.
# Its exit status is 1, because the data has Bloom filters.
same_keys() { { "${@:2}" || [ $? -eq 1 ]; } | grep -v '"ttl_ms"' | "$1" | diff - <("$1" < "$data/keys.jsonl"); }
without_pending() { grep -v '^{"key":"pending/'; }
same_users() { root user list -o json | without_revs | diff - <(without_revs < "$data/users.json"); }
queue_counts() { root queue list mail | sed 's/  oldest.*//'; }

# Checks what both the data directories and the backup hold.
check_contents() {
  ok "Redis types, TTLs and the script are there" requests reads
  ok "users have their permissions and limits" within 30 same_users
  ok "a user logs in with a secret and writes" within 30 user shop put shop/1 x
  exits "but cannot write a read-only prefix" 6 user shop put rates/1 x
  ok "a user logs in with a password and has a role's permissions" within 30 user ann put web/1 x
  exits "a wrong password is refused" 6 login ann wrong-horse-battery get web/1
  is "the queue has jobs in every state" "ready 2  at work 1  later 1  dead 1" queue_counts
  is "a worker gets the ready jobs in order" firstsecond root queue work mail --count 2 -- cat
  ok "the dead job is retried" root queue retry mail --all
  is "and has its payload" dead root queue work mail --count 1 -- cat
  is "a feed continues at its group's offset" second root follow orders --group billing --drain -- cat
}

# ---- the data directories ----

for i in 1 2 3; do
  mkdir -p "$CLUSTER_DIR/n$i"
  mv "$data/n$i" "$CLUSTER_DIR/n$i/data"
  # Unpacked directories are copies, after which watches resume only if they are trusted.
  [ "$release" = 0.2.0 ] || must "$BIN/kvd" --data-dir "$CLUSTER_DIR/n$i/data" --trusted
done
echo "3 3 $PORT_BASE" > "$CLUSTER_DIR/params"
ok "three nodes start on the data directories" up 3
ok "one prepared transaction commits and one aborts, each atomically" requests pending
ok "keys, locks, fencing tokens and sessions are as they were" requests requests
slot_counts() { grep -oE '"id":[0-9]+,"slots":[0-9]+'; }
same_ring() { root ring -o json | slot_counts | diff - <(slot_counts < "$data/ring.json"); }
if [[ $release == 0.[34].0 ]]; then
  # These releases stored no results of such transactions, so a retry fails. It is still not applied again.
  sed -i '/a transaction on a hot key comes again/s/{"repeated": true}/"UNKNOWN"/' "$data/resharded.jsonl"
fi
if [ "$release" != 0.2.0 ]; then
  # The requests go to node 1, whose log is too short to rebuild the watch history.
  ok "moved keys, locks and receipts are there, and a watch resumes across the job" requests resharded
  ok "each group has its slots" same_ring
fi
[ ! -e "$data/results.jsonl" ] || ok "retried transactions have their results" requests results
if [ -e "$data/replay.jsonl" ]; then
  ok "a session's acknowledgment covers all slots" requests acks
  ok "a retry returns the values that its first attempt read, or fails" requests retries
  for i in 1 2 3; do
    ok "on node $i, incr, cas, getset and transactions have the effect that they had" within 30 requests replay $i
  done
fi
has_leases() { [ -e "$data/leased.jsonl" ]; }
! has_leases || ok "leased keys end with their leases, and late lock attempts are refused" requests leased
for i in 1 2 3; do
  ok "node $i has every key and revision" within 30 same_keys without_pending ctl_at $i export --level stale
done
check_contents
expired() { root range --keys-only > "$work/keys" && ! grep "ends soon" "$work/keys"; }
ok "keys with a short TTL expire" within 60 expired
ok "the cluster is upgraded" within 30 root cluster upgrade
restart() { cluster down && up 3; }
ok "the nodes restart" restart
is "with what was written" x root get shop/1
ok "and leave no stray files" nodes_end

# ---- the backup ----

ok "the backup verifies" "$BIN/kvctl" backup verify "$data/backup.jsonl"
# Revisions start from the wall clock, which may be behind the backup's.
first_rev=$(sed -n '$s/.*"rev":\([0-9]*\).*/\1/p' "$data/backup.jsonl")
start_empty() { NGROUPS=2 KVD_ARGS+=" --first-rev $first_rev" up 1; }
ok "an empty node starts" start_empty
ok "the backup is restored" root restore "$data/backup.jsonl"
ok "with every key" same_keys without_revs root export
! has_leases || is "except the leased ones" "$(printf 'leased/{%s}/unbound\n' a b c i)" root range --prefix leased/ --keys-only
check_contents
done_testing
