#!/bin/bash
# tests/e2e/220_import.sh - kvctl export and import round-trip JSON lines and resume after an error.
# Tier: ci
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 57

ok "a node starts" up 1 # A refusal is definite only while leaders stay.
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
ok "which it says" grep "3004 lines imported; not as one transaction" "$work/exits.out"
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
escaped() { ctl export --from 'user/\xff' | sed -n 1p | "$python" -c 'import base64, json, sys; print(len(base64.b64decode(json.load(sys.stdin)["value_b64"])))'; }
is "a key that is no text is written with escapes" 256 escaped
capitals() { ctl export --from '\x7A' | wc -l; }
is "in small letters or capitals" 2 capitals
there_and_back() { ctl import - < "$work/out.jsonl" && ctl export > "$work/again.jsonl"; }
ok "what was exported can be imported" there_and_back
ok "and changes nothing, not even a revision" cmp "$work/out.jsonl" "$work/again.jsonl"
same() { cmp <(sed 's/,"rev".*//' "$work/out.jsonl") <(sed 's/,"rev".*//' "$work/again.jsonl"); }

fence=$(ctl lock l --wait 2m -- sh -c 'echo "$KVCTL_FENCE"')
must ctl lock l --wait 2m -- "$BIN/kvctl" put user/0007 newer
echo '{"key":"user/0007","value":"older"}' > "$work/one.jsonl"
exits "an import under a lost lock is refused" 4 env KVCTL_FENCE="$fence" "$BIN/kvctl" --endpoints "$(endpoints)" import "$work/one.jsonl"
exits "an export, too" 4 ctl export user/ --fence "$fence"

exits "a key before the prefix is no place to go on" 2 ctl export user/ --from a
exits "what could not be written is not exported" 7 sh -c '"$1" --endpoints "$2" export > /dev/full' - "$BIN/kvctl" "$(endpoints)"
is "which is said once" 1 sh -c '"$1" --endpoints "$2" range 2>&1 > /dev/full | wc -l' - "$BIN/kvctl" "$(endpoints)"
must ctl put 'lib\x64\a' 1
# shellcheck disable=SC1003  # A backslash at the end is what is tested.
backslash() { ctl export 'lib\x64\' | wc -l; }
is "a prefix is taken as it is" 1 backslash
must ctl del 'lib\x64\a'
# Its place to go on is written for a shell, whatever the keys are.
seq -f "{\"key\":\"a'b'%05g\",\"value\":\"1\"}" 2500 > "$work/quotes.jsonl"
must ctl import "$work/quotes.jsonl"
quoted() {
  local hint
  # The file has room for the first page only.
  (trap '' XFSZ && ulimit -f 64 && ctl export "a'b'" > "$work/part" 2> "$work/quoted.err")
  [ $? -eq 7 ] && [ -s "$work/part" ] && hint=$(sed -n 's/.*resume with: //p' "$work/quoted.err") &&
    eval "ctl export \"a'b'\" $hint" >> "$work/part" && ctl export "a'b'" | cmp - "$work/part"
}
ok "an export that broke off goes on where it says" quoted
must ctl del --prefix "a'b'"

# import_pipe: starts an import as $importer, which reads what is written to descriptor 3.
import_pipe() {
  rm -f "$work/pipe" && mkfifo "$work/pipe"
  "$BIN/kvctl" --endpoints "$(endpoints)" --timeout 1m import - < "$work/pipe" 2> "$work/import.err" &
  importer=$!
  exec 3> "$work/pipe"
}
terminated() { kill -TERM "$importer" && { wait "$importer"; [ $? -eq 143 ]; }; }

seq 2100 | sed 's/.*/{"key":"seq\/&","value":"&"}/' > "$work/long.jsonl"
import_pipe
head -n 2000 "$work/long.jsonl" >&3
must within 20 ctl get seq/2000
ok "an import ends by a signal" terminated
skip=$(sed -n 's/.*resume with: --skip //p' "$work/import.err")
ok "and says where to go on" test "${skip:-0}" -ge 500
first_left() { "$BIN/kvctl" --endpoints "$(endpoints)" get "seq/$skip"; }
is "where the last line is done" "$skip" first_left
sed -n "1,$((skip + 100))p" "$work/long.jsonl" > "$work/rest.jsonl"
ok "and the rest is taken" ctl import "$work/rest.jsonl" --skip "$skip"
is "of it only" "$((skip + 100))" ctl get "seq/$((skip + 100))"
slow_pipe() { { echo '{"key":"slow","value":"1"}'; sleep 6; echo '{"key":"slow","value":"2"}'; } | ctl --timeout 5s import -; }
ok "a pipe may pause for longer than the timeout" slow_pipe
is "and its last line counts" 2 ctl get slow
import_pipe
must within 20 grep '(kvctl) S' "/proc/$importer/stat"
ok "one that waits for its first line ends by a signal" terminated

{ echo '{"key":"x","value":"1"}'; printf '\0\0\0'; } > "$work/nul.jsonl"
exits "zeros at the end are no line" 7 ctl import "$work/nul.jsonl"
printf '{"key":"x","value":"1"}\0{"key"\n' > "$work/nul.jsonl"
exits "nor is what stands behind one" 7 ctl import "$work/nul.jsonl"

{ head -200 "$work/in.jsonl"; echo '{"key":"x"}'; tail -3 "$work/in.jsonl"; } > "$work/bad.jsonl"
exits "a line without a value ends it" 7 ctl import "$work/bad.jsonl"
ok "and is named" grep "line 201: the object must have exactly one of" "$work/exits.out"
ok "with where to go on" grep -e "resume with: --skip 200" "$work/exits.out"
ok "behind which the rest is taken" ctl import --skip 201 "$work/bad.jsonl"

# What other programs make of a file, and what they dump themselves.
must export_all
iconv -t UTF-16LE "$work/out.jsonl" | sed '1s/^/\xff\xfe/' > "$work/utf16"
must ctl del --prefix user/
ok "a file that Windows saved as Unicode is taken" ctl import "$work/utf16"
same_again() { ctl export > "$work/again.jsonl" && same; }
ok "and is the same" same_again
printf '[\n\t{\n\t\t"key": "c/1",\n\t\t"flags": 0,\n\t\t"value": "NQ=="\n\t}\n]\n' > "$work/consul.json"
ok "Consul's export is taken" ctl import "$work/consul.json"
is "with its values decoded" 5 ctl get c/1
echo '{"header":{"revision":2},"kvs":[{"key":"Zm9v","mod_revision":2,"lease":7,"value":"YmFy"}],"count":1}' > "$work/etcd.json"
exits "that of etcd, too" 0 ctl import "$work/etcd.json" --leased
is "keys as well" bar ctl get foo
ok "what cannot be kept is said" grep "a lease (.*): 1, the first in line 1" "$work/exits.out"

# reimported ARGS...: imports the JSON output of that command, after own/a has changed.
reimported() {
  ctl "$@" -o json > "$work/own.json" && ctl put own/a changed > /dev/null && ctl import "$work/own.json" 2> /dev/null && ctl get own/a
}
must ctl put own/a saved
is "the output of get is imported" saved reimported get own/a
is "also of a quorum read" saved reimported get own/a --level quorum
is "that of range" saved reimported range --prefix own/
is "that of range --snapshot" saved reimported range --prefix own/ --snapshot
must ctl lock "{own}" -- sh -c '"$1" put --lease {own}leased 1 && "$1" get {own}leased -o json > "$2"' - "$BIN/kvctl" "$work/own.json"
exits "a leased key is skipped" 1 ctl import "$work/own.json"
ok "and named" grep '1 skipped, the first "{own}leased" in line 1: ' "$work/exits.out"
ctl get own/none -o json > "$work/own.json"
exits "a key that was not found is rejected" 7 ctl import "$work/own.json"
"$BIN/kvctl" --endpoints "$(endpoints)" watch --prefix own/ --consistent --prev -o json > "$work/own.json" &
watcher=$!
must within 20 grep '"mark"' "$work/own.json"
must ctl put own/a watched
must within 20 grep '"watched"' "$work/own.json"
kill "$watcher" && wait "$watcher"
must ctl del own/a
ok "the output of watch is imported, with its marks" ctl import "$work/own.json"
is "and has the last value" watched ctl get own/a

gzip -c "$work/one.jsonl" > "$work/one.gz"
exits "a compressed file is refused" 7 ctl import "$work/one.gz"
ok "in one line" grep -cx "kvctl: $work/one.gz is compressed by gzip; .*" "$work/exits.out"

# Values of 1 MiB in one group: 64 of them are more than a connection takes at once. The
# group's leader is paused, so what was not sent to it yet must go to the next leader.
big() { "$python" -c '
import sys
for i in range(*map(int, sys.argv[1:])):
    print("{\"key\": \"{big}%d\", \"value\": \"%s\"}" % (i, "x" * (1 << 20)))' "$@"; }
must nodes_end
# On a busy machine, a node needs longer for such values than the default election timeout.
KVD_ARGS="${KVD_ARGS:-} --election-timeout-ms 2000" NGROUPS=1 must up 3
import_pipe
big 0 2 >&3
must within 20 ctl get '{big}0'
leader=$(ctl put -o json probe 1 | jq .at.node) # A follower may answer a read.
must kill -STOP "$(< "$CLUSTER_DIR/n$leader/pid")"
big 2 70 >&3
exec 3>&-
imported() { wait "$importer" || ! cat "$work/import.err"; }
ok "an import of more than a connection takes gets past a paused leader" imported
must cluster kill "$leader"
is "with all its keys" 70 ctl --timeout 1m count --prefix '{big}'

must cluster kill 1 2 3
exits "without a cluster it ends" 3 ctl --timeout 1s import "$work/in.jsonl"
ok "nothing was done, it says" grep -e "--skip 0" "$work/exits.out"
exits "a file that is not there is refused" 2 ctl import "$work/none"
done_testing
