#!/bin/bash
# ops/restart.sh - restarts the local kvd if the cluster can tolerate its absence.
#
#   restart             only if the binary or one of its libraries was replaced
#   restart --always    in any case, for example to apply new settings
#
# The nodes queue for the lock kvd/restart. The holder restarts its node only if the cluster
# is healthy and stays available without that node, and holds the lock until the cluster is
# healthy again. If a holder dies or its node does not return, the next holder's health check
# fails, so at most one node is down.
#
# Exit status: 0 restarted, or nothing to do; 1 postponed (kvd-restart.service retries).
# Env: KVD_CONF (/etc/kvd/kvd.conf); KVD_WHOLE_S (600), the seconds to wait for a healthy
#      cluster after the restart.
set -u
export KVD_CONF=${KVD_CONF:-/etc/kvd/kvd.conf}
healthy_s=${KVD_WHOLE_S:-600}
self=$(realpath "$0")

unit() {
  systemctl show --value -p "$1" kvd.service
}

postpone() {
  echo "kvd was not restarted: $1. To restart it anyway: systemctl restart kvd" >&2
  exit 1
}

runs_old_code() {
  grep -qE '^[^ ]+ ..x. .* /.* \(deleted\)$' "/proc/$1/maps"
}

# Sets id and nodes from the status line that the running node has sent to systemd.
node_read() {
  [[ $(unit StatusText) =~ ^node=([0-9]+)\ .*\;\ nodes=([0-9]+)$ ]] || postpone "its status has no node ID"
  id=${BASH_REMATCH[1]} nodes=${BASH_REMATCH[2]}
}

# Settings that were edited since the last start must not prevent the next start.
settings_check() {
  local user output as=()
  user=$(unit User)
  [ -z "$user" ] || as=(runuser -u "$user" --)
  output=$("${as[@]}" kvd --config "$KVD_CONF" --check 2>&1) || {
    echo "$output" >&2
    postpone "kvd --check failed"
  }
}

# healthy_within SECONDS: waits until the cluster is healthy and tolerates this node's absence.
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

# A node reports impaired links only once it has caught up. A restart does not repair them.
is_ready() {
  [[ $(unit StatusText) =~ ^node=$id\ (ready|waiting:\ this\ node\ is\ impaired) ]]
}

# restart_locked PID: runs under the lock. Does nothing if process PID exited during the wait.
restart_locked() {
  local end
  [ "$(unit MainPID)" = "$1" ] || exit 0
  node_read
  settings_check
  healthy_within $((healthy_s / 60)) || postpone "the cluster is unhealthy or needs node $id"
  echo "restarting node $id"
  systemctl restart kvd.service || exit 1
  end=$((SECONDS + healthy_s))
  until is_ready || [ $SECONDS -ge $end ]; do
    sleep 0.2
  done
  if ! healthy_within $((end - SECONDS)); then
    echo "node $id was restarted, but the cluster is still unhealthy; run: kvctl check" >&2
    exit 1
  fi
  echo "node $id is back, and the cluster is healthy"
}

case ${1:-} in
  '' | --always) ;;
  --turn) restart_locked "$2"; exit ;;
  *) echo "usage: $0 [--always]" >&2; exit 2 ;;
esac

pid=$(unit MainPID) || exit 1
if [ "$pid" = 0 ]; then
  echo "kvd is not running; nothing to restart"
  exit 0
fi
[ -r "/proc/$pid/maps" ] || postpone "cannot read /proc/$pid/maps; run this as root"
if [ $# -eq 0 ] && ! runs_old_code "$pid"; then
  echo "kvd already runs the installed binary and libraries"
  exit 0
fi
node_read
if [ "$nodes" = 1 ]; then
  settings_check
  # The start may refuse this, and kvd --check cannot read the cluster of a running node.
  listed=$(sed 's/[#;].*//' "$KVD_CONF" | grep -oE '(^|[^[:alnum:]])[0-9]+\s*=' | wc -l)
  [ "$listed" -le 1 ] ||
    postpone "it runs alone, but initial-cluster lists other nodes; see kvctl check"
  echo "restarting node $id, the only node of its cluster"
  exec systemctl restart kvd.service
fi
# Use the local node's cluster, regardless of the caller's kvctl configuration.
unset KVCTL_ENDPOINTS
cd / || exit 1
KVCTL_CONTEXT=none kvctl lock kvd/restart --ttl 1m --timeout 1m -- "$self" --turn "$pid" || {
  [ "$(unit MainPID)" != "$pid" ] || echo "node $id keeps running without a restart" >&2
  exit 1
}
# Another upgrade may have been installed during the restart.
pid=$(unit MainPID)
if [ "$pid" != 0 ] && runs_old_code "$pid"; then
  postpone "its files were replaced again"
fi
