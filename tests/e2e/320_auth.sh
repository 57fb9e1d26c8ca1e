#!/bin/bash
# tests/e2e/320_auth.sh - certificates, logins, permissions and their error messages in a secured cluster.
# Tier: ci
# shellcheck disable=SC2016,SC2317  # scripts for other shells; functions that ok() calls
source "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 71

cd "$work" || exit 1
port=$(client_port 1)
one=127.0.0.2:$port
at_exit cd "$e2e/../.."

root() { kvctl --context prod "$@"; }
secret_of() { grep -o 'kvd_[A-Za-z0-9]*' "$1"; }
all_up() { root count && root status; }

# ---- cert create ----

says "cert create lists its files and the next steps" 0 \
  "far/ca.key *far/node1/ *far/root/ *scp -rp far/node1 *kvd --id 1 *--tls *" \
  kvctl cert create far 10.0.0.1 10.0.0.2 10.0.0.3 --context none
kvctl cert create prod "$one" "127.0.0.3:$(client_port 2)" "127.0.0.4:$(client_port 3)" > created
pids=()
read -r -a flags <<< "$KVD_ARGS"
while read -r -a line; do
  "${line[@]}" "${flags[@]}" --http "127.0.0.1:$(http_port "${line[2]}")" < /dev/null > "log${line[2]}" 2>&1 &
  pids+=($!)
done < <(grep '^  kvd ' created)
ok "the commands that it prints start a cluster" within 60 all_up
says "kvctl uses the new context" 0 "context prod, as root until 20*" sh -c 'kvctl status | head -n 1'

# ---- users ----

kvctl user add shop all:shop/ read:rates/ > added
says "user add shows the permissions, the secret and the login command" 0 \
  "shop: read write delete lock watch shop/; read rates/
secret, shown only now: kvd_*    On shop's machine: kvctl login 'kvds://shop@127.0.0.?:*,127.0.0.?:*,127.0.0.?:*/?ca=*'" cat added
secret_of added > secret
secret=$(cat secret)
url=$(grep -o "kvds://[^']*" added)
says "a second add changes nothing" 1 "kvctl: user shop already exists; *" kvctl user add shop admin
echo kvd_wrong > wrong
says "a wrong secret" 6 "kvctl: DENIED wrong user or secret" kvctl login "$url" --secret-file wrong
printf '\xef\xbb\xbf%s\r\n' "$secret" > saved
says "login takes a file as Windows saves it" 0 'kvctl now uses the context "shop", as shop' \
  kvctl login "$url" --secret-file saved --context shop
is "only the owner can read the stored secret" "700 600" sh -c 'stat -c %a config/kvctl/shop config/kvctl/shop/secret | xargs'
ok "the user writes under the permitted prefix" kvctl put shop/a 1
says "a write outside the prefix is denied" 6 \
  "*DENIED*kvctl *user allow shop write:pay/" \
  kvctl put pay/7 x
grant=$(kvctl --context shop get pasted/a 2>&1 | sed 's/.*grant it with: //')
must kvctl context prod
ok "the suggested grant works for an administrator with a current context" eval "$grant"
must kvctl user revoke shop read:pasted/
must kvctl context shop
says "a range is refused, not filtered" 6 \
  "*DENIED*kvctl range --prefix shop/" kvctl range
says "so is a watch" 6 "kvctl: *DENIED*user shop lacks the * permission on pay/7*" kvctl watch pay/7
exits "a benchmark is denied" 6 kvctl bench --clients 1 --count 5 --warmup 0
echo '{"key":"pay/7","value":"x"}' > lines
exits "an import is denied" 6 kvctl import lines
exits "a change of users is denied" 6 kvctl user allow shop admin
must root user allow shop write:drop/
echo '{"key":"drop/1","value":"x"}' > lines
says "a user who may only write can import" 0 "kvctl: 1 lines imported" kvctl import lines
says "also with --missing" 0 "kvctl: 0 lines imported; 1 already present" kvctl import lines --missing
exits "but has no dry run" 6 kvctl import lines --dry-run
must root user revoke shop write:drop/
must root del drop/1
must root put pay/7 paid
must root user allow shop read:pay/
is "a granted permission applies immediately" paid kvctl get pay/7
says "user can names the permission that applies" 0 "yes: read pay/" root user can shop read pay/7
says "user can lists the permissions after a denial" 1 "no: write is denied. shop: *; read pay/" root user can shop write pay/7
must root user revoke shop read:pay/
exits "a revocation applies immediately" 6 kvctl get pay/7
says "a mistyped revoke is noticed" 1 "kvctl: user shop has no permission that exactly matches read:pya/; *" root user revoke shop read:pya/

must root user add web all:web/ --no-login
echo 'a password, with : and @' > password
says "a password comes from stdin, and is not shown" 0 \
  "ann: like web; admin; read web/x
On ann's machine: kvctl login '*'" root user add ann like:web admin read:web/x --password < password
ann() { kvctl --endpoints "${url/shop@/ann@}" --secret-file password "$@"; }
ok "a user has the permissions of the role" ann put web/a 1
says "an administrator sets limits" 0 "shop: *; at each node 1000 requests/s, 50 connections" \
  ann user limit shop --limit 1000/s --connections 50
says "user revoke reports access that remains" 0 "*ann still has read:web/x through: read web/, like web" \
  root user revoke ann read:web/x
ann watch --pos --count 1 web/a > /dev/null 2> watched &
watcher=$!
must within 20 grep '^pos ' watched
echo 'the next password' > next
must root user secret ann --password < next
exits "a replaced password is refused" 6 ann get web/a
must root put web/a 1
exits "a connection that logged in with it is closed" 6 wait $watcher
mv next password
says "a role has no secret" 1 "kvctl: web is a role*" root user secret web
says "a role cannot be deleted while a user has it" 4 "refused: *" root user del web
says "user list as JSON" 0 '{"user":"ann",*"like":?"web"?,*"kind":"password"*"limit_per_s":1000,"connections":50}*{"user":"web",*}' \
  root user list -o json

# ---- commands run by lock and watch ----

is "a command under a lock has the context" 1 kvctl --context shop lock shop/l -- sh -c 'cd / && kvctl get shop/a'
is "it also inherits a password" 1 ann lock web/l -- sh -c 'cd / && kvctl get web/a'
ann watch web/w --count 1 -- kvctl get web/a > watched &
watcher=$!
heard() { root put web/w 1 && grep -x 1 watched; }
ok "the command of a watch inherits the password" within 30 heard || kill $watcher
wait $watcher
ps_clean() { ann lock web/l -- sh -c '! cat /proc/$PPID/cmdline /proc/$$/cmdline | grep -aFf password'; }
ok "and no command line has it" ps_clean
says "a context's credentials are not sent to another address" 2 "kvctl: --endpoints must be *omit --context or --endpoints" \
  kvctl --context shop --endpoints "kvd://$one" get shop/a

# ---- refusals ----

says "no login" 6 "kvctl: DENIED log in first: kvctl login kvds://USER@$one; or use: --context shop *" \
  kvctl --endpoints "kvds://$one/?ca=prod/ca.crt" get a
says "no TLS" 6 "*wants TLS; use: --context shop --endpoints $one" \
  kvctl --endpoints "$one" get a
says "a secret on the command line" 2 \
  "*secret on the command line*" \
  kvctl --endpoints "kvds://shop:kvd_wrong@$one" get a
as_shop() { KVCTL_ENDPOINTS="kvds://shop:$1@$one/?ca=prod/ca.crt" kvctl get shop/a; }
is "a secret in the environment is accepted" 1 as_shop "$secret"
says "another cluster's CA" 6 "kvctl: the certificate of 127.0.0.2 *" \
  kvctl --endpoints "kvds://$one/?ca=far/ca.crt" get a
kvd --id 1 --data-dir lone --tls prod/node1 --http "127.0.0.1:$(http_port 4)" \
  --initial-cluster "1=127.0.0.9:$(client_port 4):$(peer_port 4)" < /dev/null > log4 2>&1 &
lone=$!
must within 30 curl -fs "http://127.0.0.1:$(http_port 4)/livez"
says "a name that the certificate lacks" 6 \
  "kvctl: the certificate of 127.0.0.9 is valid for 127.0.0.2 *; add this host with: kvctl cert node prod 1 127.0.0.2+127.0.0.9" \
  kvctl --endpoints "kvds://127.0.0.9:$(client_port 4)/?ca=prod/ca.crt" get a
kill $lone
says "kvd without --tls, not on loopback" 2 \
  "*not a loopback address*--tls*--insecure*" \
  timeout 60 kvd --id 1 --data-dir none --listen "0.0.0.0:$(client_port 5)" --advertise 127.0.0.1

# ---- third-party clients ----

redis() { redis-cli --tls --cacert prod/ca.crt -h 127.0.0.2 -p "$port" "$@"; }
if command -v redis-cli > /dev/null; then
  says "redis-cli logs in" 0 "*1" redis --user shop --askpass get shop/a < secret
  says "redis-cli is limited to the user's permissions" 0 "*NOPERM*" redis --user shop --askpass get pay/7 < secret
  says "redis-cli is denied without a login" 0 "NOAUTH Authentication required.*" redis get shop/a
else
  skip_all 3 redis-cli "not installed"
fi
if has_library python; then
  is "python3-redis logs in" "b'1'" "$python" -c '
import redis, sys
print(redis.Redis("127.0.0.2", int(sys.argv[1]), username="shop", password=open("secret").read().strip(),
                  socket_timeout=60, ssl=True, ssl_ca_certs="prod/ca.crt").get("shop/a"))' "$port"
else
  skip python3-redis "not installed"
fi
if has_library ioredis; then
  NODE_PATH=$tools/npm/node_modules is "ioredis logs in" 1 timeout 120 node -e '
const fs = require("fs"), Redis = require("ioredis");
const r = new Redis({host: "127.0.0.2", port: +process.argv[1], username: "shop", connectTimeout: 60000,
  password: fs.readFileSync("secret", "utf8").trim(), tls: {ca: fs.readFileSync("prod/ca.crt")}});
r.get("shop/a").then(v => { console.log(v); r.disconnect(); });' "$port"
else
  skip ioredis "not installed"
fi
basic() {
  curl -s -o /dev/null -w '%{http_code}' --cacert prod/ca.crt -K - "https://127.0.0.1:$(http_port 1)/v1/status" <<< "user = shop:$1"
}
is "curl logs in with Basic" 200 basic "$secret"
is "not with a wrong secret" 401 basic kvd_wrong

# ---- rotation and revocation ----

root user secret shop > again
is "a new secret is valid immediately" 1 as_shop "$(secret_of again)"
says "the old secret stays valid for a day" 0 "*secret until 20* UTC, secret *" root user list shop
must kvctl cert user prod shop
is "a certificate logs in by itself" 1 kvctl --context prod/user-shop get shop/a
must root user cut shop
exits "user cut revokes the certificate" 6 kvctl --context prod/user-shop get shop/a
says "user cut revokes all secrets" 6 "kvctl: DENIED wrong user or secret (context shop)" kvctl get shop/a
must kvctl cert user prod shop
is "a certificate issued right after user cut is valid" 1 kvctl --context prod/user-shop get shop/a
must root user del shop
exits "deleting the user invalidates the certificate" 6 kvctl --context prod/user-shop get shop/a
must root user add shop all:shop/
says "the certificate is invalid for a new user of the same name" 6 "*predates kvctl --context prod/user-shop user add*" kvctl --context prod/user-shop get shop/a
root user cut node/3 > /dev/null 2>&1
is_out() { root status 2>&1 | grep 'node 3 is cut off from .*certificate was revoked'; }
ok "a revoked node is excluded, and status reports it" within 60 is_out
says "cert renew says what to copy" 0 "prod/node3/*cp -p prod/node3/*" kvctl cert renew prod node3
kill -HUP "${pids[2]}"
is_in() { root status > report && ! grep 'cut off' report && all_up; }
ok "the node rejoins with a new certificate" within 60 is_in
ok "root revokes its own certificate" root user cut root
exits "root is then denied" 6 root status
must kvctl cert root prod --for ann
ok "cert root renews root's context" root user list
must kvctl cert node prod 2 --ttl 30d
warned() { root status > warnings && grep 'the CA certificate expires 20.*: kvctl cert rotate prod' warnings && ! grep 'of node 2 expires' warnings; }
if command -v openssl > /dev/null; then
  openssl x509 -in prod/ca.crt -signkey prod/ca.key -days 5 -out prod/node2/ca.crt
  kill -HUP "${pids[1]}"
  ok "status warns of a CA that expires soon, not of a new certificate for 30 days" within 30 warned
else
  skip "status warns of a CA that expires soon" "no openssl"
fi
kill "${pids[2]}"
wait "${pids[2]}"
read -r -a line < <(sed -n 's/ --tls [^ ]*//p' created | sed -n 3p)
"${line[@]}" --insecure --http "127.0.0.1:$(http_port 3)" < /dev/null >> log3 2>&1 &
pids[2]=$!
told() { root status 2>&1 | grep '^kvctl: node 3 is running but .* does not speak TLS'; }
ok "status does not call for starting a node that runs without TLS" within 30 told
says "node add says how the node gets its certificate" 0 \
  "*kvctl cert node prod 4 127.0.0.5*kvd --data-dir DIR --listen 127.0.0.5:$port --tls /etc/kvd/tls --join 4.*" \
  root node add --listen "127.0.0.5:$port"

kill "${pids[@]}"
wait "${pids[@]}"
read -r -a line < <(sed -n 's/ --tls [^ ]*//p' created)
says "kvd without --tls, on data that has users" 7 \
  "*has users*--tls*" \
  timeout 60 "${line[@]}" --http "127.0.0.1:$(http_port 1)"
secret_of again | cat - secret password > secrets
exits "no log, and no file of a node, has a secret" 1 grep -rlaFf secrets log? data?

[ $test_failed -eq 0 ] || tail -n 20 log? | sed 's/^/# /'
done_testing
