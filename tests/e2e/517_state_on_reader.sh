#!/bin/bash
# tests/e2e/517_state_on_reader.sh - a rebuild that is cut off, and a group whose last
# state is on a reader.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/rebuild_lib.sh"

plan 6

start_reader() {
  # shellcheck disable=SC2086  # KVD_ARGS is a list of words
  "$BIN/kvd" --join "$join" --listen "127.0.0.1:$(client_port 4)" --data-dir "$(data 4)" \
    $KVD_ARGS >> "$CLUSTER_DIR/n4/log" 2>&1 &
  reader=$!
}

stop_reader() {
  kill "$reader" && wait "$reader"
}

rescue_reader() {
  "$BIN/kvd" --data-dir "$(data 4)" --report > "$work/n4.json" &&
    "$BIN/kvctl" rescue plan --lost 1,2,3 "$work/n4.json" > "$work/plan" &&
    "$BIN/kvd" --data-dir "$(data 4)" --rescue "$work/plan"
}

must up 3
must fill k/
must damage 1 meta
NODE=1 must cluster partition
supervise 1
ok "a node that is cut off names the network" within 5 check_says "and check the network"
must cluster heal
ok "it is rebuilt once its links work" within 10 is_rebuilt 1 1

join=$(ctl node add --reader --listen "127.0.0.1:$(client_port 4)" | sed -n 's/.* --join //p')
mkdir -p "$(data 4)"
start_reader
for i in 1 2 3 4; do
  must within 10 is_checkpointed $i
done
must cluster kill 1 2 3
for i in 1 2 3; do
  must "$python" "$e2e/state_page.py" "$(data $i)" meta
done
supervise 1 2 3
ok "kvctl check names the reader" within 10 check_says "its last state is on node 4"

must cluster down
must stop_reader
ok "the advised rescue is accepted" rescue_reader
start_reader
ok "the reader then takes writes" within 10 ctl_at 4 put after rescue
ok "and has every key" has_all_keys 4
must stop_reader

done_testing
