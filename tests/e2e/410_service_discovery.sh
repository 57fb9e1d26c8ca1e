#!/bin/bash
# tests/e2e/410_service_discovery.sh - kvctl service and touch work as docs/recipes.md describes.
# Tier: ci, asan-long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"

listed() { [ "$(ctl service list "$1" | cut -d' ' -f1 | paste -sd' ')" = "$2" ]; }
is_empty() { fits 1 '*' ctl service list "$1"; }
heard() { [ "$(tail -n 1 "$work/heard")" = "$1" ]; }
lists() { grep -c '' "$work/heard"; }
ends_with() { wait "$1"; [ $? -eq "$2" ]; }
rev_of() { ctl get -o json "$1" | jq .rev; }
is_gone() { fits 1 '*' ctl get "$1"; }
has_changed() { [ "$(rev_of "$1")" -gt "$2" ]; } # A missing key has revision 0.
touched() { [ "$(ctl get -o json "$1" | jq .ttl_ms)" -gt "$2" ]; }

plan 36
ok "three nodes start" up 3
kvctl=(kvctl --endpoints "$(endpoints)")

must ctl put --ttl 1h k v
rev=$(rev_of k)
ok "a key is touched" ctl touch k 2h
ok "its TTL is extended" touched k 3600000
is "and has its revision" "$rev" rev_of k
exits "not with another revision" 1 ctl touch k 1s --if-rev 5
must ctl touch k 100ms
ok "the key expires after its new TTL" within 20 is_gone k
exits "a missing key cannot be touched" 1 ctl touch k 1s

exits "a service without instances has status 1" 1 ctl service list web
exits "a name with braces is refused" 2 ctl service list 'a}b'
exits "an address with a newline is rejected" 2 ctl service join web $'a\nb'
# shellcheck disable=SC2016
"${kvctl[@]}" service follow web -- sh -c 'list=$(paste -sd" "); echo "[$list]" >> "$0"; [ -n "$list" ]' "$work/heard" &
follower=$!
ok "a follower receives the empty list, which its command rejects" within 20 heard '[]'

"${kvctl[@]}" service join web 10.0.0.7:80 --ttl 1h -- sleep 600 &
first=$!
ok "an instance joins" within 20 heard '[10.0.0.7:80]'
ok "list says since when" grep -E '^10.0.0.7:80  since [0-9]' <(ctl service list web)
must ctl put $'{svc/web}/x\nevil' 1
"${kvctl[@]}" service join web 10.0.0.8:80 --ttl 3s --check "test -e '$work/well'" 2> "$work/second.err" &
second=$!
ok "an instance whose health check never succeeded reports that" within 20 grep 'is not registered yet' "$work/second.err"
ok "neither that instance nor a key with an invalid address is listed" listed web 10.0.0.7:80
touch "$work/well"
ok "the instance is listed once its check succeeds" within 20 heard '[10.0.0.7:80 10.0.0.8:80]'
rm "$work/well"
ok "and leaves when it fails again" within 20 heard '[10.0.0.7:80]'
touch "$work/well"
ok "and comes back" within 20 heard '[10.0.0.7:80 10.0.0.8:80]'
{ kill -9 $second && wait $second; } 2> /dev/null
ok "a killed instance expires after its TTL" within 20 heard '[10.0.0.7:80]'

# As `pkill -9 -f 'kvctl.*election'`, but only among the processes of this command.
# shellcheck disable=SC2016
"${kvctl[@]}" election e a -- sh -c 'sleep 600 & echo $! > "$0"; wait' "$work/server" &
leader=$!
must within 20 test -s "$work/server"
# shellcheck disable=SC2046
{ kill -9 $(pgrep -P $leader -f 'kvctl.*election') $leader && wait $leader; } 2> /dev/null
server_is_gone() { ! kill -0 "$(cat "$work/server")" 2> /dev/null; }
ok "a kvctl that is killed by its command line stops what its command has started" within 20 server_is_gone

before=$(lists)
rev=$(rev_of '{svc/web}/10.0.0.7:80')
"${kvctl[@]}" service join api a:80 --ttl 3s &
renewer=$!
# After a touch, only a renewal makes the TTL short again.
has_renewed() { ctl get -o json '{svc/api}/a:80' | jq -en 'input | .ttl_ms > 0 and .ttl_ms <= 3000'; }
renews() { within 20 ctl touch '{svc/api}/a:80' 1h && within 20 has_renewed; }
for i in 1 2 3; do
  must cluster kill "$i"
  ok "an instance renews its TTL without node $i" renews
  must up 3
done
is "each node is killed in turn: the instance was never away" "$rev" rev_of '{svc/web}/10.0.0.7:80'
is "and the follower was not woken" "$before" lists
must within 20 ctl del '{svc/api}/a:80'
ok "a deleted key is registered again" within 20 has_renewed
kill $renewer

"${kvctl[@]}" service join web 10.0.0.7:80 --ttl 1h &
second=$!
ok "another takes the address over" within 20 has_changed '{svc/web}/10.0.0.7:80' "$rev"
kill $first
ok "a signal terminates join and its command" ends_with $first 143
ok "the other stays" listed web 10.0.0.7:80
kill $second
ok "the other instance exits on a signal" ends_with $second 143
ok "then it is gone at once" is_empty web
ok "the follower receives the change" within 20 heard '[]'
kill $follower
ok "a signal terminates the follower" ends_with $follower 143

# shellcheck disable=SC2016
exits "join exits with its command's status" 9 ctl service join job here --ttl 1h -- \
  sh -c 'until kvctl --endpoints "$0" service list job; do sleep 0.05; done; exit 9' "$(endpoints)"
ok "and has left" is_empty job
is "follow prints lists as JSON" '{"instances":[]}' ctl service follow job --count 1 -o json
done_testing
