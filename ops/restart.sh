#!/bin/bash
# ops/restart.sh - restarts this machine's kvd when the cluster can spare it.
#
#   restart             if its program or one of its libraries was replaced
#   restart --always    also if not: for new settings
#
# The nodes queue for the lock kvd/restart. Its holder goes on only if the cluster is whole
# and can do without this node, and keeps the lock until it is whole again. So if a holder
# dies, or its node does not come back, the next one does nothing.
#
# Exit status 0: restarted, or nothing to do. 1: not now; kvd-restart.service tries again.
# Env: KVD_CONF (/etc/kvd/kvd.conf); KVD_WHOLE_S (600), how long the cluster may take to be
#      whole after the restart.
set -u
export KVD_CONF=${KVD_CONF:-/etc/kvd/kvd.conf}
healthy_s=${KVD_WHOLE_S:-600}
self=$(realpath "$0")

unit() {
  systemctl show --value -p "$1" kvd.service
}

postpone() {
  echo "kvd is not restarted: $1. By hand: systemctl restart kvd" >&2
  exit 1
}

runs_old_code() {
  grep -qE '^[^ ]+ ..x. .* /.* \(deleted\)$' "/proc/$1/maps"
}

# Sets id and nodes, from what the running node has told systemd.
node_read() {
  [[ $(unit StatusText) =~ ^node=([0-9]+)\ .*\;\ nodes=([0-9]+)$ ]] || postpone "it does not say which node it is"
  id=${BASH_REMATCH[1]} nodes=${BASH_REMATCH[2]}
}

# Settings that were changed since the start must not keep the node down.
settings_check() {
  local user output as=()
  user=$(unit User)
  [ -z "$user" ] || as=(runuser -u "$user" --)
  output=$("${as[@]}" kvd --config "$KVD_CONF" --check 2>&1) || {
    echo "$output" >&2
    postpone "it would not start again"
  }
}

# healthy_within SECONDS: is the cluster whole, and can it spare this node?
healthy_within() {
  local output end=$((SECONDS + $1))
  until output=$(kvctl check --without "$id" 2>&1); do
    if [ $SECONDS -ge $end ]; then
      echo "$output" >&2
      return 1
    fi
    sleep 0.5
  done
}

is_ready() {
  [[ $(unit StatusText) == "node=$id ready"* ]]
}

# Under the lock. The process PID is to be replaced; the queue may have been long.
restart_locked() {
  local end
  [ "$(unit MainPID)" = "$1" ] || exit 0
  node_read
  settings_check
  healthy_within $((healthy_s / 60)) || postpone "the cluster is not whole, or cannot spare node $id"
  echo "restarting node $id"
  systemctl restart kvd.service || exit 1
  end=$((SECONDS + healthy_s))
  until is_ready || [ $SECONDS -ge $end ]; do
    sleep 0.2
  done
  if ! healthy_within $((end - SECONDS)); then
    echo "node $id was restarted, but the cluster is not whole again; see: kvctl check" >&2
    exit 1
  fi
  echo "node $id is back, and the cluster is whole"
}

case ${1:-} in
  '' | --always) ;;
  --turn) restart_locked "$2"; exit ;;
  *) echo "usage: $0 [--always]" >&2; exit 2 ;;
esac

pid=$(unit MainPID) || exit 1
if [ "$pid" = 0 ]; then
  echo "kvd is stopped, and stays so"
  exit 0
fi
[ -r "/proc/$pid/maps" ] || postpone "only root can see what it runs"
if [ $# -eq 0 ] && ! runs_old_code "$pid"; then
  echo "kvd runs the program and the libraries that are installed"
  exit 0
fi
node_read
if [ "$nodes" = 1 ]; then
  settings_check
  echo "restarting node $id, which is alone"
  exec systemctl restart kvd.service
fi
# It is this machine's cluster, whatever the caller's kvctl talks to.
unset KVCTL_ENDPOINTS
cd / || exit 1
KVCTL_CONTEXT=none kvctl lock kvd/restart --ttl 1m --timeout 1m -- "$self" --turn "$pid" || {
  [ "$(unit MainPID)" != "$pid" ] || echo "node $id goes on as it is" >&2
  exit 1
}
# Another upgrade may have come meanwhile.
pid=$(unit MainPID)
if [ "$pid" != 0 ] && runs_old_code "$pid"; then
  postpone "it was replaced once more"
fi
