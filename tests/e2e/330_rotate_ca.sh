#!/bin/bash
# tests/e2e/330_rotate_ca.sh - enabling authentication and rotating the CA under load fail no request.
# Tier: long
# shellcheck disable=SC2317  # functions that ok() calls
source "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
. "$e2e/follow_lib.sh"
plan 31

tls=$CLUSTER_DIR/tls
prod=$work/prod

# bench_begin NAME KVCTL-OPTIONS...: returns when it writes.
declare -A benches
bench_begin() {
  local name=$1
  shift
  env --default-signal=INT "$BIN/kvctl" "$@" bench --clients 2 --rate 100 --keys 1 --warmup 0 \
    --duration 1h --session on --timeout 60s -o json > "$work/$name" &
  benches[$name]=$!
  within 30 is_connected "$!"
}
is_connected() { [ "$(find "/proc/$1/fd" -lname 'socket:*' | wc -l)" -ge 2 ]; }

# bench_end NAME: it still ran, has done calls, and none has failed.
bench_end() {
  kill -INT "${benches[$1]}" && wait "${benches[$1]}" && cat "$work/$1" &&
    grep -qE '"done":[1-9]' "$work/$1" && ! grep -qE '"(not_done|unknown)":[1-9]' "$work/$1"
}
# Waits for writes of a running benchmark.
writes_continue() { timeout 120 kvctl --context "${1:-$tls/root}" watch --prefix bench/ --count 20; }
auth_modes() { ctl status -o json | grep -o '"door":"[a-z]*"' | cut -d '"' -f 4 | xargs; }
secure() { SECURE=1 cluster up; }

# ---- enabling authentication ----

NGROUPS=2 must up 3
must bench_begin plain --endpoints "$(endpoints)"
ok "SECURE=1 enables TLS on a running cluster" secure
ok "authentication stays optional while an unauthenticated client is connected" \
  within 30 fits 0 "moving moving moving" auth_modes
named() { ctl status | grep 'authentication is not required at node .; unauthenticated clients: 127.0.0.1'; }
ok "status names that client" within 30 named
ok "that client keeps writing" writes_continue
ok "no request of it has failed" bench_end plain
ctl user add shop all:bench/ -o json | grep -o 'kvd_[A-Za-z0-9]*' > "$work/secret"
shop() { bench_begin "$1" --endpoints "kvds://shop@$(endpoints)/?ca=$tls/ca.crt" --secret-file "$work/secret"; }
must shop moved
is_locked() { secure && [ "$(auth_modes)" = "locked locked locked" ]; }
ok "authentication becomes required once all clients log in" within 120 is_locked
exits "unauthenticated clients are then denied" 6 kvctl --endpoints "$(endpoints)" get a
ok "authenticated clients keep writing" writes_continue
ok "and no request of theirs has failed" bench_end moved

touch -d '8 days ago' "$tls/root/tls.crt"
cp "$tls/root/tls.crt" "$work/week-old"
must cluster up
exits "up renews root's certificate" 1 cmp "$work/week-old" "$tls/root/tls.crt"
SECURE=0 exits "up does not turn authentication off again" 2 cluster up

# ---- CA rotation, in a directory that the nodes do not read ----

cp -a "$tls" "$prod"
# copy FILES NODE...: installs the files as cert rotate instructs, and waits for the reload.
copy() {
  local files=$1 i before
  shift
  for i in "$@"; do
    before=$(grep -c tls=reloaded "$CLUSTER_DIR/n$i/log")
    # shellcheck disable=SC2086
    cp -p "$prod/node$i"/$files "$tls/node$i/"
    kill -HUP "$(cat "$CLUSTER_DIR/n$i/pid")"
    reloaded() { [ "$(grep -c tls=reloaded "$CLUSTER_DIR/n$i/log")" -gt "$before" ]; }
    within 30 reloaded || return
  done
}
# step PATTERN OPTIONS...: runs cert rotate, whose output must match PATTERN.
step() {
  local pattern=$1
  shift
  kvctl cert rotate "$prod" "$@" < /dev/null > "$work/step" 2>&1
  cat "$work/step"
  grep -q "$pattern" "$work/step"
}

must kvctl cert user "$prod" shop
FOLLOW_CONTEXT=$prod/root follow_begin saved --every 200ms
must points_go_on saved
ok "step 1 adds a CA" step "^step 1 of 3"
cp "$prod/ca.crt" "$tls/ca.crt"
must shop rotated
must bench_begin old --context "$prod/user-shop"
must copy ca.crt 1 2
ok "step 2 waits for the last node" within 30 step "not ready for step 2: node 3 does not trust the new CA" --yes
must copy ca.crt 3
ok "step 2 waits for confirmation that the clients have the new CA" within 30 step "not ready for step 2: clients without"
ok "step 2 reissues all certificates" within 30 step "^step 2 of 3" --yes
must copy '*' 1 3
ok "step 3 waits for the last node" within 30 step "not ready for step 3: node 2 still has its old certificate"
must copy '*' 2
ok "writes continue" writes_continue "$prod/root"
ok "step 3 waits for clients with certificates of the old CA" within 30 step "not ready for step 3: node . still has .* connections with certificates of the old CA"
ok "no request of such a client has failed" bench_end old
must points_go_on saved
must follow_end saved # It has such a certificate too.
FOLLOW_CONTEXT=$prod/root follow_begin saved --every 200ms
ok "step 3 removes the old CA" within 30 step "^step 3 of 3"
ok "each node reloads ca.crt" copy ca.crt 1 2 3
ok "writes still continue" writes_continue "$prod/root"
ok "no request has failed in all three steps" bench_end rotated
backup_goes_on() { points_go_on saved && follow_end saved && ! grep error "$work/saved.err"; }
ok "a continuous backup continues without a gap" backup_goes_on
cp "$prod/ca.crt" "$tls/root/"
exits "a certificate of the old CA is rejected" 6 kvctl --context "$tls/root" status

# ---- a lost CA key, and a stolen one ----

rm "$prod/ca.key"
ok "without ca.key the error names the remedy" step "cert rotate .* --new"
ok "--new starts a rotation with a new key" step "^step 1 of 3" --new
must copy ca.crt 1 2 3
ok "the rotation continues with step 2" step "^step 2 of 3" --yes
cp -a "$prod/root" "$work/thief"
ok "--now does all at once" step "the new and only CA" --now
must copy '*' 1 2 3
ok "the cluster comes back with it" within 60 kvctl --context "$prod/root" put a 1
cp "$prod/ca.crt" "$work/thief/"
exits "a certificate signed with the previous key is rejected" 6 kvctl --context "$work/thief" get a

done_testing
