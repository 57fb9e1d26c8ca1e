#!/bin/bash
# scripts/stats.sh - C files, lines, comments and assertions per directory (`make stats`).
set -u
find common raft rpc storage server client jepsen tests -name '*.[ch]' | sort | awk '
  {
    directory = $0
    sub(/\/[^\/]*$/, "", directory)
    if (!files[directory]++) order[++count] = directory
    in_comment = 0
    while ((getline line < $0) > 0) {
      lines[directory]++
      if (line ~ /\/\*/) in_comment = 1
      comments[directory] += in_comment
      if (line ~ /\*\//) in_comment = 0
      asserts[directory] += line ~ /KV_ASSERT|KV_UNREACHABLE/ && line !~ /define/
    }
    close($0)
  }
  END {
    printf "%-24s %6s %7s %9s %8s\n", "directory", "files", "lines", "comments", "asserts"
    for (i = 1; i <= count; i++) {
      d = order[i]
      printf "%-24s %6d %7d %8.1f%% %8d\n", d, files[d], lines[d], 100 * comments[d] / lines[d], asserts[d] | "sort"
      total[d ~ /^tests/ ? "tests" : "product"] += lines[d]
    }
    fflush()
    close("sort")
    printf "%d lines of product code (with jepsen/), %d lines of tests\n", total["product"], total["tests"]
  }'
