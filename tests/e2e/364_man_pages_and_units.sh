#!/bin/bash
# tests/e2e/364_man_pages_and_units.sh - manual pages, shell completion, systemd units and kvd --check.
# Tier: ci
. "$(dirname "$0")/lib.sh"
plan 25

# with TOOL "sentence" COMMAND...: a test that needs this tool.
with() {
  if command -v "$1" > /dev/null; then ok "${@:2}"; else skip "$2" "$1 is not installed"; fi
}

"$BIN/kvd" --man > "$work/kvd.8"
"$BIN/kvd" --man-conf > "$work/kvd.conf.5"
"$BIN/kvctl" help --man > "$work/kvctl.1"
with mandoc "mandoc finds nothing wrong in the pages" mandoc -T lint -W warning "$work"/*.[158]
# shows PAGE: the page contains each line of stdin, ignoring repeated spaces.
shows() {
  local line count=0
  mandoc -T ascii -O width=400 "$work/$1" | sed 's/.\x08//g' | tr -s ' ' > "$work/page"
  while read -r line; do
    grep -qF -e "$line" "$work/page" || { echo "not in $1: $line"; return 1; }
    count=$((count + 1))
  done < <(tr -s ' ')
  [ "$count" -gt 30 ]
}
kvd_page() { "$BIN/kvd" --help | grep '^  ' | shows kvd.8; }
conf_page() { "$BIN/kvd" --help | sed -n '/--config FILE/q; s/^  --\([^ ]*\) .*/\1 =/p' | shows kvd.conf.5; }
kvctl_page() {
  for command in $("$BIN/kvctl" help | sed -n '/^commands/,/^$/s/^  \([a-z]\+\).*/\1/p'); do
    "$BIN/kvctl" help "$command" | sed -n '3,${/^options/q;p}'
  done | shows kvctl.1
}
with mandoc "kvd(8) shows all of --help" kvd_page
with mandoc "kvd.conf(5) shows each setting" conf_page
with mandoc "kvctl(1) shows each example as it is typed" kvctl_page

mkdir "$work/shell"
"$BIN/kvctl" completion bash > "$work/shell/kvctl"
"$BIN/kvctl" completion zsh > "$work/shell/_kvctl"
"$BIN/kvctl" completion fish > "$work/shell/kvctl.fish"
touch "$work/shell/monday 3.jsonl"
cat > "$work/lines" << 'T'
gets|getset
--endpoints 10.0.0.1:7410 -o json sta|--endpoints 10.0.0.1:7410 -o json status
cluster set-r|cluster set-replicas
cluster upgrade set-r|cluster upgrade set-r
help elec|help election
put k v --if|put k v --if-rev
get k --if|get k --if
get --level quo|get --level quorum
get --level=quo|get --level=quorum
status -o js|status -o json
restore mond|restore monday 3.jsonl
get --token mond|get --token monday 3.jsonl
get mond|get mond
T
completes() {
  local typed
  mapfile -t typed < <(cut -d '|' -f 1 "$work/lines")
  (cd "$work/shell" && PATH=$BIN:$PATH "$python" "$e2e/complete.py" "$1" "$PWD" "${typed[@]}") |
    diff <(cut -d '|' -f 2 "$work/lines") -
}
for shell in bash zsh fish; do
  with $shell "$shell completes commands, words, options, values and files" completes $shell
done
exits "another shell is wrong usage" 2 "$BIN/kvctl" completion csh

units() {
  local said
  mkdir "$work/units"
  for unit in ops/*.service ops/*.timer; do
    sed "s,=/usr/bin/kv,=$BIN/kv,; s,=/usr/lib/kvd/restart,=$PWD/ops/restart.sh," "$unit" > "$work/units/${unit##*/}"
  done
  said=$(systemd-analyze verify --man=no "$work"/units/* 2>&1) && ! grep kvd <<< "$said" || ! echo "$said"
}
with systemd-analyze "systemd-analyze verify accepts the units" units
with systemd-analyze "and counts kvd.service as well confined" \
  systemd-analyze security --offline=true --threshold=22 ops/kvd.service

# ---- kvd --check ----

as=()
check() { "${as[@]}" "$BIN/kvd" --id 1 --listen "127.0.0.1:$(client_port 1)" --check "$@"; }
# says STATUS PATTERN ARGUMENT...
says() {
  local said status=0
  said=$(check "${@:3}" 2>&1) || status=$?
  echo "status $status: $said"
  [ "$status" = "$1" ] && grep -q -e "$2" <<< "$said"
}
mkdir "$work/place"
ok "--check: a new node can start" says 0 '^This node can start' --data-dir "$work/place/data"
is "and nothing was made" "" ls -A "$work/place"
ok "wrong settings are status 2" says 2 'heartbeat-ms 150' --data-dir "$work/place" --heartbeat-ms 150
ok "so are certificates that are missing" says 2 'tls.*/none' --data-dir "$work/place" --tls "$work/none"
ok "a directory that cannot be created is status 7" says 7 '^NO data: .* cannot create' --data-dir "$work/none/data"
ok "as is a file in its place" says 7 '^NO data: .*Not a directory' --data-dir "$work/lines"
ok "--check cannot be combined with --report" says 2 'omit one of them' --data-dir "$work/place" --report
few_files() (
  [ "$(id -u)" -ne 0 ] || as=(setpriv --bounding-set -sys_resource) # Root would raise the limit.
  ulimit -n 900
  says 0 '^!  open files' --data-dir "$work/place"
)
ok "too few open files are pointed out" few_files
if [ "$(stat -f -c %T /dev/shm)" = tmpfs ]; then
  ok "a directory in memory gets a warning" says 0 '^!  data: .* is on tmpfs' --data-dir /dev/shm/kvd-check
else
  skip "a directory in memory gets a warning" "/dev/shm is no tmpfs"
fi
KVD_ARGS="--first-rev 4000000000000000" must up 1
ok "a port that is taken is 3" says 3 '^NO ports' --data-dir "$work/place"
ok "the ports of the node that runs on this data directory are accepted" says 0 '^A node is running on this' --data-dir "$CLUSTER_DIR/n1/data"

# ---- kvctl finds the node of kvd.conf ----

sed "s/^id = 1/&\nlisten = 127.0.0.1:$(client_port 1)/" ops/kvd.conf > "$work/kvd.conf"
install -D "$BIN/kvctl" "$work/shell/far/kvctl" # Away from any cluster/ next to its directory.
found() { (cd "$work/shell" && KVD_CONF=$work/kvd.conf far/kvctl --timeout 60s "$@"); }
ok "kvctl finds the node of kvd.conf" found put greeting hello
first_rev() { found get -o json greeting | grep -E '"rev": ?400000000000000[1-9]'; }
ok "its revisions begin above first-rev" first_rev
echo "tls = /etc/kvd/tls" >> "$work/kvd.conf"
exits "kvctl requires a login if kvd.conf enables TLS" 6 found get greeting
three() {
  sed -n '/^#id/,$s/^#//p' ops/kvd.conf | sed "s/10\.0\.0\.\(.\):.*/127.0.0.\1:$(client_port 2):$(peer_port 2)/
    s,/var/lib/kvd,$work/place,; /^tls/d" > "$work/kvd.conf"
  "$BIN/kvd" --config "$work/kvd.conf" --check --replicas 3
}
ok "kvd accepts the commented settings for a three-node cluster" three
done_testing
