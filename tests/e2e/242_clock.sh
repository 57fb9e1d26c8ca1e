#!/bin/bash
# tests/e2e/242_clock.sh - keys end in their time, whatever the nodes' wall clocks say.
. "$(dirname "$0")/lib.sh"
plan 21

# The clock of a process with this environment is wrong by what its file says: an int64 of
# ms, 24 bytes into it (jepsen/layer/layer.h, struct layer_control).
export LD_PRELOAD=$BIN/libkvlayer.so KVLAYER_DIR=$work/none
day=86400000

clock() { # NAME MS
  mkdir -p "$work/$1"
  [ -e "$work/$1/control" ] || truncate -s 4096 "$work/$1/control"
  "$python" -c 'import struct, sys; sys.stdout.buffer.write(struct.pack("<q", int(sys.argv[1])))' "$2" |
    dd of="$work/$1/control" bs=1 seek=24 conv=notrunc status=none
}

hours() { ctl range --prefix hour/ --keys-only | grep -c .; }
put_all() { # PREFIX TTL: a key in each group, or nearly so.
  for i in {1..8}; do ctl put --ttl "$2" "$1/$i" x || return 1; done
}
gone() { ! ctl get "$1" > /dev/null; }
all_gone() { [ "$(ctl range --prefix "$1/" --keys-only | wc -l)" = 0 ]; }
seconds_end() { # Keys for a second do end.
  put_all second 1s && within 10 all_gone second
}

clock all 0
export KVLAYER_STATE=$work/all
ok "one node starts" up 1
ok "keys for an hour are put" put_all hour 1h
clock all $day
ok "the clock is a day ahead: keys for a second end" seconds_end
is "and those for an hour stay" 8 hours
clock all -$day
ok "it is a day behind: keys for a second end" seconds_end
is "and those for an hour stay" 8 hours
ok "a key is put for two seconds" ctl put --ttl 2s short x
cluster down > /dev/null
clock all $day
sleep 2
ok "the node comes back with a wrong clock" up 1
ok "what was due meanwhile ends" within 5 gone short
is "and nothing else" 8 hours
cluster wipe > /dev/null

clock all 0
ok "three nodes start" up 3
ok "keys for an hour are put" put_all hour 1h
restart() { # NODE MS: it dies, and comes back with a clock of its own.
  clock "own$1" "$2"
  cluster kill "$1"
  KVLAYER_STATE=$work/own$1 up 3
}
ok "a node dies and comes back a day ahead" restart 1 $day
ok "another one a day behind" restart 2 -$day
ok "the third one ten days ahead" restart 3 $((10 * day))
is "keys for an hour stay" 8 hours
ok "keys for a second end" seconds_end
ok "the node that leads most dies" cluster kill "$(busiest)"
is "with other leaders keys for an hour stay" 8 hours
ok "and keys for a second end" seconds_end
is "a write is done once all the same" "1 1" \
  sh -c 'for i in 1 2; do "$BIN/kvctl" --endpoints "$1" incr n --idem once; done | xargs' - "$(endpoints)"
done_testing
