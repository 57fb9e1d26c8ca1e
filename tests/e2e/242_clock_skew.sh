#!/bin/bash
# tests/e2e/242_clock_skew.sh - keys expire on time even when the nodes' wall clocks are wrong.
# Tier: ci
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 21

# The layer shifts a process's wall clock by the value in its control file: an int64 in
# ms at offset 40 (jepsen/layer/layer.h, struct layer_control).
export LD_PRELOAD=$BIN/libkvlayer.so KVLAYER_DIR=$work/none
day=86400000

clock() { # NAME MS
  mkdir -p "$work/$1"
  [ -e "$work/$1/control" ] || truncate -s 4096 "$work/$1/control"
  "$python" -c 'import struct, sys; sys.stdout.buffer.write(struct.pack("<q", int(sys.argv[1])))' "$2" |
    dd of="$work/$1/control" bs=1 seek=40 conv=notrunc status=none
}

count() { ctl --timeout 1m count --prefix "$1/"; }
put_all() { # PREFIX TTL: puts keys into most groups.
  for i in {1..8}; do ctl --timeout 1m put --ttl "$2" "$1/$i" x || return 1; done
}
gone() { ctl get "$1"; [ $? -eq 1 ]; }
all_gone() { [ "$(count "$1")" = 0 ]; }
seconds_expire() { # Keys with a TTL of 1 s expire.
  put_all second 1s && within 10 all_gone second
}

clock all 0
export KVLAYER_STATE=$work/all
ok "one node starts" up 1
ok "keys with a TTL of 1 h are written" put_all hour 1h
clock all $day
ok "the clock is a day ahead: keys with a TTL of 1 s expire" seconds_expire
is "and keys with a TTL of 1 h remain" 8 count hour
clock all -$day
ok "it is a day behind: keys with a TTL of 1 s expire" seconds_expire
is "and keys with a TTL of 1 h remain" 8 count hour
ok "a key with a TTL of 2 s is written" ctl put --ttl 2s short x
must cluster down
clock all $day
sleep 2
ok "the node comes back with a wrong clock" up 1
ok "a key that was due during the downtime expires" within 5 gone short
is "no other key expires" 8 count hour
must cluster wipe

clock all 0
ok "three nodes start" up 3
ok "keys with a TTL of 1 h are written" put_all hour 1h
restart() { # NODE MS: kills the node and restarts it with this clock offset.
  clock "own$1" "$2"
  cluster kill "$1" || return
  KVLAYER_STATE=$work/own$1 up 3
}
ok "a node dies and comes back a day ahead" restart 1 $day
ok "another one a day behind" restart 2 -$day
ok "the third one ten days ahead" restart 3 $((10 * day))
is "keys with a TTL of 1 h remain" 8 count hour
ok "keys with a TTL of 1 s expire" seconds_expire
ok "the node that leads most groups is killed" cluster kill "$(busiest)"
is "with other leaders keys with a TTL of 1 h remain" 8 count hour
ok "and keys with a TTL of 1 s expire" seconds_expire
is "an idempotent write is still applied once" "1 1" \
  sh -c 'for i in 1 2; do "$BIN/kvctl" --endpoints "$1" --timeout 1m incr n --idem once; done | xargs' - "$(endpoints)"
done_testing
