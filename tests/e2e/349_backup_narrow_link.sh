#!/bin/bash
# tests/e2e/349_backup_narrow_link.sh - recovery points continue on 10 Mbit/s while a large sorted set changes faster than that.
# Tier: long
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/follow_lib.sh"
plan 3

board() { redis_at 1 zrange board 0 -1 withscores | cksum; }

must up 1
must redis_at 1 eval "for i = 1, 10000 do redis.call('zadd', KEYS[1], i, 'player:' .. 10000000 + i) end" 1 board
"$python" "$e2e/narrow_link.py" "$(client_port 1)" 1250000 > "$work/port" &
link=$!
must within 30 test -s "$work/port"
touch "$work/chain.points"
"$BIN/kvctl" --endpoints "127.0.0.1:$(cat "$work/port")" backup "$work/chain/" --follow -o json \
  >> "$work/chain.points" 2> "$work/chain.err" &
follower[chain]=$!
must points_go_on chain 1

redis-cli -h 127.0.0.1 -p "$(client_port 1)" -r 3000 -i 0.1 zincrby board 1 player:10000001 > /dev/null &
load=$!
ok "points continue under the load" within 90 points_reach chain 5
kill "$load"
must points_go_on chain
follow_end chain
kill "$link"
exits "there is no gap" 1 grep error "$work/chain.err"

wanted=$(board)
must ctl del board
must ctl import "$work/chain/"
is "the last point has the set" "$wanted" board
done_testing
