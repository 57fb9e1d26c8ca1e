#!/bin/bash
# tests/bench/locked.sh - starts a secure cluster next to the plain one, for tls.sh and storm.sh.
#
# Sourced. After both_up there are three ways to connect:
#
#   open   the cluster without --tls
#   root   the secure cluster with root's certificate: TLS, but no permission lookups
#   user   the secure cluster with a secret. The user has permissions on 16 prefixes and
#          inherits 16 more from a role, including those that the load needs
# shellcheck source=tests/bench/lib.sh
. "$(dirname "${BASH_SOURCE[0]}")/lib.sh"

locked_dir=$work/locked
locked_base=$((PORT_BASE + 5))
user_url=

# at WAY COMMAND...: runs COMMAND with that way's cluster and kvctl login.
at() {
  case $1 in
    open) KVCTL_ENDPOINTS=$(hosts) "${@:2}" ;;
    root) CLUSTER_DIR=$locked_dir PORT_BASE=$locked_base KVCTL_CONTEXT=bench "${@:2}" ;;
    user) CLUSTER_DIR=$locked_dir PORT_BASE=$locked_base KVCTL_ENDPOINTS=$user_url "${@:2}" ;;
  esac
}

hosts() {
  echo "127.0.0.1:$(client_port 1),127.0.0.1:$(client_port 2),127.0.0.1:$(client_port 3)"
}

first_pid() {
  cat "$CLUSTER_DIR/n1/pid"
}

locked_finish() {
  [ ! -d "$locked_dir" ] || at root cluster wipe > /dev/null 2>&1
}
at_exit locked_finish

users_make() {
  local secret dir=$XDG_CONFIG_HOME/kvctl/bench
  mkdir -p "${dir%/*}"
  cp -rp "$locked_dir/tls/root" "$dir"
  echo "kvds://$(at root hosts)" > "$dir/url"
  quietly at root "$BIN/kvctl" user add role --no-login all:bench/ all:storm/ all:role{1..14}/
  secret=$(at root "$BIN/kvctl" user add shop like:role all:shop{1..16}/ | grep -m 1 -oE 'kvd_[A-Za-z0-9]{32}') ||
    die "cannot create the user"
  user_url="kvds://shop:$secret@$(at root hosts)/?ca=$dir/ca.crt"
}

# both_up CLIENTS: starts both clusters, with capacity for CLIENTS connections per node.
both_up() {
  [ -x "$BIN/kvstorm" ] || die "$BIN/kvstorm is not built; run: make $BIN/kvstorm"
  ulimit -n "$(ulimit -Hn)"
  [ "$(ulimit -n)" -gt $(($1 + 1000)) ] || die "$1 clients need more open files than $(ulimit -n); ask for fewer"
  export KVD_ARGS="${KVD_ARGS:-} --max-connections $((($1 + 500) * 4 / 3))" # A quarter is for logins.
  quietly up 3
  SECURE=1 quietly at root up 3
  users_make
}
