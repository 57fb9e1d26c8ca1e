#!/bin/bash
# tests/apps/shell/backends.sh - writes a load balancer's configuration from the list of backends.
#
# Bug: a pipeline hides the failure of kvctl, so an outage installs an empty list.
. "$(dirname "$0")/app.sh"

step() {
  if [ ! -e deployed ]; then
    kvctl txn then put backend/a 10.0.0.7:80 then put backend/b 10.0.0.8:80 > /dev/null || return
    touch deployed
  fi
  has_bug || set -o pipefail
  kvctl range --prefix backend/ | sed 's/^/server /' > balancer.new || return
  mv balancer.new balancer.conf
  grep -q ^server balancer.conf || fail "the load balancer has no backend"
}

main "$@"
