#!/bin/bash
# tests/e2e/061_public_names.sh - every name in tests/data/public_names.txt still exists.
# Tier: ci
. "$(dirname "$0")/lib.sh"
set -o pipefail
plan 19

# has_all KIND COMMAND...: COMMAND succeeds and prints each released name of KIND. It may
# read the names from $work/names.
has_all() {
  sed -n "s/^$1 //p" tests/data/public_names.txt | tr ' ' '\n' | grep . > "$work/names" &&
    "${@:2}" | grep -oE '[[:alnum:]_./-]+' > "$work/found" || return
  grep -vxFf "$work/found" "$work/names" | sed 's/^/missing: /'
  [ "${PIPESTATUS[0]}" -eq 1 ]
}

# Seven parameters are too many for every method, so no request is carried out.
methods() {
  PYTHONPATH=$e2e "$python" - "$(client_port 1)" "$work/names" << 'END'
import sys, rpc
for method in open(sys.argv[2]).read().split():
    try:
        rpc.Conn(int(sys.argv[1]), timeout=60).call(method, *[None] * 7)
    except rpc.RpcError as error:
        if "unknown method" not in str(error):
            print(method)
END
}

redis_commands() {
  "$python" - "$(client_port 1)" "$work/names" << 'END'
import socket, sys
for name in open(sys.argv[2], "rb").read().split():
    with socket.create_connection(("127.0.0.1", int(sys.argv[1])), timeout=60) as conn:
        conn.sendall(name + b"\r\n")
        reply = conn.makefile("rb").readline()
        if reply and b"unknown command" not in reply:
            print(name.decode())
END
}

# Does libkv.so export each function of kv.h?
all_exported() {
  sed -nE 's/^(KV_API|KV_INLINE|static inline) [^(]*\b(kv_[a-z_]+)\(.*/\2/p' client/kv.h > "$work/functions"
  grep -qx kv_get "$work/functions" &&
    nm -D --defined-only "$BIN/libkv.so" | grep -oE '\bkv_[a-z_]+' > "$work/exported" &&
    ! grep -vxFf "$work/exported" "$work/functions"
}

# Prints STRUCT/BYTES for each struct, and STRUCT.MEMBER/OFFSET for each member.
sizes() {
  {
    printf '%s\n' '#include <stdio.h>' '#include "client/kv.h"' 'int main(void) {'
    sed -E -e 's|(.*)\.(.*)/.*|printf("\1.\2/%zu\\n", offsetof(struct \1, \2));|; t' \
      -e 's|(.*)/.*|printf("\1/%zu\\n", sizeof(struct \1));|' "$work/names"
    echo '}'
  } | cc -I. -x c - -o "$work/sizes" && "$work/sizes"
}

# Calls inline functions through dlsym().
by_name() {
  cat > "$work/by_name.c" << 'END'
#include <dlfcn.h>
#include "client/kv.h"
#define LOADED(name) ((__typeof__(name) *)dlsym(library, #name))
int main(int argc, char **argv)
{
    void *library = dlopen(argv[argc - 1], RTLD_LAZY);
    struct kv_request put = LOADED(kv_put)(LOADED(kv_str)("key"), LOADED(kv_mem)("value", 5));
    struct kv_request get = LOADED(kv_get)(put.key);

    return !(put.op == KV_OP_PUT && put.value.len == 5 && get.op == KV_OP_GET && get.key.len == 3);
}
END
  cc -I. "$work/by_name.c" -o "$work/by_name" -ldl && "$work/by_name" "$BIN/libkv.so"
}

# A name is COMMAND, or COMMAND/WORD for a word in the command's usage line.
commands() {
  local name usage
  while read -r name; do
    usage=$("$BIN/kvctl" help "${name%/*}" | grep '^usage: ') || continue
    ! grep -qE "[ |[]${name#*/}([] |]|$)" <<< "$usage" || echo "$name"
  done < "$work/names"
}

options() {
  local option
  "$BIN/kvctl" completion bash || return
  for option in --help --version; do
    "$BIN/kvctl" "$option" > /dev/null || return
    echo "$option"
  done
}

# routes PORT: a name is METHOD/PATH. An unknown path gets status 404, and a wrong method 405.
routes() {
  local name how
  while read -r name; do
    case ${name%%/*} in
      HEAD) how=(--head) ;;
      POST) how=(-H 'Content-Type: application/json' --data '[') ;;
      *) how=(-X "${name%%/*}") ;;
    esac
    case $(curl -sS -o /dev/null -w '%{http_code}' -H 'Accept: text/html' "${how[@]}" "http://127.0.0.1:$1/${name#*/}") in
      000 | 404 | 405 | 501) ;;
      *) echo "$name" ;;
    esac
  done < "$work/names"
}

# 366_docs.sh compares this page with the metrics that the nodes of a secured cluster report.
metrics() { cut -d '|' -f 2 docs/metrics.md; }
# With -q, make exits with status 1 because the target is out of date.
targets() { { make -qpRr help 2> /dev/null || [ $? -eq 1 ]; } | sed -n 's/^\([a-z0-9-]*\):.*/\1/p'; }

NGROUPS=1 must up 1
must ctl --timeout 60s put KEY value
ok "kv.h declares its names" has_all header cc -E -dD -P client/kv.h
ok "its structs have their sizes" has_all size sizes
ok "struct kv_extension has grown only at its end" has_all offset sizes
ok "libkv.so exports its symbols" has_all symbol nm -D --defined-only "$BIN/libkv.so"
ok "libkv.so exports every function of kv.h" all_exported
if [[ $(ldd "$BIN/libkv.so") == *lib?san* ]]; then
  skip "inline functions can be loaded by name" "a sanitizer's runtime cannot be loaded late"
else
  ok "inline functions can be loaded by name" by_name
fi
ok "the node knows the methods" has_all method methods
ok "the node knows the Redis commands" has_all redis redis_commands
ok "kvctl has its commands" has_all command commands
ok "kvctl has its subcommands" has_all subcommand commands
ok "kvctl has its options" has_all option options
ok "kvd has its settings" has_all setting "$BIN/kvd" --help
ok "kvd has its modes" has_all mode "$BIN/kvd" --help
ok "kvd has its metrics" has_all metric metrics
ok "the HTTP port serves its routes" has_all route routes "$(http_port 1)"
ok "the client port serves its routes" has_all api routes "$(client_port 1)"
ok "make has its targets" has_all target targets
ok "the Python package has its names and parameters" has_all python "$python" tests/clients/names.py python client/python
if command -v go > /dev/null; then
  GOCACHE=$BUILD/go-cache ok "the Go package has its names" has_all go "$python" tests/clients/names.py go client/go
else
  skip "the Go package has its names" "Go is not installed; run: make deps"
fi
done_testing
