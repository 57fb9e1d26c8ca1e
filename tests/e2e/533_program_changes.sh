#!/bin/bash
# tests/e2e/533_program_changes.sh - kvjepsen -- PROGRAM records each change once, or says that it has not.
# Tier: long
# shellcheck disable=SC2016,SC2317  # for the programs' shells; functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/program_lib.sh"
plan 29

changes=$latest/changes.log
report=$latest/report.html
no_gap() { ! grep ' s  gap "keys' "$changes"; }
is_small() { [ "$(stat -c %s "$report")" -lt 1000000 ]; }

# ---- outages ----

# The check compares the record with the counter, so a write with an unknown outcome counts if it was applied.
adder='import kvd
kv = kvd.Client(timeout=1)
while True:
    try:
        kv.incr("n")
    except kvd.Error:
        pass'
has_each_value_once() {
  diff <(sed -nE 's/.* put "n" rev=[0-9]+ value="([0-9]+)"$/\1/p' "$changes") <(seq "$(cat "$latest/shared/n")")
}
for faults in kill:all partition "kill:majority --secure"; do
  # shellcheck disable=SC2086  # two options
  exits "a counter runs under $faults" 0 jepsen --nemesis $faults --interval 3 --time 12 --quiet 1 --endless \
    --check 'kvctl get n > "$KVJEPSEN_DIR/n"' -- "$python" -c "$adder"
  ok "changes.log has each of its values once, in order" has_each_value_once
  ok "and no gap" no_gap
done

# ---- hostile keys, values and locks ----

hostile='import kvd, os, time
kv = kvd.Client(timeout=60)
text = b"<script>alert(1)</script>\"\n\x1b]0;x\x07\xff\x00"
kv.put(text, text)
kv.put("large", b"<b>" + b"\xfe" * (1024 * 1024 - 3))
kv.delete(text)
kv.put("brief", "x", ttl=0.1)
with kv.lock("<script>lock"):
    while kv.get("brief") or b"grant" not in open(os.environ["KVJEPSEN_DIR"] + "/../changes.log", "rb").read():
        time.sleep(0.1)
time.sleep(2)'
exits "a program writes markup, control characters and 1 MiB" 0 \
  jepsen --nemesis slow-cpu:one --clean 0 -- "$python" -c "$hostile"
escaped='<script>alert(1)</script>\x22\x0a\x1b]0;x\x07\xff\x00'
is "each change is one line of text" "put \"$escaped\" value=\"$escaped\"
put \"large\" value=\"<b>\\xfe\"... (1048576 bytes)
del \"$escaped\"
put \"brief\" value=\"x\"
expire \"brief\"" sed -E '/ (grant|release|gap) /d; s/^.* s  //; s/ rev=[0-9]+//; s/(\\xfe)+/\\xfe/' "$changes"
ok "the grant names the copy" grep -E ' grant "<script>lock" token=[0-9]+ copy=1 ' "$changes"
ok "the timeline has the key as text" grep -F 'put &lt;script&gt;alert(1)&lt;/script&gt;\x22\x0a' "$report"
ok "and the lock" grep -F 'lock &lt;script&gt;lock, held by copy 1' "$report"
exits_with "and neither as markup" 1 "" grep -aE '<script>(alert|lock)|<b>\\xfe' "$report"

# ---- many holders ----

holders='import kvd, os, time
kv = kvd.Client(timeout=60)
def await_lines(word, count):
    while open(os.environ["KVJEPSEN_DIR"] + "/../changes.log").read().count(word) < count:
        time.sleep(0.1)
tokens = [kv.call("sem.acquire", dict(name="s", permits=3, owner=owner, ttl_ms=600000))["token"] for owner in "abc"]
await_lines("grant", 3)
kv.call("sem.release", dict(name="s", token=tokens[0]))
await_lines("release", 1)
for i in range(300):
    kv.call("lock.acquire", dict(name=f"l/{i}", owner="me", ttl_ms=600000))
await_lines("grant", 3 + 255)
time.sleep(2)'
exits "a program holds a semaphore and 300 locks" 0 jepsen --nemesis slow-cpu:one --clean 0 -- "$python" -c "$holders"
is "each holder of the semaphore is recorded" 3 grep -cE ' grant "s" token=[0-9]+ holder="[abc]"' "$changes"
is "and the one release" 1 grep -c ' release "s" ' "$changes"
ok "the locks beyond the limit are a gap" grep ' gap "locks" .*too many' "$changes"

# ---- a gap ----

# While kvjepsen is stopped, the program writes more than the nodes keep.
flood='kvctl put before 1 && touch "$0/ready"
  until [ -e "$0/stopped" ]; do sleep 0.1; done
  kvctl bench --count 1000 --bytes 100000 --keys 10 --clients 2 --warmup 0 > /dev/null; touch "$0/written"
  until grep -qs " gap .keys" "$KVJEPSEN_DIR/../changes.log"; do kvctl put tick 1; sleep 0.2; done; kvctl put after 1'
"${jepsen_command[@]}" --nemesis slow-cpu:one --time 10m --kvd-args '--watch-history-bytes 0' -- sh -c "$flood" "$work" \
  > "$work/gap.out" 2>&1 &
runner=$!
must within 60 test -e "$work/ready"
kill -STOP $runner && touch "$work/stopped"
ok "a program writes 100 MB while kvjepsen is stopped" within 120 test -e "$work/written"
kill -CONT $runner
wait $runner
ok "changes that the nodes have discarded are a gap" grep ' gap "keys" .*discarded' "$changes"
ok "which the report announces" grep 'may be missing' "$report"
ok "and the recording continues" grep ' put "after" ' "$changes"

# ---- a million changes ----

million='import kvd
kv = kvd.Client(timeout=60)
for step in range(10000):
    kv.txn(then=[kvd.op.put(f"{{t}}k/{i}", str(step)) for i in range(100)])'
exits "a program makes a million changes" 0 jepsen --nemesis slow-cpu:one --interval 30 --time 1h -- "$python" -c "$million"
is "changes.log has all of them" 1000000 grep -c ' put "{t}k/' "$changes"
ok "and the report stays small" is_small

# ---- a failed check ----

scheduler='for _ in $(seq 12); do n=$(kvctl --timeout 1m incr count) && kvctl --timeout 1m put "job/$n" x; done
  kvctl --timeout 1m incr count'
exits "a scheduler skips a job, and fails its check" 1 jepsen --nemesis slow-cpu:one \
  --check 'test "$(kvctl get count)" = "$(kvctl count --prefix job/)"' -- sh -c "$scheduler"
ok "the report starts with the write that lacks its job" grep -E '^<tr><td class="n">[0-9.]+ s</td><td><code>put count = &quot;13&quot;' "$report"
ok "no process has outlived the runs" none_survive
done_testing
