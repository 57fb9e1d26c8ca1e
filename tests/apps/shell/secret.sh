#!/bin/bash
# tests/apps/shell/secret.sh - signs with a shared secret, which its first user creates.
#
# Bug: it takes a failed read for a missing key, and replaces the secret.
. "$(dirname "$0")/app.sh"

step() {
  local secret
  if secret=$(kvctl get secret); then
    echo "$secret" >> used
  elif has_bug; then
    kvctl put secret "$SRANDOM" > /dev/null
  else
    kvctl cas --absent secret "$SRANDOM" > /dev/null
  fi
}

check() {
  local count
  count=$(sort -u used | wc -l)
  ((count == 1)) || fail "the signatures have $count different secrets"
}

main "$@"
