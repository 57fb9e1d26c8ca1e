#!/bin/bash
# tests/bench/features.sh - compares each feature through kvd's clients with etcd's clients.
#
#   features.sh            `make bench-features`
#
# features.tsv lists the rows, and README.md describes the method. Each load is a program:
#
#   PROGRAM ENDPOINTS OPERATION COUNT CALLERS PREFIX KEYS VALUE_BYTES SECONDS
#
# It warms up for a quarter of SECONDS, and prints the operations per second, its own CPU time
# per operation in microseconds, the number of operations including the warm-up, and p50 and p99
# of YCSB's inserts in ms. A failed request or a wrong result ends it, and this script, with status 1.
#
# Env: ROWS (all; patterns for names, as in "get:* range-*". "targets" selects the rows that have one.),
#      CLIENTS ("libkv go python asyncio"), ROUNDS (3), SECONDS_EACH (2),
#      LEAD (the node that runs with --lead; none), KVD_ARGS (more flags for kvd),
#      ETCD (the program; default: the etcd 3.5 of `make deps-bench`),
#      OUT (build/features: OUT.tsv has each run, and OUT.md the report).
lead=${LEAD:-} # lib.sh unsets it.
# shellcheck source=tests/bench/lib.sh
. "$(dirname "$0")/lib.sh"

clients=${CLIENTS:-libkv go python asyncio}
rounds=${ROUNDS:-3}
seconds=${SECONDS_EACH:-2}
out=${OUT:-$BUILD/features}
# A prefix, the number of keys and the bytes of a value.
declare -A data_sets=([small]="small/ 20000 100" [large]="large/ 200 100000" [records]="record/ 20000 1000")
# etcd has no client for C or asyncio, so those of Go and Python stand in.
declare -A etcd_client=([libkv]=go [go]=go [python]=python [asyncio]=python)

[[ $rounds =~ ^[1-9][0-9]*$ ]] || die "ROUNDS=$rounds: expected a whole number above 0"
[[ $seconds =~ ^[0-9]*\.?[0-9]+$ && $seconds == *[1-9]* ]] || die "SECONDS_EACH=$seconds: expected a number above 0"
for client in $clients; do
  [[ $client == @(libkv|go|python|asyncio) ]] || die "CLIENTS: $client is unknown; expected libkv, go, python or asyncio"
done

# Prints the rows that ROWS selects.
rows_select() {
  local patterns pattern row
  read -ra patterns <<< "${ROWS:-all}"
  grep -v '^#' tests/bench/features.tsv > "$work/offered"
  for pattern in "${patterns[@]}"; do
    while read -r row; do
      # shellcheck disable=SC2053
      [[ $pattern != all && ${row%%$'\t'*} != $pattern && ($pattern != targets || $row == *-) ]] || echo "$row"
    done < "$work/offered" | grep . ||
      die "ROWS: no row matches $pattern; the rows are: $(cut -f 1 "$work/offered" | paste -sd ' ')"
  done > "$work/matched"
  grep -Fxf "$work/matched" "$work/offered"
}

# Debian's Go libraries are a GOPATH. etcd's client has another import path from 3.5 on.
go_build() {
  local path=$tools/etcd-go:/usr/share/gocode
  [ -d "$tools/etcd-go" ] || die "etcd's clients are not installed; run: make bench-features"
  mkdir -p "$work/go/src"
  cp -r client/go/ "$work/go/src/kvd"
  cp -r tests/bench/features_go "$work/go/src/features"
  [ -d "$tools/etcd-go/src/go.etcd.io/etcd/client/v3" ] || sed -i 's|etcd/client/v3|etcd/clientv3|' "$work/go/src/features/etcd.go"
  GO111MODULE=off GOPATH=$work/go:$path GOCACHE=$BUILD/go-cache \
    quietly go build -trimpath -tags etcd -o "$work/features" features
}

# load SYSTEM CLIENT ARGUMENT...
load() {
  local python_load=(env PYTHONPATH=client/python "$python" -B tests/bench/features_python.py)
  case $1:$2 in
    kvd:libkv) "$BIN/kvfeatures" "$(endpoints)" "${@:3}" ;;
    kvd:go) "$work/features" kvd "$(endpoints)" "${@:3}" ;;
    kvd:*) "${python_load[@]}" "$2" "$(endpoints)" "${@:3}" ;;
    etcd:go) "$work/features" etcd "$(etcd_all)" "${@:3}" ;;
    etcd:python) "${python_load[@]}" etcd "$(etcd_leader)" "${@:3}" ;; # python-etcd3 takes one endpoint.
  esac
}

clusters_start() {
  local system data
  # Nothing compacts etcd's history, and large values would exceed its default quota.
  etcd_flags=(--quota-backend-bytes $((8 << 30)))
  LEAD=$lead quietly up 3
  etcd_start
  for data in "${!data_sets[@]}"; do
    cut -f 5 "$work/rows" | grep -qx "$data" || continue
    for system in kvd etcd; do
      # shellcheck disable=SC2086
      quietly load "$system" go fill 1 1 ${data_sets[$data]} 0
    done
  done
  # A restart ends the slow reads that a burst of writes causes in etcd.
  etcd_stop
  etcd_start
  leaders_rest
}

# No round pays for the history, the inserts or the expiring keys of an earlier one.
clusters_wipe() {
  etcd_stop
  rm -rf "$work"/etcd?
  quietly cluster wipe
}

# measure SYSTEM CLIENT OPERATION COUNT CALLERS DATA: prints the load's result and the nodes' CPU time.
measure() {
  local pids before result
  if [ "$1" = kvd ]; then mapfile -t pids < <(node_pids); else pids=("${etcd_pid[@]}"); fi
  before=$(cpu_us "${pids[@]}")
  # shellcheck disable=SC2086
  result=$(load "${@:1:5}" ${data_sets[$6]} "$seconds" < /dev/null) || return
  echo "$result $(($(cpu_us "${pids[@]}") - before))" | tr ' ' '\t'
}

# Two clients with the same counterpart share its run, which lies between theirs.
round_run() {
  local name operation count callers data target client system run
  local -A results
  while IFS=$'\t' read -r name operation count callers data target; do
    results=()
    for client in $clients; do
      for run in "kvd:$client" "etcd:${etcd_client[$client]}"; do
        system=${run%:*}
        if [ -z "${results[$run]:-}" ]; then
          results[$run]=$(measure "$system" "${run#*:}" "$operation" "$count" "$callers" "$data") ||
            { echo "features: $name failed on $system through ${run#*:}" >&2 && exit 1; }
        fi
        printf '%s\t' "$1" "$client" "$name" "$target" "$system" >> "$out.tsv"
        echo "${results[$run]}" >> "$out.tsv"
      done
    done
  done < "$work/rows"
}

rows_select > "$work/rows"
etcd_needed
go_build
mkdir -p "$(dirname "$out")"
: > "$out.tsv"
for ((round = 1; round <= rounds; round++)); do
  clusters_start
  round_run "$round"
  clusters_wipe
  echo "round $round of $rounds done after $SECONDS s, load average $(cut -d ' ' -f 1-3 /proc/loadavg)" >&2
done
"$python" -B tests/bench/features_report.py "$out.tsv" > "$out.md" && cat "$out.md"
