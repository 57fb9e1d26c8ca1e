#!/bin/bash
# tests/lib/hermetic.sh - removes the user's kvd settings from the environment of tests.
#
# Sourced by scripts/rung.sh, which starts every test, and by tests/e2e/lib.sh, for
# scripts that are run by hand.

# shellcheck disable=SC2046  # variable names contain no spaces
unset $(compgen -e KVCTL_) KVD_CONF KVD_BUG KVD_FAILPOINTS KVD_WHOLE_S
# Variables of the Makefile, also when a calling make passes them on.
unset NODE LINK NODES REPLICAS NGROUPS SECURE LEAD CLUSTER_DIR PORT_BASE READY_SECONDS \
  NODE_ORIGIN LINK_ORIGIN NODES_ORIGIN NGROUPS_ORIGIN PORT_BASE_ORIGIN PREFIX DESTDIR STAGE \
  MAKEFLAGS MFLAGS MAKELEVEL
# Read by kvd, kvctl and the clients that tests use.
unset NOTIFY_SOCKET JOURNAL_STREAM TRACEPARENT REDISCLI_AUTH \
  http_proxy https_proxy all_proxy HTTP_PROXY HTTPS_PROXY ALL_PROXY
# kvctl looks for contexts here. A test that creates contexts sets its own directory.
export XDG_CONFIG_HOME=/nonexistent
