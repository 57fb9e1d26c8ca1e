#!/bin/bash
# tests/e2e/294_fences_0.6.sh - the fencing marks and floors of kvd 0.6.0 refuse former holders, and from level 18 no current one.
# Tier: ci
#
# tests/data/README.md describes the data.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 4

requests() { "$python" "$e2e/old_data.py" "$(client_port 1)" "$work/$1.jsonl"; }

must tar xzf tests/data/0.6.0/fences.tar.gz -C "$work" --no-same-owner
mkdir -p "$CLUSTER_DIR/n1"
mv "$work/n1" "$CLUSTER_DIR/n1/data"
echo "1 3 $PORT_BASE" > "$CLUSTER_DIR/params"
KVD_ARGS+=" --trust-data"
ok "a node starts on the data directory" up 1
ok "marks and floors refuse former holders" requests requests
ok "the cluster is upgraded" within 30 ctl cluster upgrade
ok "holders below the floor are accepted, and former ones still refused" requests upgraded
done_testing
