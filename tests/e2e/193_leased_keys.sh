#!/bin/bash
# tests/e2e/193_leased_keys.sh - leased keys and snapshot ranges with kvctl and HTTP, in backups, and while slots move.
# Tier: ci
# shellcheck disable=SC2016  # for the shells under locks
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 34

NGROUPS=2 ok "three nodes start" up 3 || done_testing
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS
post() { curl -sS --noproxy '*' -H 'Content-Type: application/json' -d "$2" "127.0.0.1:$(client_port 1)/v1/$1"; }
keys() { kvctl range --keys-only "$@" | paste -sd ' '; }
# guide PAGE HEADING: runs the first shell block of that section.
guide() { sed -n "/^## $2/,/^## /p" "docs/$1.md" | sed -n '/^```sh/,/^```$/{/^```$/q;/^```/!p}' | sh -e; }

# ---- leased keys ----

is "the manual's leased key exists while its lock is held, and not after" '10.0.0.7:80' guide locks 'Leased keys'
says "put --lease needs a lock" 2 '*needs a held lock*' kvctl put --lease k v
says "and takes no TTL" 2 '*--lease and --ttl*' kvctl lock k -- kvctl --lease put k v --ttl 1s
says "and needs the lock's tag or name" 4 '*CROSS_SLOT*{tag} of its lock*' kvctl lock l -- kvctl put --lease k v
says "a former holder cannot bind a key" 4 '*FENCED*' kvctl put --lease k v --fence "$(kvctl lock k -- printenv KVCTL_FENCE)"
says "a null lease is refused" 0 '*BAD_REQUEST*' post kv.put '{"key":"k","value":"v","lease":null}'
is "none of these has written a key" "" keys

tags=$(seq 20)
for tag in $tags; do
  token=$(post lock.acquire '{"name":"{'"$tag"'}","owner":"me","ttl_ms":3600000}' | jq .token)
  must kvctl txn --fence "{$tag}:$token" then put plain v then put "{$tag}a" v lease
done
says "a get shows the lease" 0 '*"ttl_ms":3600000,"leased":true*' kvctl get -o json '{1}a'
says "and so does a range with the option leased" 0 '*"ttl_ms":3600000,"leased":true*' post kv.range '{"prefix":"{1}","leased":true}'
is "without it, the key has the lease's TTL" '[3600000,null]' jq -c '.items[0] | [.ttl_ms, .leased]' <(post kv.range '{"prefix":"{1}","ttl":true}')
is "an export skips leased keys" plain jq -r .key <(kvctl export)
# The key is alternately plain and leased, and its value says which.
rewrite() { while kvctl put '{20}b' plain && kvctl put '{20}b' leased --lease --fence "{20}:$token"; do :; done; }
rewrite &
writer=$!
must kvctl backup "$work/backup.jsonl"
kill $writer
wait $writer
exits "a backup has no leased key" 1 grep -e '}a"' -e '"leased"' "$work/backup.jsonl"
ok "but it has the others" grep '"key":"plain"' "$work/backup.jsonl"

must kvctl group add 2 --wait 5m
is "the keys stay leased when their slots move" 20 jq '[.items[] | select(.leased and (.key | endswith("a")))] | length' <(post kv.range '{"leased":true}')
pos=$(post kv.range '{"snapshot":true}' | jq -r .token)
for tag in $tags; do must kvctl locks release "{$tag}"; done
no_leased_key() { keys --prefix '{' > "$work/keys" && ! grep '}a' "$work/keys"; }
ok "and end with their locks, also if those are revoked" no_leased_key
says "a watch reports expire" 0 '*"type":"expire"*' post kv.watch '{"key":"{1}a","pos":"'"$pos"'"}'

# ---- snapshot ranges ----

is "the manual's snapshot has both keys" $'OK\nOK\ncfg/host\tdb2\ncfg/port\t5433' guide transactions 'Snapshot ranges'
pos=$(kvctl range --prefix cfg/ --snapshot -o json | jq -r .pos)
must kvctl put cfg/port 1
says "a watch from its position reports the next change" 0 'put cfg/port 1 *' kvctl watch --prefix cfg/ --from "$pos" --count 1
says "--pos prints the position" 0 'pos [0-9a-f]*' kvctl range --prefix none/ --snapshot --pos
is "a transaction reads a range without a tag or an end" $'db2\ncfg/port\t1' sh -c "kvctl txn then get cfg/host then range cfg/i '' | head -n 2"
is "a snapshot ignores KVCTL_LEVEL" 'cfg/host cfg/port' eval 'KVCTL_LEVEL=stale keys --prefix cfg/ --snapshot'
ok "it works within a lock" kvctl lock l -- kvctl range --snapshot
former=$(kvctl lock l -- printenv KVCTL_FENCE)
must kvctl lock l -- kvctl range --snapshot
says "and fences former holders" 4 '*FENCED*' kvctl put cfg/host old --fence "$former"
says "it takes no limit" 2 '*omit --limit*' kvctl range --snapshot --limit 1
must kvctl import - < <(seq -f '{"key":"many/%g","value":"v"}' 10000)
is "it has up to 10,000 keys" 10000 wc -l < <(kvctl range --prefix many/ --snapshot)
says "a larger one is refused with the alternatives" 4 '*TOO_LARGE*pages*export*' kvctl range --snapshot
says "beside a writer of transactions it has no mixed version" 0 '*snapshot: 300 reads, 0 mixed*' \
  env PYTHONPATH=client/python "$python" -B tests/bench/snapshot.py 300

# ---- service join ----

# is_bound ADDRESS true|null: the instance is listed with or without a lease.
is_bound() { kvctl get -o json "{svc/web}/$1" | jq -en "input | .found and .leased == $2"; }
kvctl service join web a --ttl 3s &
first=$!
kvctl service join web b --ttl 8d &
second=$!
must within 20 is_bound a true
ok "an instance whose TTL is too long for a lease uses a TTL" within 20 is_bound b null
rev=$(kvctl get -o json '{svc/web}/a' | jq .rev)
must cluster kill 2 3
sleep 4 # More than the TTL.
must up 3
is "an instance with a lease survives a loss of quorum" "$rev" jq .rev <(kvctl get -o json '{svc/web}/a')
revoke() { kvctl locks release "$(post lock.list '{"prefix":"{svc/web}/"}' | jq -r '.items[0].key')"; }
must within 20 revoke # A leader change makes its outcome unknown.
must within 20 is_bound a true
kill $first $second
wait $first $second
is "it registers again after its lock is revoked, and releases the lock on exit" '[]' jq -c .items <(post lock.list '{"prefix":"{svc/web}/"}')

must cluster wipe
SECURE=1 NGROUPS=1 must up 1
secret=$(ctl user add ann read,write,delete: | grep -o -m 1 'kvd_[A-Za-z0-9]*')
KVCTL_ENDPOINTS="kvds://ann:$secret@127.0.0.1:$(client_port 1)/?ca=$CLUSTER_DIR/tls/ca.crt"
kvctl service join web c &
ok "an instance without the lock permission uses a TTL" within 20 is_bound c null
secret=$(ctl user add bob write,delete,lock: | grep -o -m 1 'kvd_[A-Za-z0-9]*')
KVCTL_ENDPOINTS=${KVCTL_ENDPOINTS/ann:*@/bob:$secret@} kvctl service join web d --ttl 3s &
must within 20 is_bound d true
rev=$(kvctl get -o json '{svc/web}/d' | jq .rev)
is_renewed() { kvctl get -o json '{svc/web}/d' | jq -en "input | .leased and .rev > $rev"; }
ok "one without the read permission keeps its lease" within 20 is_renewed
must ctl user allow bob read:
is_unwritten() {
  rev=$(kvctl get -o json '{svc/web}/d' | jq .rev)
  sleep 3 # Three renewals.
  ! is_renewed && is_bound d true
}
ok "and stops writing its key once it has that permission" within 40 is_unwritten
done_testing
