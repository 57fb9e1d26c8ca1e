#!/bin/bash
# tests/e2e/298_reshard_old_cluster.sh - a cluster of a release is resharded, and released clients behave as docs/upgrading.md says.
# Tier: long
#
# Env: KV_TEST_RELEASES; see released.sh. The oldest one after 0.1.0 creates the cluster.
. "$(dirname "$0")/lib.sh"
. "$e2e/released.sh"
. "$e2e/replicas.sh"
set -o pipefail
released_or_skip
declare -A bin=([new]=$BIN) pid=() prefix=()
base=''
unaware=() # The releases that predate resharding.
aware=()
for v in "${releases[@]}"; do
  bin[$v]=${release_bin[$v]} prefix[$v]=n/${#prefix[@]}/
  [ "$v" = 0.1.0 ] || base=${base:-$v}
  if [ "${release_level[$v]}" -lt 12 ]; then unaware+=("$v"); else aware+=("$v"); fi
  must gcc -I"${bin[$v]}/.." "$e2e/client_count.c" -o "$work/count-$v" \
    -L"${bin[$v]}" -Wl,-rpath,"${bin[$v]}" -lkv
done
must test -n "$base"
tests=$((19 + 19 * ${#unaware[@]} + 18 * ${#aware[@]}))
[ "$base" != 0.2.0 ] || tests=$((tests + 6))
plan $tests

# of RELEASE ARG...: that release's kvctl.
of() { "${bin[$1]}/kvctl" --timeout 60s "${@:2}"; }
# begin NAME COMMAND...: runs it in the background, with its output in $work/NAME{,.err}.
begin() {
  "${@:2}" > "$work/$1" 2> "$work/$1.err" &
  pid[$1]=$!
}
# ended NAME STATUS: the command of `begin` ends with this status.
ended() {
  local status=0
  within 60 test ! -d "/proc/${pid[$1]}" || return
  wait "${pid[$1]}" || status=$?
  tail -n 5 "$work/$1" "$work/$1.err"
  [ "$status" -eq "$2" ]
}
# fails STATUS TEXT COMMAND...
fails() {
  local said status=0
  said=$("${@:3}" 2>&1) || status=$?
  echo "status $status: $said"
  [ "$status" -eq "$1" ] && [[ $said == *"$2"* ]]
}
# key_in GROUP PREFIX: prints the first key from PREFIX0 to PREFIX15 in this group.
key_in() {
  local i
  for i in $(seq 0 15); do
    [ "$(group_of_key "$2$i")" != "$1" ] || { echo "$2$i" && return; }
  done
  return 1
}

# ---- watches of the counters of client_count.c ----

# watch NAME RELEASE ARG...: watches from the position before the first increment.
watch() { begin "$1" "${bin[$2]}/kvctl" --timeout 60s watch --from "$(< "$work/start")" "${@:3}"; }
# in_order NAME: the watch has shown the values 1, 2, 3... of each key, and prints the last.
in_order() {
  awk '$3 != ++n[$2] { print "unexpected: " $0; bad = 1; exit }
    END { for (key in n) print key "\t" n[key]; exit bad || NR == 0 }' "$work/$1"
}
# complete NAME RANGE...: it has also shown the current value of each key.
complete() { in_order "$1" > "$work/last" && diff <(sort "$work/last") <(ctl --timeout 60s range "${@:2}" | sort) || ! cat "$work/$1.err"; }
complete_key() { complete "$1" "$2" "$2!"; }
# advances NAME: the watch shows two more rounds of increments.
advances() {
  local want=$(($(wc -l < "$work/$1") + 64))
  more() { [ "$(wc -l < "$work/$1")" -ge "$want" ]; }
  within 30 more "$1"
}
counters_begin() {
  rm -f "$work/stop" "$work/start"
  must ctl --timeout 60s range --prefix n/ --token "$work/start"
  for v in "${releases[@]}"; do
    begin "libkv-$v" "$work/count-$v" "$KVCTL_ENDPOINTS" "${prefix[$v]}" "$work/stop"
  done
}
counters_end() {
  touch "$work/stop"
  for v in "${releases[@]}"; do
    ok "libkv $v applied each write once, and read it back at three levels" ended "libkv-$v" 0
  done
}
at_exit touch "$work/stop"

# ---- three nodes of a release ----

same_keys() { of "$1" export user/ | cmp - "$work/keys"; }
# works RELEASE: exports, ranges and transactions until the file `stop` exists.
works() {
  local n=0 other="{a}2"
  [ "$1" = 0.1.0 ] || other=b
  until [ "$n" -gt 0 ] && [ -e "$work/stop" ]; do
    n=$((n + 1))
    same_keys "$1" && [ "$(of "$1" range --prefix user/ --keys-only | wc -l)" -eq 1200 ] &&
      [ "$(of "$1" txn 'then' incr "$1{a}1" 1 'then' incr "$1$other" 1 | paste -sd ' ')" = "$n $n" ] || return
    sleep 0.5
  done
}
# holds RELEASE: holds the release's lock, and makes fenced writes until `stop` exists.
holds() {
  "${bin[$1]}/kvctl" --timeout 60s lock "${lock[$1]}" --ttl 1m -- sh -ec '
    until [ -e "$2" ]; do "$0" --timeout 60s put "$1" held; sleep 0.2; done' \
    "${bin[$1]}/kvctl" "${data[$1]}" "$work/stop"
}
shows_cluster() { of "$1" ring | grep '^4 ' && of "$1" status && { [ "$1" = 0.1.0 ] || of "$1" moves; }; }
job_ends() { for i in 1 2 3; do ctl_at "$i" --timeout 60s moves --wait 5m || return; done; }

old_up() { BIN=${bin[$base]} NODES=3 NGROUPS=3 "${bin[$base]}/../scripts/cluster.sh" up; }
ok "three nodes of kvd $base start" old_up
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS
seq 1200 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "they store keys" of "$base" import "$work/users.jsonl"
keys_save() { of "$base" export user/ > "$work/keys"; }
must keys_save
[ "$base" != 0.2.0 ] || ok "and are backed up" of 0.2.0 backup "$work/backup-0.2.0.jsonl"

# Group 1 will be removed, so all of these keys and locks move.
declare -A lock data once counter former
for v in "${releases[@]}"; do
  lock[$v]=$(key_in 1 "lock-$v-") && data[$v]=$(key_in 1 "data-$v-") &&
    once[$v]=$(key_in 1 "once-$v-") && counter[$v]=$(key_in 1 "${prefix[$v]}") &&
    former[$v]=$(of "$v" lock "${lock[$v]}" --ttl 10m -- printenv KVCTL_FENCE) &&
    of "$v" incr "${once[$v]}" --idem first --idem-ttl 1h --token "$work/token-$v" > /dev/null || exit 1
done

restart() { cluster down && cluster up; }
ok "they restart with the current kvd" restart
[ "$base" != 0.2.0 ] || ok "resharding needs the new feature level" within 30 fails 4 " cluster upgrade" ctl group add
ok "the cluster is upgraded" within 30 ctl cluster upgrade

counters_begin
for v in "${releases[@]}"; do
  watch "prefix-$v" "$v" --prefix n/
  watch "key-$v" "$v" "${counter[$v]}"
  begin "works-$v" works "$v"
  begin "holds-$v" holds "$v"
  ok "kvctl $v holds a lock" within 30 says held ctl get "${data[$v]}"
  ok "and watches" advances "prefix-$v"
done
ok "a group is added" within 30 ctl --timeout 60s group set-count 4 --wait 5m
for v in "${releases[@]}"; do
  watch "saved-$v" "$v" --prefix n/ --count "$(wc -l < "$work/prefix-$v")"
  replayed() { ended "saved-$v" 0 && in_order "saved-$v"; }
  ok "kvctl $v resumes from a position before the job" replayed
done
# The job lasts at least the ten seconds after which the group is retired.
ok "group 1 is to be removed" within 30 ctl --timeout 60s group remove 1
for v in "${releases[@]}"; do
  ok "ring, status and moves of kvctl $v work during the job" within 5 shows_cluster "$v"
done
ok "the job ends" within 30 job_ends
ok "the counters continue" advances "prefix-$base"
counters_end
for v in "${releases[@]}"; do
  ok "kvctl $v got complete ranges and exports, and exact transactions" ended "works-$v" 0
  ok "it kept its lock, and every fenced write passed" ended "holds-$v" 0
  ok "a former holder is fenced" fails 4 FENCED of "$v" put "${data[$v]}" late --fence "${former[$v]}"
  is "a session token is still valid" 1 of "$v" get "${once[$v]}" --level session --token "$work/token-$v"
  is "a retry is still deduplicated" 1 of "$v" incr "${once[$v]}" --idem first --idem-ttl 1h
  ok "its prefix watch showed every change once and in order" within 10 complete "prefix-$v" --prefix n/
  ok "so did its watch of a key that moved" within 10 complete_key "key-$v" "${counter[$v]}"
  kill "${pid[prefix-$v]}" "${pid[key-$v]}"
  watch "saved-$v" "$v" --prefix n/
  compacted() { ended "saved-$v" 4 && grep COMPACTED "$work/saved-$v.err"; }
  ok "a position before the handoffs of the retired group is COMPACTED" compacted
done
ok "the keys of kvd $base have their values and revisions" same_keys new
for v in "${aware[@]}"; do
  ok "kvctl $v backs up the resharded cluster" of "$v" backup "$work/backup-$v.jsonl"
done
if [ "$base" = 0.2.0 ]; then
  ok "kvctl 0.2.0 refuses a backup" fails 4 "Use a newer kvctl" of 0.2.0 backup "$work/refused.jsonl"
  must cluster down
  "$BIN/kvd" --data-dir "$CLUSTER_DIR/n1/data" --report > "$work/n1.json" || exit 1
  ok "and a rescue" fails 2 "is no report of a node" of 0.2.0 rescue plan --lost 2,3 "$work/n1.json"
fi
ok "the nodes leave no stray files" nodes_end

# ---- five nodes, none of which has all groups ----

NGROUPS=4 REPLICAS=3 ok "five nodes with three replicas start" up 5
KVCTL_ENDPOINTS=$(endpoints)
ok "the dry run warns about old clients" within 30 says "no node has all groups" ctl group add --dry-run
moving=n/0/0 # The ring assigns it to group 5.
counters_begin
for v in "${releases[@]}" new; do
  watch "prefix-$v" "$v" --prefix n/
  watch "key-$v" "$v" $moving
  ok "kvctl $v watches group by group" advances "prefix-$v"
done
ok "a group is added" within 30 ctl --timeout 60s group set-count 5 --wait 5m
is "it has taken the watched key" 5 group_of_key $moving
ok "the counters continue" advances prefix-new
counters_end
for v in "${aware[@]}" new; do
  ok "the prefix watch of kvctl $v showed every change once and in order" within 10 complete "prefix-$v" --prefix n/
  kill "${pid[prefix-$v]}"
done
for v in "${unaware[@]}"; do
  stopped() { ended "prefix-$v" 2 && in_order "prefix-$v"; }
  ok "the prefix watch of kvctl $v ended with an error, and without a gap" stopped
  ok "a new one is refused with the remedy" \
    fails 2 "upgrade libkv" timeout 120 "${bin[$v]}/kvctl" --timeout 60s watch --prefix n/
done
for v in "${releases[@]}" new; do
  ok "the watch of the key by kvctl $v continued" within 10 complete_key "key-$v" $moving
  kill "${pid[key-$v]}"
done

reader_start() {
  local address join
  address=127.0.0.1:$(client_port 6)
  join=$(ctl --timeout 60s node add --reader --listen "$address" | grep -oE -e '--join [^ ]+') || return
  begin reader "$BIN/kvd" --data-dir "$work/reader.data" --listen "$address" --join "${join#* }"
  at_exit reader_stop
}
reader_stop() { kill "${pid[reader]}" && wait "${pid[reader]}"; }
# follows RELEASE: its watch, which knows only node 1, replays a new change.
follows() {
  rm -f "$work/start"
  ctl range --prefix m/ --token "$work/start" && ctl put m/1 "$1" &&
    says "put m/1 $1" timeout 60 "${bin[$1]}/kvctl" --endpoints "127.0.0.1:$(client_port 1)" \
      watch --prefix m/ --count 1 --from "$(< "$work/start")"
}
if [ "$base" = 0.2.0 ]; then
  must within 30 reader_start
  ok "a reader joins" within 60 ctl_at 6 get --level stale $moving
  ok "and receives all groups" within 30 ctl moves --wait 5m
  for v in "${unaware[@]}"; do
    ok "a prefix watch of kvctl $v is redirected to the reader" within 30 follows "$v"
  done
  must of new del --prefix m/
fi

restored() {
  of new del --prefix n/ && of new restore "$work/backup-$base.jsonl" && [ "$(of new count --prefix user/)" = 1200 ]
}
ok "the backup of kvctl $base is restored into the resharded cluster" restored
done_testing
