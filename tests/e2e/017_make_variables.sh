#!/bin/bash
# tests/e2e/017_make_variables.sh - each make target honors a variable, or refuses it before it acts.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 34

# SUB=true leaves out the build, which would disturb other scripts.
mk() { make SUB=true O="$BIN" "$@"; }
states() { cluster table | awk 'NR > 1 { print $6 }' | xargs; }
cuts() { paste -sd , "$CLUSTER_DIR/partition"; }
common=(NODES=3 NGROUPS=2 SECURE=0 CLUSTER_DIR="$CLUSTER_DIR" PORT_BASE="$PORT_BASE")
npm_node=/usr/bin/node

says "up takes NODE for no size" 2 '*no cluster*use NODES*' mk up NODE=5
ok "and has created nothing" test ! -e "$CLUSTER_DIR"
NODE=20 says "a version of Node.js in the environment is ignored" 0 '*ignoring NODE=20*3 nodes are up*' mk up "${common[@]}"
must ctl put greeting hello

says "wipe refuses one node" 2 '*make wipe does not take NODE*' mk wipe NODE=1
says "and a size that may mean one node" 2 '*NODES=1 is not the size*' mk wipe NODES=1
says "and a list in NODES" 2 '*NODES=1 2 is not the size*' mk wipe NODES='1 2'
says "and the ports of another cluster" 2 '*uses PORT_BASE*' mk wipe PORT_BASE=$((PORT_BASE + 50))
says "down refuses such a size too" 2 '*NODES=2 is not the size*' mk down NODES=2
says "and a node that does not exist" 2 "*no node '4'*" mk down NODE='2 4'
says "and a list without a node" 2 '*names no node*' mk down NODE=,
says "up names the way to more nodes" 2 "*no node '5'*make up NODES=4*" mk up NODE=5
says "the script refuses a node after wipe" 2 '*acts on all nodes*' cluster wipe 1
is "none of these has stopped a node" "running running running" states

must mk down NODE=2
is "down stops one node" "running stopped running" states
is "the others serve" hello ctl get greeting
NODE=3 must mk down
is "a node in the environment counts too" "running stopped stopped" states
says "up refuses a change that leaves a node stopped" 2 '*leaves node 3 stopped*' mk up NODE=2 NGROUPS=3
must mk up NODE=2
is "up starts one node" "running running stopped" states
says "with the last one, it waits for all groups" 0 '*3 nodes are up*' mk up NODE=3

must mk up partition NODE=1
NODE=$npm_node ok "a link is cut although npm has set NODE" mk partition LINK='2 3' "${common[@]}"
says "heal refuses a cut that does not exist" 2 '*no cut 3 | 1 2, only 1 | 2 3 and 2 | 3*' mk heal NODE=3
must mk heal LINK=3,2
is "it ends one cut" "1 | 2 3" cuts
must mk down up NODE=2
is "restarting a node keeps the other" "1 | 2 3" cuts
says "either side names a cut" 0 '*all nodes are connected*' mk heal NODE='2 3' "${common[@]}"

NODE=$npm_node LINK=g++ ok "down takes the variables of up, and ignores those of other programs" mk down "${common[@]}"
is "it stops all nodes" "stopped stopped stopped" states
says "with up, the size is that of the next cluster" 0 '*1 nodes are up*' mk wipe up NODES=1
NODE=$npm_node ok "wipe takes the variables of up" mk wipe "${common[@]}"
ok "and deletes the cluster" test ! -e "$CLUSTER_DIR"

says "partition-test refuses an unknown SECURE" 2 '*SECURE=maybe*' mk partition-test SECURE=maybe
ok "it runs with NODES, NGROUPS and SECURE" mk partition-test NODES=3 NGROUPS=2 SECURE=1 PARTITION_SECONDS=6 \
  PARTITION_SEED="${SEED:-1}" PARTITION_ARGS="--store $work/store --rate 50 --quiet 1 --keep-data"
is "on three nodes" "n1 n2 n3" sh -c 'cd "$0"/*/latest && echo n[0-9]' "$work/store"
ok "with certificates" test -n "$(find "$work/store" -name tls.crt)"
says "kvjepsen refuses a size that it cannot test" 2 '*--nodes*' mk partition-test NODES=99
done_testing
