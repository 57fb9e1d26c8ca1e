#!/bin/bash
# scripts/kvjepsen_man.sh - prints kvjepsen(1), made from the program's help and list.
#
#   kvjepsen_man.sh KVJEPSEN VERSION
set -euo pipefail
kvjepsen=${1:?usage: kvjepsen_man.sh KVJEPSEN VERSION}

# As roff_bytes() of common/util/roff.h does, so that commands can be copied from the page.
escape() { sed "s/\\\\/\\\\e/g; s/-/\\\\-/g; s/'/\\\\(aq/g; s/\`/\\\\(ga/g; s/~/\\\\(ti/g; s/\\^/\\\\(ha/g; s/^\\./\\\\\\&./"; }

# A line that begins in the first column is a heading. An entry is indented by two
# columns and begins with its name, and its text continues in deeper lines.
entries() {
  awk '/^[^ ]/ { sub(/:$/, ""); print ".SS " $0; next }
    /^  [^ ]/ { print ".TP\n.B " $1; $1 = "" }
    NF { sub(/^ +/, ""); print "\\&" $0 }'
}

help=$("$kvjepsen" help | escape)
# The options begin at the heading above the first of them.
usage_lines=$(awk '/^  \\-\\-/ { print NR - 3; exit }' <<< "$help")

cat << END
.TH KVJEPSEN 1 $(sed -n 's/.*"\.TH %s %d \([0-9-]*\) .*/\1/p' common/util/roff.h) "kvd ${2:?}"
.nh
.ad l
.SH NAME
kvjepsen \\- test kvd and its applications under injected faults
.SH DESCRIPTION
.nf
$(head -n "$usage_lines" <<< "$help")
.fi
.SH OPTIONS
$(tail -n "+$((usage_lines + 1))" <<< "$help" | entries)
.SH WORKLOADS AND NEMESES
$("$kvjepsen" list | escape | entries)
.SH FILES
.TP
.B kvd
The server. kvjepsen runs the one in its own directory.
.TP
.B libkvlayer.so
The library that injects disk and clock faults into the nodes.
It is in the directory of kvjepsen, or in ../lib/kvjepsen from there.
.SH SEE ALSO
.BR kvctl (1),
.BR kvd (8)
.PP
The guides fault\\-testing.md and program\\-testing.md are in /usr/share/doc/kvd.
END
