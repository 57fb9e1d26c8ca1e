#!/bin/bash
# tests/e2e/295_versions.sh - nodes of kvd 0.1.0 are replaced one by one, put back, and upgraded.
#
# kvd 0.1.0 is built from the git history into $BUILD/0.1.0, where it stays. Env:
# VERSIONS=no skips this test: `make test` has no time for it.
. "$(dirname "$0")/lib.sh"

commit=14880c8a9f338167dd069d316c82ccf57ac652b6
old=${BUILD:-build}/0.1.0

skip_all() {
  plan 1
  skip "kvd 0.1.0 beside today's" "$1"
  exit 0
}
build_old() {
  [ -e "$old/done" ] && return
  mkdir -p "$old" && git archive "$commit" | tar xf - -C "$old" &&
    env -u MAKEFLAGS -u MFLAGS -u MAKELEVEL -u MODE -u T -u C \
      make --no-print-directory -j"$(nproc)" -C "$old" BUILD=build WARN=-w CFLAGS_release=-O0 \
        build/kvd build/kvctl &&
    touch "$old/done"
}

[ "${VERSIONS:-}" != no ] || skip_all "VERSIONS=no"
git cat-file -e "$commit^{commit}" 2> /dev/null || skip_all "the git history is not here"
if [ ! -e "$old/done" ]; then
  scripts/deps.sh old > "$work/deps.out" 2>&1 || skip_all "packages are missing: $(tail -n 1 "$work/deps.out")"
fi
plan 30
ok "kvd 0.1.0 is built" build_old || exit 1
old=$(cd "$old/build" && pwd)
new=$("$BIN/kvd" --version)

runs() { # NODE...: their versions.
  local i
  for i; do "$python" "$e2e/rpc.py" call "127.0.0.1:$(client_port "$i")" hello; done |
    "$python" -c 'import json, sys; print(*(json.loads(line)["version"] for line in sys.stdin))'
}
# Counts until the test says stop: "acknowledged other".
count_up() { # KVCTL COUNTER
  local acked=0 other=0
  until [ -e "$work/stop" ]; do
    if "$1" --endpoints "$nodes" --timeout 30s incr "$2" > /dev/null; then
      acked=$((acked + 1))
    else
      other=$((other + 1))
    fi
  done
  echo "$acked $other" > "$work/$2"
}
works() ( # KVCTL: a client of one version, with nodes of the other.
  ctl() { "$kvctl" --endpoints "$nodes" --timeout 30s "$@"; }
  kvctl=$1
  ctl put talk "$1" &&
    [ "$(ctl get talk)" = "$1" ] &&
    [ "$(ctl get --level quorum talk)" = "$1" ] &&
    ctl txn if value talk = "$1" 'then' put talk said &&
    { [ "$1" != "$BIN/kvctl" ] || [ "$(ctl txn --one-slot 'then' get talk)" = said ]; } &&
    ctl lock talk --wait 30s -- "$kvctl" --endpoints "$nodes" put talk locked &&
    ctl export talk | grep locked &&
    ctl del --prefix talk &&
    ctl status | grep "127.0.0.1:$(client_port 3)"
)
# A node stops and starts with another kvd, and the writers go on.
replace() { # NODE BIN
  cluster stop "$1" || return 1
  if [ "$2" = "$old" ]; then
    "$BIN/kvd" --data-dir "$CLUSTER_DIR/n$1/data" --back-to-0.1 || return 1
  fi
  BIN=$2 up 3 && load_goes_on 500
}

start_old() { BIN=$old up 3; }
ok "three nodes of kvd 0.1.0 start" start_old
nodes=$(endpoints) # The file is written anew while a node is started.
ok "today's kvctl works with them" works "$BIN/kvctl"
load_begin --writers 4
count_up "$BIN/kvctl" by_new &
count_up "$old/kvctl" by_old &
for i in 1 2 3; do
  ok "node $i goes on with today's kvd" replace $i "$BIN"
done
is "all nodes are of today" "${new#kvd } ${new#kvd } ${new#kvd }" runs 1 2 3
ok "kvctl 0.1.0 works with them" works "$old/kvctl"
for i in 1 2 3; do
  ok "node $i goes back to kvd 0.1.0" replace $i "$old"
done
is "all nodes are of kvd 0.1.0" "0.1.0 0.1.0 0.1.0" runs 1 2 3

# Forth again, and for good. An old node that leads `meta` does not know the word.
refuses() { [[ $(ctl cluster upgrade 2>&1) = "$1" ]]; }
ok "node 1 is of today again" replace 1 "$BIN"
ok "node 3, too" replace 3 "$BIN"
ok "the last old one restarts, and leads no more" replace 2 "$old"
ok "the level stays while it runs" within 30 refuses \
  "refused: node 2 runs 0.1.0 (level 1). Restart it with the new kvd, then again; if it is dead: --without 2"
ok "it is of today" replace 2 "$BIN"
two_slots() { "$old/kvctl" --endpoints "$nodes" --timeout 30s txn 'then' put foo 1 'then' put bar 2; }
exits "keys of two slots wait for the level" 4 two_slots
ok "the level is raised" within 30 ctl cluster upgrade
ok "kvctl 0.1.0 still works" works "$old/kvctl"
ok "also with keys of two slots" within 30 two_slots
cluster stop 2
rm -rf "$CLUSTER_DIR/n2/data"
cluster start 2
ok "a lost disk is replaced from then on" within 30 ctl node replace 2 --wait 2m
ok "and the writers go on" load_goes_on 500

touch "$work/stop"
load_end
ok "the writers went on" test $? -eq 0
ok "every acknowledged write is there" load verify
for counter in by_new by_old; do
  within 60 test -s "$work/$counter"
  read -r acked other < "$work/$counter"
  is "each of $acked increments $counter kvctl was done once" "$acked" ctl get $counter
  is "and none failed" 0 echo "$other"
done
ok "the nodes stop" cluster wipe
done_testing
