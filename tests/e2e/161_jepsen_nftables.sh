#!/bin/bash
# tests/e2e/161_jepsen_nftables.sh - the example of docs/fault-testing.md, on five hosts in network namespaces.
# Tier: long
. "$(dirname "$0")/lib.sh"
checks=9
plan $checks
if [ "${KV_TEST_NETNS:-}" != entered ] || ! ip link add br0 type bridge || ! nft list tables > /dev/null; then
  skip_all $checks "the nftables example" "needs root, bridges and nftables"
  done_testing
fi
page=$PWD/docs/fault-testing.md
mkdir -p "$work/admin/build" "$work/admin/bin" && cd "$work/admin" || exit 1
PATH=$PWD/bin:$BIN:$PATH

# block TEXT: prints the page's code block whose first line has TEXT.
block() {
  awk -v text="$1" '/^```/ { on = 0; first = NR + 1; next } NR == first && index($0, text) { on = 1 } on' "$page" | grep .
}

# ---- five hosts, with the addresses and ports of the manual ----

must ip addr add 10.0.0.254/24 dev br0
must ip link set br0 up
must kvctl cert create prod 10.0.0.{1..5}
members=$(for i in {1..5}; do printf '%s\n' "$i=10.0.0.$i:7410:7411"; done | paste -sd,)
has_own_network() { [ "$(readlink "/proc/$1/ns/net")" != "$(readlink /proc/self/ns/net)" ]; }
for i in {1..5}; do
  unshare -n tail --pid=$$ -f /dev/null &
  holder=$!
  at_exit kill $holder
  echo $holder > "10.0.0.$i.pid"
  must within 10 has_own_network $holder
  must ip link add name "host$i" master br0 up type veth peer name eth0 netns $holder
  must nsenter -n -t $holder sh -c "ip addr add 10.0.0.$i/24 dev eth0 && ip link set eth0 up && ip link set lo up"
  nsenter -n -t $holder kvd --id "$i" --data-dir "n$i" --tls "prod/node$i" --initial-cluster "$members" \
    --journal-bytes 16M 2> "n$i.log" &
  at_exit wait $!
  at_exit kill $!
done
cat > bin/ssh << 'END'
#!/bin/sh
holder=$(cat "${1#root@}.pid") && shift && exec nsenter -n -t "$holder" sh -c "$*"
END
# The short form has two faults. Neither form asks for a rate that a busy machine could miss.
short="--rate 300 --clean 1 --time 11 --interval 6 --fault-ms 4000 --quiet 1"
printf '#!/bin/sh\nexec "%s" "$@" --rate-min 0 %s $EXTRA\n' "$BIN/kvjepsen" "$([ -n "${KV_TEST_LONG:-}" ] || echo "$short")" > build/kvjepsen
chmod +x bin/ssh build/kvjepsen

root() { kvctl --context prod/root --timeout 60s "$@"; }
for key in kvjepsen kvjepsen/mine kvjepsen0 register/0 shop/1; do
  must within 60 root put "$key" "value of $key"
done
block '# partition.nft' > partition.nft
block '# heal.nft' > heal.nft
ok "the manual creates a user" sh -ec "$(block 'Creates the context')"
must within 60 kvctl --context prod/user-tester get kvjepsen/mine
# Prints the keys with their revisions, the groups without their leaders, and the users.
snapshot() { root range --output json | grep -o '"key":[^}]*' && root ring | awk '{ $5 = ""; print }' && root user list; }
must snapshot
cp "$work/must.out" before
must grep '"shop/1".*"rev"' before

# ---- the example ----

# report EXPRESSION: is it true of the last run's run.json?
report() { "$python" -c 'import json, sys; run = json.load(open("jepsen/store/latest/run.json")); assert eval(sys.argv[1]), run' "$1"; }
rules() { for i in {1..5}; do ssh "root@10.0.0.$i" nft list tables; done; }

example=$(block 'Isolates five nodes')
exits "a run under its partitions is valid" 0 sh -ec "$example"
ok "its faults go from host to host" report '[f["value"][-8:] for f in run["faults"][:2]] == ["10.0.0.1", "10.0.0.2"]'
ok "an isolated node is seen without a leader" report 'any(o["state"] == "no leader" for o in run["cluster"]["outages"])'
ok "the page has the timeline" grep -q '<rect class="fault"' jepsen/store/latest/report.html
[ -z "${PICTURES:-}" ] || cp -rL jepsen/store/latest "$PICTURES/valid"
exits "with stale reads it is invalid" 1 env EXTRA='--read-level stale' sh -ec "$example"
ok "by the checker of the history" report '{"graph": "invalid"}.items() <= {v["checker"]: v["valid"] for v in run["verdicts"]}.items()'
[ -z "${PICTURES:-}" ] || cp -rL jepsen/store/latest "$PICTURES/invalid"
is "no host keeps a rule" "" rules
is "keys, revisions, cluster map and users are as before" "$(cat before)" snapshot
done_testing
