#!/bin/bash
# tests/e2e/470_http_examples.sh - the programs of docs/http-examples.md work while a node is killed and responses are lost.
# Tier: long
#
# The programs are taken from the page; only their ports are replaced. Node 1, which they
# try first, is killed while the elections, watches and CAS loops run, and is down for the
# short programs. TRANSCRIPT=FILE keeps the output of all programs.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"

page=$PWD/docs/http-examples.md
out=$work/out
export no_proxy=127.0.0.1
declare -A interpreter=([sh]=sh [mjs]=node) pid
languages=(sh)
! command -v node > /dev/null || languages+=(mjs)
plan $((8 + 14 * ${#languages[@]}))
if command -v node > /dev/null; then ok "Node runs" node --version; else skip "Node runs" "node is not installed"; fi

# extract DIR PORT1 PORT2 PORT3: saves each block under the name in its first line.
extract() {
  mkdir "$work/$1"
  sed "s/:7410/:$2/; s/:7420/:$3/; s/:7430/:$4/" "$page" | awk -v dir="$work/$1" '
    /^```/ { file = ""; first = NR + 1; next }
    NR == first && /^(#|\/\/) [a-z]+\.[a-z]+$/ { file = dir "/" $2; next }
    file { print > file }'
}

# shown PROGRAM: the output that the page shows for it.
shown() {
  awk -v name=" $1.mjs" '/^```/ { on = 0 } /^\$ / { on = on || index($0, name); next } on' "$page"
}
mask_tokens() { sed -E 's/token [0-9]+/token N/g' "$@"; }

# run DIR LANGUAGE PROGRAM ARG...: runs to the end and appends to $out/DIR.PROGRAM.LANGUAGE.
run() {
  (cd "$work/$1" && timeout 120 "${interpreter[$2]}" "$3.$2" "${@:4}" || echo "exit status $?") >> "$out/$1.$3.$2"
}

# start ID DIR LANGUAGE PROGRAM ARG...: runs in its own process group and prints to $out/ID.
start() {
  : > "$out/$1"
  (cd "$work/$2" && exec setsid "${interpreter[$3]}" "$4.$3" "${@:5}") >> "$out/$1" 2>> "$out/$1.err" &
  pid[$1]=$!
  disown
}
signal() { kill "-$1" -- "-${pid[$2]}" 2> /dev/null; }
stop() {
  local id
  for id in "${!pid[@]}"; do
    [[ $id != "$1"* ]] || { signal KILL "$id"; unset "pid[$id]"; }
  done
}
at_exit stop ""

has_lines() { [ "$(grep -c -e "$2" "$out/$3")" -ge "$1" ]; }
# printed COUNT PATTERN ID: waits until the program has printed that many such lines.
printed() { within 20 has_lines "$@" || ! tail "$out/$3"*; }

reset_keys() { ctl txn then del greeting then del version then del visits then put ann 50 then put bob 0 > /dev/null; }
# transfer DIR LANGUAGE ORDER...
transfer() { for order in "${@:3}"; do run "$1" "$2" transfer "order-$1-$2-$order"; done; }

too_long() { (cd "$work/direct" && wc -l ./* | awk '$1 > 20 && $2 !~ /kv\.|total/'); }

mkdir "$out"
extract direct "$(client_port 1)" "$(client_port 2)" "$(client_port 3)"
extract lossy "$(client_port 7)" "$(client_port 7)" "$(client_port 7)"
is "no program has more than 20 lines" "" too_long
KVD_ARGS+=" --checkpoint-ms 1000"
ok "three nodes start" up 3 || done_testing

# ---- node 1 is killed under the elections, the watches and the CAS loops ----

# Writes the values 1 to 300 to ten keys; at least half of them after the kill.
write_events() {
  PYTHONPATH=client/python KVCTL_ENDPOINTS=$(endpoints) "$python" -B - "$work/killed" << 'END'
import os, sys, time, kvd
kv = kvd.Client(timeout=60)
for i in range(1, 301):
    time.sleep(0 if i > 150 else 0.005)
    while i > 150 and not os.path.exists(sys.argv[1]):
        time.sleep(0.01)
    kv.put(f"cfg/{i % 10}", str(i))
END
}

# Each CAS loop is paused after its first increment, so that all compete during the kill.
declare -A increments=([sh]=3 [mjs]=150)
total=0
must ctl put cfg/color red
for l in "${languages[@]}"; do
  start "watch.$l" direct "$l" watch
  start "election.$l.a" direct "$l" election "$l" a
done
for l in "${languages[@]}"; do
  start "cas.$l" direct "$l" cas "${increments[$l]}"
  total=$((total + increments[$l]))
  must printed 1 visits "cas.$l"
  signal STOP "cas.$l"
  must printed 1 mark "watch.$l"
  must printed 1 leads "election.$l.a"
  start "election.$l.b" direct "$l" election "$l" b
done
must ctl put cfg/color green
write_events &
writer=$!
for l in "${languages[@]}"; do must printed 2 put "watch.$l"; done
for l in "${languages[@]}"; do signal CONT "cas.$l"; done
ok "node 1 is killed" cluster kill 1
touch "$work/killed"
must wait $writer

visits() {
  for l in "${languages[@]}"; do printed "${increments[$l]}" visits "cas.$l" || return; done
  sort -k 3n "$out"/cas.* && ctl get visits
}
is "the CAS loops counted each of $total visits once" "$(seq -f 'visits is %g' $total; echo $total)" visits

# The order is defined for each key, so both sides are sorted by key, stably.
events() { printed 300 'put cfg/[0-9]' "watch.$1" && grep 'cfg/[0-9]' "$out/watch.$1" | sort -s -k 2,2; }
ends_with_mark() { tail -n 1 "$out/$1" | grep -x mark; }
# The numbered keys have marks too.
others() {
  printed 1 del "watch.$1" && within 20 ends_with_mark "watch.$1" > /dev/null && grep -v 'cfg/[0-9]' "$out/watch.$1" | uniq
}
written=$(seq 300 | awk '{ print "put cfg/" $1 % 10, $1 }' | sort -s -k 2,2)
must ctl del cfg/color
for l in "${languages[@]}"; do
  is "$l: the watch prints what the page shows" "$(shown watch)" others "$l"
  is "$l: the watch delivers 300 of 300 events, in order" "$written" events "$l"
  signal STOP "watch.$l"
done
must ctl put cfg/last 1 # Answers their waiting polls, which must not receive the next change.

# ---- each leader renews its lease, is paused, and finds that it has been replaced ----

# steps LANGUAGE: the lines "NAME leads with token TOKEN: step STEP", by step.
steps() { grep -h leads "$out/election.$1".? | sort -k 7n; }
leader() { steps "$1" | tail -n 1 | cut -d ' ' -f 1; }
# Five steps take longer than one lease.
has_renewed() { steps "$1" | awk '++count[$5] == 5 { found = 1 } END { exit !found }'; }
is_replaced() { [ "$(leader "$1")" != "${paused[$1]}" ]; }
one_at_a_time() {
  steps "$1" | awk '{ print } $7 != NR || $5 + 0 < token || $5 + 0 == token && $1 != name { bad = 1 }
    { token = $5 + 0; name = $1 } END { exit bad }'
}
resume() {
  local id=election.$1.${paused[$1]} losses
  losses=$(grep -c 'no longer' "$out/$id")
  within 20 is_replaced "$1" && signal CONT "$id" && printed $((losses + 1)) 'no longer' "$id"
}

declare -A paused
for l in "${languages[@]}"; do
  ok "$l: the leader renews its lease" within 20 has_renewed "$l"
  paused[$l]=$(leader "$l")
  signal STOP "election.$l.${paused[$l]}"
done
for l in "${languages[@]}"; do
  must reset_keys
  (run direct "$l" quorum & run direct "$l" fence & transfer direct "$l" 1 1 2; wait)
  is "$l: the quorum read returns the write" "$(shown quorum)" cat "$out/direct.quorum.$l"
  is "$l: a stale token is refused" "$(mask_tokens <(shown fence))" mask_tokens "$out/direct.fence.$l"
  is "$l: a repeated transfer is applied once" "$(shown transfer)" cat "$out/direct.transfer.$l"
done
for l in "${languages[@]}"; do
  ok "$l: a paused leader is replaced, and notices it" resume "$l"
  ok "$l: there is one leader at a time, and no step is lost or repeated" within 5 one_at_a_time "$l"
done
stop election
across_groups() { ctl txn then incr ann 0 then incr bob 0 --explain 2>&1 | grep groups=2; }
ok "the accounts are in different groups" across_groups

# ---- every request is executed, loses its response, and is sent again ----

: > "$out/proxy"
"$python" "$e2e/lossy_proxy.py" "$(client_port 7)" "$(client_port 2)" >> "$out/proxy" 2> /dev/null &
ok "the proxy starts" printed 1 ready proxy
for l in "${languages[@]}"; do
  must reset_keys
  start "lossy.watch.$l" lossy "$l" watch
  (run lossy "$l" cas 3 & run lossy "$l" fence & transfer lossy "$l" 1; wait)
  is "$l, lost responses: the CAS loop counts once" "$(shown cas)" cat "$out/lossy.cas.$l"
  is "$l, lost responses: a stale token is refused" "$(mask_tokens <(shown fence))" mask_tokens "$out/lossy.fence.$l"
  is "$l, lost responses: a transfer is applied once" "$(shown transfer | head -n 2)" cat "$out/lossy.transfer.$l"
  ok "$l, lost responses: the watch reports a write between its read and its first poll" \
    printed 1 'put cfg/late' "lossy.watch.$l"
  stop lossy
done

# ---- nodes that restart without history answer the paused watches with 410 ----

reread() { printed 1 blue "watch.$1" && grep -e snapshot -e blue "$out/watch.$1" | tail -n +2; }
# A node would replay a later change from its log, and deliver it as an event.
is_checkpointed() {
  ctl_at "$1" get --level stale cfg/color | grep blue &&
    curl -fsS --max-time 60 "http://127.0.0.1:$(http_port "$1")/metrics" |
    awk '/^kvd_group_delta_bytes/ { groups++; bytes += $2 } END { exit !groups || bytes }'
}
restart() {
  ctl put cfg/color blue && within 30 is_checkpointed 2 && within 30 is_checkpointed 3 && cluster down || return 1
  for i in 2 3; do KVD_ARGS+=" --watch-history-bytes 0" cluster start "$i" || return 1; done
}
ok "nodes 2 and 3 restart" restart
for l in "${languages[@]}"; do signal CONT "watch.$l"; done
for l in "${languages[@]}"; do
  is "$l: after 410 the watch reads the keys again" $'snapshot\nhave cfg/color blue' reread "$l"
done

stop watch
must ctl import - < <(seq -f '{"key":"cfg/k%g","value":"v"}' 2500)
for l in "${languages[@]}"; do
  start "pages.$l" direct "$l" watch
  ok "$l: the watch reads 2,500 keys in several pages" printed 2500 'have cfg/k' "pages.$l"
done

[ -z "${TRANSCRIPT:-}" ] || (cd "$out" && find . -type f -size +0 ! -name proxy | sort | xargs tail -n +1) > "$TRANSCRIPT"
done_testing
