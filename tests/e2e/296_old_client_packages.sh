#!/bin/bash
# tests/e2e/296_old_client_packages.sh - the latest release's Python and Go clients pass its scenarios on current nodes,
# and the programs of its manuals run unchanged with the current packages.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/clients_lib.sh"
. "$e2e/released.sh"

clients_need_tools
read -r release commit _ < <(released_table | tail -n 1)
if ! git cat-file -e "$commit^{commit}" 2> /dev/null; then
  plan 1
  skip "the packages of $release" "commit ${commit:0:7} is not in the git history"
  done_testing
fi
old=$work/$release
mkdir "$old" && git -C "$checkout" archive "$commit" README.md docs client tests/clients tests/e2e | tar xf - -C "$old" || exit 1
scenarios=$old/tests/clients
plan $((12 + 3 * $(grep -c '^= ' "$scenarios/scenarios.txt")))

ok "the release's Go program builds with its package" go_driver "$scenarios" "$old" "$work/old" || done_testing
ok "and with the current one" go_driver "$scenarios" "$checkout" "$work/new" || done_testing
NGROUPS=3 must up 3
KVCTL_ENDPOINTS=$(endpoints)
export KVCTL_ENDPOINTS

manuals=$old
must python_install
ok "the release's example programs build with the current packages" programs_build tour election worker register cache changes ready
is "its README's example runs" 8 in_subshell program py example
has_value() { [ "$(kvctl get "$1")" = "$2" ]; }
elects() {
  (program "$1" election a) &
  within 10 has_value job/owner a && kill $! || return
  (program "$1" election b) &
  within 20 has_value job/owner b && kill $!
}
registers() {
  (program "$1" register "$1:80") &
  within 10 kvctl get "{web}$1:80" && kill $! && within 20 fits 1 '*' kvctl get "{web}$1:80"
}
caches() {
  (program "$1" cache) > "$work/cache.$1" &
  kvctl put price/a 3 && within 10 grep -x '1 prices, total 3' "$work/cache.$1" &&
    kvctl put price/b 4 && within 10 grep -x '2 prices, total 7' "$work/cache.$1" && kill $!
}
for l in python go; do
  must kvctl del --range '' ''
  is "$l: its tour prints what its manual shows" "$(shown $l)" in_subshell program $l tour
  ok "$l: its election passes to a successor" elects $l
  ok "$l: its registration lasts as long as the process" registers $l
  ok "$l: its cache follows the keys" caches $l
done

scenarios_run "$scenarios" "go=exec $work/old/driver" \
  "py=PYTHONPATH=$old/client/python exec $python -B $scenarios/driver.py" \
  "aio=PYTHONPATH=$old/client/python exec $python -B $scenarios/driver.py aio"
done_testing
