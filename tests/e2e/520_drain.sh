#!/bin/bash
# tests/e2e/520_drain.sh - kvctl node drain under load, across restarts, and with no other node to lead.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 21

# Prints the number of data groups that node $1 leads.
led_by() { "$python" "$e2e/rpc.py" leaders "$(endpoints)" | awk -v node="$1" '$2 == node { n++ } END { print n + 0 }'; }
leads() { [ "$(led_by "$1")" -ge "$2" ]; }
# Prints each group's leader and term.
elections() { ctl status -o json | "$python" -c 'import json, sys
print([(g["leader"], g["term"]) for g in json.load(sys.stdin)["groups"]])'; }
# A drained leader looks for a successor twice a second.
leaders_stay() {
  local before
  before=$(elections) && sleep 3 && load_goes_on 200 && [ "$(elections)" = "$before" ]
}
is_marked() { ctl status | grep "^$1 .* drained, $2"; }

export KVD_ARGS+=" --spread-leaders" # So that leaders return to a node that is undrained.
NGROUPS=3 must up 3
must within 30 leads 2 1
load_begin --writers 4 --deadline-ms 60000
must load_goes_on 200
says "a node is drained under load" 0 $'node 2 is drained\nnode 2 leads no group' ctl node drain 2
is "it leads nothing" 0 led_by 2
says "draining it again changes nothing" 0 $'node 2 is already drained\n*' ctl node drain 2
ok "status shows the mark" is_marked 2 up
ok "check passes" within 30 ctl check --without 2
says "it is undrained" 0 "node 2 is allowed to lead" ctl node undrain 2
ok "and leads again" within 30 leads 2 1

must ctl node drain 1
says "two drained nodes leave all groups to the third" 0 '*"remaining":\[\]*' ctl node drain 2 -o json
says "the last one keeps them, with a warning" 1 \
  '*warning: all voters of groups 1 to 3 are drained*groups meta 1 2 3: all other voters are drained*' ctl node drain 3
ok "and no leader moves" leaders_stay
must ctl node undrain 3
must load_end
ok "no write has failed" grep ' unknown=0 not_done=0 ' "$work/load.out"
ok "every acknowledged write is there" load verify

must cluster down
must up 3
ok "a restart of all nodes keeps the marks" is_marked 2 up
ok "and the third node leads all groups" within 30 leads 3 3
must cluster kill 3
ok "without it, the drained nodes serve" within 30 load verify
victim=$(busiest)
says "drain says why one of them leads" 5 '*: the other voters are down or drained*' ctl node drain "$victim" --wait 1s
says "a node is drained while it is down" 0 '*node 3 leads no group' ctl node drain 3
ok "status shows that mark too" is_marked 3 ""
must ctl node undrain 3
must up 3
ok "it takes all groups when it returns" within 30 leads 3 3

must ctl backup "$work/backup.jsonl"
must cluster wipe
must up 3
ok "a backup of the cluster is restored" ctl restore "$work/backup.jsonl"
exits "without the marks" 1 is_marked 2 ""
done_testing
