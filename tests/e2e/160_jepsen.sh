#!/bin/bash
# tests/e2e/160_jepsen.sh - kvjepsen's verdicts, exit statuses, cleanup and HTML report.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 33

store=$work/store
# Prints the processes that use the store.
users() { pgrep -af -- "$store"; }

run=(--nodes 3 --interval 1 --quiet 1 --store "$store" --seed 1 --rate-min 0 --workload register)
no_faults=("${run[@]}" --time 2 --clean 1 --deadline 60000)

# ---- a run ----

# Without root, kvjepsen cannot create namespaces and falls back on its proxy.
unprivileged() (
  mkdir -m 777 "$work/user" "$store" && chmod 755 "$work" && cd "$work/user" || exit 1
  cp "$BIN/kvd" "$BIN/kvjepsen" "$BIN/libkvlayer.so" . && chmod 755 ./* || exit 1
  [ "$(id -u)" -ne 0 ] || as=(setpriv --reuid nobody --regid nogroup --clear-groups)
  "${as[@]}" ./kvjepsen "${run[@]}" --time 6 --clean 1 --nemesis partition --name good
)
ok "an ordinary user's partition test ends with 0" unprivileged
cp "$work/ok.out" "$work/out"
is "its last line is the verdict" VALID tail -n 1 "$work/out"
ok "it says what was proved" grep -E '^In [0-9]+ operations under [0-9]+ partition' "$work/out"
ok "it narrates its faults" grep -E '^ +[0-9.]+ s  #1 .*partition' "$work/out"
ok "and how to repeat it" grep -E '^  repeat .*--seed 1( |$)' "$work/out"
ok "it prints a status line while it works" grep -q 'ops/s' "$work/out"
good=$store/good/latest
ok "it leaves history, results and logs" \
  ls "$good/history.edn" "$good/history.txt" "$good/results.edn" "$good/results.json" \
  "$good/run.json" "$good/report.html" "$good/n1/log" "$store/index.html" \
  "$good"/independent/0/history.edn
ok "its report has the timeline of the nodes" grep -q '>node 3<title>' "$good/report.html"
ok "the data of a valid run is not kept" test ! -e "$good/n1/data"
exits_with "no process is left" 1 "" users
exits "its stored history is judged valid again" 0 \
  "$BIN/kvjepsen" check "$good/history.edn" --workload register

if [ "$(id -u)" -eq 0 ] && [ -d /dev/net ] && unshare -m true 2> /dev/null; then
  ok "it runs as root without /dev/net/tun" unshare -m sh -c 'mount -t tmpfs tmpfs /dev/net && exec "$@"' - \
    "$BIN/kvjepsen" "${no_faults[@]}" --name no-tun
else
  skip "it runs as root without /dev/net/tun" "not root, or no mount namespaces"
fi

exits "the same workload runs beside it, with other keys" 0 "$BIN/kvjepsen" "${no_faults[@]}" --beside register --name two
ok "and has its own report" test -s "$store/two/latest/beside/register/latest/report.html"

# ---- other ends ----

exits "a bad history is judged invalid" 1 \
  "$BIN/kvjepsen" check tests/jepsen/histories/stale_read.edn --workload register \
  --store "$store" --name bad
exits "a rate that is not reached makes a run unknown" 2 \
  "$BIN/kvjepsen" "${no_faults[@]}" --rate 100 --rate-min 500 --name slow
ok "and is named as the reason" grep -e "--rate-min is 500" "$work/exits.out"
exits "a kvd that does not start is the harness' failure" 3 \
  "$BIN/kvjepsen" "${no_faults[@]}" --kvd /bin/false --name broken
exits "an unknown workload as well" 3 "$BIN/kvjepsen" --workload nothing
exits "and an unknown nemesis" 3 "$BIN/kvjepsen" --nemesis partitions
ok "whose error names the nearest" grep -F 'mean partition?' "$work/exits.out"
help_fits() { "$BIN/kvjepsen" -h > "$work/help" && grep -q '^Examples' "$work/help" && ! grep '.\{81\}' "$work/help"; }
ok "-h prints examples and fits 80 columns" help_fits

# ---- Ctrl-C ----

# A terminal signals the whole process group.
setsid "$BIN/kvjepsen" "${run[@]}" --time 600 --clean 2 --nemesis partition:one --interval 600 --fault-ms 500s \
  --rate 200 --beside set,watch --name ended > "$work/ended.out" 2>&1 &
pid=$!
must within 60 grep -q '#1 partition .* | ' "$work/ended.out"
must pgrep -f -- "--data-dir $store/"
kill -INT -- -$pid
wait $pid
is "Ctrl-C during a fault ends a run with status 3" 3 echo $?
ok "it checks the history so far" grep -E '^  linear +valid' "$work/ended.out"
is "does not call the run valid" UNKNOWN tail -n 1 "$work/ended.out"
ok "writes the reports" ls "$store"/ended/latest/{,beside/set/latest/}report.html
exits_with "and leaves no process" 1 "" users

exits "check takes the directory of a run" 0 "$BIN/kvjepsen" check "$store/ended/latest/beside/set/latest"
ok "and uses its workload" grep -E '^  set +valid' "$work/exits.out"
exits "but no other directory" 3 "$BIN/kvjepsen" check "$store"

"$BIN/kvjepsen" "${run[@]}" --time 600 --name killed > "$work/killed.out" 2>&1 &
pid=$!
must within 20 grep -q 'ops/s' "$work/killed.out"
kill -KILL $pid
wait $pid 2> /dev/null
nothing_left() { users; [ $? -eq 1 ]; }
ok "a harness that is killed leaves no process either" within 10 nothing_left

# ---- the page ----

browser=
for name in chromium-headless-shell chromium chromium-browser google-chrome; do
  command -v "$name" > /dev/null && browser=$name && break
done

# page FILE: what a browser makes of it, in $work/dom.
page() {
  timeout 300 "$browser" --headless --no-sandbox --disable-gpu --enable-logging=stderr \
    --user-data-dir="$work/browser" --virtual-time-budget=2000 --dump-dom \
    "file://$(readlink -f "$1")" > "$work/dom" 2> "$work/dom.err"
}

# The script counted its points at its end; bands, points and verdict are in the page.
looks_right() {
  page "$1" || return 1
  grep -qE 'Uncaught|CONSOLE.*rror' "$work/dom.err" && { cat "$work/dom.err"; return 1; }
  grep -qE '<html[^>]*data-script="[1-9]' "$work/dom" || return 1
  grep -qF "id=\"verdict\" class=\"badge $2\">$2<" "$work/dom" || return 1
  grep -qE 'class="points ok" d="M[0-9]' "$work/dom" || return 1
  shift 2
  for part; do
    grep -qF "$part" "$work/dom" || { echo "no $part"; return 1; }
  done
}

if [ -z "$browser" ]; then
  skip "a browser shows verdict, points and faults" "no chromium"
  skip "and the operations of an anomaly" "no chromium"
else
  ok "a browser shows verdict, points and faults" \
    looks_right "$good/report.html" valid '<rect class="band"' 'id="faults"'
  ok "and the operations of an anomaly" \
    looks_right "$store/bad/latest/report.html" invalid 'class="op ok"' 'class="anomaly"'
fi
done_testing
