#!/bin/bash
# docs/examples/outbox.sh - transactional outbox: a mail is sent only for a stored order.
#
#   outbox.sh                  stores two orders, repeats one, and sends their mails
#   outbox.sh order ID ITEM    stores an order and its mail in one transaction
#   outbox.sh relay [OPTION]   sends all queued mails; takes options of `queue work`
#
# The order and the queue may be in different Raft groups. The directory $OUTSIDE
# simulates the mail server.
set -eu
export OUTSIDE=${OUTSIDE:-$(mktemp -d)}

case ${1:-} in
  order) # Exit status 1 if the order exists; no second mail is queued.
    kvctl txn if exists "order/$2" = false \
      then put "order/$2" "$3" then add '{shop}q/' "order $2: thank you for the $3" > /dev/null
    ;;
  relay)
    kvctl queue work shop --drain "${@:2}" -- "$0" send
    ;;
  send) # May run twice for a job, so the mail server deduplicates by KVCTL_JOB.
    cat > "$OUTSIDE/mail-$KVCTL_JOB"
    kvctl txn --at-end then incr mails/sent 1
    ;;
  '')
    "$0" order "$$-1" lamp
    "$0" order "$$-2" chair
    "$0" order "$$-2" chair || echo "order $$-2 was there already"
    "$0" relay
    awk 1 "$OUTSIDE"/mail-*
    ;;
  *)
    echo "usage: $0 [order ID ITEM | relay]" >&2
    exit 2
    ;;
esac
