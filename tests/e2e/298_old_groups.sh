#!/bin/bash
# tests/e2e/298_old_groups.sh - a cluster of kvd 0.2.0 is resharded, and the clients of 0.1.0 and 0.2.0 behave as docs/sharding.md says.
. "$(dirname "$0")/lib.sh"
. "$e2e/released.sh"
. "$e2e/replicas.sh"
releases=(0.1.0 0.2.0)
declare -A bin=([new]=$BIN) pid=()
for v in "${releases[@]}"; do
  released_or_skip "$v"
  bin[$v]=$(released_build "$v") || exit 1
  gcc -I"${bin[$v]}/.." "$e2e/client_count.c" -o "$work/count-$v" \
    -L"${bin[$v]}" -Wl,-rpath,"${bin[$v]}" -lkv || exit 1
done
plan 64

# of RELEASE ARG...: that release's kvctl.
of() { "${bin[$1]}/kvctl" --timeout 30s "${@:2}"; }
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
watch() { begin "$1" "${bin[$2]}/kvctl" --timeout 30s watch --from "$(< "$work/start")" "${@:3}"; }
# in_order NAME: the watch has shown the values 1, 2, 3... of each key, and prints the last.
in_order() {
  awk '$3 != ++n[$2] { print "unexpected: " $0; bad = 1; exit }
    END { for (key in n) print key "\t" n[key]; exit bad || NR == 0 }' "$work/$1"
}
# complete NAME RANGE...: it has also shown the current value of each key.
complete() { in_order "$1" > "$work/last" && diff <(sort "$work/last") <(ctl range "${@:2}" | sort) || ! cat "$work/$1.err"; }
complete_key() { complete "$1" "$2" "$2!"; }
# advances NAME: the watch shows two more rounds of increments.
advances() {
  local want=$(($(wc -l < "$work/$1") + 64))
  more() { [ "$(wc -l < "$work/$1")" -ge "$want" ]; }
  within 30 more "$1"
}
counters_begin() {
  rm -f "$work/stop" "$work/start"
  ctl --timeout 30s range --prefix n/ --token "$work/start"
  for v in "${releases[@]}"; do
    begin "libkv-$v" "$work/count-$v" "$KVCTL_ENDPOINTS" "n/$v/" "$work/stop"
  done
}
counters_end() {
  touch "$work/stop"
  for v in "${releases[@]}"; do
    ok "libkv $v applied each write once, and read it back at three levels" ended "libkv-$v" 0
  done
}
at_exit touch "$work/stop"

# ---- three nodes of kvd 0.2.0 ----

same_keys() { of "$1" export user/ | cmp - "$work/keys"; }
# works RELEASE: exports, ranges and transactions until the file `stop` exists.
works() {
  local n=0 other="{a}2"
  [ "$1" = 0.1.0 ] || other=b
  until [ -e "$work/stop" ]; do
    n=$((n + 1))
    same_keys "$1" && [ "$(of "$1" range --prefix user/ --keys-only | wc -l)" -eq 1200 ] &&
      [ "$(of "$1" txn 'then' incr "$1{a}1" 1 'then' incr "$1$other" 1 | paste -sd ' ')" = "$n $n" ] || return
    sleep 0.1
  done
}
# holds RELEASE: holds the release's lock, and makes fenced writes until `stop` exists.
holds() {
  "${bin[$1]}/kvctl" lock "${lock[$1]}" -- sh -ec '
    until [ -e "$2" ]; do "$0" --timeout 30s put "$1" held; sleep 0.2; done' \
    "${bin[$1]}/kvctl" "${data[$1]}" "$work/stop"
}
shows_cluster() { of "$1" ring | grep '^4 ' && of "$1" status && { [ "$1" = 0.1.0 ] || of "$1" moves; }; }
retiring() { ctl moves -o json | grep '"state":"retiring"'; }

old_up() { BIN=${bin[0.2.0]} NODES=3 NGROUPS=3 "${bin[0.2.0]}/../scripts/cluster.sh" up; }
ok "three nodes of kvd 0.2.0 start" old_up
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS
seq 1200 | sed 's/.*/{"key":"user\/&","value":"&"}/' > "$work/users.jsonl"
ok "they store keys" of 0.2.0 import "$work/users.jsonl"
of 0.2.0 export user/ > "$work/keys"
ok "and are backed up" of 0.2.0 backup "$work/backup.jsonl"

# Group 1 will be removed, so all of these keys and locks move.
declare -A lock data once counter former
for v in "${releases[@]}"; do
  lock[$v]=$(key_in 1 "lock-$v-") && data[$v]=$(key_in 1 "data-$v-") &&
    once[$v]=$(key_in 1 "once-$v-") && counter[$v]=$(key_in 1 "n/$v/") &&
    former[$v]=$("${bin[$v]}/kvctl" lock "${lock[$v]}" -- printenv KVCTL_FENCE) &&
    of "$v" incr "${once[$v]}" --idem first --token "$work/token-$v" > /dev/null || exit 1
done

restart() { cluster down && cluster up; }
ok "they restart with the current kvd" restart
ok "resharding needs the new feature level" within 30 fails 4 "kvctl cluster upgrade" ctl group add
ok "the cluster is upgraded" within 30 ctl cluster upgrade
ok "a job is possible" within 30 ctl group add --dry-run

counters_begin
for v in "${releases[@]}"; do
  watch "prefix-$v" "$v" --prefix n/
  watch "key-$v" "$v" "${counter[$v]}"
  begin "works-$v" works "$v"
  begin "holds-$v" holds "$v"
  ok "kvctl $v holds a lock" within 30 says held ctl get "${data[$v]}"
  ok "and watches" advances "prefix-$v"
done
ok "a group is added" ctl --timeout 30s group add --wait 2m
for v in "${releases[@]}"; do
  watch "saved-$v" "$v" --prefix n/ --count "$(wc -l < "$work/prefix-$v")"
  replayed() { ended "saved-$v" 0 && in_order "saved-$v"; }
  ok "kvctl $v resumes from a position before the job" replayed
done
ok "group 1 is to be removed" ctl --timeout 30s group remove 1
ok "its slots move" within 60 retiring
for v in "${releases[@]}"; do
  ok "ring, status and moves of kvctl $v work during the job" within 5 shows_cluster "$v"
done
ok "the job ends" ctl moves --wait 2m
ok "the counters continue" advances prefix-0.2.0
counters_end
for v in "${releases[@]}"; do
  ok "kvctl $v got complete ranges and exports, and exact transactions" ended "works-$v" 0
  ok "it kept its lock, and every fenced write passed" ended "holds-$v" 0
  ok "a former holder is fenced" fails 4 FENCED of "$v" put "${data[$v]}" late --fence "${former[$v]}"
  is "a session token is still valid" 1 of "$v" get "${once[$v]}" --level session --token "$work/token-$v"
  is "a retry is still deduplicated" 1 of "$v" incr "${once[$v]}" --idem first
  ok "its prefix watch showed every change once and in order" within 10 complete "prefix-$v" --prefix n/
  ok "so did its watch of a key that moved" within 10 complete_key "key-$v" "${counter[$v]}"
  kill "${pid[prefix-$v]}" "${pid[key-$v]}"
  watch "saved-$v" "$v" --prefix n/
  compacted() { ended "saved-$v" 4 && grep COMPACTED "$work/saved-$v.err"; }
  ok "a position before the handoffs of the retired group is COMPACTED" compacted
done
ok "the keys of kvd 0.2.0 have their values and revisions" same_keys new
ok "kvctl 0.2.0 refuses a backup" fails 4 "Use a newer kvctl" of 0.2.0 backup "$work/refused.jsonl"
cluster down > /dev/null
"$BIN/kvd" --data-dir "$CLUSTER_DIR/n1/data" --report > "$work/n1.json"
ok "and a rescue" fails 2 "is no report of a node" of 0.2.0 rescue plan --lost 2,3 "$work/n1.json"
ok "the nodes leave no stray files" nodes_end

# ---- five nodes, none of which has all groups ----

NGROUPS=4 REPLICAS=3 ok "five nodes with three replicas start" up 5
KVCTL_ENDPOINTS=$(endpoints)
ok "the dry run warns about old clients" within 30 says "no node has all groups" ctl group add --dry-run
moving=n/0.1.0/9 # The ring assigns it to group 5.
before=$(group_of_key $moving)
counters_begin
for v in "${releases[@]}" new; do
  watch "prefix-$v" "$v" --prefix n/
  watch "key-$v" "$v" $moving
  ok "kvctl $v watches group by group" advances "prefix-$v"
done
ok "a group is added" ctl --timeout 30s group add --wait 2m
is "it has taken the watched key from group $before" 5 group_of_key $moving
ok "the counters continue" advances prefix-new
counters_end
ok "the current kvctl showed every change once and in order" within 10 complete prefix-new --prefix n/
for v in "${releases[@]}"; do
  stopped() { ended "prefix-$v" 2 && in_order "prefix-$v"; }
  ok "the prefix watch of kvctl $v ended with an error, and without a gap" stopped
  ok "a new one is refused with the remedy" \
    fails 2 "upgrade libkv" timeout 60 "${bin[$v]}/kvctl" watch --prefix n/
  ok "its watch of the key continued" within 10 complete_key "key-$v" $moving
done
kill "${pid[prefix-new]}" "${pid[key-new]}" "${pid[key-0.1.0]}" "${pid[key-0.2.0]}"

reader=127.0.0.1:$(client_port 6)
join=$(ctl --timeout 30s node add --reader --listen "$reader" | grep -oE -e '--join [^ ]+')
begin reader "$BIN/kvd" --data-dir "$work/reader.data" --listen "$reader" --join "${join#* }"
reader_stop() { kill "${pid[reader]}" && wait "${pid[reader]}"; }
at_exit reader_stop
ok "a reader joins" within 60 ctl_at 6 get --level stale $moving
ok "and receives all groups" ctl moves --wait 2m
# follows RELEASE: its watch, which knows only node 1, replays a new change.
follows() {
  rm -f "$work/start"
  ctl range --prefix m/ --token "$work/start" && ctl put m/1 "$1" &&
    says "put m/1 $1" timeout 60 "${bin[$1]}/kvctl" --endpoints "127.0.0.1:$(client_port 1)" \
      watch --prefix m/ --count 1 --from "$(< "$work/start")"
}
for v in "${releases[@]}"; do
  ok "a prefix watch of kvctl $v is redirected to the reader" within 30 follows "$v"
done
emptied() { ctl del --prefix n/ && ctl del --prefix m/; }
restored() { emptied && ctl --timeout 60s restore "$work/backup.jsonl" && [ "$(ctl count --prefix user/)" = 1200 ]; }
ok "the backup of kvctl 0.2.0 is restored into the resharded cluster" restored
done_testing
