#!/bin/bash
# tests/clients/faults/program.sh - the program for kvctl; see README.md.
set -u
export LC_ALL=C # For the decimal point of EPOCHREALTIME.
copy=$KVJEPSEN_COPY
pace=0.2

record() { echo "$EPOCHREALTIME $copy $*" >> "$KVJEPSEN_DIR/records"; }
is_stopped() { [ -e "$FAULTS_STOP" ]; }

# call KIND ARGUMENTS KVCTL-ARGUMENT...: records one command, and sets $output.
call() {
  local kind=$1 arguments=$2 began=$EPOCHREALTIME errors=$KVJEPSEN_DIR/errors.$BASHPID status
  shift 2
  output=$(kvctl "$@" 2> "$errors")
  status=$?
  case $status/$1 in
    0/*) ;;
    1/get) output=0 ;;
    1/put) arguments=0 ;;
    [34]/*) record "$kind $began failed $arguments # $(head -n 1 "$errors")" && return 1 ;;
    # Status 143 means that kvctl lock has stopped the command.
    5/* | 143/*) record "$kind $began unknown $arguments # $(head -n 1 "$errors")" && return 1 ;;
    *) echo "kvctl $* exited with status $status: $(< "$errors")" >&2 && exit 70 ;;
  esac
  record "$kind $began ok $arguments ${output//$'\n'/ }"
}

count() {
  local number=0
  until is_stopped; do
    number=$((number + 1))
    call incr '' incr "count/$copy"
    call txn $number txn 'then' incr "pair/$copy/a" 1 'then' incr "pair/$copy/b" 1 \
      'then' incr "txn/$copy/$number" 1 'then' incr total 1
    call create 1 put --if-rev 0 "new/$copy/$number" 1
    call session '' get --level session --token "$KVJEPSEN_DIR/session.$copy" total
    sleep $pace
  done
}

# hold NAME SECONDS BEGAN: the command under the lock. It believes that it holds the lock for as long as it runs.
hold() {
  local name=$1 end=$((SECONDS + $2)) token=${KVCTL_FENCE##*:} value
  record "lock $3 ok $name $token"
  while call get '' get "guarded/$name"; do
    value=$((output + 1))
    sleep $pace
    record "holds $name $token $EPOCHREALTIME"
    record "writing $name"
    call put "$name $token $value" put "guarded/$name" $value || break
    if ((SECONDS >= end)) || is_stopped; then
      break
    fi
  done
  exit 0
}

# contend NAME SECONDS [OPTION...]
contend() {
  local began status errors=$KVJEPSEN_DIR/errors.$BASHPID
  until is_stopped; do
    began=$EPOCHREALTIME
    kvctl lock "$1" --ttl "$FAULTS_TTL" "${@:3}" -- bash "$0" hold "$1" "$2" "$began" 2> "$errors"
    status=$?
    case $status in
      0) ;;
      1 | 3 | 4 | 5) record "lock $began failed $1 # status $status, $(tail -n 1 "$errors")" ;;
      137 | 143) record "lost $1 # $(tail -n 1 "$errors")" ;;
      *) echo "kvctl lock exited with status $status: $(< "$errors")" >&2 && exit 70 ;;
    esac
    sleep $pace
  done
}

# Records the lines "put KEY VALUE rev=N" and "mark pos=POSITION".
record_changes() {
  local type key value
  while read -r type key value _; do
    if [ "$type" = mark ]; then
      record mark
    else
      record "event $key $value"
    fi
  done
}

watch() {
  local watcher errors=$KVJEPSEN_DIR/errors.$BASHPID
  trap 'kill $watcher; exit' TERM
  while true; do
    kvctl watch --prefix pair/ --consistent --every $pace --from "$FAULTS_POSITION" 2> "$errors" > >(record_changes) &
    watcher=$!
    wait $watcher
    # A watch can otherwise fail only before its first response. A later restart would repeat events, which check.py rejects.
    if grep -q COMPACTED "$errors"; then
      record "compacted # $(tail -n 1 "$errors")"
      return
    fi
    echo "kvctl watch has ended: $(tail -n 1 "$errors")" >&2
    sleep $pace
  done
}

[ "${1:-}" != hold ] || hold "${@:2}"
trap 'kill $(jobs -p) 2> /dev/null; exit' TERM
watch &
count &
writers=($!)
contend short 0 &
writers+=($!)
contend long $((FAULTS_TTL * 3 / 2)) --wait 2 &
writers+=($!)
for writer in "${writers[@]}"; do
  wait "$writer" || exit
done
record 'done'
while true; do
  sleep $pace
done
