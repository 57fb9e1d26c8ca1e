#!/bin/bash
# tests/tidy/layers.sh - prints every call that points up the layers of kvd or kvctl.
#
#   layers.sh OBJECT-DIRECTORY
#
# The check reads symbols with nm, because a function can be declared in any header and a
# check of includes would miss such a call. docs/architecture.md explains the layers.
set -u
objects=$1

find server client/kvctl -name '*.c' 2> /dev/null | sort | while read -r source; do
  if [ -f "$objects/${source%.c}.o" ]; then
    nm -g -P "$objects/${source%.c}.o" | sed "s|^|$source |"
  else
    echo "$source - unbuilt"
  fi
done | awk '
  # A server file may call its own layer and the layers with higher numbers.
  function layer(file) {
    if (file ~ /^server\/(main\.c|offline\.c|uv\/|config\/)/) return 1
    if (file ~ /^server\/node(_stop|_check|_request|_methods|_memory)?\.c/) return 2
    if (file ~ /^server\/admin\//) return 3
    if (file ~ /^server\/redis\/eval\//) return 7
    if (file ~ /^server\/(redis|http)\//) return 4
    if (file ~ /^server\/watch\//) return 5
    if (file ~ /^server\/apply\//) return 8
    return 6
  }
  function family(file,    part) {
    return split(file, part, "/") == 4 ? part[3] : "top"
  }
  # A command family of kvctl may call only itself and core/; coord/ also uses kv/.
  function kvctl_may_call(from, to) {
    return from == "top" || from == to || to == "core" || (from == "coord" && to == "kv")
  }

  $1 ~ /without_lua/ { next } # A full build does not have it.
  $3 == "unbuilt" { print $1 ":1: has no object file; build it first"; next }
  { program = substr($1, 1, index($1, "/")) }
  $3 == "U" { caller[++count] = $1; symbol[count] = $2; key[count] = program $2; next }
  { owner[program $2] = $1 }

  END {
    for (i = 1; i <= count; i++) {
      if (!(key[i] in owner)) continue
      from = caller[i]
      to = owner[key[i]]
      if (from ~ /^server\// && layer(from) > layer(to)) {
        printf "%s:1: upward call from layer %d to %s in %s (layer %d); use struct node_hooks or move the function\n",
          from, layer(from), symbol[i], to, layer(to)
      } else if (from ~ /^client\// && !kvctl_may_call(family(from), family(to))) {
        printf "%s:1: calls %s in %s; move shared functions to client/kvctl/core/\n", from, symbol[i], to
      }
    }
  }'
