#!/bin/bash
# tests/e2e/530_program_under_faults.sh - kvjepsen -- PROGRAM: fencing, verdicts, output as text, and cleanup.
# Tier: ci
# shellcheck disable=SC2016  # for the programs' shells
. "$(dirname "$0")/lib.sh"
. "$e2e/program_lib.sh"
plan 17

# ---- the manual's example ----

# Each run lasts until a pause has met a holder.
pauses=(--nemesis client-pause --copies 2 --time 1h)
exits "a counter under a lock fails under pauses without the token" 1 \
  jepsen "${pauses[@]}" -- "$python" docs/examples/counter.py --unfenced
quoted() { said 'twice". ' && said 'kvjepsen did not judge the program'; }
ok "the verdict quotes the program, and says what was not judged" quoted
twice() { sed -nE 's/.* put "counter" rev=[0-9]+ //p' "$latest/changes.log" | sort | uniq -d | grep .; }
ok "changes.log has both writes of that value" twice
ok "the timeline shows which copy held the lock" grep -E 'lock counter, held by copy [12],' "$latest/report.html"
until_fenced='until grep -qs ^LockLost "$KVJEPSEN_DIR/out"; do
  KVJEPSEN_SECONDS=1 "$0" docs/examples/counter.py >> "$KVJEPSEN_DIR/out" || exit; done'
exits "it passes with the token, although a paused holder writes" 0 \
  jepsen "${pauses[@]}" --check 'test "$(kvctl get counter)" -gt 0' -- sh -c "$until_fenced" "$python"
ok "the narration says that a lease expired" grep -E '#[0-9]+ ends; [0-9]+ leases? of copy . expired' "$work/exits.out"
shown_example() { sed -n '/^#!.*python3$/,/^```/p' docs/program-testing.md | sed '$d' | diff - docs/examples/counter.py; }
ok "the manual shows that file" shown_example

# ---- a program that never connects, prints markup, and leaves a daemon ----

stray='setsid sh -c "trap \"\" TERM; touch \"$KVJEPSEN_DIR/up\"; exec sleep 3600" > /dev/null 2>&1 &
  printf "<script>alert(1)</script> \033]0;title\007 \302\233 \377 100%%n\n" >&2
  until [ -e "$KVJEPSEN_DIR/up" ] && [ -e "$KVJEPSEN_DIR/../n1/log" ]; do sleep 0.1; done; sleep 1; printf unfinished'
exits "a program that never connects makes the run unknown" 2 jepsen --nemesis pause:one --clean 0 -- sh -c "$stray"
ok "and is told where the addresses are" said "never connected to the cluster; take the addresses from KVCTL_ENDPOINTS"
escaped=' \x1b]0;title\x07 \xc2\x9b \xff 100%n'
ok "the narration shows its output as text" said "copy 1 | <script>alert(1)</script>$escaped"
ok "and its unfinished last line" said "copy 1 | unfinished"
ok "the report's timeline has it as text" \
  grep -F "&lt;script&gt;alert(1)&lt;/script&gt;$escaped</title></path>" "$latest/report.html"
exits_with "and nowhere as markup" 1 "" grep -F '<script>alert' "$latest/report.html" "$store/index.html"
ok "no process has outlived the runs" none_survive

# ---- other ends ----

exits "a failing check makes the run invalid" 1 jepsen --check 'echo "copy $KVJEPSEN_COPY"; exit 7' -- true
ok "and is quoted" said 'The check exited with status 7, after 0 faults had met the program. Its last line was "copy 0".'
exits "a program that cannot be started is no verdict" 3 jepsen -- ./missing --help
done_testing
