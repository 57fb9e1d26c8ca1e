#!/bin/bash
# scripts/cluster.sh - starts, stops and deletes a cluster of local processes.
#
#   cluster.sh up         start what is stopped, wait until every group has a leader;
#                         with more NODES than there are, add them; after that, or with
#                         REPLICAS, also wait until all replicas are in place; with
#                         other NGROUPS than there are, add or remove groups and wait
#   cluster.sh down       stop all nodes, or those in make's NODE; keep their data
#   cluster.sh wipe       stop all nodes and delete their data
#   cluster.sh start I    start one node, do not wait
#   cluster.sh stop I     end one node cleanly
#   cluster.sh kill I...  end nodes with SIGKILL, and wait until they are gone
#   cluster.sh partition  cut the nodes in NODE off, or the link between the two in LINK
#   cluster.sh heal       end all cuts, as `down` does too, or that of make's NODE or LINK
#   cluster.sh wait       wait until every group has a leader
#   cluster.sh table      print the nodes
#
# A cluster lives in $CLUSTER_DIR: `params` (its nodes, the --groups that it was
# bootstrapped with, and its ports), `endpoints` (for kvctl),
# and nI/{data,log,pid} per node, with nI/join where it was added later. A process
# is ended only by its pid, and only when that pid runs our kvd with that node's data.
# `replicas` has "set" and the --replicas that the first nodes formed the cluster with, if any.
# `growing` exists until added nodes have their replicas.
# A secured one also has tls/ (of kvctl cert create; tls/root is kvctl's context), and
# `door`, which says "moving" or "locked".
#
# Env: BIN (build), CLUSTER_DIR (cluster), NODES (3), NGROUPS (8), PORT_BASE (7400),
#      SECURE (1: with TLS and authentication), KVD_ARGS (more flags for kvd),
#      LEAD (the node that is started with --lead),
#      REPLICAS (5 from five nodes on, otherwise 3, or 1 on one node).
#      X_ORIGIN=file says that X is make's default; see cluster_variables.sh.
set -u

BIN=${BIN:-build}
CLUSTER_DIR=${CLUSTER_DIR:-cluster}
KVD_ARGS=${KVD_ARGS:-}
NODES=${NODES:-} NGROUPS=${NGROUPS:-} PORT_BASE=${PORT_BASE:-}
here= # What make needs to hear, so that it means this cluster and no other.
[ "$CLUSTER_DIR" = cluster ] || here=" CLUSTER_DIR=$(printf %q "$CLUSTER_DIR")"
asked_nodes=${NODES//[[:space:]]/} # Files of variables leave line ends.
asked_groups=${NGROUPS//[[:space:]]/}
asked_base=${PORT_BASE//[[:space:]]/}
LEAD=${LEAD:-}
LEAD=${LEAD//[[:space:]]/}
asked_replicas=${REPLICAS:-}
asked_replicas=${asked_replicas//[[:space:]]/}
asked_secure=${SECURE:-}
asked_secure=${asked_secure//[[:space:]]/}
[ "${NODES_ORIGIN:-}" = file ] && asked_nodes=
[ "${NGROUPS_ORIGIN:-}" = file ] && asked_groups=
[ "${PORT_BASE_ORIGIN:-}" = file ] && asked_base=

die() {
  echo "$1" >&2
  exit "${2:-1}"
}

# Numbers only, so that nothing else reaches arithmetic or a command line.
number() {
  [[ $2 =~ ^[0-9]{1,5}$ ]] || die "$1=$2 is not a number" 2
}

# lead_check NODES
lead_check() {
  [ -z "$LEAD" ] || { [[ $LEAD =~ ^[1-9][0-9]?$ ]] && [ "$LEAD" -le "$1" ]; } ||
    die "LEAD=$LEAD: expected a node number from 1 to $1" 2
}

# groups_check NGROUPS
groups_check() {
  number NGROUPS "$1"
  ((10#$1 >= 1 && 10#$1 <= 1023)) || die "NGROUPS=$1: expected 1 to 1023" 2
}

# replicas_check NODES
replicas_check() {
  local most=$(($1 < 7 ? $1 : 7))
  [ -z "$asked_replicas" ] || [[ $asked_replicas == [1-$most] ]] ||
    die "REPLICAS=$asked_replicas: with NODES=$1 a group can have 1 to $most replicas" 2
}

# Reads the cluster's parameters into nodes, groups, base and replicas_flag;
# fails when there is none.
load() {
  [ -f "$CLUSTER_DIR/params" ] || return 1
  [ -r "$CLUSTER_DIR/params" ] || die "$CLUSTER_DIR/ belongs to $(stat -c %U "$CLUSTER_DIR"); it was probably created with sudo. Continue as that user, or run: sudo chown -R $(id -un) $CLUSTER_DIR"
  read -r nodes groups base < "$CLUSTER_DIR/params" || return 1
  number nodes "$nodes" && number groups "$groups" && number base "$base"
  dir=$(cd "$CLUSTER_DIR" && pwd)
  replicas_flag=''
  [ ! -f "$dir/replicas" ] || read -r _ replicas_flag < "$dir/replicas"
  number replicas "${replicas_flag:-0}"
}

need() {
  load && return
  strays_say
  die "there is no cluster in $CLUSTER_DIR/; start one with: make up$here" 1
}

client_port() { echo $((base + 10 * $1)); }
peer_port() { echo $((base + 10 * $1 + 1)); }
http_port() { echo $((base + 10 * $1 + 2)); }

# Is this the pid of our kvd with node I's data? It may have been given to another
# program since: look at what it runs. Its path may have come through a symbolic link.
# No process is started for the question: everything here asks it again and again.
is_node() {
  local words i
  [[ $2 =~ ^[0-9]+$ ]] || return 1
  { mapfile -d '' -t words < "/proc/$2/cmdline"; } 2> /dev/null || return 1
  for ((i = 1; i < ${#words[@]}; i++)); do
    [ "${words[i - 1]}" = --data-dir ] && [ "${words[i]}" -ef "$dir/n$1/data" ] && return
  done
  return 1
}

# Prints the pid of a node that runs, else fails. kvd itself writes it into LOCK, in
# case our file was deleted, or written by a second `up` at the same time.
pid_of() {
  local file pid
  for file in "$dir/n$1/pid" "$dir/n$1/data/LOCK"; do
    pid=
    { read -r pid < "$file"; } 2> /dev/null
    is_node "$1" "$pid" && echo "$pid" && return
  done
  return 1
}

# Is this a kvd on its way out: killed, or without its memory already? It has its ports and
# its lock until the last thread has ended, which a busy disk delays.
is_dying() {
  local status
  [[ $1 =~ ^[0-9]+$ ]] || return 1
  { read -r -d '' status < "/proc/$1/status"; } 2> /dev/null
  [[ ${status:-} == Name:?kvd$'\n'* && $status != *State:?Z*Threads:?1$'\n'* ]] || return 1
  [[ $status != *VmSize:* ]] && return
  [[ $status =~ ShdPnd:.[0-9a-f]*([0-9a-f]{3}) ]] && ((0x${BASH_REMATCH[1]} & 0x100)) # SIGKILL
}

# Waits while node I is dying, 20 s at most.
outlive() {
  local file pid
  for file in "$dir/n$1/pid" "$dir/n$1/data/LOCK"; do
    pid=
    { read -r pid < "$file"; } 2> /dev/null
    for _ in {1..200}; do
      is_dying "$pid" || break
      sleep 0.1
    done
  done
}

# Was it removed from the cluster (kvctl node remove)? It says so before it ends, and then
# does not start again.
removed() {
  tail -n 100 "$dir/n$1/log" 2> /dev/null | awk '
    /^kvd [0-9]/ { gone = 0 }
    / was removed( from the cluster;|: the cluster does without it)/ { gone = 1 }
    END { exit !gone }'
}

# Does a process that we cannot name use node I's data? kvd locks that folder.
in_use() {
  [ -d "$dir/n$1/data" ] && command -v flock > /dev/null && ! flock -n "$dir/n$1/data" true
}

# Nodes of this cluster by their command lines, whatever became of their folders. Prints
# their pids with a space before each.
strays() {
  local file pid home
  [[ $CLUSTER_DIR == /* ]] && home=$CLUSTER_DIR || home=$PWD/$CLUSTER_DIR
  home=$(realpath -ms "$home") # As load() names it, which keeps symbolic links.
  while read -r file; do
    pid=${file//[^0-9]/}
    { tr '\0' '\n' < "$file"; } 2> /dev/null |
      awk -v home="$home/n" 'NR == 1 && $0 !~ /(^|\/)kvd$/ { exit }
        old == "--data-dir" && index($0, home) == 1 && substr($0, length(home) + 1) ~ /^[0-9]+\/data$/ { f = 1 }
        { old = $0 }
        END { exit !f }' && printf ' %s' "$pid"
  done < <(LC_ALL=C grep -laF -e "$home/n" /proc/[0-9]*/cmdline 2> /dev/null)
}

# Says how to end nodes whose folder was deleted or moved away while they ran.
strays_say() {
  local pids
  pids=$(strays)
  [ -z "$pids" ] && return
  die "$CLUSTER_DIR/ was deleted or moved while its kvd processes are still running. Stop them first: kill$pids"
}

# taken PORT...: prints the first of the ports that a socket listens on, and that
# socket's inode; fails when there is none.
taken() {
  cat /proc/net/tcp /proc/net/tcp6 2> /dev/null |
    awk -v ports="$*" '
      BEGIN { n = split(ports, p, " "); for (i = 1; i <= n; i++) port[sprintf(":%04X", p[i])] = p[i] }
      $4 == "0A" && (at = substr($2, length($2) - 4)) in port { print port[at], $10; f = 1; exit }
      END { exit !f }'
}

# Names the process that has a socket, as far as we may look.
holder() {
  local fd pid
  fd=$(find /proc/[0-9]*/fd -lname "socket:\[$1\]" -print -quit 2> /dev/null)
  pid=${fd#/proc/}
  pid=${pid%%/*}
  [ -n "$pid" ] || { echo "another program (see: sudo ss -ltnp)" && return; }
  echo "$(cat "/proc/$pid/comm" 2> /dev/null) (pid $pid)"
}

# What node I belongs to: the cluster that the first ones found, or the one it was added to.
membership() {
  local i out=
  [ -f "$dir/n$1/join" ] && echo "--join $(cat "$dir/n$1/join")" && return
  for ((i = 1; i <= nodes; i++)); do
    [ -f "$dir/n$i/join" ] && continue
    out="$out${out:+,}$i=127.0.0.1:$(client_port $i):$(peer_port $i)"
  done
  echo "--id $1 --initial-cluster $out${replicas_flag:+ --replicas $replicas_flag}"
}

ports_free() {
  local p socket
  read -r p socket < <(taken "$(client_port "$1")" "$(peer_port "$1")" "$(http_port "$1")") || return 0
  [ -d "$CLUSTER_DIR/n$1" ] && die "port $p of node $1 is taken by $(holder "$socket"); stop that process first"
  die "port $p is taken by $(holder "$socket"); choose other ports, for example: make up PORT_BASE=$((base + 200))$here"
}

# "open", "moving" or "locked".
auth_mode() {
  local state=open
  { read -r state < "$dir/door"; } 2> /dev/null
  echo "$state"
}

start() {
  local i=$1 home=$dir/n$1 secure=() lead=()
  [ "$i" != "$LEAD" ] || lead=(--lead)
  [ "$(auth_mode)" = open ] || secure=(--tls "$dir/tls/node$i")
  [ "$(auth_mode)" != moving ] || secure+=(--insecure)
  mkdir -p "$home/data" || exit 1
  # shellcheck disable=SC2046,SC2086 # Both are words without spaces of their own.
  setsid nohup "$kvd" $(membership "$i") --data-dir "$home/data" \
    --listen "127.0.0.1:$(client_port "$i")" --peer "127.0.0.1:$(peer_port "$i")" \
    --http "127.0.0.1:$(http_port "$i")" --groups "$groups" "${secure[@]}" "${lead[@]}" --partition-file "$dir/partition" $KVD_ARGS \
    < /dev/null >> "$home/log" 2>&1 &
  echo $! > "$home/pid"
  # Until the new process has become kvd, pid_of may know it at one moment and not at the next.
  for _ in {1..100}; do
    [ "/proc/$!/exe" -ef "$kvd" ] && pid_of "$i" > /dev/null && return
    kill -0 $! 2> /dev/null || return
    sleep 0.01
  done
}

# GET path of a node's HTTP port: prints the body; fails unless the status is 200.
http_get() {
  local status line
  exec 3<> "/dev/tcp/127.0.0.1/$(http_port "$1")" || return 1
  printf 'GET %s HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n' "$2" >&3
  read -r -t 5 _ status _ <&3
  while read -r -t 5 line <&3 && [ "$line" != $'\r' ]; do :; done
  timeout 5 cat <&3
  exec 3>&- 3<&-
  [ "$status" = 200 ]
}

# Seconds on a clock that nobody sets.
uptime_s() {
  local up
  read -r up _ < /proc/uptime
  echo "${up%.*}"
}

# Waits until every node says that each of its groups has a leader. The nodes that are named
# ran before: they may have been about to stop, and are then started, once.
wait_ready() {
  local limit=${READY_SECONDS:-60} start i waiting said=0 found=" $* "
  start=$(uptime_s)
  while :; do
    waiting=
    for ((i = 1; i <= nodes; i++)); do
      removed $i && continue
      if [[ $found == *" $i "* ]] && ! pid_of $i > /dev/null; then
        found=${found/ $i / }
        outlive $i
        removed $i && continue
        ports_free $i
        echo "node $i has exited; restarting it"
        start $i
      fi
      if ! pid_of $i > /dev/null; then
        echo "node $i exited during startup; the last lines of $CLUSTER_DIR/n$i/log:" >&2
        tail -n 15 "$dir/n$i/log" >&2
        return 1
      fi
      (http_get $i /readyz) > /dev/null 2>&1 || waiting="$waiting $i"
    done
    [ -z "$waiting" ] && return 0
    if [ $(($(uptime_s) - start)) -ge "$limit" ]; then
      echo "after $limit s these nodes are not ready:$waiting" >&2
      for i in $waiting; do
        echo "node $i (log: $CLUSTER_DIR/n$i/log) says:" >&2
        (http_get "$i" '/readyz?verbose') 2> /dev/null | head -n 20 >&2
      done
      return 1
    fi
    if [ $(($(uptime_s) - start)) -ge $((said + 5)) ]; then
      said=$(($(uptime_s) - start))
      echo "waiting for node$waiting ..."
    fi
    sleep 0.1
  done
}

table() {
  local i pid state
  printf '%-5s %-17s %-17s %-17s %-8s %s\n' NODE CLIENT PEER HTTP PID STATE
  for ((i = 1; i <= nodes; i++)); do
    state=running
    pid=$(pid_of $i) || { pid=- state=stopped; }
    ! removed $i || state=removed
    printf '%-5s %-17s %-17s %-17s %-8s %s\n' $i "127.0.0.1:$(client_port $i)" \
      "127.0.0.1:$(peer_port $i)" "127.0.0.1:$(http_port $i)" "$pid" "$state"
  done
}

endpoints_write() {
  local i all=
  for ((i = 1; i <= nodes; i++)); do
    removed $i || all=$all,127.0.0.1:$(client_port $i)
  done
  echo "${all#,}" > "$dir/endpoints"
  [ ! -f "$dir/tls/root/url" ] || url_write
}

# From now on kvctl comes with TLS, as root.
url_write() {
  echo "kvds://$(cut -d , -f 1-32 "$dir/endpoints")" > "$dir/tls/root/url"
}

# kvctl for this cluster, whatever the environment names.
ctl() {
  local where=(--endpoints "$(cat "$dir/endpoints")")
  [ ! -f "$dir/tls/root/url" ] || where=(--context "$dir/tls/root")
  KVCTL_ENDPOINTS='' KVCTL_CONTEXT='' KVCTL_OUTPUT=simple "$BIN/kvctl" "${where[@]}" "$@"
}

has_context() {
  [ -n "${KVCTL_CONTEXT:-}" ] || grep -qsvx none "${XDG_CONFIG_HOME:-${HOME:-}/.config}/kvctl/.current"
}

# The command with which the user reaches this cluster.
ctl_command() {
  if [ "$CLUSTER_DIR" = cluster ] && has_context; then
    echo "$BIN/kvctl --context none"
  elif [ "$CLUSTER_DIR" = cluster ]; then
    echo "$BIN/kvctl"
  elif [ -f "$dir/tls/root/url" ]; then
    echo "$BIN/kvctl --context $(printf %q "$CLUSTER_DIR/tls/root")"
  else
    echo "$BIN/kvctl --endpoints $(cat "$dir/endpoints")"
  fi
}

# ---- TLS and authentication ----

# The cluster is named "local". Its directory is renamed to tls/ when it is complete.
certificates_make() {
  local i hosts=()
  [ -d "$dir/tls" ] && return
  [ -x "$BIN/kvctl" ] || die "$BIN/kvctl does not exist; build it with: make"
  for ((i = 1; i <= nodes; i++)); do
    hosts+=("127.0.0.1:$(client_port $i)")
  done
  rm -rf "$dir/local"
  "$BIN/kvctl" cert create "$dir/local" "${hosts[@]}" --context none > /dev/null || exit 1
  rm "$dir/local/root/url"
  mv "$dir/local" "$dir/tls" || exit 1
}

# Root's certificate lasts a week: it is renewed when it is older than a day.
root_renew() {
  [ -n "$(find "$dir/tls/root/tls.crt" -mmin -1440 2> /dev/null)" ] ||
    "$BIN/kvctl" cert root "$dir/tls" > /dev/null || exit 1
}

# The authentication mode of node I: open, moving (optional) or locked (required).
auth_of() {
  local pid line
  pid=$(pid_of "$1") && line=$(tr '\0' '\n' < "/proc/$pid/cmdline") || return
  if ! grep -qx -e --tls <<< "$line"; then
    echo open
  elif grep -qx -e --insecure <<< "$line"; then
    echo moving
  else
    echo locked
  fi
}

# Restarts, one at a time, the nodes whose mode differs from the file `door`.
auth_roll() {
  local i
  for ((i = 1; i <= nodes; i++)); do
    if removed $i || [ "$(auth_of $i)" = "$(auth_mode)" ]; then
      continue
    fi
    echo "restarting node $i with $1"
    end TERM $i
    start $i
    wait_ready || exit 1
  done
}

# Secures a running cluster, resuming an interrupted attempt. Authentication stays optional
# while an unauthenticated client is connected.
auth_move() {
  local anonymous
  if [ "$(auth_mode)" = open ]; then
    echo moving > "$dir/door"
  fi
  if [ "$(auth_mode)" = moving ]; then
    auth_roll "--tls --insecure"
    url_write
    ctl --timeout 30s cluster upgrade > /dev/null || exit 1
    anonymous=$(ctl status 2> /dev/null | grep -E 'unauthenticated clients: [^ ,]+(,|$)') # Now.
    if [ -n "$anonymous" ]; then
      echo "$anonymous"
      echo "Give these programs users (kvctl help user) and kvds:// URLs, or stop them. Then run: make up SECURE=1$here"
      return
    fi
    echo locked > "$dir/door"
  fi
  auth_roll --tls
}

# If no node runs, authentication can be required from the start.
auth_prepare() {
  local i
  if [ "$asked_secure" = 1 ]; then
    certificates_make
    for ((i = 1; i <= nodes; i++)); do
      pid_of $i > /dev/null && break
    done
    [ $i -le "$nodes" ] || { echo locked > "$dir/door" && url_write; }
  fi
  [ ! -d "$dir/tls" ] || root_renew
}

# ---- replicas ----

# The replication factor: the most nodes that the map lists for a group.
replicas_now() {
  ctl --timeout 30s ring -o json | grep -oE '"replicas":\[[0-9,]+' |
    awk -F , 'NF > most { most = NF } END { print most + 0 }'
}

# Applies REPLICAS to a running cluster, and returns once every group has so many voters.
replicas_ask() {
  ctl --timeout 30s cluster set-replicas "$asked_replicas" --wait 30m > /dev/null || exit 1
}

# Waits until the added nodes have their replicas.
grow_finish() {
  echo "waiting until all replicas are in place ..."
  # Adding a node that has joined changes nothing; --wait then waits for its replicas.
  if [ -f "$dir/n$nodes/join" ] && ! removed "$nodes"; then
    ctl --timeout 30s node add "$nodes" --listen "127.0.0.1:$(client_port "$nodes")" \
      --wait 30m > /dev/null || exit 1
  fi
  rm "$dir/growing"
}

# Adds nodes until there are so many. An `up` that ends in between goes on at the next one:
# a node that was added and has no nI/join is told its line again.
grow() {
  local i line
  : > "$dir/growing"
  for ((i = nodes + 1; i <= $1; i++)); do
    ports_free $i
    mkdir -p "$dir/n$i/data" || exit 1
    if [ ! -f "$dir/n$i/join" ]; then
      line=$(ctl node add $i --listen "127.0.0.1:$(client_port $i)") || exit 1
      line=${line##* --join }
      echo "$line" > "$dir/n$i/join.new" && mv "$dir/n$i/join.new" "$dir/n$i/join"
    fi
    if [ -d "$dir/tls" ] && [ ! -f "$dir/tls/node$i/tls.crt" ]; then
      ctl cert node "$dir/tls" $i 127.0.0.1 > /dev/null || exit 1
    fi
    nodes=$i
    echo "$nodes $groups $base" > "$CLUSTER_DIR/params"
    endpoints_write
    echo "adding node $i, data in $CLUSTER_DIR/"
    start $i
  done
}

# ---- groups ----

# Applies NGROUPS to a running cluster, and sets groups_now. The nodes keep their --groups,
# which is part of the cluster's identity. A job that is under way is awaited only with NGROUPS.
groups_ask() {
  local ring
  if ! ring=$(ctl ring -o json 2> /dev/null); then
    [ -z "$asked_groups" ] && return
    ring=$(ctl --timeout 30s ring -o json) || exit 1
  fi
  groups_now=$(grep -o '"id":' <<< "$ring" | wc -l)
  [ -n "$asked_groups" ] || return 0
  if [ "$asked_groups" -ne "$groups_now" ] || [[ $ring == *'"job":'* ]]; then
    ctl --timeout 30s group set-count "$asked_groups" --wait 24h || exit 1
    groups_now=$asked_groups
  fi
}

# is_change_asked WANTED-NODES: would `up` do more than start nodes?
is_change_asked() {
  [ -n "$1$asked_groups$asked_replicas" ] || { [ "$asked_secure" = 1 ] && [ "$(auth_mode)" != locked ]; }
}

# Waits until these nodes answer. Without a majority, they never become ready.
wait_answering() {
  local i
  for i; do
    until [ -n "$( (http_get "$i" /readyz) 2> /dev/null)" ]; do
      pid_of "$i" > /dev/null || die "node $i exited during startup; see $CLUSTER_DIR/n$i/log"
      sleep 0.1
    done
  done
}

up() {
  local i to_start='' wanted='' running=() is_new='' placed='' groups_now left_stopped=''
  case ${asked_secure,,} in
    '') ;;
    1 | yes | true | on) asked_secure=1 ;;
    0 | no | false | off) asked_secure=0 ;;
    *) die "SECURE=$asked_secure: use SECURE=1 for TLS and authentication, or omit it" 2 ;;
  esac
  if load; then
    if [ "$asked_secure" = 0 ] && [ "$(auth_mode)" != open ]; then
      die "$CLUSTER_DIR/ is a secured cluster. Either keep it (make up$here), or delete it and its data (make wipe$here) and then: make up$here" 2
    fi
    if [ "${asked_nodes:-0}" -gt "$nodes" ] 2> /dev/null; then
      number NODES "$asked_nodes"
      [ "$asked_nodes" -le 64 ] || die "NODES=$asked_nodes: a cluster has 64 nodes at most" 2
      wanted=$asked_nodes
    elif [ -n "$asked_nodes" ] && [ "$asked_nodes" != "$nodes" ]; then
      die "$CLUSTER_DIR/ is a cluster of $nodes nodes, not $asked_nodes. Either keep it (make up$here), or delete it and its data (make wipe$here) and then: make up NODES=$asked_nodes$here" 2
    fi
    [ -z "$asked_groups" ] || groups_check "$asked_groups"
    if [ -n "$asked_base" ] && [ "$asked_base" != "$base" ]; then
      die "$CLUSTER_DIR/ uses PORT_BASE=$base, not $asked_base. Either keep it (make up$here), or start another beside it: make up CLUSTER_DIR=${CLUSTER_DIR}2 PORT_BASE=$asked_base" 2
    fi
    lead_check "${wanted:-$nodes}"
    replicas_check "${wanted:-$nodes}"
    partition_refuse_change "$wanted"
    selection_drop_foreign
    selection_for_up "$wanted"
    if [ -n "$LEAD" ] && i=$(pid_of "$LEAD") && ! grep -qzx -- --lead "/proc/$i/cmdline"; then
      die "node $LEAD runs without --lead. Stop the cluster (make down$here), and then: make up LEAD=$LEAD$here" 2
    fi
  else
    nodes=0
    selection_drop_foreign
    if [ -n "${NODE:-}" ]; then
      die "NODE=$NODE restarts a node, but there is no cluster in $CLUSTER_DIR/; for the number of nodes, use NODES" 2
    fi
    nodes=${asked_nodes:-3}
    groups=${asked_groups:-8}
    base=${asked_base:-7400}
    number NODES "$nodes"
    number NGROUPS "$groups"
    number PORT_BASE "$base"
    if [ "$nodes" -lt 1 ] || [ "$nodes" -eq 2 ] || [ "$nodes" -gt 64 ]; then
      die "NODES=$nodes: a cluster has 3 to 64 nodes (1 works too)" 2
    fi
    lead_check "$nodes"
    replicas_check "$nodes"
    groups_check "$groups"
    if [ "$base" -lt 1024 ] || [ "$base" -gt $((65535 - 10 * nodes - 2)) ]; then
      die "PORT_BASE=$base: expected 1024 to $((65535 - 10 * nodes - 2))" 2
    fi
    if [ -e "$CLUSTER_DIR" ] && [ -n "$(ls -A "$CLUSTER_DIR" 2> /dev/null)" ]; then
      die "$CLUSTER_DIR/ exists and is not a cluster; move it away" 2
    fi
    strays_say
    for ((i = 1; i <= nodes; i++)); do
      ports_free $i
    done
    mkdir -p "$CLUSTER_DIR" || exit 1
    is_new=1
    echo "$nodes $groups $base" > "$CLUSTER_DIR/params"
    echo "set $asked_replicas" > "$CLUSTER_DIR/replicas"
    load || die "$CLUSTER_DIR/params cannot be read back"
  fi

  [ -x "$kvd" ] || die "$BIN/kvd does not exist; build it with: make"
  for ((i = 1; i <= nodes; i++)); do
    outlive $i
    pid_of $i > /dev/null && running+=("$i") && continue
    outlive $i # It may have ended by itself just now.
    removed $i && continue
    [[ "$left_stopped " != *" $i "* ]] || continue
    ports_free $i
    to_start="$to_start $i"
  done
  endpoints_write
  auth_prepare
  if [ -n "$to_start" ]; then
    echo "starting node$to_start, data in $CLUSTER_DIR/"
    for i in $to_start; do
      start "$i"
    done
  fi
  if is_partitioned || [ -n "$left_stopped" ]; then
    # shellcheck disable=SC2086  # numbers
    wait_answering $to_start
    table
    echo
    [ -z "$left_stopped" ] || echo "Start the other nodes with: make up$here"
    ! is_partitioned || partition_say
    return
  fi
  wait_ready "${running[@]}" || exit 1
  [ "$asked_secure" != 1 ] || auth_move
  if [ -n "$wanted" ]; then
    # Set first where possible, so that the factor does not rise only to drop again.
    [ -z "$asked_replicas" ] || [ "$asked_replicas" -gt "$nodes" ] || replicas_ask
    grow "$wanted"
    wait_ready || exit 1
  fi
  if [ -f "$dir/growing" ]; then
    grow_finish
    placed=1
  fi
  if [ -n "$asked_replicas" ] && [ -z "$is_new" ]; then
    replicas_ask
    placed=1
  fi
  groups_now=$groups
  [ -n "$is_new" ] || groups_ask
  if [ -n "$placed" ]; then
    i=$(replicas_now)
    echo "the replication factor is $i"
    [ "$i" -ge 3 ] || echo "warning: with fewer than 3 replicas no node may fail"
  fi
  table
  if [ -n "$asked_nodes" ] && [[ $(table) == *' removed'* ]]; then
    echo "NODES counts removed nodes too; to add a node: make up NODES=$((nodes + 1))$here"
  fi
  local ctl secured=
  ctl=$(ctl_command)
  if [ -f "$dir/tls/root/url" ]; then
    secured=$'\n'"  $ctl user add shop all:shop/     (you are root; others need $CLUSTER_DIR/tls/ca.crt)"
    [ "$(auth_mode)" = locked ] || secured="$secured"$'\n'"  make up SECURE=1$here     (makes authentication mandatory; it is still optional)"
  fi
  cat << TEXT

$(table | grep -c ' running$') nodes are up, each of $groups_now groups has a leader. Next:
  $ctl put greeting hello
  $ctl get greeting
  $ctl status$secured
  make down$here          (stops it, keeps data)
  make wipe$here          (also deletes its data)
TEXT
}

# Ends nodes with a signal and waits; nodes that do not end in time are killed.
end() {
  local signal=$1 i pid waited=0 left killed=0
  shift
  for i in "$@"; do
    pid=$(pid_of "$i") && kill "-$signal" "$pid" 2> /dev/null
  done
  while :; do
    left=
    for i in "$@"; do
      pid_of "$i" > /dev/null && left="$left $i"
    done
    [ -z "$left" ] && break
    if [ $waited -ge 200 ] && [ $killed -eq 1 ]; then
      die "node$left cannot be stopped; the process may belong to another user"
    fi
    if [ $waited -ge 200 ]; then
      echo "node$left did not exit within 20 s; killing it" >&2
      for i in $left; do
        pid=$(pid_of "$i") && kill -KILL "$pid" 2> /dev/null
      done
      waited=0
      killed=1
    fi
    waited=$((waited + 1))
    sleep 0.1
  done
  for i in "$@"; do
    outlive "$i"
    # A process that ends has no command line any more, and gives its lock back last.
    for _ in {1..50}; do
      in_use "$i" || break
      sleep 0.1
    done
    in_use "$i" && die "node $i still runs, but not with $CLUSTER_DIR/n$i/data: the directory may have been moved. Stop the node first: kill $(cat "$dir/n$i/data/LOCK" 2> /dev/null)"
    rm -f "$dir/n$i/pid"
  done
}

down() {
  local selected
  identity_check
  selection_drop_foreign
  selected=$(node_list NODE) || exit
  if [ -n "$selected" ]; then
    # shellcheck disable=SC2086  # numbers
    end TERM $selected
    echo "stopped node $selected; start again with: make up$here"
    return
  fi
  # shellcheck disable=SC2046
  end TERM $(seq "$nodes")
  ! is_partitioned || { rm "$dir/partition" && echo "the partition has ended"; }
  echo "stopped; the data is in $CLUSTER_DIR/, start again with: make up$here"
}

# shellcheck source=scripts/cluster_partition.sh
. "$(dirname "$0")/cluster_partition.sh"
# shellcheck source=scripts/cluster_variables.sh
. "$(dirname "$0")/cluster_variables.sh"
kvd=$(cd "$BIN" 2> /dev/null && pwd)/kvd
# Without make, only `partition` reads NODE and LINK, and only three commands take nodes.
[ -n "${NODE_ORIGIN:-}" ] || [ "${1:-}" = partition ] || unset NODE LINK
[[ $# -le 1 || $1 == @(start|stop|kill) ]] || die "cluster.sh $1 acts on all nodes; for one node, use start, stop or kill" 2
case ${1:-} in
  up) up ;;
  down) need && down ;;
  wipe)
    if ! load; then
      strays_say
      echo "there is no cluster in $CLUSTER_DIR/"
      exit 0
    fi
    identity_check
    # shellcheck disable=SC2046
    end TERM $(seq "$nodes")
    for ((i = 1; i <= nodes; i++)); do
      rm -rf "${dir:?}/n$i"
    done
    rm -rf "${dir:?}/tls" "${dir:?}/local"
    rm -f "$dir/params" "$dir/endpoints" "$dir/door" "$dir/replicas" "$dir/growing" "$dir/partition"
    rmdir "$dir" 2> /dev/null
    echo "stopped and deleted $CLUSTER_DIR/"
    ;;
  start | stop | kill)
    need
    for node in "${2:-x}" "${@:3}"; do
      number node "$node"
      if [ "$node" -lt 1 ] || [ "$node" -gt "$nodes" ]; then
        die "there is no node $node, only 1 to $nodes" 2
      fi
    done
    case $1 in
      start)
        outlive "$2"
        pid_of "$2" > /dev/null || { ports_free "$2" && start "$2"; }
        ;;
      stop) end TERM "$2" ;;
      kill) end KILL "${@:2}" ;;
    esac
    ;;
  partition) need && partition ;;
  heal) need && heal ;;
  wait) need && wait_ready ;;
  table) need && table ;;
  *)
    echo "usage: cluster.sh up|down|wipe|start I|stop I|kill I...|partition|heal|wait|table" >&2
    exit 2
    ;;
esac
