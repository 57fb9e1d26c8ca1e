#!/bin/bash
# tests/e2e/170_bench_tools.sh - the benchmark tools compute correct results from fixed input.
# Tier: long
. "$(dirname "$0")/lib.sh"
plan 24

row() { # round name per_s cpu
  printf '%s\t%s\tput:1:1\t%s\t1.5\t2.5\t3\t4\t0\t%s\t0.5\n' "$@" >> "$work/rows"
}
row 1 kvd 300 1000
row 1 etcd 100 4000
row 2 kvd 800 3000
row 2 etcd 200 5000
row 3 kvd 400 2000
row 3 etcd 400 6000
awk -f tests/bench/plot.awk -f tests/bench/versus.awk -v when=now -v cores=2 -v seconds=1 -v keys=10 -v bytes=1 \
  -v json="$work/v.json" "$work/rows" > "$work/table"

value() {
  "$python" -c "import json; s = json.load(open('$work/v.json'))['shapes'][0]; print(s['$1']$2)"
}
is "the median of three rounds is the middle one" 400.0 value kvd "['per_s']['median'] * 1.0"
is "ratios are taken within a round" "3 1 4" \
  value kvd/etcd "['median'], s['kvd/etcd']['least'], s['kvd/etcd']['most']"
is "processor time comes in microseconds" 20.0 value kvd "['cpu_us']['median'] * 1.0"
ok "a failed request shows in the table" bash -c "sed 's/\t0\t/\t7\t/' '$work/rows' |
  awk -f tests/bench/plot.awk -f tests/bench/versus.awk | grep -q 'FAILED 21'"

result() { # round system row per_s failed elections
  printf '%s\t%s\t%s\t%s\t1\t2\t3\t4\t%s\t900\t0.5\t%s\t450\t3.5.16\t1\t10\t1\t2\ttoday\n' "$@" >> "$work/v.tsv"
}
result 1 etcd slow-link 10 0 0
result 1 kvd slow-link 2 7 9
result 1 kvd nodes6-put 100 0 -
for round in 1 2 3; do
  result $round kvd put:16:1 $((round * round * 100)) 0 -
  result $round etcd put:16:1 $((400 - round * 100)) 0 -
  result $round lead put:16:1 500 0 -
done
ok "a report is written from stored results" env ROWS=none OUT="$work/v" tests/bench/versus.sh
cells() { # ROW COLUMN...
  grep -F "$1" "$work/v.md" | cut -d '|' -f "$2"
}
is "the defaults are compared with etcd and --lead within a round" " 2.00 (0.33 to 9.00) | 0.80 " \
  cells "puts, 16 x 1" 5,7
is "a losing row shows its failures and elections" " **0.20** (0.20 to 0.20) |  | 7 / 0 failed, 9 / 0 elections " \
  cells "1 MiB" 5,6,10
ok "the page names etcd's version and the busiest node's CPU time" \
  grep -Pzq '(?s)etcd 3\.5\.16.*\| 6 \| +\| 4\.5 \|' "$work/v.md"
is "the plot is XML with a bar for each comparison" 2 "$python" -c "
import xml.dom.minidom
print(sum(r.getAttribute('class') == 'bar' for r in xml.dom.minidom.parse('$work/v.svg').getElementsByTagName('rect')))"
is "a system without results has no column" "| Load | kvd per second | etcd per second | kvd ÷ etcd (range) | \`--lead\` per second \
| kvd ÷ \`--lead\` | p99 ms, kvd / etcd " cells "| Load" 1-8
result 1 redis put:16:1 700 0 -
must env ROWS=none OUT="$work/v" tests/bench/versus.sh
is "Redis can be measured in fewer rows and rounds" $' 0.80 | 700 \n  |  ' \
  bash -c "grep -E 'puts, 16 x 1|1 MiB' '$work/v.md' | cut -d '|' -f 7,8"
result 1 kvd go-plain 200 0 -
result 1 kvd go-once 170 0 -
sed -i '$s/$/\t0.98\t10/' "$work/v.tsv"
must env ROWS=none OUT="$work/v" tests/bench/versus.sh
is "exactly-once puts are compared with plain puts through the same client" " 0.85 (0.85 to 0.85) | 0.98 " cells "| Go |" 5,7
mkdir "$work/programs" && ln -s /bin/false "$work/programs/kvrival"
ok "a part without etcd does not discard etcd's results" grep -q 'would discard' \
  <(BIN=$work/programs ROWS=put:16:1 SYSTEMS="kvd lead" OUT="$work/v" tests/bench/versus.sh 2>&1)
exits "an unknown row is refused" 2 env ROWS=typo OUT="$work/v" tests/bench/versus.sh

stall() { # round case p99.9 gap
  printf '%s\t%s\t5000\t1\t%s\t%s\t0\t0\t0\t0\t0\n' "$@" >> "$work/stalls"
}
stall 1 quiet 10 20
stall 1 restart 15 30
stall 2 quiet 2 20
stall 2 restart 4 40
ok "stalls are compared within a round" bash -c "
  awk -f tests/bench/plot.awk -f tests/bench/stalls.awk '$work/stalls' | grep -Eq '^restart .* 9.50 +1.75 +35.0 '"
stall 3 quiet 2 20
stall 3 restart 9 90
stall 4 quiet 2 20
stall 4 restart 9 90
exits "more than twice the quiet p99.9 fails" 1 awk -f tests/bench/plot.awk -f tests/bench/stalls.awk "$work/stalls"

printf '%s\t%s\t1\t%s\t%s\t%s\n' keys 10 500 3000 - keys 100 400 4000 - idle 1000 - - 0.02 > "$work/growth"
awk -f tests/bench/plot.awk -f tests/bench/growth.awk -v when=now -v cores=2 -v seconds=1 -v bytes=1 \
  -v json="$work/g.json" -v svg="$work/g.svg" "$work/growth" > "$work/table"
is "what was not measured is left out of the curves" "4000 0.02 False" "$python" -c "
import json, xml.dom.minidom
xml.dom.minidom.parse('$work/g.svg')
p = json.load(open('$work/g.json'))['points']
print(p[1]['bytes_per_put']['median'], p[2]['processor_per_node']['median'], 'per_s' in p[2])"
is "points of one part are joined" 2 grep -c 'stroke-width' "$work/g.svg"

echo "bench 10 5 1 2 3" > "$work/numbers"
printf '%s\n' "cpu_ns_loop 1000" "cpu_ns_log 0" > "$work/before"
printf '%s\n' "cpu_ns_loop 21000" "cpu_ns_log 10000" > "$work/after"
echo "libserver.a:log_tail.o:00 t tail_cut" > "$work/symbols"
for i in $(seq 60); do # A thread in the kernel, and in log_tail.c.
  printf 'kvd 7\n\t00 copy_page ([kernel.kallsyms])\n\t01 __x64_sys_pwrite64 ([kernel.kallsyms])\n\n'
  printf 'kvd 7\n\t02 tail_cut (/b/kvd)\n\t03 main (/b/kvd)\n\n'
done > "$work/samples"
awk -f tests/bench/profile.awk -v shape=put:1:1 -v op=put -v bytes=1 "$work/numbers" \
  "$work/before" "$work/after" "$work/symbols" "$work/samples" > "$work/profile"
ok "processor time is what changed, per request" \
  grep -q 'nodes: 3.0 = loop 2.0 + log thread 1.0' "$work/profile"
ok "samples are told apart by system call and by source file" bash -c "
  grep -q 'system call: pwrite64 1.5, the rest 0.0' '$work/profile' &&
  grep -q 'user space: log_tail.c 1.5, the rest 0.0' '$work/profile'"
cross() { # The latency of two groups in three rounds, in which a put takes 100, 200 and 400.
  printf '%s\n' "1 put:1 9 100 0" "1 two:1 3 $1 0" "2 put:1 9 200 0" "2 two:1 3 $2 0" "3 put:1 9 400 0" "3 two:1 3 $3 0" |
    awk -f tests/bench/plot.awk -f tests/bench/cross.awk
}
ok "two groups are compared with the put of their round" grep -F '| 500 | 0 | 3.00 (1.00 to 5.00) |' <(cross 500 600 400)
exits "more than 3.5 puts fail" 1 cross 360 720 400
tail_table() { # The leader changes of the last round.
  printf 'volume:9 kvd 9 1 %s 4 5 %s 0 %s 1.5 8\n' 3 70 0 2 10 0 9 20 "$1" |
    awk -f tests/bench/plot.awk -f tests/bench/tail.awk
}
ok "tail latency has the median p99 and the longest gap" grep -F '| 3.0 | 4.0 | 5 | 70 | 0 | 0 | 1.50 |' <(tail_table 0)
exits "a leader change in one round fails" 1 tail_table 1
done_testing
