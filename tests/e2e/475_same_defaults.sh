#!/bin/bash
# tests/e2e/475_same_defaults.sh - a call without options does the same through all eight interfaces.
# Tier: ci
#
# The table is tests/clients/defaults/table.txt. `TREE=DIR BIN=DIR/build` tests another checkout.
. "$(dirname "$0")/lib.sh"
. tests/clients/defaults/drivers.sh

plan $((6 + $(grep -cvE '^($|[#=-]|  \w)' "$defaults/table.txt")))
must drivers_build
must gcc -Wall -Wextra -Werror -shared -fPIC -o "$work/shift.so" "$e2e/shift_clocks.c"
export KV_SHIFT_FILE=$work/shift
LD_PRELOAD=$work/shift.so NGROUPS=2 must up 1
table() { "$python" "$defaults/table.py" "$1" "$tree/rpc/tables.h" "$(client_port 1)"; }

cat > "$work/wrong.txt" << 'END'
= Wrong on purpose | plain
             | getset a 6 | applied nil | a=6
a=5          | get a      | applied 5   | same
  go | refused | same | No such difference exists
END
table "$work/wrong.txt" > "$work/wrong.out" 2>&1
ok "a difference without a reason fails" grep '^kvctl, plain: a difference without a reason' "$work/wrong.out"
ok "a reason without a difference fails" grep '^go, plain: a reason without a difference' "$work/wrong.out"
ok "a method without a row fails" grep '^kv.put has no row' "$work/wrong.out"
is "the two rows, the reason and the methods each fail a test" 4 grep -c '^not ok' "$work/wrong.out"

run_clients table "$defaults/table.txt"
done_testing
