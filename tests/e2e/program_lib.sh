#!/bin/bash
# tests/e2e/program_lib.sh - for the scripts that run `kvjepsen -- PROGRAM`. Source it after lib.sh.
# shellcheck disable=SC2034,SC2154  # lib.sh sets $work, and the scripts use $latest

store=$work/store
latest=$store/latest
export PYTHONPATH=$PWD/client/python PYTHONDONTWRITEBYTECODE=1
# Every process of a run inherits this variable.
run_mark=PROGRAM_TEST_$$=1
jepsen_command=(env "$run_mark" "$BIN/kvjepsen" --nodes 3 --groups 2 --interval 1 --store "$store")

jepsen() { "${jepsen_command[@]}" "$@"; }

# said TEXT: the output of the last `exits` has that text, perhaps wrapped over lines.
said() { tr -s ' \n' '  ' < "$work/exits.out" | grep -F -e "$1"; }

# Prints the processes of the runs that are still there.
survivors() { grep -lsxzF "$run_mark" /proc/[0-9]*/environ | cut -d / -f 3; }
none_survive() { [ -z "$(survivors)" ]; }
