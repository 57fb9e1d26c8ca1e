#!/bin/bash
# tests/apps/shell/sales.sh - queues sales, and adds them up in a worker.
#
# Bug: the worker assumes that a job runs only once.
. "$(dirname "$0")/app.sh"

# work OPTION...: runs a worker.
work() {
  local when=--at-end
  ! has_bug || when=''
  kvctl queue work sales "$@" -- sh -c "kvctl txn $when"' then incr total "$(cat)" then incr "counted/$KVCTL_JOB" 1' > /dev/null
}

step() {
  kvctl queue push sales 25 > /dev/null && work --count 1
}

check() {
  local counts
  work --drain || fail "cannot finish the remaining jobs"
  counts=$(kvctl range --prefix counted/) || fail "cannot read the sales"
  ! grep -vE $'^$|\t1$' <<< "$counts" || fail "a sale was counted more than once"
}

main "$@"
