#!/bin/bash
# tests/e2e/512_bad_blocks.sh - one bad block on one node of three has no effect, is repaired, or ends in advice.
# Tier: long
# BLOCKS=N tries N blocks of each kind, and an argument selects tests by a pattern: 512_bad_blocks.sh 'state.*zeros'.
. "$(dirname "$0")/lib.sh"

must gcc -Wall -Wextra -Werror -shared -fPIC -o "$work/unreadable.so" "$e2e/unreadable_block.c"
KVD=$BIN/kvd WORK=$work "$python" "$e2e/bad_blocks.py" "$@" &
wait $!
