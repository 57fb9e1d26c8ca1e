#!/bin/bash
# tests/e2e/330_rotate.sh - under load an open cluster is secured, and gets a new authority.
# shellcheck disable=SC2317  # functions that ok() calls
source "$(dirname "$0")/lib.sh"
plan 30

tls=$CLUSTER_DIR/tls
prod=$work/prod
kvctl() { "$BIN/kvctl" "$@"; }

# bench_begin NAME KVCTL-OPTIONS...: returns when it writes.
declare -A benches
bench_begin() {
  local name=$1
  shift
  env --default-signal=INT "$BIN/kvctl" "$@" bench --clients 2 --rate 100 --keys 1 --warmup 0 \
    --duration 10m --session on --timeout 60s -o json > "$work/$name" &
  benches[$name]=$!
  within 30 is_connected "$!"
}
is_connected() { [ "$(find "/proc/$1/fd" -lname 'socket:*' | wc -l)" -ge 2 ]; }

# bench_end NAME: it still ran, has done calls, and none has failed.
bench_end() {
  kill -INT "${benches[$1]}" && wait "${benches[$1]}" && cat "$work/$1" &&
    grep -qE '"done":[1-9]' "$work/$1" && ! grep -qE '"(not_done|unknown)":[1-9]' "$work/$1"
}
# A write of some benchmark comes.
goes_on() { timeout 60 "$BIN/kvctl" --context "${1:-$tls/root}" watch --prefix bench/ --count 20; }
doors() { ctl status -o json | grep -o '"door":"[a-z]*"' | cut -d '"' -f 4 | xargs; }
secure() { SECURE=1 cluster up; }

# ---- from open to secured ----

NGROUPS=2 up 3 > /dev/null
bench_begin plain --endpoints "$(endpoints)"
ok "SECURE=1 moves a cluster that runs" secure
is "its door stays open for a program without a login" "moving moving moving" doors
named() { ctl status | grep 'authentication is not required at node .; unauthenticated clients: 127.0.0.1'; }
ok "which status names" named
ok "and which goes on" goes_on
ok "no request of it has failed" bench_end plain
ctl user add shop all:bench/ -o json | grep -o 'kvd_[A-Za-z0-9]*' > "$work/secret"
shop() { bench_begin "$1" --endpoints "kvds://shop@$(endpoints)/?ca=$tls/ca.crt" --secret-file "$work/secret"; }
shop moved
is_locked() { secure && [ "$(doors)" = "locked locked locked" ]; }
ok "when all log in, the door closes" within 120 is_locked
exits "for those who do not" 6 kvctl --endpoints "$(endpoints)" get a
ok "the others go on" goes_on
ok "and no request of theirs has failed" bench_end moved

touch -d '8 days ago' "$tls/root/tls.crt"
cp "$tls/root/tls.crt" "$work/week-old"
cluster up > /dev/null
exits "up renews root's certificate" 1 cmp "$work/week-old" "$tls/root/tls.crt"
SECURE=0 exits "and does not open the door again" 2 cluster up

# ---- a new authority; its folder is not the one that the nodes read ----

cp -a "$tls" "$prod"
# copy FILES NODE...: as cert rotate says it; returns when they have taken it.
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
# step PATTERN OPTIONS...: what the next run says.
step() {
  local pattern=$1
  shift
  kvctl cert rotate "$prod" "$@" < /dev/null > "$work/step" 2>&1
  cat "$work/step"
  grep -q "$pattern" "$work/step"
}

kvctl cert user "$prod" shop > /dev/null
ok "step 1 adds an authority" step "^step 1 of 3"
cp "$prod/ca.crt" "$tls/ca.crt"
shop rotated
bench_begin old --context "$prod/user-shop"
copy ca.crt 1 2
ok "step 2 waits for the last node" step "not ready for step 2: node 3 does not trust the new CA" --yes
copy ca.crt 3
ok "and for a word on the clients" step "not ready for step 2: clients without"
ok "then all is signed anew" step "^step 2 of 3" --yes
copy '*' 1 3
ok "step 3 waits for the last node" step "not ready for step 3: node 2 still has its old certificate"
copy '*' 2
ok "writes go on" goes_on "$prod/root"
ok "and it waits for who comes by the old authority" step "not ready for step 3: node . still has .* connections with certificates of the old CA"
ok "none of whose requests has failed" bench_end old
ok "then the old authority goes" within 30 step "^step 3 of 3"
ok "from each node" copy ca.crt 1 2 3
ok "writes still go on" goes_on "$prod/root"
ok "no request has failed in all three steps" bench_end rotated
cp "$prod/ca.crt" "$tls/root/"
exits "what the old one has signed counts no more" 6 kvctl --context "$tls/root" status

# ---- a key that is gone, and one that is stolen ----

rm "$prod/ca.key"
ok "without ca.key it says what helps" step "cert rotate .* --new"
ok "--new begins with another" step "^step 1 of 3" --new
copy ca.crt 1 2 3
ok "which goes on as usual" step "^step 2 of 3" --yes
cp -a "$prod/root" "$work/thief"
ok "--now does all at once" step "the new and only CA" --now
copy '*' 1 2 3
ok "the cluster comes back with it" within 60 kvctl --context "$prod/root" put a 1
cp "$prod/ca.crt" "$work/thief/"
exits "and who has the key before it is out" 6 kvctl --context "$work/thief" get a

done_testing
