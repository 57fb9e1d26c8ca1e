#!/bin/bash
# tests/e2e/296_old_packages.sh - the latest release's Python and Go clients pass its scenarios on current nodes.
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/clients_lib.sh"
. "$e2e/released.sh"

clients_need_tools
KV_TEST_RELEASES='' released_or_skip
old=$(dirname "${release_bin[${releases[0]}]}")
scenarios=$old/tests/clients
plan $((2 + 2 * $(grep -c '^= ' "$scenarios/scenarios.txt")))

ok "the release's Go program builds with its package" go_driver "$scenarios" "$old" "$work/old" || done_testing
ok "and with the current one" go_driver "$scenarios" "$checkout" "$work/new" || done_testing
NGROUPS=3 must up 3
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS
scenarios_run "$scenarios" "go=exec $work/old/driver" \
  "py=PYTHONPATH=$old/client/python exec $python -B $scenarios/driver.py"
done_testing
