#!/bin/bash
# tests/e2e/220_import.sh - kvctl export and import round-trip JSON lines and resume after an error.
. "$(dirname "$0")/lib.sh"
plan 48

ok "three nodes start" up 3
"$python" - > "$work/in.jsonl" << 'END'
import base64, json
for i in range(3000):
    print(json.dumps({"key": "user/%04d" % i, "value": "v%d \u00e4\n" % i}))
print()
print(json.dumps({"key_b64": base64.b64encode(b"user/\xff\x00").decode(), "value_b64": base64.b64encode(bytes(range(256))).decode()}))
print(json.dumps({"key": "z" * 480, "value": ""}))
print(json.dumps({"key": "zz", "value": "first"}))
print(json.dumps({"key": "zz", "value": "last"}))
END
exits "all is imported" 0 ctl import "$work/in.jsonl"
ok "which it says" grep "3004 lines imported" "$work/exits.out"
is "a value arrived" $'v7 \u00e4' ctl get user/0007
is "of two lines with a key the last one won" last ctl get zz
export_all() { ctl export > "$work/out.jsonl"; }
ok "all is exported" export_all
is "each key once, in order" "3003 True" "$python" -c '
import base64, json, sys
lines = [json.loads(l) for l in open(sys.argv[1])]
keys = [l["key"].encode() if "key" in l else base64.b64decode(l["key_b64"]) for l in lines]
print(len(keys), keys == sorted(set(keys)))' "$work/out.jsonl"
only_users() { ctl export user/ | wc -l; }
is "of a prefix only those" 3001 only_users
rest() { ctl export user/ --from user/2999 | wc -l; }
is "from a key on only the rest" 2 rest
escaped() { ctl export --from 'user/\xff' | head -1 | "$python" -c 'import base64, json, sys; print(len(base64.b64decode(json.load(sys.stdin)["value_b64"])))'; }
is "a key that is no text is written with escapes" 256 escaped
capitals() { ctl export --from '\x7A' | wc -l; }
is "in small letters or capitals" 2 capitals
there_and_back() { ctl import - < "$work/out.jsonl" && ctl export > "$work/again.jsonl"; }
ok "what was exported can be imported" there_and_back
same() { cmp <(sed 's/,"rev".*//' "$work/out.jsonl") <(sed 's/,"rev".*//' "$work/again.jsonl"); }
ok "and is the same" same

# These checks come before the bulk imports and the paused node. A write that is resent
# after a change of leader ends as UNKNOWN instead of FENCED (docs/protocol.md).
fence=$(ctl lock l --wait 20s -- sh -c 'echo "$KVCTL_FENCE"')
ctl lock l --wait 20s -- "$BIN/kvctl" put user/0007 newer
echo '{"key":"user/0007","value":"older"}' > "$work/one.jsonl"
exits "an import under a lost lock is refused" 4 env KVCTL_FENCE="$fence" "$BIN/kvctl" --endpoints "$(endpoints)" import "$work/one.jsonl"
exits "an export, too" 4 ctl export user/ --fence "$fence"

exits "a key before the prefix is no place to go on" 2 ctl export user/ --from a
exits "what could not be written is not exported" 7 sh -c '"$1" --endpoints "$2" export > /dev/full' - "$BIN/kvctl" "$(endpoints)"
is "which is said once" 1 sh -c '"$1" --endpoints "$2" range 2>&1 > /dev/full | wc -l' - "$BIN/kvctl" "$(endpoints)"
ctl put 'lib\x64\a' 1
# shellcheck disable=SC1003  # A backslash at the end is what is tested.
backslash() { ctl export 'lib\x64\' | wc -l; }
is "a prefix is taken as it is" 1 backslash
ctl del 'lib\x64\a'
# Its place to go on is written for a shell, whatever the keys are.
seq -f "{\"key\":\"a'b'%05g\",\"value\":\"1\"}" 2500 | ctl import -
quoted() {
  local hint
  "$BIN/kvctl" --endpoints "$(endpoints)" export "a'b'" 2> "$work/quoted.err" | head -c 100 > /dev/null
  hint=$(sed -n 's/.*resume with: //p' "$work/quoted.err")
  [ -z "$hint" ] || [ "$(eval "ctl export \"a'b'\" $hint" | wc -l)" -ge 1500 ]
}
ok "an export that broke off goes on where it says" quoted
ctl del --prefix "a'b'" > /dev/null

# More lines than are done in that time, ended and gone on with.
seq 200000 | sed 's/.*/{"key":"seq\/&","value":"&"}/' > "$work/long.jsonl"
"$BIN/kvctl" --endpoints "$(endpoints)" import "$work/long.jsonl" 2> "$work/long.err" &
importer=$!
must within 20 ctl get seq/500
kill -INT $importer 2> /dev/null; kill -TERM $importer
ended() { wait "$importer"; [ $? -ge 130 ]; }
ok "an import ends by a signal" ended
skip=$(sed -n 's/.*resume with: --skip //p' "$work/long.err")
ok "and says where to go on" test "${skip:-0}" -ge 500
first_left() { "$BIN/kvctl" --endpoints "$(endpoints)" get "seq/$skip"; }
is "where the last line is done" "$skip" first_left
sed -n "1,$((skip + 100))p" "$work/long.jsonl" > "$work/rest.jsonl"
ok "and the rest is taken" ctl import "$work/rest.jsonl" --skip "$skip"
is "of it only" "$((skip + 100))" ctl get "seq/$((skip + 100))"
ctl del --prefix seq/ > /dev/null
slow_pipe() { { echo '{"key":"slow","value":"1"}'; sleep 6; echo '{"key":"slow","value":"2"}'; } | ctl import -; }
ok "a pipe may take its time" slow_pipe
is "and its last line counts" 2 ctl get slow
"$BIN/kvctl" --endpoints "$(endpoints)" import - < <(sleep 30) 2> /dev/null &
importer=$!
sleep 0.5
kill -TERM $importer
gone() { ! kill -0 "$importer" 2> /dev/null; }
ok "one that waits for its first line ends by a signal" within 5 gone
wait $importer

# Values of 1 MiB in one group: 64 of them are more than a connection takes at once.
"$python" -c '
for i in range(70):
    print("{\"key\": \"{big}%d\", \"value\": \"%s\"}" % (i, "x" * (1 << 20)))' > "$work/big.jsonl"
ok "more than a connection takes has to wait" ctl --timeout 1m import "$work/big.jsonl"
# The group's leader stands still: what was not sent to it yet goes to the next one.
victim=$(ctl get --explain '{big}0' 2>&1 > /dev/null | sed -n 's/.*node=\([0-9]*\).*/\1/p')
{ head -5 "$work/big.jsonl"; sleep 1; tail -60 "$work/big.jsonl"; } | ctl --timeout 20s import - > "$work/still.out" 2>&1 &
importer=$!
sleep 0.7
kill -STOP "$(cat "$CLUSTER_DIR/n$victim/pid")"
past() { wait "$importer"; }
ok "an import gets past a leader that stands still" past
sed 's/^/# /' "$work/still.out"
kill -CONT "$(cat "$CLUSTER_DIR/n$victim/pid")"
rm "$work/big.jsonl"
ctl del --prefix '{big}' > /dev/null

{ echo '{"key":"x","value":"1"}'; printf '\0\0\0'; } > "$work/nul.jsonl"
exits "zeros at the end are no line" 7 ctl import "$work/nul.jsonl"
printf '{"key":"x","value":"1"}\0{"key"\n' > "$work/nul.jsonl"
exits "nor is what stands behind one" 7 ctl import "$work/nul.jsonl"

{ head -20 "$work/in.jsonl"; echo '{"key":"x"}'; tail -3 "$work/in.jsonl"; } > "$work/bad.jsonl"
exits "a line without a value ends it" 7 ctl import "$work/bad.jsonl"
ok "and is named" grep "line 21: the object must have exactly one of" "$work/exits.out"
ok "with where to go on" grep -e "resume with: --skip 20" "$work/exits.out"
ok "behind which the rest is taken" ctl import --skip 21 "$work/bad.jsonl"

# What other programs make of a file, and what they dump themselves.
ctl export > "$work/out.jsonl"
iconv -t UTF-16LE "$work/out.jsonl" | sed '1s/^/\xff\xfe/' > "$work/utf16"
ctl del --prefix user/ > /dev/null
ok "a file that Windows saved as Unicode is taken" ctl import "$work/utf16"
ctl export > "$work/again.jsonl"
ok "and is the same" same
printf '[\n\t{\n\t\t"key": "c/1",\n\t\t"flags": 0,\n\t\t"value": "NQ=="\n\t}\n]\n' > "$work/consul.json"
ok "Consul's export is taken" ctl import "$work/consul.json"
is "with its values decoded" 5 ctl get c/1
echo '{"header":{"revision":2},"kvs":[{"key":"Zm9v","mod_revision":2,"lease":7,"value":"YmFy"}],"count":1}' > "$work/etcd.json"
exits "that of etcd, too" 0 ctl import "$work/etcd.json" --leased
is "keys as well" bar ctl get foo
ok "what cannot be kept is said" grep "a lease (.*): 1, the first in line 1" "$work/exits.out"
gzip -c "$work/one.jsonl" > "$work/one.gz"
exits "a compressed file is refused" 7 ctl import "$work/one.gz"
ok "in one line" grep -cx "kvctl: $work/one.gz is compressed by gzip; .*" "$work/exits.out"

scripts/cluster.sh down > "$work/down.out" 2>&1
exits "without a cluster it ends" 3 ctl --timeout 1s import "$work/in.jsonl"
ok "nothing was done, it says" grep -e "--skip 0" "$work/exits.out"
exits "a file that is not there is refused" 2 ctl import "$work/none"
done_testing
