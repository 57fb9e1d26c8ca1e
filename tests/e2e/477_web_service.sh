#!/bin/bash
# tests/e2e/477_web_service.sh - docs/examples/web_service.py, from a wheel, behind the manual's HAProxy, through partitions.
# Tier: long
. "$(dirname "$0")/lib.sh"
. "$e2e/clients_lib.sh"
. "$e2e/hosts_lib.sh"
clients_need_tools
checks=23
plan $checks
PATH=$PATH:$tools/haproxy/usr/sbin
if ! command -v haproxy > /dev/null || ! bridge_create; then
  skip_all $checks "the web service" "needs root, bridges, nftables and HAProxy (make deps)"
  done_testing
fi
ok "the Python package installs from its wheel" python_install || done_testing
mkdir "$work/run" && cp docs/examples/web_service.py "$work/run" || exit 1
awk '/^```/ { on = /haproxy/; next } on' docs/install.md > "$work/run/haproxy.cfg"
cd "$work/run" || exit 1
ttl=$(sed -n 's/^TTL = //p' web_service.py)

# ---- three hosts with the addresses of the manual, and the load balancer ----

members=$(for i in 1 2 3; do echo "$i=10.0.0.$i:7410:7411"; done | paste -sd,)
must "$BIN/kvctl" cert create prod 10.0.0.{1..3}+10.0.0.254
for i in 1 2 3; do
  must host_create $i
  nsenter -n -t "${hosts[i]}" "$BIN/kvd" --id $i --data-dir "n$i" --tls "prod/node$i" --initial-cluster "$members" \
    --journal-bytes 16M 2> "n$i.log" &
  at_exit wait $!
  at_exit kill $!
done
LD_LIBRARY_PATH=$tools/haproxy/usr/lib/$(uname -m)-linux-gnu haproxy -db -n 100 -f haproxy.cfg 2> haproxy.log &

healthy=1 # The node that the checks use.
root() { KVCTL_CONTEXT=prod/root ctl_to "10.0.0.$healthy:7410" "$@"; }
must within 60 root put price/tea 0
must root user add web read:price/ watch:price/ 'all:{web}' all:report
secret=$(grep -o -m 1 'kvd_[A-Za-z0-9]*' "$work/must.out")

# ---- three instances, which know only the load balancer ----

pids=() # By port.
for port in 8001 8002 8003; do
  KVCTL_ENDPOINTS="kvds://web:$secret@10.0.0.254:7410/?ca=prod/root/ca.crt" \
    "$python" -X dev web_service.py "127.0.0.1:$port" 2> "web$port.log" &
  pids[port]=$!
done
page() { curl -fsS --max-time 60 "http://127.0.0.1:$1/$2"; }
with_role() { for port in "${!pids[@]}"; do [ "$(page "$port" role)" != "$1" ] || echo "$port"; done; }
registrations() { root range --prefix '{web}' --output json | grep -o '"key":[^}]*'; } # With revisions.
are_registered() { [ "$(registrations | wc -l)" = ${#pids[@]} ]; }
price=0
caches_agree() { for port in "${!pids[@]}"; do [ "$(page "$port" price/tea)" = "$price" ] || return; done; }
caches_update() { root put price/tea $((++price)) && within 20 caches_agree; }
has_run_since() { [ "$(root get report/runs)" -gt "$1" ] && [ "$(with_role leader | wc -l)" = 1 ]; }
one_leader_works() { within 20 has_run_since "$(root get report/runs || echo 0)"; }
ok "three instances register" within 20 are_registered || { sed 's/^/# /' web*.log haproxy.log; done_testing; }
registered=$(registrations)
ok "one of them leads" one_leader_works

# ---- partitions ----

# Prints the node to which the load balancer has the most connections.
most_used() { ss -Htn state established dport = :7410 | grep -oP '10\.0\.0\.\K[123](?=:7410)' | sort | uniq -c | sort -rn | awk '{ print $2; exit }'; }
is_ready() { curl -fsS --max-time 5 "http://10.0.0.$1:7412/readyz"; }
is_down() { grep -E "kvd/n$1 is (UP|DOWN)" haproxy.log | tail -n 1 | grep DOWN; }
is_up() { is_ready "$1" && ! is_down "$1"; }
# Lasts until a lease that is not renewed has expired, even after a leader change.
caches_keep_updating() {
  local end=$((SECONDS + 2 * ttl))
  while [ "$SECONDS" -lt "$end" ]; do caches_update && sleep 1 || return; done
}

# partition "from whom" ADDRESSES: silently drops the packets between these and one node.
partition() {
  local node since=$SECONDS
  node=$(most_used)
  healthy=$((node % 3 + 1))
  must on "$node" nft "table ip cut { chain i { type filter hook input priority 0; ip saddr $2 drop; }; chain o { type filter hook output priority 0; ip daddr $2 drop; }; }"
  ok "with a node cut off from $1, a change reaches all caches" caches_update
  echo "# node $node, after $((SECONDS - since)) s"
  must within 20 is_down "$node"
  ok "the caches keep updating" caches_keep_updating
  is "the registrations have never ended" "$registered" registrations
  ok "one leader works" one_leader_works
  must on "$node" nft delete table ip cut
  must within 30 is_up "$node"
}
partition "its peers" 10.0.0.1-10.0.0.3
partition "all hosts" 10.0.0.0/24

# Without the load balancer, the leader must step down before its lease can have ended.
must nft "table ip cut { chain o { type filter hook output priority 0; ip daddr 10.0.0.254 tcp dport 7410 drop; }; }"
is_vacant() { root lock info report; [ $? = 1 ]; }
must within 30 is_vacant
is "instances that reach no node have no leader when the lease ends" "" with_role leader
must nft delete table ip cut
waiters() { root lock info report --output json | grep -oP '"waiting":\K\d+'; }
have_recovered() { caches_update && one_leader_works && are_registered && [ "$(waiters)" = 2 ]; }
ok "afterwards they update, register and campaign again" within 30 have_recovered

# ---- SIGTERM ----

stop() {
  local pid=${pids[$1]}
  unset "pids[$1]"
  kill -TERM "$pid" && wait "$pid"
}
ok "a standby exits with status 0" stop "$(with_role standby | head -n 1)"
is "and has left the queue" 1 waiters
ok "the leader exits with status 0" stop "$(with_role leader)"
ok "both registrations are gone at once" are_registered
ok "the last instance takes over" one_leader_works
ok "and exits with status 0" stop "${!pids[@]}"
is "no lock is left" "" root locks
is "and no registration" "" root range --prefix '{web}'
terms_alternate() { sort -n web*.log | awk '/leadership/ { print; bad += $NF != (n++ % 2 ? "ends" : "begins") } END { exit bad || n < 4 || n % 2 }'; }
ok "there was never more than one leader" terms_alternate
exits "Python reported no exception, leaked task or open socket" 1 grep -E 'Traceback|Warning:|ERROR' web*.log
grep -E 'web:|WARNING kvd' web*.log | sed 's/^/# /'
done_testing
