#!/bin/bash
# tests/e2e/270_ladder.sh - the test runner handles hung and slow tests and Ctrl-C, and ignores the user's settings.
# Tier: long
# shellcheck disable=SC2016  # scripts for other shells
. "$(dirname "$0")/lib.sh"
plan 11

# program NAME BODY: a test that announces one check.
program() {
  printf '#!/bin/bash\necho 1..1\n%s\n' "$2" > "$work/$1"
  chmod +x "$work/$1"
}
run() { env -u LADDER scripts/rung.sh -o "$work" -n inner "$@"; }

seconds=300.$$ # Tells its sleep from others.
program hangs "sleep $seconds"
runs() { pgrep -f "^sleep $seconds" > /dev/null; }
ended() { ! runs; }

# As in a terminal, Ctrl-C reaches the whole process group.
env -u LADDER --default-signal=INT setsid scripts/rung.sh -o "$work" -n inner "$work/hangs" > "$work/rung.out" 2>&1 &
rung=$!
ok "a stage runs a test" within 10 runs
kill -INT -- -$rung
ok "Ctrl-C stops it" within 10 ended
wait $rung

exits "a test that prints nothing for the limit fails" 1 run -t 1 "$work/hangs"
ok "it is reported as hung" grep 'stopped as hung' "$work/exits.out"
ok "and its processes are gone" within 10 ended
program slow 'for i in {1..60}; do echo "# $i"; sleep 0.1; done; echo ok 1'
ok "a test that makes progress may take longer than the limit" run -t 3 "$work/slow"

program settings '! env | grep -E "^(KVCTL_|KVD_|XDG_CONFIG_HOME=/mine)" && echo ok 1'
settings() { KVCTL_OUTPUT=json KVCTL_FENCE=l:1 KVD_ARGS=--lead XDG_CONFIG_HOME=/mine run "$work/settings"; }
ok "a test does not see the user's settings" settings

program says 'echo "# want: 7"; echo "# got:  8"; echo "not ok 1 - it counts"'
summary() { LADDER=$work/table scripts/rung.sh -o "$work" -n inner "$work/says" > /dev/null; cut -f 6 "$work/table"; }
is "the summary has the last lines of a failed check" "says: it counts (want: 7 / got: 8)" summary

# script TEXT: runs TEXT as an end-to-end script.
script() { bash -c '. "$0"; '"$1" "$e2e/lib.sh"; }
is "a job that is killed as it starts does not clean up for its script" "kept cleaned" script \
  'at_exit echo cleaned; for i in {1..20}; do sleep 60 & kill $!; wait $!; done; [ -d "$work" ] && printf "kept "'
exits "cleanups keep a script's exit status" 5 script 'at_exit false; exit 5'

# A checkout whose cluster/endpoints names a port on which nobody listens.
mkdir -p "$work/tree/"{cluster,build,tests/e2e,tests/lib}
cp "$BIN/kvctl" "$work/tree/build/"
cp "$e2e/lib.sh" "$work/tree/tests/e2e/"
cp tests/lib/hermetic.sh "$work/tree/tests/lib/"
echo "127.0.0.1:$(client_port 7)" > "$work/tree/cluster/endpoints"
finds() {
  "$work/tree/build/kvctl" --timeout 100ms get k 2>&1 | grep ":$(client_port 7)" &&
    env -u BIN -u BUILD bash -c '. "$0"; "$BIN/kvctl" get k' "$work/tree/tests/e2e/lib.sh" 2>&1 |
    grep 'cannot read the endpoints from .*/no-kvd.conf'
}
ok "kvctl finds the cluster of its checkout, but not in a script" finds
done_testing
