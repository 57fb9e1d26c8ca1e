#!/bin/bash
# tests/e2e/515_stale_log_leaf.sh - a leaf of log/data.mdb has entries that a later leader
# has replaced, and the node replays that log.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/rebuild_lib.sh"
export NGROUPS=1 KVD_ARGS="--checkpoint-ms 200 --journal-bytes 8M --election-timeout-ms 2000"

plan 3

# entries_revert OLD NEW: each leaf of NEW gets the entries of group 1 that differ in OLD.
entries_revert() {
  "$python" - "$@" << 'END'
import struct, sys

def leaves(data):
    size = struct.unpack_from("<I", data, 40)[0]
    for at in range(2 * size, len(data), size):
        number, _, flags, lower = struct.unpack_from("<QHHH", data, at)
        if number == at // size and flags == 2:
            nodes = []
            for offset in struct.unpack_from(f"<{(lower - 16) // 2}H", data, at + 16):
                value, big, key = struct.unpack_from("<IHH", data, at + offset)
                length = 8 + key + (8 if big == 1 else value)
                nodes.append(bytes(data[at + offset:at + offset + length + length % 2]))
            yield at, size, nodes

with open(sys.argv[1], "rb") as f:
    old = {n[6:20]: n for _, _, nodes in leaves(f.read()) for n in nodes if b"ghost/" in n}
with open(sys.argv[2], "r+b") as f:
    data = bytearray(f.read())
    for at, upper, nodes in list(leaves(data)):
        if not any(n[6:20] in old for n in nodes):
            continue
        for i, node in enumerate(old.get(n[6:20], n) for n in nodes):
            upper -= len(node)
            assert upper >= 16 + 2 * len(nodes)
            data[at + upper:at + upper + len(node)] = node
            struct.pack_into("<H", data, at + 16 + 2 * i, upper)
        struct.pack_into("<H", data, at + 14, upper)
    f.seek(0)
    f.write(data)
END
}

leader_find() {
  for leader in 1 2 3; do
    metric_is "$leader" 'kvd_group_is_leader\{group="1"\}' 1 && return
  done
}
has_fetched() {
  logged "$leader" "damaged_entry=.* is=repaired" && ! logged "$leader" is=state_lost
}

must up 3
must ctl put first 1
must within 10 leader_find
others=()
for i in 1 2 3; do [ "$i" = "$leader" ] || others+=("$i"); done
must cluster kill "${others[@]}"
for i in 1 2 3; do ctl_at "$leader" --timeout 200ms put "ghost/$i" x > /dev/null 2>&1; done
must cluster stop "$leader"
log=$(data "$leader")/log/data.mdb
must cp "$log" "$work/old.mdb"
must grep -q ghost/ "$work/old.mdb"

for i in "${others[@]}"; do must cluster start "$i"; done
must fill k/
must cluster start "$leader"
must within 30 has_all_keys "$leader"
must damage "$leader" meta
must entries_revert "$work/old.mdb" "$log"

ok "the node replays its log" within 30 is_rebuilt 1 "$leader"
ok "it has fetched the right entries, and needed no snapshot" has_fetched
must cluster stop "$leader"
ok "its log is sound again" "$BIN/kvd" --data-dir "$(data "$leader")" --verify
done_testing
