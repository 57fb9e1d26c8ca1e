#!/bin/bash
# tests/e2e/365_systemd_service.sh - kvd runs with the restrictions of its unit; rolling restarts.
# Tier: long
#
# Three secured nodes, each with a directory that stands for a machine. service.py stands in for
# systemd and systemctl.
. "$(dirname "$0")/lib.sh"
plan 33

jailed=
if ! command -v systemd-analyze > /dev/null; then
  jailed="systemd-analyze is not installed"
elif grep -qs fsanitize "$BIN/flags"; then
  jailed="sanitizers make additional system calls"
fi
[ -z "$jailed" ] || export NO_JAIL=1
chmod 755 "$work"
mkdir "$work/bin"
cp "$BIN/kvd" "$BIN/kvctl" "$work/bin/"
ln -s "$e2e/service.py" "$work/bin/systemctl"
must test -x "$work/bin/systemctl" # Otherwise PATH would lead to this machine's systemd.
cd "$work" || exit 1

# at NODE COMMAND...: on that machine.
at() { NODE=$work/$1 KVD_CONF=$work/$1/kvd.conf PATH=$work/bin:$PATH "${@:2}"; }
unit() { at "$1" systemctl "${@:2}" kvd.service; }
restart() { at "$1" "$e2e/../../ops/restart.sh" "${@:2}"; }
# As dpkg does it: a new file under the old name.
upgrade() { cp "$BIN/kvd" "$1/bin/new" && mv "$1/bin/new" "$1/bin/kvd"; }
give() { [ "$(id -u)" -ne 0 ] || ! unshare -m true || chown -R 65534:65534 "$@"; }
machine() {
  mkdir -p "$1/bin" "$1/state"
  upgrade "$1"
  give "$1/state"
  printf '%s\n' "data-dir = $work/$1/state/node" "groups = 2" "journal-bytes = 4M" "reserve-bytes = 1M" \
    "redis-deadline-ms = 60000" "${@:2}" > "$1/kvd.conf"
}
stop_all() {
  local node
  for node in alone n1 n2 n3; do
    [ ! -s "$work/$node/pid" ] || kill -KILL "$(cat "$work/$node/pid")"
  done 2> /dev/null
}
at_exit stop_all
told() { unit "$1" show --value -p StatusText | grep -e "$2"; }
# turns COMMAND...: prints the exit status, and the nodes' stops and starts in order.
turns() {
  : > "$work/turns"
  "$@" >&2
  echo "$? $(paste -sd ' ' "$work/turns")"
}

# ---- a single node ----

machine alone "id = 1" "listen = 127.0.0.1:$(client_port 4)"
NOTIFY_ABSTRACT=1 ok "a node says READY=1, also to an abstract socket" unit alone start
ok "its status follows" within 30 told alone '^node=1 ready: leads 2 of 2 groups.*; nodes=1$'
reloaded() { kill -HUP "$(cat alone/pid)" && KVCTL_ENDPOINTS=127.0.0.1:$(client_port 4) "$BIN/kvctl" --timeout 60s put after reload; }
ok "it survives the signal of systemctl reload, although it has no certificates" reloaded
is "with nothing new, it is not restarted" "0 " turns restart alone
upgrade alone
echo "groups = 3" >> alone/kvd.conf
is "nor with settings that would keep it down" "1 " turns restart alone
sed -i '$d' alone/kvd.conf
cp alone/kvd.conf alone/before.conf
first=127.0.0.1:$(client_port 4):$(peer_port 4) second=127.0.0.1:$(client_port 2):$(peer_port 2)
printf '%s\n' "[initial-cluster]" "1 = $first" "2 = $second" >> alone/kvd.conf
is "nor with a list of nodes that it never had" "1 " turns restart alone
echo "initial-cluster = 1=$first,2=$second" | cat alone/before.conf - > alone/kvd.conf
is "nor with that list on one line" "1 " turns restart alone
mv alone/before.conf alone/kvd.conf
is "otherwise a single node is restarted at once" "0 down alone up alone" turns restart alone
must unit alone stop
is "it reports STOPPING=1 and exits with status 0" "STOPPING=1 0" sh -c 'echo $(grep STOPPING alone/told) $(cat alone/status)'
is "a stopped node stays stopped" "0 " turns restart alone --always
echo "nonsense = 1" >> alone/kvd.conf
unit alone start
is "wrong settings are status 2, and an error in the journal" "2 <3>kvd:" sh -c 'echo $(cat alone/status) $(tail -n 1 alone/journal | cut -d " " -f 1)'
exits_with "each line there has a level and no time" 1 "" grep -vE '^<[3467]>[^0-9]' alone/journal
elsewhere() { JOURNAL_STREAM=1:1 "$BIN/kvd" --nonsense 2>&1 | cut -c 1-4; }
is "an inherited JOURNAL_STREAM changes nothing" "kvd:" elsewhere

# ---- three, secured, under the unit's restrictions ----

hosts=() list=()
for i in 1 2 3; do
  hosts+=("localhost:$(client_port $i)")
  list+=("$i = localhost:$(client_port $i):$(peer_port $i)")
done
# guide FROM TO: runs the kvctl commands of docs/install.md between two lines, in their
# order, on the administrator's machine. Fails if there are none.
guide() {
  local commands
  commands=$(sed -n "/$1/,/$2/p" "$e2e/../../docs/install.md" | grep '^kvctl ') &&
    XDG_CONFIG_HOME=$work/admin PATH=$work/bin:$PATH bash -ec "${commands/10.0.0.1 10.0.0.2 10.0.0.3/${hosts[*]}}"
}
must guide '^## Bootstrap a three-node cluster' '^systemctl start kvd'
root() { bin/kvctl --context prod/root --timeout 60s "$@"; }
for i in 1 2 3; do
  machine n$i "id = $i" "tls = $work/n$i/tls" "cold-bytes = 4096" "log-window = 16" "delta-bytes = 64K" \
    "scrub-pause-s = 1" "election-timeout-ms = 500" "[initial-cluster]" "${list[@]}"
  cp -r prod/node$i n$i/tls
  give n$i/tls
done
ok "the first of three is READY without a leader" unit n1 start
ok "and says what it waits for" within 30 told n1 '^node=1 waiting: .*; nodes=0$'
must unit n2 start
must unit n3 start
whole() { root check --without 1; }
ok "the cluster forms" within 60 whole
ok "the install guide yields a login that works" guide '^systemctl start kvd' '^## '
must unit n3 stop
echo 'twelve letters' > secret
work_do() {
  root put greeting hello && root user secret restart --password < ./secret &&
    root bench --mix get=4,put=4,range=1,incr=1,del=1 --clients 8 --keys 2000 --fill --count 4000 --warmup 0s
}
ok "it works under load, while node 3 is down" work_do
script() {
  redis-cli --tls --cacert prod/ca.crt --cert prod/root/tls.crt --key prod/root/tls.key -h localhost -p "$(client_port 1)" \
    eval 'redis.call("set", KEYS[1], cjson.encode({1})) return redis.call("get", KEYS[1])' 1 s
}
if command -v redis-cli > /dev/null; then is "runs scripts" "[1]" script; else skip "runs scripts" "no redis-cli"; fi
pages() {
  for page in metrics 'readyz?verbose' v1/cluster ''; do
    curl -fsS -H 'Accept: text/html' --cacert prod/ca.crt --cert prod/root/tls.crt --key prod/root/tls.key \
      "https://localhost:$(http_port "$1")/$page" || return
  done
}
ok "and serves its pages" within 30 pages 1

upgrade n1 && upgrade n2 && upgrade n3
is "without a login no node is restarted" "1 " turns restart n1
cp -r prod/user-restart n1/login
cp -r prod/user-restart n2/login
must bin/kvctl --timeout 60s login "kvds://restart@${hosts[0]}/?ca=prod/ca.crt" --secret-file secret --context "$work/n3/login"
KVD_WHOLE_S=1 is "nor while another one is down" "1 " turns restart n1
must unit n3 start
ok "node 3 catches up" within 60 whole
by_snapshot() { pages 3 | grep -E '^kvd_group_snapshots_installed_total.* [1-9]'; }
ok "by a snapshot" within 30 by_snapshot

upgrade n3
together() {
  local i status=0 pids=()
  for i in 1 2 3; do
    restart "n$i" &
    pids+=($!)
  done
  for i in "${pids[@]}"; do wait "$i" || status=1; done
  return "$status"
}
# The lock is ours until all three wait for it.
queued() {
  local all
  mkfifo gate
  root lock kvd/restart --ttl 1h -- cat gate &
  within 30 root lock info kvd/restart || return
  together &
  all=$!
  three_wait() { root lock info kvd/restart | grep '3 waiting'; }
  within 30 three_wait || echo "they did not queue" >> turns
  : > gate
  wait "$all"
}
in_turn() { turns queued | tee >(cat >&2) | grep -xE '0( down (n[123]) up \2){3}'; }
ok "all three are upgraded at once, and never two are down" in_turn
is "a second run restarts nothing" "0 " turns together
is "reads come from the disk afterwards" hello root get greeting
must root range --prefix bench/

must until_known root cluster set-w 3
KVD_WHOLE_S=1 is "a node that each write needs is not restarted" "1 " turns restart n1 --always
must until_known root cluster set-w majority

# With the permissions that docs/backup.md names.
backup() {
  local command jail=("$e2e/service.py" jail "$e2e/../../ops/kvd-backup.service")
  [ -z "$jailed" ] || jail=()
  read -ra command < <(sed -n "s,/var/lib/kvd-backup,$work/n1/state/backup,; s,^ExecStart=/usr,$work,p" "$e2e/../../ops/kvd-backup.service")
  mkdir n1/state/backup && give n1/state/backup n1/login && root user allow restart admin read,watch: &&
    at n1 "${jail[@]}" "${command[@]}" && bin/kvctl backup verify n1/state/backup/*.jsonl
}
ok "the command of kvd-backup.service works under its restrictions" backup

# Node 1 is replaced by something that does not start.
upgrade n2
printf '#!/bin/sh\nexit 7\n' > n1/bin/new && chmod 755 n1/bin/new && mv n1/bin/new n1/bin/kvd
is "a node may not come back" "1 down n1" turns restart n1
KVD_WHOLE_S=1 is "then the next one stays up" "1 " turns restart n2
must unit n2 stop
must unit n3 stop
is "no node has made a call that the filter refuses" "0 0" sh -c 'echo $(cat n2/status n3/status)'

# Shows that the filter is enforced and that these settings cause cold reads.
without_mincore() {
  sed 's/=mincore /=/' "$e2e/../../ops/kvd.service" > strict.service
  UNIT=$work/strict.service unit n2 start
  killed() { bin/kvctl --context prod/root --endpoints "${hosts[1]}" range --level stale --timeout 1s; grep -x -e -31 n2/status; }
  within 30 killed
}
if [ -z "$jailed" ]; then ok "without mincore in it a node is killed" without_mincore; else skip "the unit's filter" "$jailed"; fi
[ $test_failed -eq 0 ] || tail -n 15 ./*/journal | sed 's/^/# /'
done_testing
