#!/bin/bash
# tests/e2e/503_suspicion.sh - what a running node does when a row or a page of its state is damaged.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 5

export NGROUPS=1 KVD_ARGS="--reserve-bytes 1M --journal-bytes 1M --checkpoint-ms 100 --scrub-pause-s 1"
data=$CLUSTER_DIR/n3/data
log=$CLUSTER_DIR/n3/log
file=$data/state/data.mdb

is_gone() { ! grep -q . "/proc/$1/cmdline"; }
has_metric() { curl -fs "http://127.0.0.1:$(http_port 3)/metrics" | grep -qx "$1"; }
is_repaired() { has_metric 'kvd_damages_found_total [1-9][0-9]*' && has_metric 'kvd_replicas_damaged 0'; }

# damage value|branch: flips a bit of one value, or zeroes the branch pages above the rows.
damage() {
  "$python" - "$file" "$1" <<'END'
import sys
with open(sys.argv[1], "r+b", 0) as f:
    data = f.read()
    size = int.from_bytes(data[40:44], "little")
    for at in range(2 * size, len(data), size):
        page = data[at:at + size]
        if sys.argv[2] == "value" and b"value-150" in page:
            f.seek(at + page.index(b"value-150"))
            f.write(b"w")
        elif sys.argv[2] == "branch" and page[10] == 1 and b"key-" in page:
            f.seek(at)
            f.write(bytes(size))
END
}

must up 3
pid=$(cat "$CLUSTER_DIR/n3/pid")
for i in {100..499}; do printf '{"key":"key-%d","value":"value-%d %0200d"}\n' "$i" "$i" 0; done > "$work/keys.jsonl"
must ctl import "$work/keys.jsonl"
must within 30 grep -q value-499 "$file"

must damage value
ok "a snapshot repairs a damaged value" within 30 is_repaired
ok "the node keeps running" test ! -e "$data/SUSPECT.state" -a -d "/proc/$pid"

must damage branch
ok "a damaged branch page ends the process" within 30 is_gone "$pid"
ok "its last line names the file" grep -F "state/data.mdb may be damaged" "$log"
must test -e "$data/SUSPECT.state"
must cluster start 3
ok "the next start confirms the damage" within 30 grep -F damage=confirmed "$log"
done_testing
