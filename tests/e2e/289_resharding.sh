#!/bin/bash
# tests/e2e/289_resharding.sh - the commands of docs/sharding.md add and remove groups without losing a key.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/replicas.sh"

guide() { "$e2e/readme.sh" "$1" '^$' docs/sharding.md; }
plan $(($(guide list | wc -l) + 23))

# The recipe of `make up` without its build, which would disturb other scripts.
make() { env "${@:2}" scripts/cluster.sh "$1"; }
export -f make

ids() { groups_of_ring | paste -sd ' '; }
epoch() { ctl ring -o json | grep -oE '"epoch":[0-9]+'; }
same_keys() { "$@" export user/ | cmp - "$work/keys"; }
# refused STATUS TEXT ARG...: kvctl fails like this, and the cluster map stays as it is.
refused() {
  local before said status=0
  before=$(epoch) || return
  said=$(ctl --timeout 60s "${@:3}" 2>&1) || status=$?
  echo "status $status: $said"
  [ "$status" -eq "$1" ] && [[ $said == *"$2"* ]] && [ "$(epoch)" = "$before" ]
}
dry_run() {
  local before
  before=$(epoch) && says "removes group 1" ctl group remove 1 --dry-run && [ "$(epoch)" = "$before" ]
}

ok "three nodes start" up 3
seq 2000 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "keys are written" ctl --timeout 60s import "$work/users.jsonl"
ctl --timeout 60s export user/ > "$work/keys"
must test "$(wc -l < "$work/keys")" -eq 2000
ok "a dry run changes nothing" within 30 dry_run

PATH=$BIN:$PATH KVCTL_ENDPOINTS=$(endpoints) run_clients guide run

is "only the removed group is gone" "1 2 4 5 6 7 8 9 10" ids
ok "every key has its value and revision" same_keys ctl --timeout 60s
is "and is counted once" 2000 ctl --timeout 60s count --prefix user/

ok "an unknown group cannot be removed" refused 2 "there is no group 11" group remove 11
ok "nor can all groups" refused 2 "no group would remain" group remove 1 2 4 5 6 7 8 9 10
ok "ids end at 1023" refused 2 "only 1013 more groups" group add 1014
ok "removing a retired group again changes nothing" refused 0 "already has these groups" group remove 3
ok "so does canceling without a job" refused 0 "no resharding job" moves cancel s

shares() { ctl --timeout 60s ring | awk '$1 ~ /^[0-9]+$/ && $2 > 0 { print $1, $2 }'; }
before=$(shares)
must test -n "$before"
has_moved() { local now; now=$(shares | grep .) && [ "$now" != "$before" ]; }
ok "a job of 63 moves starts" says "in 63 moves" ctl --timeout 60s group add 7
ok "slots move" within 60 has_moved
must cluster kill 3
ok "a second job is refused" within 30 refused 4 "another resharding job" group remove 9
ok "the keys are readable while a node is down" within 30 same_keys ctl
restart() { cluster down && cluster up; }
ok "all nodes restart with their original --groups" restart
ok "the job is still there, and is canceled" says "canceled" ctl --timeout 60s moves cancel s
is_restored() { [ "$(shares)" = "$before" ]; }
ok "each group gets its former share back" within 60 is_restored
ok "with every key" same_keys ctl --timeout 60s

# A new cluster saves the wait for the retirement.
ok "the nodes leave no stray files" nodes_end
NGROUPS=2 ok "another cluster starts" up 3
must cluster stop 3
ok "a job is refused while a node is down" within 30 refused 4 "node 3 is down" group add --dry-run
ok "also without --dry-run" refused 4 "node 3 is down" group add
done_testing
