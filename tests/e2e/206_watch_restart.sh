#!/bin/bash
# tests/e2e/206_watch_restart.sh - a watch resumes from the history on disk after many writes and rolling restarts.
# Tier: ci
#
# Env: WRITES (12000), of BYTES (1000) each.
. "$(dirname "$0")/lib.sh"
plan 12
if ! /usr/bin/python3 -c 'import msgpack' 2> /dev/null; then
  skip_all 12 "resuming a watch" "python3-msgpack is not installed"
  done_testing
fi

export NGROUPS=2
writes=${WRITES:-12000}
marks=0

# Changes four watched keys.
mark() {
  local key
  marks=$((marks + 1))
  for key in a b c d; do
    ctl --timeout 1m put "w/$key" "$marks" > /dev/null || return 1
  done
}

# Writes more to one other key than a node keeps in memory.
flood() {
  ctl --timeout 1m bench --count $((writes / 2)) --bytes "${BYTES:-1000}" --keys 1 --clients 8 --flight 16 --warmup 0s > /dev/null && mark
}

roll() { # stop|kill
  local i
  for i in 1 2 3; do
    cluster "$1" "$i" > /dev/null && up 3 > /dev/null && mark || return 1
  done
}

# Prints the number of changes that node $1 sends after the position, and how many of them
# are out of sequence. It uses one connection, because kvctl would try the other nodes.
replay() {
  /usr/bin/python3 -B - "$(client_port "$1")" "$(cat "$work/pos")" $((4 * marks)) << 'END'
import socket, sys, msgpack
port, pos, count = int(sys.argv[1]), bytes.fromhex(sys.argv[2]), int(sys.argv[3])
link = socket.create_connection(("127.0.0.1", port), 120)
link.sendall(msgpack.packb([0, 1, "kv.watch", ["w/", {"prefix": True, "pos": pos}]]))
last, wrong = {}, 0
for message in msgpack.Unpacker(link.makefile("rb", 0)):
    if message[0] == 1:
        assert message[2] is None, message
        continue
    for kind, key, value, *_ in message[2][1]:
        assert kind in ("put", "progress"), (kind, value)
        if kind == "put":
            last[key] = last.get(key, 0) + 1
            wrong += int(value) != last[key]
    if sum(last.values()) >= count:
        break
print(sum(last.values()), wrong)
END
}

history_bytes() {
  cat "$CLUSTER_DIR/n$1"/data/history/* 2> /dev/null | wc -c
}

ok "three nodes start" up
ok "a range read gives a position" ctl range --token "$work/pos" --prefix w/
ok "other keys are written" flood
ok "the nodes restart one by one after SIGTERM" roll stop
ok "more are written" flood
ok "the nodes restart one by one after SIGKILL" roll kill
for i in 1 2 3; do
  is "node $i sends each change since the position, once and in order" "$((4 * marks)) 0" replay "$i"
done
on_disk() { [ "$(history_bytes 1)" -gt $((writes * ${BYTES:-1000})) ]; }
ok "the history is on disk" within 10 on_disk
must cluster stop 1
KVD_ARGS="--watch-history-bytes 0" must up
is "--watch-history-bytes 0 deletes it" 0 history_bytes 1
from_node_1() {
  timeout 120 "$BIN/kvctl" --endpoints "127.0.0.1:$(client_port 1)" watch --from "$(cat "$work/pos")" \
    --count $((4 * marks)) --prefix w/ | wc -l
}
is "kvctl then resumes on another node" $((4 * marks)) from_node_1
done_testing
