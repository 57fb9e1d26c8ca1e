#!/bin/bash
# tests/e2e/240_ttl.sh - key expiration with kvctl put --ttl, transactions, watches and a leader change.
# Tier: ci
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 27

# A key that must be present has a TTL of hours; one that must expire is waited for.
left() { ctl -o json get "$1" | "$python" -c 'import json, sys; print(json.load(sys.stdin).get("ttl_ms", 0))'; }
has_an_hour() {
  local ms
  ms=$(left "$1") && echo "$ms ms are left" && [ "$ms" -gt 3000000 ] && [ "$ms" -le 3600000 ]
}
gone() { ctl get "$1"; [ $? -eq 1 ]; }

ok "three nodes start" up 3
ok "a key with a TTL is put" ctl put --ttl 1h k v
is "it is there" v ctl get k
ok "and says what is left" has_an_hour k
must ctl put k w
is "a put without a TTL removes it" 0 left k
must ctl put --ttl 1h n 1
must ctl incr n
ok "incr keeps it" has_an_hour n
is "incr sets a TTL if the key has none" 1 ctl incr hits --ttl 1h --keep-ttl
is "a second incr counts on" 2 ctl incr hits --ttl 9h --keep-ttl
ok "cas can keep the TTL" ctl cas hits 2 3 --keep-ttl
ok "the first TTL remains" has_an_hour hits
ok "a transaction sets a TTL" ctl txn then put '{t}a' 1 ttl 1h then put '{t}b' 2
ok "and asks for it" ctl txn if lease '{t}a' '>' 0 if lease '{t}b' = 0 then get '{t}b'
must ctl put --ttl 1h moved x
back() { ctl export moved > "$work/moved" && ctl del moved && ctl import "$work/moved" && has_an_hour moved; }
ok "export and import keep the TTL" back
exits "what is no time is refused" 2 ctl put --ttl x k v
ok "hours and days are times" ctl txn then put "{t}h" 1 ttl 1.5h then put "{t}d" 1 ttl 30d
exits "getset takes a TTL" 1 ctl getset --ttl 1h fresh x
ok "and sets it" has_an_hour fresh

must ctl get --token "$work/before" k
must ctl put --ttl 1s k v
must ctl cas hits 3 4 --ttl 1s
must ctl txn then put '{t}a' 1 ttl 1s then put '{t}b' 2
ok "the TTL of a put expires" within 5 gone k
events() { timeout 120 "$BIN/kvctl" --endpoints "$(endpoints)" watch --from "$(< "$work/before")" --count 2 k | cut -d ' ' -f 1; }
is "a watch is told" $'put\nexpire' events
ok "the TTL of a cas expires" within 5 gone hits
ok "the TTL of a transaction's put expires" within 5 gone '{t}a'
is "and its neighbor stays" 2 ctl get '{t}b'

# put_all PREFIX TTL_MS: puts keys into most groups.
put_all() { seq 20 | sed "s|.*|{\"key\":\"$1/&\",\"value\":\"x\",\"ttl_ms\":$2}|" | ctl --timeout 1m import -; }
count() { ctl --timeout 1m count --prefix "$1/"; }
none_left() { [ "$(count "$1")" = 0 ]; }
ok "keys with a TTL of an hour are put" put_all hour 3600000
ok "and keys with a TTL of 3 s" put_all short 3000
ok "the busiest node is killed" cluster kill "$(busiest)"
ok "the short TTLs expire under the new leaders" within 10 none_left short
is "and the long ones do not" 20 count hour
done_testing
