#!/bin/bash
# docs/examples/saga.sh - a trip is booked whole, or what was booked is cancelled again.
#
#   saga.sh                 all of it: one trip that works, and one that finds no car
#   saga.sh start CITY      begins a trip
#   saga.sh work [OPTION]   takes steps until there are none; options of `queue work`
#
# A job is "book|cancel STEP CITY". Its end and the next job are one transaction, so a
# saga that is killed anywhere goes on with the same step. A step that fails is tried
# again, and at last is a dead job, for a person to look at: kvctl queue dead trips.
# The folder $OUTSIDE stands for the three companies.
set -eu
export OUTSIDE=${OUTSIDE:-$(mktemp -d)}
steps=(flight hotel car)

# Both may be repeated. A real company gets KVCTL_JOB as its idempotency key.
sold_out() { [ "$1 $2" = "car venice" ]; }
book() { echo "$KVCTL_JOB" > "$OUTSIDE/$2-$1"; }
cancel() { rm -f "$OUTSIDE/$2-$1"; }

case ${1:-} in
  start)
    kvctl txn then put "trip/$2" begun then add '{trips}q/' "book 0 $2" > /dev/null
    ;;
  work)
    kvctl queue work trips --drain "${@:2}" -- "$0" step
    ;;
  step)
    read -r verb step city <<< "$(cat)"
    if [ "$verb" = cancel ]; then
      cancel "${steps[step]}" "$city"
      did=cancelled next=$((step - 1))
    elif sold_out "${steps[step]}" "$city"; then
      did=refused verb=cancel next=$((step - 1))
    else
      book "${steps[step]}" "$city"
      did=booked next=$((step + 1))
    fi
    case $next in
      -1) go=(put "trip/$city" cancelled) ;;
      "${#steps[@]}") go=(put "trip/$city" booked) ;;
      *) go=(add '{trips}q/' "$verb $next $city") ;;
    esac
    kvctl txn --at-end then "${go[@]}" then add '{diary}q/' "$city: ${steps[step]} $did"
    ;;
  '')
    "$0" start rome
    "$0" start venice
    "$0" work
    kvctl range --prefix '{diary}q/' | cut -f 2
    kvctl range --prefix trip/
    ;;
  *)
    echo "usage: $0 [start CITY | work]" >&2
    exit 2
    ;;
esac
