#!/bin/bash
# tests/e2e/061_public_names.sh - every name in tests/data/public_names.txt still exists.
. "$(dirname "$0")/lib.sh"
plan 13

# missing KIND COMMAND...: prints the released names of KIND that COMMAND does not print.
missing() {
  local kind=$1
  shift
  sed -n "s/^$kind //p" tests/data/public_names.txt | tr ' ' '\n' > "$work/names"
  [ -s "$work/names" ] || echo "no names of the kind $kind"
  "$@" | grep -oE '[[:alnum:]_./-]+' | grep -vxFf - "$work/names"
}

# Seven parameters are too many for every method, so no request is carried out.
methods() {
  PYTHONPATH=$e2e "$python" - "$(client_port 1)" "$work/names" << 'END'
import sys, rpc
for method in open(sys.argv[2]).read().split():
    try:
        rpc.Conn(int(sys.argv[1])).call(method, *[None] * 7)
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
        if b"unknown command" not in conn.makefile("rb").readline():
            print(name.decode())
END
}

# Prints the functions of kv.h that libkv.so does not export.
unexported() {
  sed -nE 's/^(KV_API|KV_INLINE|static inline) [^(]*\b(kv_[a-z_]+)\(.*/\2/p' client/kv.h > "$work/functions"
  grep -qx kv_get "$work/functions" || echo "no functions found"
  nm -D --defined-only "$BIN/libkv.so" | grep -oE '\bkv_[a-z_]+' | grep -vxFf - "$work/functions" || true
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

commands() {
  local name
  while read -r name; do
    "$BIN/kvctl" help "$name" > /dev/null 2>&1 && echo "$name"
  done < "$work/names"
}

options() {
  local option
  "$BIN/kvctl" completion bash
  for option in --help --version; do
    "$BIN/kvctl" "$option" > /dev/null && echo "$option"
  done
}

routes() {
  local path
  while read -r path; do
    curl -sS -o /dev/null -w '%{http_code}' -H 'Accept: text/html' "http://127.0.0.1:$(http_port 1)$path" |
      grep -qx '200\|400' && echo "$path"
  done < "$work/names"
}

# tests/server/test_metrics.c compares this list with the metrics that a node reports.
metrics() { sed 's/^/kvd_/' tests/server/metrics.txt; }
targets() { make -qpRr help 2> /dev/null | sed -n 's/^\([a-z0-9-]*\):.*/\1/p'; }

ok "a node starts" up 1
is "kv.h declares its names" "" missing header cc -E -dD -P client/kv.h
is "libkv.so exports its symbols" "" missing symbol nm -D --defined-only "$BIN/libkv.so"
is "libkv.so exports every function of kv.h" "" unexported
if ldd "$BIN/libkv.so" | grep -q 'lib.san'; then
  skip "inline functions can be loaded by name" "a sanitizer's runtime cannot be loaded late"
else
  ok "inline functions can be loaded by name" by_name
fi
is "the node knows the methods" "" missing method methods
is "the node knows the Redis commands" "" missing redis redis_commands
is "kvctl has its commands" "" missing command commands
is "kvctl has its options" "" missing option options
is "kvd has its settings" "" missing setting "$BIN/kvd" --help
is "kvd has its metrics" "" missing metric metrics
is "the HTTP port serves its paths" "" missing route routes
is "make has its targets" "" missing target targets
done_testing
