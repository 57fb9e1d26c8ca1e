#!/bin/bash
# docs/examples/saga.sh - saga: books all parts of a trip, or cancels the booked parts.
#
#   saga.sh                 books two trips, of which one fails for lack of a car
#   saga.sh start CITY      starts booking a trip
#   saga.sh work [OPTION]   runs all queued steps; takes options of `queue work`
#
# A job is "book|cancel STEP CITY". One transaction completes a job and enqueues the
# next, so a saga whose worker is killed resumes at the same step. A booking that
# fails on its third attempt or later cancels the trip. A cancellation that keeps
# failing becomes a dead job, which `kvctl queue dead trips` lists.
# The directory $OUTSIDE simulates the three booking systems.
set -eu
export OUTSIDE=${OUTSIDE:-$(mktemp -d)}
steps=(flight hotel car)

# book and cancel must be idempotent. Pass KVCTL_JOB to a real system as idempotency key.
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
    elif book "${steps[step]}" "$city"; then
      did=booked next=$((step + 1))
    elif [ "$KVCTL_TRY" -ge 3 ]; then
      did=failed verb=cancel next=$step # The failed attempts may have had an effect.
    else
      exit 1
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
