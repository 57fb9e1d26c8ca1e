#!/bin/bash
# tests/e2e/010_readme.sh - the commands of README.md work verbatim.
# Tier: ci
#
# Runs in a copy of the tree, so that cluster/ and build/ are those of the copy. `make test`
# and `make deb` are left to ../system/debian.sh, which runs them in an empty root.
. "$(dirname "$0")/lib.sh"

leave_out='^make (test|deb)'
[ "${KV_TEST_LONG:-}" = 1 ] || leave_out+='|PARTITION_ARGS|pauses'
tree=$work/tree
copy_tree "$tree"
CLUSTER_DIR=$tree/cluster # Cleaned up at the end; the commands find it by themselves.
export PARTITION_SECONDS=10 PARTITION_SEED=${SEED:-1}

plan $(($("$e2e/readme.sh" list "$leave_out" | wc -l) + 4))
run_clients env -C "$tree" -u CLUSTER_DIR -u BIN -u BUILD "$e2e/readme.sh" run "$leave_out"
ok "the partition test has left its report" ls "$tree"/jepsen/store/*/latest/report.html
builds_programs() { make -C "$tree" -n BUILD="$work/none" | grep -e "-o $work/none/kvctl "; }
ok "make without a target builds the programs" builds_programs
keeps_programs() {
  make -C "$tree" BUILD=build && make -C "$tree" BUILD="$tree/build" > "$work/make.out" &&
    ! grep -E '^  (CC|AR|LD) ' "$work/make.out"
}
ok "an absolute path to the same build directory rebuilds nothing" keeps_programs
follows_header() {
  make -C "$tree" BUILD="$tree/other" "$tree/other/rpc/slot.o" && touch -d tomorrow "$tree/rpc/slot.h" &&
    make -C "$tree" BUILD=other other/rpc/slot.o | grep 'CC .*slot.o'
}
ok "a changed header rebuilds an object that was built under an absolute BUILD" follows_header
done_testing
