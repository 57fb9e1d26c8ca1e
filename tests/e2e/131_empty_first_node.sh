#!/bin/bash
# tests/e2e/131_empty_first_node.sh - the first node of a grown cluster does not serve an empty store after losing its disk.
# Tier: long
#
# The members are of this version without TLS, and of the latest release with and without it.
# shellcheck disable=SC2317  # functions that ok() calls
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/released.sh"
released_or_skip
plan 49

pids=()
at() { echo "127.0.0.1:$(client_port "$1")"; }
# on NODE COMMAND...: kvctl through that node.
on() { "$BIN/kvctl" "${login[@]}" --timeout 60s --endpoints "$(at "$1")" "${@:2}"; }
on_all() { "$BIN/kvctl" "${login[@]}" --timeout 60s --endpoints "$(at 1),$(at 2),$(at 3)" "$@"; }
# start NODE PROGRAMS FLAG...
start() {
  local tls=()
  [ -z "$certs" ] || tls=(--tls "$certs/node$1")
  # shellcheck disable=SC2086
  "$2/kvd" --data-dir "$home/n$1" --listen "$(at "$1")" $KVD_ARGS "${tls[@]}" "${@:3}" >> "$home/log$1" 2>&1 &
  pids[$1]=$!
}
start_first() { start 1 "$BIN" --id 1 --groups 2 "$@"; }
stop() { local i; for i; do kill "${pids[i]}" && wait "${pids[i]}" || return; done; }
lose_first() { stop 1 && rm -r "$home/n1"; }
readyz() { curl -sS --noproxy '*' "http://127.0.0.1:$(http_port 1)/readyz?verbose"; }
both_ways='*kvctl *node replace 1*--standalone*'

grow() {
  local i join
  start 1 "$1" --id 1 --groups 2
  within 30 on 1 put greeting hello || return
  for i in 2 3; do
    join=$(on 1 node add "$i" --listen "$(at "$i")" | tee "$home/added" | grep -oP -- '--join \K\S+') || return
    start "$i" "$1" --join "$join"
  done
  within 60 on 1 check --without 1
}

# scenario NAME PROGRAMS CERTIFICATES
scenario() {
  home=$work/$1 certs=$3 login=()
  [ -z "$certs" ] || login=(--context "$certs/root")
  mkdir "$home"
  ok "$1: a single node grows to three" grow "$2" || done_testing
  if [ "$2" = "$BIN" ]; then
    ok "node add names the first node" grep 'Node 1 .* --initial-cluster-state existing' "$home/added"
    says "so does check, which passes" 0 '*node 1 would bootstrap*' on 2 check
    must stop 1
    start_first --initial-cluster-state existing
    must within 60 on 1 check --without 1
    is_silent() { on 2 check > "$home/check" && ! grep bootstrap "$home/check"; }
    ok "the setting ends that" is_silent
    says "and node add is silent too" 0 '!(*bootstrap*)' on 2 node add --listen "$(at 4)" --dry-run
  fi

  must lose_first
  kill -STOP "${pids[2]}" "${pids[3]}"
  start_first
  ok "while the members are paused, the empty node serves" within 30 on 1 put own data
  kill -CONT "${pids[2]}" "${pids[3]}"
  ok "once they dial, /readyz explains both ways out" within 30 fits 0 "$both_ways" readyz
  says "so does check" 1 "$both_ways" on 1 check
  says "and the log" 0 "$both_ways" grep 'serving=no' "$home/log1"
  says "it refuses even stale reads" '[1-9]' '*another cluster*' on 1 --timeout 1s get own --level stale
  is "kvctl with all endpoints uses the real cluster" hello on_all get greeting
  says "also for check" 1 '*node 1 is*' on_all check
  must stop 1
  ok "--standalone confirms it" "$BIN/kvd" --data-dir "$home/n1" --standalone
  start_first
  ok "it then reports the dials" within 30 fits 1 '*refuses connections from*' on 1 check
  is "and serves its data" data on 1 get own

  # On a busy machine the dial may come too late, which displaces the node instead.
  starts_blank() { lose_first && start_first && within 30 fits 0 "$both_ways" readyz && readyz | grep 'directory is empty'; }
  ok "an empty node that is dialed at once waits" within 30 starts_blank
  ok "node replace admits it" within 30 on 2 node replace 1 --wait 1m
  is "it has the cluster's data" hello on 1 get greeting
  ok "the nodes stop" stop 1 2 3
}

shopt -s extglob
must "$BIN/kvctl" cert create "$work/prod" "$(at 1)" "$(at 2)" "$(at 3)"
scenario current "$BIN" ""
scenario released "${release_bin[${releases[-1]}]}" ""
scenario released-tls "${release_bin[${releases[-1]}]}" "$work/prod"
done_testing
