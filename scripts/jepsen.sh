#!/bin/bash
# scripts/jepsen.sh - runs cells of kvjepsen: a matrix of short ones, or a swarm.
#
#   jepsen.sh cells [PATTERN]   the short matrix (those whose name matches), as TAP
#   jepsen.sh names [PATTERN]   the names of these cells
#   jepsen.sh wide [PATTERN]    faults times workloads, CELL_SECONDS (40) each, as TAP
#   jepsen.sh panics [PATTERN]  nodes of a test build end at failpoints, CELL_SECONDS (60)
#                               each, as TAP; KVD (BIN/debug/kvd) is that build
#   jepsen.sh reshard [PATTERN] every workload under the nemesis groups, CELL_SECONDS (24)
#                               each and CELL_JOBS (2) at a time; one line per cell
#   jepsen.sh disks [PATTERN]   bad blocks during transactions and resharding, CELL_SECONDS (60)
#                               each, as TAP
#   jepsen.sh points [STORE]    the failpoints at which a node ended, over all runs
#   jepsen.sh long HOURS        random workloads under a swarm until the time is over (1)
#   jepsen.sh table [STORE]     the newest run of each cell of a store, as a table
#   jepsen.sh cuts [SHAPE...]   CUTS (100) cuts of each shape (of all), a second each
#   jepsen.sh recovery [STORE]  times to recover per kind of fault, over all its runs
#
# A cell is a workload under a nemesis. Each run goes to STORE/NAME/TIME; what failed
# stays there with its data, and its line says the command that repeats it.
#
# Env: BIN (build), STORE (jepsen/store), SEED (cells: 1; else drawn), CELL_SECONDS (13; wide: 40),
#      JEPSEN_ARGS (more options for each run), RUN_SECONDS (120, of the swarm's runs),
#      KVD_OLD (the latest release in BUILD): the kvd of cells with `--kvd-old latest`. A cell is
#      skipped without its release.
set -u
cd "$(dirname "$0")/.." || exit 1
BIN=${BIN:-build}
STORE=${STORE:-jepsen/store}
[ "${1:-}" != cells ] || : "${SEED:=1}"
SEED=${SEED:-$((RANDOM * 32768 + RANDOM + 1))}

# name workload nemesis nodes [option...]
matrix() {
  cat << 'END'
partition register partition 5
partition-quick mixed partition 3 --rate 300
partition-veth register partition 5 --env veth
partition-txn txn partition 5
kill set kill 5
kill-all counter kill:all 3
pause register pause 3
kill-bank bank kill 3
power set power 3
power-no-journal set power 3 --kvd-args --journal-bytes=0
rollback set rollback:holders-down 3
wan large wan 3 --env proxy --time 8 --clean 0 --quiet 0 --interval 9 --fault-ms 8000 --rate 200 --deadline 5000
swarm append swarm 5
default-swarm mixed swarm 5 --rate 300
default-reshard mixed groups,kill:one,partition:one 3 --interval 3 --rate 200
default-six mixed partition:one,kill:one 6 --replicas 3 --rate 200
narrow-kill append narrow,kill:one 3 --time 43 --interval 20 --rate 100
once once kill:leaders 5 --deadline 5000
queue queue kill:leaders 3 --deadline 5000
quorum-reads register partition:leaders 5 --read-level quorum
quorum-reads-w4 register partition 5 --read-level quorum --write-quorum 4
quorum-reads-w4-long register partition:halves 5 --read-level quorum --write-quorum 4 --time 30 --long-partition 12s --rate 300
lock-set lock-set partition:leaders 3
watch watch partition 5
redis-register redis-register partition,pause 3 --kvd-args --redis-deadline-ms=300
redis-counter redis-counter kill:leaders 3
http-register http-register partition:leaders,kill:leaders 3 --time 7 --clean 1 --quiet 1
lock-pause lock pause:one 3 --deadline 200
http-lock-pause http-lock pause:one 3 --deadline 200
http-lock-six http-lock pause:one 6 --replicas 3 --deadline 200
http-watch-pause http-watch pause:one 3
http-watch-six http-watch pause:one 6 --replicas 3
marks-kill marks kill:one 5 --replicas 3 --rate 200 --keys 2
marks-partition marks partition:one 6 --replicas 3 --rate 200 --keys 2
marks-reshard marks groups,kill:one,partition:one 5 --replicas 3 --interval 3 --rate 200 --keys 2
groups-partition txn-groups partition 5
ranges scan partition 5 --replicas 3 --beside bank-groups --rate 300
groups-swarm txn-groups swarm 3
groups-kill bank-groups kill:leaders 3
groups-power bank-groups power 3
member append member:one 3
member-remove set member:remove-leaders,kill:one 4 --replicas 3
heal append heal:leaders,partition:one 4 --replicas 3
leased leased groups,kill:one,partition:one 3 --time 12 --clean 1 --interval 3 --quiet 1 --rate 200 --rate-min 50
snapshot bank-groups groups,kill:one,partition:one 3 --time 12 --clean 1 --interval 3 --quiet 1 --rate 300
reshard scan groups:cancel,kill:one,partition:one 3 --beside marks --time 10 --clean 1 --interval 3 --quiet 1 --rate 300
mixed bank-groups groups:add,kill:one,partition:one 3 --beside leased,txn-groups,watch,lock,lock-set,scan,set,queue,redis-counter,http-register --evict --interval 3 --rate 30 --keys 2 --deadline 5000
upgrade-latest register upgrade,partition 3 --kvd-old latest --rate 300
deposed register deposed 5 --time 10 --clean 5 --interval 60 --fault-ms 5000 --quiet 1 --rate 300
direct-register register partial 5 --indirect-links off --fault-ms 1500 --rate 300
direct-groups txn-groups partial 5 --indirect-links off --fault-ms 1500 --rate 300
secure-certs append certs,partition:one 3 --secure
secure-users watch users,kill:one 3 --secure
END
  # One fault each: it lasts as long as its checkers need.
  local nodes order one='--time 4 --clean 3 --interval 60 --fault-ms 1 --quiet 1 --rate 300'
  for nodes in 3 5; do
    cat << END
sick-full-$nodes set sick:full $nodes $one
sick-hung-$nodes set sick:hung $nodes $one
sick-lost-write-$nodes set sick:lost-write $nodes $one
sick-dns-$nodes set slow-dns $nodes $one
copy-twin-$nodes set twin:same $nodes $one
copy-moved-$nodes set twin:moved $nodes $one
copy-revert-$nodes revisions revert $nodes $one
END
  done
  for order in first last first-marked last-marked; do
    echo "copy-later-$order revisions revert:later-$order 4 --replicas 3 $one"
  done
  # One fault that outlasts --recovery-max. Each read of scan and bank-groups needs several leaders.
  one='--indirect-links on --clean 1 --interval 60 --fault-ms 59000 --quiet 1 --rate 100 --rate-min 0 --keys 2 --beside scan'
  cat << END
partial-link bank-groups partial:link 3 $one --time 13 --env proxy --bare-disk
partial-one-way txn-groups partial:one-way 3 $one --time 13 --secure --deadline 4000
partial-bridge lock-set partial:bridge 5 $one --time 13 --env proxy --secure --deadline 4000
partial-ring register partial:ring 5 $one,bank-groups --time 13
partial-star watch partial:star 5 $one --time 13 --env proxy
partial-stale-star append partial:stale-star 5 $one --time 16
partial-unserved scan partial:link 3 $one --time 13 --recovery-max 3000 --kvd-args --disable-indirect-links
tunnel-kill bank-groups tunnel:kill 5 $one --time 16 --secure --deadline 4000
tunnel-pause register tunnel:pause 4 $one --time 16 --env proxy
tunnel-remove append tunnel:remove 4 $one --time 16 --replicas 3
tunnel-flap txn-groups tunnel:flap 4 $one --time 20 --env proxy --secure --deadline 4000
tunnel-old bank-groups tunnel:kill 4 $one --time 16 --kvd-old latest
END
  # One fault of 22 s, of which the last 12 are judged. It starts after the leaders have been balanced.
  one='--time 29 --clean 7 --interval 60 --fault-ms 59000 --quiet 1 --groups 8 --rate 80 --keys 8 --deadline 2000'
  one+=' --beside bank-groups'
  cat << END
degraded-lossy-node-5 register lossy:node-5 3 $one --env netns
degraded-lossy-node-20 register lossy:node-20 5 $one --env netns
degraded-lossy-node-50 register lossy:node-50 3 $one --env netns
degraded-lossy-link-5 register lossy:link-5 3 $one --env netns
degraded-lossy-link-20 register lossy:link-20 3 $one --env netns
degraded-lossy-link-50 register lossy:link-50 5 $one --env netns
degraded-narrow-node register narrow:node 3 $one --env proxy
degraded-narrow-link register narrow:link 3 $one --env proxy
degraded-narrow-packets lock narrow:node 5 $one --env netns
degraded-narrow-secure register narrow:node 3 $one --env proxy --secure
degraded-narrow-old register narrow:node 5 $one --env proxy --kvd-old latest
degraded-mtu-node-in register mtu:node-in 3 $one --env proxy
degraded-mtu-node-out register mtu:node-out 3 $one --env proxy
degraded-mtu-link register mtu:link 3 $one --env proxy
degraded-mtu-packets scan mtu:node-out 3 $one --env netns
degraded-far-node register far:node 3 $one --env proxy
degraded-far-link register far:link 3 $one --env proxy
degraded-far-packets scan far:node 5 $one --env netns
degraded-relapses register narrow:node 3 $one --env proxy --time 107 --interval 25 --fault-ms 18000
END
  # One fault under half of the capacity, after which the cluster must be as it was.
  one='--time 20 --interval 60 --fault-ms 5s'
  cat << END
recovery-link-burst register burst:10x 3 $one --bottleneck link
recovery-link-partition register partition:one 3 $one --bottleneck link
recovery-site-burst register burst:10x 3 $one --bottleneck site
recovery-disk-burst register burst:10x 3 $one --bottleneck disk
recovery-cpu-burst register burst:10x 3 $one --bottleneck cpu
END
}

wide_matrix() {
  local shape workload task
  for shape in leaders majority one majorities-ring bridge minority-third leaders-in leaders-out; do
    for workload in register append txn set; do
      echo "partition-$shape-$workload $workload partition:$shape 5"
    done
  done
  cat << 'END'
kill-one-set set kill:one 5
kill-leaders-counter counter kill:leaders 5
kill-majority-append append kill:majority 5
kill-all-set set kill:all 5
storm-append append storm 5
term-ids ids term 5
pause-leaders-bank bank pause:leaders 5
pause-leaders-register register pause:leaders 5
pause-all-register register pause:all 5
pause-counter counter pause 5
power-all-set-1 set power:all 1
power-set-3 set power 3
power-all-set-5 set power:all 5
power-pause-append append power,pause 5
packet-register register packet 5
slow-disk-register register slow-disk 5
full-disk-set set full-disk 5
clock-register register clock 5
corrupt-set set corrupt 5
rollback-register register rollback 5
rollback-kill-append append rollback:holders-down,kill 5
rollback-partition-set set rollback:holders-down,partition 3
wipe-set set wipe 5
wipe-clone-set set wipe,clone 5 --interval 3 --fault-ms 1500
clone-set set clone 5
swarm-register register swarm 5
swarm-txn txn swarm 5
swarm-bank bank swarm 5
swarm-append append swarm 5
once-kill-all once kill:all 3 --deadline 10000
once-pause-leaders once pause:leaders 5 --deadline 5000
once-partition-leaders once partition:leaders 5 --deadline 5000
once-partition-majority once partition:majority 5 --deadline 5000
once-swarm once swarm 5 --deadline 10000
once-clock once clock 5 --deadline 5000
once-power once power 3 --deadline 5000
once-storm once storm 5 --deadline 5000
session-kill session kill 5
session-pause-leaders session pause:leaders 5
session-partition-bridge session partition:bridge 5
session-partition-leaders session partition:leaders 5
session-swarm session swarm 5
session-clock session clock 5
session-storm session storm 5
quorum-kill-leaders register kill:leaders 5 --read-level quorum
quorum-pause-leaders register pause:leaders 5 --read-level quorum
quorum-partition-majority register partition:majority 5 --read-level quorum
quorum-swarm register swarm 5 --read-level quorum
lock-set-leaders lock-set partition:leaders 5
lock-set-pause lock-set pause 5
lock-set-kill lock-set kill:leaders 5
lock-set-swarm lock-set swarm 5
watch-partition watch partition 5
watch-partition-leaders watch partition:leaders 5
watch-kill-leaders watch kill:leaders 5
watch-kill-all watch kill:all 3
watch-pause watch pause 5
watch-swarm watch swarm 5
lead-partition append partition:leaders 3 --lead 1 --interval 16 --fault-ms 3000
lead-pause register pause:leaders 3 --lead 1 --interval 16 --fault-ms 3000
lead-kill bank-groups kill:leaders 5 --lead 2 --interval 16 --fault-ms 3000 --rate-min 50
lead-swarm register swarm 5 --lead 2
watch-ring-partition watch-ring partition:one 5 --replicas 3
watch-ring-kill watch-ring kill:leaders 5 --replicas 3
watch-ring-pause watch-ring pause 5 --replicas 3
redis-register-partition redis-register partition 5 --deadline 2000
redis-register-swarm redis-register swarm 5
redis-counter-kill redis-counter kill:leaders 5
redis-counter-swarm redis-counter swarm 5
http-register-swarm http-register swarm 5
END
  for workload in txn-groups bank-groups; do
    for shape in kill:leaders partition pause power swarm; do
      echo "$workload-${shape/:/-} $workload $shape 5 --rate-min 100"
    done
    echo "$workload-ring $workload kill,partition 5 --replicas 3 --groups 8 --rate-min 100"
  done
  for task in member heal upgrade; do
    echo "$task-append append $task 5 --replicas 3"
    echo "$task-kill-set set $task,kill 5 --replicas 3"
    echo "$task-pause-register register $task,pause 5 --replicas 3"
    echo "$task-partition-append append $task,partition 5 --replicas 3"
  done
}

# lock-set-unfenced and marks-ignored are left out, because their runs are expected to be invalid.
reshard_matrix() {
  local workload nodes more
  for workload in mixed register set counter append ids txn bank once session watch watch-ring \
    lock-set redis-register redis-counter http-register queue txn-groups bank-groups scan leased marks; do
    for nodes in 3 5; do
      case $workload-$nodes in
        once-* | queue-*) more='--deadline 5000' ;;
        watch-ring-5 | scan-5 | marks-5) more='--replicas 3' ;;
        *) more= ;;
      esac
      echo "reshard-$workload-$nodes $workload groups $nodes $more"
      echo "reshard-$workload-$nodes-faults $workload groups,kill,partition $nodes $more --interval 4"
    done
  done
  cat << 'END'
reshard-pause register groups,pause 3 --interval 4
reshard-quorum register groups,partition:leaders 5 --read-level quorum --interval 4
reshard-member-3 append groups,member 3
reshard-member-5 set groups,member 5 --replicas 3
END
  [ ! -x "${KVD:-$BIN/debug/kvd}" ] ||
    echo "reshard-panic bank-groups groups,panic 3 --interval 4 --kvd ${KVD:-$BIN/debug/kvd}"
}

# reshard_cell NAME WORKLOAD NEMESIS NODES [OPTION...]
reshard_cell() {
  local rc began=$SECONDS
  run "$1" "$2" "$3" "$4" "$SEED" --time "${CELL_SECONDS:-24}" --clean 2 --interval 1 \
    --quiet 1 --rate 300 --rate-min 10 "${@:5}" < /dev/null
  rc=$?
  printf '%-32s %-7s %3d s %4s handoffs  %s\n' "$1" \
    "$(case $rc in 0) echo valid ;; 1) echo INVALID ;; 2) echo UNKNOWN ;; *) echo ERROR ;; esac)" \
    $((SECONDS - began)) "$(sed -n 's/^  handoffs .* \([0-9]\+\) completed$/\1/p' "$out")" \
    "$([ $rc -eq 0 ] || grep -o "[^ ]*/$1/[^ /]*" "$out" | head -n 1)"
  [ $rc -eq 0 ]
}

# Each run has its own network namespaces or loopback addresses, so ports do not collide.
reshard() {
  local list
  list=$(reshard_matrix | awk -v pattern="$1" '$1 ~ pattern { $1 = $1; print }')
  [ -n "$list" ] || { echo "jepsen: no cell matches $1" >&2; exit 2; }
  echo "$(wc -l <<< "$list") cells, seed $SEED"
  SEED=$SEED xargs -L 1 -P "${CELL_JOBS:-2}" scripts/jepsen.sh reshard-cell <<< "$list" || return 1
}

# A small log window makes snapshots necessary: a node cannot just replay its whole log.
disk_matrix() {
  cat << 'END'
disks-zero bank-groups corrupt:zero 3
disks-lost-write txn-groups corrupt:lost-write 3
disks-lost-commit set corrupt:lost-commit 3
disks-stale-leaf bank-groups corrupt:stale-leaf 3
disks-two-states txn-groups corrupt:two-states 3
disks-reshard-zero txn-groups corrupt:zero,groups 3
disks-reshard-lost-write bank-groups corrupt:lost-write,groups 3
disks-reshard-stale-leaf txn-groups corrupt:stale-leaf,groups 3
disks-five bank-groups corrupt,groups 5 --replicas 3
disks-power txn-groups corrupt,power:one 3 --interval 5
END
}

disks() {
  cells disk_matrix "$1" --time "${CELL_SECONDS:-60}" --clean 2 --interval 2 --quiet 2 \
    --rate 100 --rate-min 1 --kvd-args '--log-window 256'
}

# Small deltas and windows, so that checkpoints, compaction and snapshots are common.
panic_matrix() {
  cat << 'END'
panic-set-3 set panic 3
panic-counter-3 counter panic 3
panic-start-append-3 append panic:start 3
panic-all-set-1 set panic:all 1
panic-register-5 register panic 5
panic-groups-3 bank-groups panic 3 --rate-min 100
panic-and-kill-append append panic,kill:leaders 5
END
}

panics() {
  cells panic_matrix "$1" --time "${CELL_SECONDS:-60}" --clean 3 --interval 1 --quiet 2 \
    --kvd "${KVD:-$BIN/debug/kvd}" \
    --kvd-args '--delta-bytes 64K --checkpoint-ms 300 --log-window 64'
}

points() {
  local store=${1:-$STORE}
  grep -ohE ':point [a-z_0-9]+, :nodes' "$store"/*/[0-9]*/history.txt 2> /dev/null |
    awk '{ sub(",", "", $2); n[$2]++ } END { for (p in n) print p, n[p] }' | sort
}

# run NAME WORKLOAD NEMESIS NODES SEED [OPTION...]: one cell; its output in $out.
run() {
  local name=$1 workload=$2 nemesis=$3 nodes=$4 seed=$5
  shift 5
  # shellcheck disable=SC2086
  "$BIN/kvjepsen" --name "$name" --workload "$workload" --nemesis "$nemesis" \
    --nodes "$nodes" --seed "$seed" --store "$STORE" --no-progress "$@" ${JEPSEN_ARGS:-} \
    > "$out" 2>&1
}

# has_passed NAME STATUS: some cells must judge availability, and one shows that this verdict can fail.
has_passed() {
  case $1 in
    partial-unserved) [ "$2" -eq 1 ] && grep -q '^  availability invalid' "$out" ;;
    partial-* | tunnel-* | degraded-*) [ "$2" -eq 0 ] && grep -q '^  availability valid' "$out" ;;
    *) [ "$2" -eq 0 ] ;;
  esac
}

# cells MATRIX PATTERN OPTION...
cells() {
  local list n=0 failed=0 name workload nemesis nodes more rc old
  list=$("$1" | awk -v pattern="$2" '$1 ~ pattern')
  [ -n "$list" ] || { echo "jepsen: no cell matches $2" >&2; exit 2; }
  shift 2
  echo "1..$(wc -l <<< "$list")"
  while read -r name workload nemesis nodes more; do
    n=$((n + 1))
    if [[ $more == *veth* ]] && ! unshare -n nft add table bridge kvj 2> /dev/null; then
      echo "ok $n - $name # SKIP needs root and nft (Debian: nftables)"
      continue
    fi
    if [[ $more == *netns* ]] && ! { [ -w /dev/net/tun ] && unshare -n true 2> /dev/null; }; then
      echo "ok $n - $name # SKIP needs root and /dev/net/tun"
      continue
    fi
    [[ $nemesis != *upgrade* || $more == *--kvd-old* ]] || more="$more --kvd-old latest"
    if [[ $more == *'--kvd-old latest'* ]]; then
      old=${KVD_OLD:-${BUILD:-build}/$(tests/e2e/released.sh list | tail -n 1)/build/kvd}
      if [ ! -x "$old" ]; then
        echo "ok $n - $name # SKIP needs $old, which \`make released\` builds"
        continue
      fi
      more="$more --kvd-old $old"
    fi
    # All cells have one seed, so their names choose the placement too.
    if (((${#name} + SEED) % 2 == 0)); then
      more="--leaders spread $more"
    else
      more="--leaders together $more"
    fi
    # shellcheck disable=SC2086
    run "$name" "$workload" "$nemesis" "$nodes" "$SEED" "$@" $more < /dev/null
    rc=$?
    sed 's/^/# /' "$out"
    if has_passed "$name" $rc; then
      echo "ok $n - $name: $workload under $nemesis, $nodes nodes, seed $SEED"
    else
      echo "not ok $n - $name: $workload under $nemesis, $nodes nodes, seed $SEED: exit status $rc"
      failed=1
    fi
  done <<< "$list"
  return $failed
}

long() {
  local end n=0 bad=0 rc seed
  end=$(awk -v now="$(date +%s)" -v hours="${1:-1}" 'BEGIN { printf "%d", now + hours * 3600 }')
  local -a workloads=(mixed register set counter append ids txn bank once session lock-set watch
    redis-register redis-counter http-register txn-groups bank-groups scan leased marks)
  RANDOM=$((SEED % 32768))
  while [ "$(date +%s)" -lt "$end" ]; do
    n=$((n + 1))
    seed=$((SEED + n))
    run long "${workloads[RANDOM % ${#workloads[@]}]}" swarm $((RANDOM % 2 ? 5 : 3)) $seed --time "${RUN_SECONDS:-120}"
    rc=$?
    printf '%s run %d seed %d exit %d: %s\n' "$(date +%H:%M:%S)" $n $seed $rc \
      "$(sed -n 's/^  repeat *//p' "$out")"
    if [ $rc -ne 0 ]; then
      bad=$((bad + 1))
      cat "$out"
    fi
  done
  echo "$n runs, $bad not valid; first seed $((SEED + 1))"
  [ $n -gt 0 ] && [ $bad -eq 0 ]
}

SHAPES='one minority-third halves majority majorities-ring bridge leaders one-in one-out
  minority-third-in minority-third-out halves-in halves-out majority-in majority-out
  majorities-ring-in bridge-in leaders-in leaders-out'

# A cut of a second, half a second without, and so on. Many workers, for one that waits
# for a node that is cut off is no measure of the others; and quick ones, as a lane is
# back when a write that began after the cut has ended.
cuts() {
  local shape bad=0
  # shellcheck disable=SC2086
  [ $# -gt 0 ] || set -- $SHAPES
  for shape; do
    run "cuts-$shape" ids "partition:$shape" 5 "$SEED" \
      --time $((${CUTS:-100} * 15 / 10 + 5)) --clean 3 --quiet 1 \
      --period-ms 1500 --fault-ms 1000 --rate 600 --concurrency 400 < /dev/null
    echo "$shape: exit $?, load $(cut -d' ' -f1-3 /proc/loadavg), seed $SEED"
    grep -qE '^VALID' "$out" || { bad=1; cat "$out"; }
  done
  return $bad
}

# The newest run of each name.
table() {
  local store=${1:-$STORE}
  "${PYTHON:-/usr/bin/python3}" - "$store" << 'END'
import glob, json, os, sys

newest = {}
for path in sorted(glob.glob(os.path.join(sys.argv[1], "*", "[0-9]*", "run.json"))):
    with open(path) as f:
        run = json.load(f)
    newest[run["name"]] = run
print("| cell | workload | nemesis | nodes | operations | rate/s | faults (proven) "
      "| recovery p50 / worst ms | verdict |")
print("|---|---|---|---|---|---|---|---|---|")
for name in sorted(newest):
    r = newest[name]
    times = sorted(f["recover_ms"] for f in r["faults"] if f["recover_ms"] >= 0)
    recovery = f"{times[len(times) // 2]:.0f} / {times[-1]:.0f}" if times else "-"
    print(f"| {name} | {r['workload']} | {r['nemesis']} | {r['nodes']} "
          f"| {r['ok'] + r['fail'] + r['info']:,} | {r['rate']:.0f} "
          f"| {r['faults_begun']} ({r['faults_effective']}) | {recovery} | {r['valid']} |")
END
}

# From before the first command of a fault to the write of the slowest lane. A cut that
# ended before counts with its whole length, and is counted apart; so is one whose length
# is not within 100 ms of --fault-ms: then the machine stood still.
recovery() {
  local store=${1:-$STORE}
  "${PYTHON:-/usr/bin/python3}" - "$store" << 'END'
import collections, glob, json, math, os, re, sys

times, short, late = collections.defaultdict(list), collections.Counter(), collections.Counter()
for path in sorted(glob.glob(os.path.join(sys.argv[1], "*", "[0-9]*", "run.json"))):
    with open(path) as f:
        run = json.load(f)
    for fault in run["faults"]:
        shape = fault["value"].split(" ")[0].lstrip(":")
        name = fault["kind"] + (" " + shape if shape[:1].isalpha() else "")
        if not fault["effective"] or fault["end_ns"] == 0:
            continue
        long_ms = (fault["end_ns"] - fault["begin_ns"]) / 1e6
        wanted = re.search(r"--fault-ms (\d+)", run["command"])
        if wanted and abs(long_ms - int(wanted[1])) > 100:
            late[name] += 1
            continue
        over = fault["recover_ms"] < 0
        short[name] += over
        times[name].append(long_ms if over else fault["recover_ms"])
print("| fault | cuts | disturbed | ended before recovery | p50 ms | p99 ms | worst ms |")
print("|---|---|---|---|---|---|---|")
for name in sorted(times):
    t = sorted(times[name])
    at = lambda q: f"{t[min(len(t) - 1, math.ceil(q * len(t)) - 1)]:.0f}"
    print(f"| {name} | {len(t)} | {late[name]} | {short[name]} | {at(0.5)} | {at(0.99)} | {at(1)} |")
END
}

out=$(mktemp)
trap 'rm -f "$out"' EXIT
trap 'exit 143' TERM INT HUP
case ${1:-} in
  # The low --rate-min catches a stalled cluster, not a slow machine.
  cells) cells matrix "${2:-}" --time "${CELL_SECONDS:-13}" --clean 3 --interval 2 --quiet 2 --rate-min 1 ;;
  names) matrix | awk -v pattern="${2:-}" '$1 ~ pattern { print $1 }' ;;
  wide) cells wide_matrix "${2:-}" --time "${CELL_SECONDS:-40}" --clean 5 --interval 4 ;;
  disks) disks "${2:-}" ;;
  panics) panics "${2:-}" ;;
  reshard) reshard "${2:-}" ;;
  reshard-cell) shift && reshard_cell "$@" ;;
  points) points "${2:-}" ;;
  cuts) shift && cuts "$@" ;;
  long) long "${2:-1}" ;;
  table) table "${2:-}" ;;
  recovery) recovery "${2:-}" ;;
  *)
    echo "usage: jepsen.sh cells|names|wide|panics|reshard|disks [PATTERN] | long HOURS | cuts [SHAPE...] |" \
      "table|recovery|points [STORE]" >&2
    exit 2
    ;;
esac
