#!/bin/bash
# tests/e2e/472_client_packages.sh - the installed Python and Go clients pass their scenarios and their manuals' short examples.
# Tier: ci
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/clients_lib.sh"

clients_need_tools
scenarios=$PWD/tests/clients
plan $((12 + 3 * $(cat "$scenarios"/{scenarios,secure}.txt | grep -c '^= ')))

from_git() {
  mkdir -p "$work/repository/client" && cp -RL client/python "$work/repository/client/" &&
    git -C "$work/repository" init -q && git -C "$work/repository" add . &&
    git -C "$work/repository" -c user.name=test -c user.email=test@kvd.invalid commit -qm copy &&
    pip_install "$work/from-git" "git+file://$work/repository#subdirectory=client/python" &&
    diff -r -x __pycache__ "$work/site/kvd" "$work/from-git/kvd"
}
ok "the Python package installs from its wheel" python_install || done_testing
ok "and from a git URL" from_git
ok "a Go program outside the checkout builds" go_driver "$scenarios" "$checkout" "$work/driver" || done_testing
ok "the manuals' programs build" programs_build tour changes
drivers=("py=exec $python $scenarios/driver.py" "aio=exec $python $scenarios/driver.py aio"
  "go=GORACE=halt_on_error=1 exec $work/driver/driver")

NGROUPS=3 must up 3
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS
is "the Python tour prints what the manual shows" "$(shown python)" in_subshell program py tour
must kvctl del --range '' ''
is "the Go tour prints what the manual shows" "$(shown go)" in_subshell program go tour
is "README's Python example runs" 8 in_subshell program py example
ok "the Python client works after fork()" "$python" "$scenarios/fork.py"
go_tests() (cd "$checkout/client/go" && go vet . && KV_TEST_ENDPOINTS=$KVCTL_ENDPOINTS go test -count=1 ${KV_TEST_LONG:+-race} .)
ok "the Go package passes its own tests" go_tests
ok "the package has type annotations" test -f "$work/site/kvd/py.typed"

scenarios_run "$scenarios" "${drivers[@]}"

must cluster wipe
unset KVCTL_ENDPOINTS
SECURE=1 NGROUPS=1 must up 1
ok "the cluster's certificates pass the strict checks of Python 3.13" \
  openssl verify -x509_strict -CAfile "$CLUSTER_DIR/tls/ca.crt" "$CLUSTER_DIR/tls/node1/tls.crt"
ctl user add ann all:shop/ > "$work/added" 2>&1
secret=$(grep -o -m 1 'kvd_[A-Za-z0-9]*' "$work/added")
url=$(grep -o -m 1 "kvds://[^' ]*" "$work/added")
must kvctl login "$url" --secret-file <(echo "$secret")
run_clients env ALL="127.0.0.1:$(client_port 1)" CA="$CLUSTER_DIR/tls/ca.crt" SECRET="$secret" \
  PRINTED="${url/@/:$secret@}" CONTEXT="$(basename "$XDG_CONFIG_HOME"/kvctl/*/)" \
  "$python" "$scenarios/run.py" "$scenarios/secure.txt" "${drivers[@]}"
ok "kvctl, Python and Go read the files of a context by one rule" \
  "$python" "$scenarios/context_files.py" "$work/driver/driver" "$XDG_CONFIG_HOME"/kvctl/*/ "$CLUSTER_DIR/tls/root"
done_testing
