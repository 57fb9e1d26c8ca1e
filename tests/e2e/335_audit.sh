#!/bin/bash
# tests/e2e/335_audit.sh - nodes write the audit log, and kvctl audit check detects tampering.
# Tier: ci
# shellcheck disable=SC2317  # functions that ok() calls
source "$(dirname "$0")/lib.sh"
. "$e2e/patient.sh"
plan 24

data=$CLUSTER_DIR/n1/data
copy=$work/copy
noted() { grep -qF -- "$2" "$CLUSTER_DIR/n$1/data/audit/"*.jsonl; }
all_noted() { noted 1 "$1" && noted 2 "$1" && noted 3 "$1"; }
shop() { KVCTL_ENDPOINTS="kvds://shop:$1@127.0.0.1:$(client_port 1)/?ca=$CLUSTER_DIR/tls/ca.crt" kvctl "${@:2}"; }

# finds "sentence" PATTERN COMMAND...: after COMMAND alters a copy, audit check reports PATTERN.
finds() {
  local sentence=$1 pattern=$2
  shift 2
  rm -rf "$copy" && cp -r "$data/audit" "$copy" && (cd "$copy" && "$@")
  says "$sentence" 1 "*$pattern*" ctl audit check "$copy"
}

# rehash FILE: recomputes all hashes as the manual describes.
rehash() {
  local h=00000000000000000000000000000000 line
  while IFS= read -r line; do
    line=${line%,\"h\":*}
    h=$(printf %s "$h$line" | sha256sum | cut -c1-32)
    printf '%s,"h":"%s"}\n' "$line" "$h"
  done < "$1"
}
has_its_hashes() { rehash "$1" | cmp - "$1"; }
forge() { sed -i "$2" "$1" && rehash "$1" > new && mv new "$1"; }
forge_directory() {
  local f
  for f in *.jsonl; do forge "$f" 's/"folder":"[0-9a-f]*"/"folder":"0000000000000001"/'; done
}

# ---- what is recorded ----

SECURE=1 ok "a secured cluster starts" up 3
secret=$(ctl user add shop all:shop/ audit:shop/pay/ 2>&1 | grep -o 'kvd_[A-Za-z0-9]*')
must ctl user allow shop read:pay/
ok "every node records a change of a user" within 30 all_noted '"who":"root","did":"user.set","what":"shop allow read:pay/"'
must shop "$secret" put shop/pay/7 precious
must shop "$secret" put $'shop/pay/"\n\xff' precious
shop kvd_wrong get shop/a 2> /dev/null
shop "$secret" put pay/7 precious 2> /dev/null
ok "a failed login is recorded" within 30 noted 1 '"who":"shop","from":"127.0.0.1","did":"login","what":"secret","ok":false'
any_noted() { noted 1 "$1" || noted 2 "$1" || noted 3 "$1"; }
ok "a put on an audited prefix is recorded" within 30 any_noted '"did":"kv.put","key":"shop/pay/7","ok":true,"rev":'
ok "special bytes in its key are escaped" within 30 any_noted '"key":"shop/pay/\"\\x0a\\xff"'
exits "no value or secret is recorded" 1 grep -rE 'precious|kvd_' "$CLUSTER_DIR"/n?/data/audit
is_json() { cat "$CLUSTER_DIR"/n?/data/audit/*.jsonl | python3 -c 'import json, sys; [json.loads(l) for l in sys.stdin]'; }
if command -v python3 > /dev/null; then ok "each line is JSON" within 30 is_json; else skip "each line is JSON" "no python3"; fi
exits "the files of a running node are intact" 0 ctl audit check "$data"

# ---- a crash, and a clean stop ----

must cluster kill 1
printf '{"n":99,"t":"20' >> "$data/audit/1.jsonl"
must cluster start 1
ok "a torn line is truncated, and the truncation is recorded" within 30 noted 1 '"did":"audit.torn"'
must cluster wait
must ctl user del shop
ok "the node keeps recording" within 30 noted 1 '"what":"shop del"'
must cluster stop 1
is "a change is recorded once, although the log was replayed" 1 grep -c 'shop allow' "$data/audit/admin-1.jsonl"
# A node that stops waits only briefly for its seal: on a busy machine it stops again.
is_sealed() {
  lines=$(wc -l < "$data/audit/1.jsonl")
  admin=$(wc -l < "$data/audit/admin-1.jsonl")
  ctl audit check "$data" | diff - <(
    echo "node 1, N.jsonl: n=1 to n=$lines are intact; sealed up to n=$lines"
    echo "node 1, admin-N.jsonl: n=1 to n=$admin are intact; sealed up to n=$admin"
  ) && return
  cluster start 1 && cluster wait && cluster stop 1
  return 1
}
ok "a clean stop seals all" within 60 is_sealed
lines=$(wc -l < "$data/audit/1.jsonl")
ok "sha256sum comes to the same hashes" has_its_hashes "$data/audit/1.jsonl"

# ---- what the check finds ----

finds "a changed line" "admin-1.jsonl line 3: was changed" sed -i '3s/"who":"root"/"who":"ann"/' admin-1.jsonl
finds "a removed line" "/1.jsonl line 2: 1 line was removed before it" sed -i 2d 1.jsonl
finds "an added line" "/1.jsonl line 3: was added" sed -i '2a{"n":3}' 1.jsonl
finds "a truncated file" "/1.jsonl line $lines: was removed" sed -i "${lines}d" 1.jsonl
finds "a missing file" "admin-1.jsonl: is missing" rm admin-1.jsonl
finds "all files missing" "has no audit files" rm 1.jsonl admin-1.jsonl
finds "a changed line with recomputed hashes" "does not match its seal" forge admin-1.jsonl s/read:pay/read:web/
finds "files that claim another data directory" "belong to another data directory" forge_directory
finds "files without their first lines" "line 1 of every file" sed -i 1d 1.jsonl admin-1.jsonl
exits "a missing directory is a usage error" 2 ctl audit check "$work/none"
is "as JSON" '"ok":true' bash -c "grep -o '\"ok\":[a-z]*' | sort -u" < <(ctl audit check "$data" -o json)

done_testing
