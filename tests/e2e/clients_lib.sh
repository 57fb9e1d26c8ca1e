#!/bin/bash
# tests/e2e/clients_lib.sh - installs the Python and Go clients, and extracts their manuals' programs.
#
# Sourced after lib.sh. Everything is installed below $work, outside the checkout.
# shellcheck disable=SC2154  # $work, $e2e, $python and $checkout are from lib.sh

export PYTHONPATH=$work/site PYTHONUNBUFFERED=1 GOFLAGS=-buildvcs=false GOPROXY=off GOCACHE=$BUILD/go-cache
programs=$work/programs

# pip_install DIRECTORY WHAT
pip_install() {
  PYTHONPATH='' "$python" -m pip install --quiet --no-index --no-build-isolation --no-cache-dir --target "$1" "$2"
}

# Skips the whole script if a tool is missing, as after `make test` alone.
clients_need_tools() {
  command -v go > /dev/null && "$python" -c 'import setuptools, wheel, pip' 2> /dev/null && return
  plan 1
  skip "the clients are tested" "Go, pip or wheel is not installed; run: make deps"
  done_testing
}

python_install() {
  local wheel
  wheel=$(make -s --no-print-directory wheel BUILD="$work/build") && pip_install "$work/site" "$wheel"
}

# go_driver SCENARIOS TREE DIRECTORY: builds DIRECTORY/driver with the Go package of TREE.
# The race detector needs a minute to build its standard library.
go_driver() (
  cp -RL "$1/go" "$3" && cd "$3" &&
    go mod edit -replace "kvd=$2/client/go" && go build ${KV_TEST_LONG:+-race} -o driver .
)

# scenarios_run SCENARIOS NAME=DRIVER...: runs scenarios.txt on the nodes in KVCTL_ENDPOINTS.
scenarios_run() {
  "$python" "$e2e/lossy_proxy.py" "$(client_port 7)" "$(client_port 2)" > "$work/proxy" 2> /dev/null &
  "$python" -c 'import signal, socket, sys
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print("ready", flush=True)
signal.pause()' "$(client_port 8)" > "$work/silent" &
  must within 10 grep ready "$work/proxy"
  must within 10 grep ready "$work/silent"
  run_clients env CTL=kvctl CLUSTER=scripts/cluster.sh TTL=3 ALL="$KVCTL_ENDPOINTS" NODE1="127.0.0.1:$(client_port 1)" \
    LOSSY="127.0.0.1:$(client_port 7)" SILENT="127.0.0.1:$(client_port 8)" NOBODY="127.0.0.1:$(client_port 9)" \
    MONITORING="127.0.0.1:$(http_port 1)" "$python" "$1/run.py" "$1/scenarios.txt" "${@:2}"
}

# Saves each block of the manuals under the name in its first line. Go programs get the
# module that docs/go.md sets up, and are built into $programs/bin. $manuals may name another tree.
programs_build() {
  local file
  mkdir -p "$programs/bin"
  awk -v dir="$programs" '
    /^```/ { file = ""; first = FNR + 1; next }
    FNR == first && /^(#|\/\/) [a-z]+\.(py|go|sh)$/ { file = dir "/" $2; next }
    file { print > file }' "${manuals:-.}"/{docs/python.md,docs/go.md,README.md}
  (cd "$programs" && KVD=$checkout sh -e module.sh) || return
  for file; do
    (cd "$programs" && go build -o "bin/$file" connect.go "$file.go") || return
  done
}

# shown python|go: what the manual shows as the output of its tour.
shown() { sed -n '/^```text$/,/^```$/{/^```/!p}' "${manuals:-.}/docs/$1.md"; }

in_subshell() ("$@")

# program LANGUAGE NAME ARG...: becomes the program; run it in a subshell.
program() {
  [ "$1" = go ] && exec "$programs/bin/$2" "${@:3}"
  exec "$python" "$programs/$2.py" "${@:3}"
}
