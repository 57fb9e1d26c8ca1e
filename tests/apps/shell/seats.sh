#!/bin/bash
# tests/apps/shell/seats.sh - sells the three seats of each show.
#
# Bug: it counts the tickets and then adds one, although another may have been sold meanwhile.
. "$(dirname "$0")/app.sh"

# The customers of the two copies arrive half a second apart, so they rarely overlap.
await_customer() {
  local ms=$((${EPOCHREALTIME//[.,]/} / 1000 + 500 * KVJEPSEN_COPY))
  sleep "$(printf '0.%03d' $((999 - ms % 1000)))"
}

step() {
  local show sold
  await_customer
  show=$((EPOCHSECONDS / 3))
  sold=$(kvctl count --prefix "ticket/$show/") && ((sold < 3)) || return
  if has_bug; then
    kvctl put "ticket/$show/$SRANDOM" sold > /dev/null
  else
    kvctl cas --absent "ticket/$show/$sold" sold > /dev/null
  fi
}

check() {
  local tickets
  tickets=$(kvctl range --prefix ticket/) || fail "cannot read the tickets"
  ! cut -d / -f 2 <<< "$tickets" | uniq -c | grep -vE '^ *[123] ' || fail "a show has more tickets than seats"
}

main "$@"
