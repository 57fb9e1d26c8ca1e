#!/bin/bash
# tests/e2e/120_start_stop.sh - the startup banner, startup errors and clean shutdown.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 33

ok "three nodes start" up 3
banner() { head -n 30 "$CLUSTER_DIR/n1/log" | grep -qF "$1"; }
ok "the banner names the client address" banner "127.0.0.1:$(client_port 1)"
ok "the banner names the data directory" banner "$CLUSTER_DIR/n1/data"

# kvd_fails "sentence" PATTERN FLAGS...: it ends by itself, saying PATTERN.
kvd_fails() {
  local sentence=$1 pattern=$2
  shift 2
  fails() {
    timeout 120 "$BIN/kvd" "$@" > "$work/kvd.out" 2>&1
    local rc=$?
    cat "$work/kvd.out"
    [ "$rc" -ne 0 ] && [ "$rc" -ne 124 ] && [ "$rc" -lt 128 ] && grep -Eiq -- "$pattern" "$work/kvd.out"
  }
  ok "$sentence" fails "$@"
}
free=$((PORT_BASE + 60))
alone=127.0.0.1:$free:$((free + 1)) # Ports that nobody uses.
kvd_fails "an unknown flag is refused" "nonsense" --nonsense 1
kvd_fails "another address without TLS is refused" "--insecure" --id 1 --data-dir "$work/other" \
  --listen "0.0.0.0:$free" --peer "0.0.0.0:$((free + 1))" --initial-cluster "1=$alone"
kvd_fails "a data directory in use is refused" "in use by another process" \
  --id 1 --data-dir "$CLUSTER_DIR/n1/data" --initial-cluster "1=$alone"
must cluster stop 2
kvd_fails "another node's data directory is refused" "belongs to node 2, not to node 1" \
  --id 1 --data-dir "$CLUSTER_DIR/n2/data" --initial-cluster "1=$alone"
kvd_fails "a taken port is named" "$(client_port 1): cannot listen" --id 1 --data-dir "$work/new" \
  --initial-cluster "1=127.0.0.1:$(client_port 1):$((free + 1))"
ok "node 2 comes back" up 3
signalled() { # SIGNAL: node 2 gets it, and up follows at once.
  local old
  old=$(cat "$CLUSTER_DIR/n2/pid")
  kill "-$1" "$old"
  [ "$1" = KILL ] || within 60 is_stopping || return 1
  up 3 && [ "$(cat "$CLUSTER_DIR/n2/pid")" != "$old" ]
}
is_stopping() { ! curl -fsS "http://127.0.0.1:$(http_port 2)/readyz"; }
ok "also if it is still dying when up looks" signalled KILL
ok "or still stopping" signalled TERM

next_steps() { cluster up | grep -q "make wipe CLUSTER_DIR=$CLUSTER_DIR "; }
ok "the next steps name this cluster, not another one" next_steps
ln -s "$work" "$work/link"
running() { [ "$(CLUSTER_DIR=$work/link/cluster cluster table | grep -c running)" -eq 3 ]; }
ok "nodes are found through a symbolic link" running
mv "$CLUSTER_DIR" "$work/moved"
moved() {
  ! CLUSTER_DIR=$work/moved cluster wipe 2> "$work/moved.err" &&
    grep "node 1 still runs" "$work/moved.err" && [ -d "$work/moved/n1/data" ]
}
ok "a cluster that was moved while it runs is not deleted" moved
gone() { ! cluster up 2> "$work/gone.err" && grep -qw "kill.* $(cat "$work/moved/n1/pid")" "$work/gone.err"; }
ok "whose place is not taken either: the processes to end are named" gone
mv "$work/moved" "$CLUSTER_DIR"

# A deleted or outdated pid file: the node is found nevertheless.
rm -f "$CLUSTER_DIR/n1/pid"
echo 1 > "$CLUSTER_DIR/n3/pid"
ok "nodes whose pid file is lost count as running" up 3
ok "and are stopped with the others" cluster down
refuses() { curl -sS --max-time 60 "http://127.0.0.1:$(http_port "$1")/livez"; [ $? -eq 7 ]; }
ended() { refuses 1 && refuses 3; }
ok "really" ended
must up 3

# Closed standard streams: log lines must not go into what was opened in their place.
"$BIN/kvd" --id 1 --data-dir "$work/closed" --initial-cluster "1=$alone" --listen "127.0.0.1:$free" \
  --peer "127.0.0.1:$((free + 1))" --http "127.0.0.1:$((free + 2))" <&- >&- 2>&- &
closed=$!
closed_put() { within 10 "$BIN/kvctl" --endpoints "127.0.0.1:$free" put closed streams; }
ok "a node without standard streams serves" closed_put
closed_fds() { [ "$(readlink "/proc/$closed/fd/"{0,1,2} | sort -u)" = /dev/null ]; }
ok "and has /dev/null in their place" closed_fds
kill $closed
wait $closed

# Few files may be open, and clients want them all: HTTP and the disk have theirs.
(ulimit -n 80 && exec "$BIN/kvd" --id 1 --data-dir "$work/few" --initial-cluster "1=$alone" \
  --http "127.0.0.1:$((free + 2))") > "$work/few.log" 2>&1 &
few=$!
few_put() { within 10 "$BIN/kvctl" --endpoints "127.0.0.1:$free" put few files; }
ok "a node serves that may open few files" few_put
crowded() {
  "$python" - "$free" $((free + 2)) << 'PY'
import socket, sys, urllib.request
idle = [socket.create_connection(("127.0.0.1", int(sys.argv[1]))) for _ in range(200)]
assert urllib.request.urlopen(f"http://127.0.0.1:{sys.argv[2]}/livez", timeout=60).status == 200
PY
}
ok "and answers over HTTP beside a crowd of clients" crowded
kill $few
wait $few

LEAD=4 exits "only a node can lead" 2 up 3
LEAD=2 exits "and not one that runs without that wish" 2 up 3
ok "node 2 stops" cluster stop 2
LEAD=2 ok "and starts with --lead" up 3
gathered() {
  "$python" "$e2e/rpc.py" leaders "$(endpoints)" | awk '$1 > 0 && $2 == 2 { n++ } END { exit n != 8 }'
}
ok "it leads all groups" within 60 gathered
says_so() { ctl check --all 2> /dev/null | grep -q 'leaders follow --lead'; }
ok "and the doctor knows why" within 10 says_so

# A node that stops cleanly hands its groups over, so that nobody waits for an election timeout.
transfers() {
  curl -fsS --max-time 60 "http://127.0.0.1:"{"$(http_port 1)","$(http_port 3)"}/metrics |
    awk '/^kvd_group_elections_asked_total/ { n += $2 } END { print n + 0 }'
}
before=$(transfers)
ok "the leader of all groups stops" cluster stop 2
handed_over() { [ "$(transfers)" -gt "$before" ]; }
ok "it has transferred leadership" within 10 handed_over
stay_together() { ctl check --all 2> /dev/null | grep -q 'node [13] leads all groups'; }
ok "without it, the leaders stay on one node" within 10 stay_together
KVD_ARGS+=" --spread-leaders" ok "it comes back with --spread-leaders" up 3
spread() {
  "$python" "$e2e/rpc.py" leaders "$(endpoints)" |
    awk '$1 > 0 { n[$2]++ } END { for (i = 1; i <= 3; i++) if (n[i] < 1 || n[i] > 4) exit 1 }'
}
ok "leaders spread over all three nodes again" within 60 spread
done_testing
