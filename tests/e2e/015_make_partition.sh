#!/bin/bash
# tests/e2e/015_make_partition.sh - `make partition` and `make heal`, and the signals of each partition.
# Tier: long
#
# 010_readme.sh covers the simplest case in CI.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
plan 52

cut_off() { NODE=$1 cluster partition; }
cut_link() { LINK=$1 cluster partition; }
pids() { cat "$CLUSTER_DIR"/n*/pid; }
# says STATUS PATTERN COMMAND...
says() {
  local out status
  out=$("${@:3}" 2>&1)
  status=$?
  echo "$out"
  # shellcheck disable=SC2053  # a pattern
  [ "$status" = "$1" ] && [[ $out == *$2* ]]
}
logs() { within 10 grep -E "$2" "$CLUSTER_DIR/n$1/log"; }
page() { curl -fsS --noproxy '*' "http://127.0.0.1:$(http_port "$1")/v1/cluster"; }
serves() { for i; do ctl_at "$i" range --snapshot && ctl_at "$i" put k new || return; done; }
leads() { ctl status | grep -E "^1 .* up +[1-9] of"; }

for secure in 1 0; do
  cluster wipe > /dev/null
  SECURE=$secure LEAD=1 must up 3
  must ctl put --w 3 k old
  must within 30 leads
  before=$(pids)
  ok "SECURE=$secure: a node is cut off" says 0 "1 | 2 3*make heal" cut_off 1
  ok "status shows that, fails, and says how to end it" says 1 "up, cut off from 2 3*make heal" ctl status
  ok "check agrees" says 1 "node 1 is cut off from nodes 2 3" ctl_at 1 check
  ok "so does top" within 10 says 0 "node 1 is up, cut off from 2 3" ctl top
  ok "the log says why the leader stepped down" logs 1 'stepped_down=yes why="no majority'
  ok "and that the node is in a minority" logs 1 minority=yes
  ok "the majority serves" within 30 serves 2 3
  is "the node keeps its old value" old ctl_at 1 get --level stale k
  ok "it refuses a write" within 10 says 4 NO_LEADER ctl_at 1 --timeout 2s put k lost
  ok "make up names the partition" says 0 "1 | 2 3*make heal" up 3
  ok "it heals" cluster heal
  is "the node has caught up" new ctl_at 1 get k
  must cut_link "2,1"
  ok "a cut link becomes indirect" within 10 says 0 "up, indirect link to 2*make heal" ctl status
  ok "and every node serves" within 30 serves 1 2 3
  must cut_link "1 3"
  ok "a second cut also ends the tunnel" says 1 "up, cut off from 2 3" ctl status
  must cluster heal
  is "no node was restarted" "$before" pids
  [ $secure = 1 ] || break
  ok "asking one node without a context names the context" says 6 "use: --context cluster/tls/root --endpoints" \
    env -C "$work" -u KVCTL_CONTEXT "$(realpath "$BIN/kvctl")" --endpoints "127.0.0.1:$(client_port 1)" get k
done

for wrong in '' 4 '1 2 3' '1;x'; do
  exits "NODE='$wrong' is refused" 2 cut_off "$wrong"
done
exits "so is a link with one end" 2 cut_link "1 1"
is "and nothing is cut then" "the cluster is not partitioned" cluster heal

must cut_off 3
ok "a partitioned cluster does not grow" says 1 "make heal" up 5
ok "the minority's page begins with the network" within 10 says 0 '"findings":?{"severity":"bad","id":"minority"' page 3
ok "the majority's page does not call the node down" within 10 says 0 "node 3 is unreachable" page 1
must cluster kill 3
ok "but does so after it has stopped" within 10 says 0 "node 3 is down" page 1
ok "as does the log" logs 1 "peer=3 .*is=down"
must up 3
ok "a restarted node is still cut off" says 1 "up, cut off from 1 2" ctl status
echo nonsense >> "$CLUSTER_DIR/partition"
ok "an invalid file is reported" logs 3 partition_file=rejected
ok "and changes nothing" says 1 "up, cut off from 1 2" ctl status
ok "make down ends the partition" says 0 "partition has ended" cluster down

must up 5
must cut_off "1 2"
ok "two of five nodes are cut off together" says 1 "cut off from 3 4 5*cut off from 3 4 5*no link to 1 2" ctl status
ok "and three serve" within 30 serves 3 4 5
kill -STOP "$(cat "$CLUSTER_DIR/n5/pid")"
ok "healing does not wait for a paused node" says 0 "still paused" cluster heal
must cluster kill 5 1
# On node 1's peer port, the others could dial it before it bootstraps, which would prevent that.
"$BIN/kvd" --id 1 --data-dir "$work/alone" --listen "127.0.0.1:$(client_port 1)" --peer "127.0.0.1:$(peer_port 6)" \
  --journal-bytes 8M 2> /dev/null &
alone=$!
ok "status fails if an endpoint has formed its own cluster" within 10 says 1 "belongs to another cluster" ctl status
kill $alone && wait $alone
done_testing
