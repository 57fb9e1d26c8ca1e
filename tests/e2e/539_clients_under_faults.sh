#!/bin/bash
# tests/e2e/539_clients_under_faults.sh - programs for all five clients keep their guarantees under kvjepsen's faults.
# Tier: ci
#
# Runs a sample. With ROWS=PATTERN, it runs those rows of tests/clients/faults/matrix.txt instead, AT_ONCE (2) at a time, on
# each of CLUSTERS. A failed run stays in BUILD/log/clients/. See tests/clients/faults/README.md.
. "$(dirname "$0")/lib.sh"
. "$e2e/clients_lib.sh"

clients_need_tools
faults=$checkout/tests/clients/faults
seed=${KV_TEST_SEED:-1}
kept=$BUILD/log/clients
export PYTHONPATH=$checkout/client/python PYTHONDONTWRITEBYTECODE=1 FAULTS_TTL=2

build() (
  mkdir "$work/bin" && cd "$faults/go" && go build -o "$work/bin/go" . && cd "$checkout" &&
    gcc -I. "$faults/program.c" "$BIN/libkv.a" -o "$work/bin/c" -luv -lmsgpackc -lssl -lcrypto -lpthread
)

# run NAME NEMESES [SETTING=VALUE | OPTION]...: writes $work/NAME/output, and returns kvjepsen's status.
run() {
  local name=$1 nemeses=$2 word settings=() options=() status
  for word in "${@:3}"; do
    case $word in
      FAULTS_*=*) settings+=("$word") ;;
      *) options+=("$word") ;;
    esac
  done
  mkdir -p "$work/$name"
  # The copies exit as soon as they have recovered, so --quiet only limits a hang.
  env "${settings[@]}" "$BIN/kvjepsen" --nemesis "$nemeses" --nodes 3 --groups 4 --copies 5 --seed "$seed" --time 20 --clean 2 \
    --quiet 90 --no-progress --store "$work/$name" "${options[@]}" \
    --check "$python ${faults@Q}/check.py && cp \"\$KVJEPSEN_DIR\"/records* ${work@Q}/$name/" \
    -- "$python" "$faults/launch.py" "$work/bin" "${languages:-python,asyncio,go,c,shell}" > "$work/$name/output" 2>&1
  status=$?
  echo $status > "$work/$name/status"
  return $status
}

# is_valid NAME
is_valid() {
  [ "$(< "$work/$1/status")" != 0 ] || return 0
  cat "$work/$1/output"
  mkdir -p "$kept" && rm -rf "${kept:?}/$1" && cp -a "$work/$1" "$kept/" && echo "the run is in $kept/$1"
  return 1
}

# finds_bug WORDS RUN-ARGUMENT...
finds_bug() {
  languages=python run "${@:2}"
  cat "$work/$2/output"
  [ "$(< "$work/$2/status")" = 1 ] && grep -q "$1" "$work/$2/output"
}

sample() {
  plan 27
  ok "the programs build" build || done_testing
  run sample lost-response,client-partition,client-pause,kill:one --time 10 --clean 1 --interval 4
  ok "all clients keep their guarantees under lost responses, partitions, pauses and crashes" is_valid sample || done_testing
  run_clients env KVJEPSEN_DIR="$work/sample" KVJEPSEN_COPIES=5 "$python" "$faults/check_test.py"
}

# Prints a name and the arguments of `run` for each selected row and cluster.
cells() {
  local name arguments cluster secure clusters=('3 5-secure' '5 3-secure')
  grep -v '^#' "$faults/matrix.txt" | while read -r name arguments; do
    [[ $name =~ $ROWS ]] || continue
    for cluster in ${CLUSTERS:-${clusters[seed % 2]}}; do
      # Some faults need more than three nodes, and some need TLS or its absence.
      [[ ! $name =~ ^(clock|sick|twin)$ ]] || cluster=${cluster%-secure}
      [[ $arguments != *'--nodes 5'* ]] || cluster=5${cluster#[35]}
      [[ $arguments != *--secure* ]] || cluster=${cluster%-secure}-secure
      secure=''
      [[ $cluster != *-secure ]] || secure=--secure
      echo "$name-$cluster ${arguments%% *} --nodes ${cluster%-secure} $secure ${arguments#"${arguments%% *}"}"
    done
  done | awk '!seen[$1]++'
}

report_cell() {
  ok "$1" is_valid "$1"
  grep -oE '[a-z]+: [0-9]+ ok, .*' "$work/$1/output" | sort -u | sed 's/^/# /'
}

matrix() {
  local lines line arguments finished bugs=0
  local -A running=()
  mapfile -t lines < <(cells)
  [[ ! bugs =~ $ROWS ]] || bugs=2
  plan $((1 + ${#lines[@]} + bugs))
  ok "the programs build" build || done_testing
  for line in "${lines[@]}" ''; do
    # The empty line at the end waits for all runs.
    while ((${#running[@]} >= ${AT_ONCE:-2})) || [[ -z $line && ${#running[@]} -gt 0 ]]; do
      wait -n -p finished "${!running[@]}"
      report_cell "${running[$finished]}"
      unset "running[$finished]"
    done
    read -r -a arguments <<< "$line"
    if [[ $line == *'--env netns'* && ${KV_TEST_NETNS:-} != entered ]]; then
      skip "${arguments[0]}" "network namespaces need root"
    elif [ -n "$line" ]; then
      run "${arguments[@]}" &
      running[$!]=${arguments[0]}
    fi
  done
  ((bugs)) || return 0
  ok "a program that repeats an increment is found out" \
    finds_bug 'unknown ones, returned' retry lost-response:silent FAULTS_BUG=retry --time 30 --interval 4 --fault-ms 3000
  ok "a program that writes without its token is found out" \
    finds_bug 'an update was lost' no-token client-pause FAULTS_BUG=no-token --copies 2 --time 60
}

if [ -n "${ROWS:-}" ]; then
  matrix
else
  sample
fi
done_testing
