#!/bin/bash
# tests/bench/go_puts.sh - runs a Go command on go_puts.go and the Go client, as one package.
#
#   go_puts.sh build -o /ABSOLUTE/PATH
#   go_puts.sh vet
set -eu
here=$(dirname "$0")
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT

cp "$here/../../client/go/go.mod" "$here/go_puts.go" "$work"
for file in "$here"/../../client/go/*.go; do
  [[ $file == *_test.go ]] || sed 's/^package kvd$/package main/' "$file" > "$work/${file##*/}"
done
GOFLAGS=-buildvcs=false GOPROXY=off env -C "$work" go "$@" .
