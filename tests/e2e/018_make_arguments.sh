#!/bin/bash
# tests/e2e/018_make_arguments.sh - make refuses arguments that would destroy more, or test less, than they say.
# Tier: ci
#
# make only prints its commands here. 017_make_variables.sh runs them on a cluster.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"

# Each line has a pattern for the refusal, and the arguments.
mapfile -t refusals << 'END'
wipe*NODE*all?nodes    wipe NODE=1
wipe*NODE              wipe NODE=
wipe*NODE              down wipe NODE=2
wipe*NODE              partition wipe NODE=2
wipe*LINK              wipe LINK=1,2
1?is?not?a?target      wipe 1
2?is?not?a?target      down NODE=1 2
upper?case             wipe node=1
down*LINK              down LINK=1,2
up*LINK                up LINK=1,2
make?heal              partition NODE=1 PARTITION_SECONDS=5
use?NODES              partition-test NODE=3
test*NODES             all test NODES=3
jepsen*SECURE          jepsen SECURE=1
bench-tls*NGROUPS      bench-tls NGROUPS=2
clean*NODE             clean NODE=1
END
plan $((${#refusals[@]} + 8))

# Even with -n, make runs the recipes that start a sub-make. These settings empty them.
# E2E is exported by the make that runs this script, and would select a tier.
dry() { make -n -o all SUB=true E2E= O="$work/none" "$@"; }
for refusal in "${refusals[@]}"; do
  read -r pattern arguments <<< "$refusal"
  # shellcheck disable=SC2086  # words
  says "make $arguments is refused" 2 "*$pattern*Stop." dry $arguments
done
NODE=1 says "wipe refuses a node in the environment" 2 '*NODE (set in the environment)*' dry wipe
NODE=/usr/bin/node SECURE=1 ok "other exported variables stop no target" dry wipe test
ok "a variable needs only one target that uses it" dry wipe up partition test NODES=5 NODE=1
NGROUPS=2 says "partition-test passes its variables on" 0 "*--nodes '3' --groups '2' --replicas '3' --lead '1' --secure*" \
  dry partition-test NODES=3 REPLICAS=3 LEAD=1 SECURE=yes
says "clean keeps the sources" 2 '*contains the sources*' dry clean BUILD=.

selected() { dry e2e T="$1" | grep -oP 'tests/e2e/\K\S+' | xargs; }
is "T selects by number and by word" "030_kill_leader.sh 200_w.sh 200_watch.sh 365_systemd_service.sh" selected '030 200_w systemd'
says "it selects no helper" 2 '*T=canary matches no end-to-end test*' dry e2e T=canary
says "and nothing outside tests/e2e/" 2 '*matches no end-to-end test*' dry e2e T=../system/deb
done_testing
