#!/bin/bash
# tests/clients/defaults/drivers.sh - builds the drivers of interfaces.py.
#
# Sourced after lib.sh. TREE names the checkout whose clients are tested, and BIN its programs.
# shellcheck disable=SC2154  # $work, $e2e and $checkout are from lib.sh
. "$e2e/patient.sh"
. "$e2e/clients_lib.sh"

clients_need_tools
defaults=$PWD/tests/clients/defaults
tree=${TREE:-$checkout}
export DRIVERS=$work PYTHONPATH=$tree/client/python PYTHONDONTWRITEBYTECODE=1

drivers_build() {
  gcc -I"$tree" "$defaults/driver.c" "$BIN/libkv.a" -o "$DRIVERS/libkv" -luv -lmsgpackc -lssl -lcrypto &&
    go_driver "$defaults" "$tree" "$DRIVERS/go"
}
