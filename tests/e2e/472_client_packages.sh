#!/bin/bash
# tests/e2e/472_client_packages.sh - the installed Python and Go clients pass their scenarios and their manuals' short examples.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/clients_lib.sh"

clients_need_tools
scenarios=$PWD/tests/clients
plan $((10 + 2 * $(cat "$scenarios"/*.txt | grep -c '^= ')))

from_git() {
  mkdir -p "$work/repository/client" && cp -RL client/python "$work/repository/client/" &&
    git -C "$work/repository" init -q && git -C "$work/repository" add . &&
    git -C "$work/repository" -c user.name=test -c user.email=test@kvd.invalid commit -qm copy &&
    pip_install "$work/from-git" "git+file://$work/repository#subdirectory=client/python" &&
    diff -r -x __pycache__ "$work/site/kvd" "$work/from-git/kvd"
}
# The race detector needs a minute to build its standard library.
go_driver() {
  cp -RL "$scenarios/go" "$work/driver" && cd "$work/driver" &&
    go mod edit -replace "kvd=$checkout/client/go" && go build ${KV_TEST_LONG:+-race} -o driver .
}
in_subshell() ("$@")
ok "the Python package installs from its wheel" python_install || done_testing
ok "and from a git URL" from_git
ok "a Go program outside the checkout builds" in_subshell go_driver || done_testing
ok "the manuals' programs build" programs_build tour
drivers=("py=exec $python $scenarios/driver.py" "go=GORACE=halt_on_error=1 exec $work/driver/driver")

NGROUPS=3 must up 3
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS
shown() { sed -n '/^```text$/,/^```$/{/^```/!p}' "docs/$1.md"; }
is "the Python tour prints what the manual shows" "$(shown python)" in_subshell program py tour
must kvctl del --range '' ''
is "the Go tour prints what the manual shows" "$(shown go)" in_subshell program go tour
is "README's Python example runs" 8 in_subshell program py example
ok "the Python client works after fork()" "$python" "$scenarios/fork.py"
ok "the package has type annotations" test -f "$work/site/kvd/py.typed"

"$python" "$e2e/lossy_proxy.py" "$(client_port 7)" "$(client_port 2)" > "$work/proxy" 2> /dev/null &
"$python" -c 'import signal, socket, sys
listener = socket.create_server(("127.0.0.1", int(sys.argv[1])))
print("ready", flush=True)
signal.pause()' "$(client_port 8)" > "$work/silent" &
must within 10 grep ready "$work/proxy"
must within 10 grep ready "$work/silent"
run_clients env CTL=kvctl CLUSTER=scripts/cluster.sh TTL=3 ALL="$KVCTL_ENDPOINTS" NODE1="127.0.0.1:$(client_port 1)" \
  LOSSY="127.0.0.1:$(client_port 7)" SILENT="127.0.0.1:$(client_port 8)" NOBODY="127.0.0.1:$(client_port 9)" \
  MONITORING="127.0.0.1:$(http_port 1)" "$python" "$scenarios/run.py" "$scenarios/scenarios.txt" "${drivers[@]}"

must cluster wipe
unset KVCTL_ENDPOINTS
SECURE=1 NGROUPS=1 must up 1
ok "the cluster's certificates pass the strict checks of Python 3.13" \
  openssl verify -x509_strict -CAfile "$CLUSTER_DIR/tls/ca.crt" "$CLUSTER_DIR/tls/node1/tls.crt"
run_clients env ALL="127.0.0.1:$(client_port 1)" CA="$CLUSTER_DIR/tls/ca.crt" \
  SECRET="$(ctl user add ann all:shop/ | grep -o -m 1 'kvd_[A-Za-z0-9]*')" \
  "$python" "$scenarios/run.py" "$scenarios/secure.txt" "${drivers[@]}"
done_testing
