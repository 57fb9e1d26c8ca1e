#!/bin/bash
# tests/bench/versus.sh - compares kvd with etcd and redis-server on this machine.
#
#   versus.sh            `make bench-versus`; needs `make deps-bench`
#
# README.md describes the loads. A row is one load. Rows belong to
# a stage, which starts and fills its clusters once, and runs all its rounds. In a round,
# the systems take turns with each batch of rows, and ratios are computed within the round.
# A run begins with a warm-up of 30 % of its length, 1 s at most, which does not count.
# Exits with status 1 if a request failed in any row but slow-link, which measures failures.
#
# Env: ROUNDS (5), SECONDS_EACH (5), KEYS (100000) and VALUE_BYTES (256) of the plain rows,
#      ROWS (all; patterns for the names of rows or stages, as in "ycsb-* get:*:shared".
#        Their results replace those in OUT.tsv, and the others stay. "none" only reports.
#        Redis has no ratio, so its results are only replaced if SYSTEMS includes it.),
#      SHAPES (plain rows to run instead of all rows: "op:clients:in flight[:shared] ..."),
#      SYSTEMS ("kvd etcd lead redis"; kvd has default settings),
#      ETCD (the program; default: the etcd 3.5 of `make deps-bench`),
#      RETENTION_S (10; for how long the stage "once" keeps results. 300 is kvd's own.),
#      KVD_ARGS (more flags for kvd),
#      OUT (build/versus: OUT.tsv has the results; OUT.json, OUT.md and OUT.svg the report),
#      WRITE (1: the report replaces the table in docs/benchmarks.md, and docs/versus.svg).
. "$(dirname "$0")/lib.sh"

rounds=${ROUNDS:-5}
seconds=${SECONDS_EACH:-5}
keys=${KEYS:-100000}
bytes=${VALUE_BYTES:-256}
systems=${SYSTEMS:-kvd etcd lead redis}
out=${OUT:-${BUILD:-build}/versus}
[[ $seconds =~ ^[1-9][0-9]*$ ]] || die "SECONDS_EACH=$seconds: expected a whole number of seconds"
export RETENTION_S=${RETENTION_S:-10}
[[ $RETENTION_S =~ ^[1-9][0-9]*$ && $RETENTION_S -le 300 ]] || die "RETENTION_S=$RETENTION_S: expected 1 to 300 seconds"
# A run of the stage "once" spans two rounds of the sweep.
once_seconds=$((seconds < RETENTION_S / 2 ? RETENTION_S / 2 : seconds))
warmup_ms=$((seconds < 4 ? 300 * seconds : 1000))
any_failed=0

# ---- rows ----

# The data sets, as options of kvrival.
small="-k 10000 -v 256"
records="-k 20000 -v 1000"
large="-p large/ -k 200 -v 100000"
leases="-p lease/ -k 10000 -l $((40 + 4 * seconds))" # The TTL outlasts the other runs of a round.

# plain_rows SHAPE...
plain_rows() {
  local shape batch
  for shape in "$@"; do
    batch=1r
    [[ $shape == get:* ]] || batch=2w
    [[ $shape != *:shared ]] || batch=${batch}s
    echo "$shape|plain|$batch|$shape||"
  done
}

# Prints the rows in the order of the table: name|stage|batch|load|data set|label.
# Batches run in the order of their names. Reads come first, because etcd can read slowly
# after a burst of writes. A batch with a "w" writes much. A load is a shape for kvctl bench and
# kvrival -m, a workload and options for kvrival -W, or "go" and options for go_puts.go.
catalog() {
  local nodes
  plain_rows {get,put}:{1:1,16:1,64:1,256:1,64:16} {get,put}:{16,64,256}:1:shared
  cat << ROWS
ycsb-a|mixed|4w|ycsb-a -c 64 -s|$records|YCSB A: 50 % updates
ycsb-b|mixed|3w|ycsb-b -c 64 -s|$records|YCSB B: 5 % updates
ycsb-e|mixed|3w|ycsb-e -c 64 -s|$records|YCSB E: scans, 5 % inserts
ycsb-f|mixed|4w|ycsb-f -c 64 -s|$records|YCSB F: 50 % read-modify-writes
scan|mixed|1r|scan -c 16 -s|$records|scans of 50 keys, 16 clients
large-get|mixed|1r|get -c 16 -s|$large|gets of 100 KB, 16 clients
large-put|mixed|5w|put -c 16 -s|$large|puts of 100 KB, 16 clients
lock|mixed|2w|lock -c 16|-p lock/ -k 1 -v 256|lock hand-offs, 16 clients
watch|mixed|2w|watch -c 256|-p watch/ -k 1 -v 256|watch events, 256 watchers
session-put|mixed|2w|put -c 64 -s -S|-p small/ $small|exactly-once sessions: puts
libkv-plain|once|1w|put -c 64 -s|$small|libkv
libkv-once|once|1w|put -c 64 -s -S|$small|libkv
go-plain|once|1w|go -c 64|$small|Go
go-once|once|1w|go -c 64 -S|$small|Go
caches|fleet|2c|cache -c 1000 -f 16 -p cache/||changes delivered to 1,000 caches
leases|fleet|1r|renew-batch -c 64 -s|$leases|renewals of 10,000 leases
leases-single|fleet|1r|renew -c 64 -s|$leases|renewals of 10,000 leases, without batches
tls-get|tls|1r|get -c 64 -s -S|$small|TLS: gets
tls-put|tls|2w|put -c 64 -s|$small|TLS: puts
tls-session-put|tls|2w|put -c 64 -s -S|$small|TLS and exactly-once sessions: puts
http-get|http|1r|get:64:1|$small|JSON over HTTP: gets
http-put|http|2w|put:64:1|$small|JSON over HTTP: puts
five-get|five|1r|get -c 64 -s|$small|five nodes: gets
five-put|five|2w|put -c 64 -s|$small|five nodes: puts
rtt-get|rtt|1r|get -c 64 -s|$small|30 ms round trip: gets
rtt-put|rtt|2w|put -c 64 -s|$small|30 ms round trip: puts
slow-link|slow|1w|put -c 16 -k 64 -v 1048576||100 Mbit/s: puts of 1 MiB, 16 clients
ROWS
  for nodes in 3 6 9; do
    echo "nodes$nodes-get|nodes$nodes|1r|get:64:16|$small|"
    echo "nodes$nodes-put|nodes$nodes|2w|put:64:16|$small|"
  done
}

# Prints the rows that ROWS and SHAPES select.
rows_select() {
  local patterns pattern name stage rest
  read -ra patterns <<< "${ROWS:-all}"
  if [ -n "${SHAPES:-}" ]; then
    # shellcheck disable=SC2086
    plain_rows $SHAPES
  else
    catalog
  fi > "$work/offered"
  for pattern in "${patterns[@]}"; do
    [ "$pattern" != none ] || continue
    while IFS='|' read -r name stage rest; do
      # shellcheck disable=SC2053
      [[ $pattern != all && $name != $pattern && $stage != $pattern ]] || echo "$name|$stage|$rest"
    done < "$work/offered" | grep . ||
      die "ROWS: no row matches $pattern; the rows are: $(cut -d '|' -f 1 "$work/offered" | paste -sd ' ')"
  done > "$work/matched"
  grep -Fxf "$work/matched" "$work/offered" || true
}

# systems_of STAGE [BATCH]: those of SYSTEMS that take part.
systems_of() {
  local system
  for system in $systems; do
    case $system:$1:${2:-} in
      etcd:nodes* | etcd:once:* | redis:*s) ;;
      kvd:* | etcd:* | lead:plain:* | redis:plain:*) echo "$system" ;;
      lead:* | redis:*) ;;
      *) die "SYSTEMS: $system is unknown; expected kvd, etcd, lead or redis" ;;
    esac
  done
}

# ---- clusters ----

# at SYSTEM COMMAND...: with the directory and the ports of the cluster kvd or lead.
at() {
  local base=$PORT_BASE
  [ "$1" != lead ] || base=$((PORT_BASE + 7))
  CLUSTER_DIR=$work/$1 PORT_BASE=$base "${@:2}"
}

kvd_is_ready_or_dead() {
  kill -0 "$(< "$CLUSTER_DIR/n$1/pid")" || return 0
  curl -sf --max-time 2 "http://127.0.0.1:$(http_port "$1")/readyz"
}

# kvd_start NODES FLAGS FLAGS_OF_NODE_1. Unlike scripts/cluster.sh, it lets the nodes
# listen for their peers behind kvdelay, for which kvd must know them by a name.
kvd_start() {
  local i all='' first=$3 host=127.0.0.1
  [ "$peer_host" = "$host" ] || host=localhost
  for i in $(seq "$1"); do
    mkdir -p "$CLUSTER_DIR/n$i/data"
    all=$all${all:+,}$i=$host:$(client_port "$i"):$(peer_port "$i")
    echo "$host:$(client_port "$i")" >> "$CLUSTER_DIR/clients"
  done
  paste -sd , "$CLUSTER_DIR/clients" > "$CLUSTER_DIR/endpoints"
  for i in $(seq "$1"); do
    # shellcheck disable=SC2086
    "$kvd_program" --id "$i" --initial-cluster "$all" --data-dir "$CLUSTER_DIR/n$i/data" \
      --listen "127.0.0.1:$(client_port "$i")" --peer "$peer_host:$(peer_port "$i")" \
      --http "127.0.0.1:$(http_port "$i")" ${tls_dir:+--tls "$tls_dir/node$i"} $2 $first ${KVD_ARGS:-} \
      < /dev/null > "$CLUSTER_DIR/n$i/log" 2>&1 &
    echo $! > "$CLUSTER_DIR/n$i/pid"
    first=
  done
  for i in $(seq "$1"); do
    within 30 kvd_is_ready_or_dead "$i" && kill -0 "$(< "$CLUSTER_DIR/n$i/pid")" && continue
    tail "$CLUSTER_DIR/n$i/log" >&2
    die "node $i of kvd is not ready"
  done
}

# delay_start kvd|etcd RTT_MS MBIT_PER_S
delay_start() {
  local i ports=()
  [ -x "$BIN/kvdelay" ] || die "$BIN/kvdelay is not built; run: make bench-versus"
  for i in 1 2 3; do
    case $1 in
      kvd) ports+=("$(peer_port $i):$work/kvd/n$i/pid") ;;
      etcd) ports+=("$(etcd_peer $i):$work/etcd$i.pid") ;;
    esac
  done
  "$BIN/kvdelay" "$2" "$3" "${ports[@]}" &
}

pids_of() {
  case $1 in
    kvd | lead) at "$1" node_pids ;;
    etcd) etcd_pids ;;
    redis) echo "$redis_pid" ;;
  esac
}

# endpoints_of SYSTEM REQUESTS_IN_FLIGHT. etcd is fastest if up to 64 requests go to its
# leader, and more are spread over its nodes. The leader comes first.
endpoints_of() {
  local leader
  case $1 in
    kvd | lead) at "$1" endpoints ;;
    redis) echo "127.0.0.1:$redis_port" ;;
    etcd)
      within 30 etcd_leader && leader=$(< "$work/within.out") || return
      { echo "$leader" && [ "$2" -gt 64 ] && etcd_all | tr , '\n' | grep -Fvx "$leader"; } | paste -sd ,
      ;;
  esac
}

# fill_plain SYSTEM
fill_plain() {
  if [[ $1 == @(kvd|lead) ]]; then
    at "$1" ctl bench --fill --keys "$keys" --bytes "$bytes" --warmup 0s --count 1 &&
      [ "$(at "$1" ctl -o simple count)" -eq "$keys" ]
  else
    "$BIN/kvrival" "$1" -e "$(endpoints_of "$1" 1024)" -m fill -k "$keys" -v "$bytes"
  fi
}

# fill STAGE SYSTEM: writes the data sets of the selected rows.
fill() {
  local data clients
  [ "$1" != plain ] || fill_plain "$2" || return
  awk -F '|' -v stage="$1" '$2 == stage && $5 != "" && !seen[$5]++ { print $5 }' "$work/rows" |
    while read -r data; do
      [ "$data" = "$large" ] && clients=4 || clients=200
      # shellcheck disable=SC2086
      "$BIN/kvrival" "$2" -e "$(endpoints_of "$2" 1)" -W fill -s -c $clients $data ${tls_dir:+-T "$tls_dir/root"} || exit
    done
}

# leaders_wait kvd|lead: returns when the leaders no longer move.
leaders_wait() {
  [[ $1 == kvd && -z $tls_dir && -z ${KVD_ARGS:-} ]] || { leaders_rest && return; }
  PYTHONPATH=client/python:tests/e2e:tests/bench "$python" -B -c "
import asyncio, fleet_cluster as c
asyncio.run(c.until(lambda: c.are_leaders_placed($(client_port 1)), 'the leaders are placed', 0.2))"
}

go_puts_build() {
  GOCACHE=$(realpath "$BUILD")/go-cache tests/bench/go_puts.sh build -o "$work/go/puts"
}

stage_start() {
  local system nodes=3 flags='' link='' resting=() job
  tls_dir='' kvd_program=$BIN/kvd
  case $1 in
    once)
      [ "$RETENTION_S" = 300 ] || kvd_program=$BIN/kvd-brief
      [ -x "$kvd_program" ] || die "$kvd_program is not built; run: make bench-versus"
      [ -d "$work/go" ] || ! grep -q '^go-' "$work/rows" || quietly go_puts_build
      ;;
    tls)
      tls_dir=$work/tls
      quietly "$BIN/kvctl" cert create "$tls_dir" "127.0.0.1:$(client_port 1)" \
        "127.0.0.1:$(client_port 2)" "127.0.0.1:$(client_port 3)" --context none
      ;;
    five) nodes=5 ;;
    rtt) link="30 0" ;;
    slow) link="0 100" ;;
    nodes*) nodes=${1#nodes} flags="--groups 18 --replicas 3" ;;
  esac
  etcd_nodes=$nodes peer_host=127.0.0.1 etcd_flags=()
  [ -z "$link" ] || peer_host=127.0.0.2
  # Nothing compacts etcd's history, and large values would exceed its default quota.
  [[ $1 == @(plain|http) ]] || etcd_flags=(--quota-backend-bytes $((8 << 30)))
  for system in $(systems_of "$1"); do
    # shellcheck disable=SC2086
    [ -z "$link" ] || delay_start "$system" $link
    case $system in
      kvd) at kvd kvd_start "$nodes" "$flags" '' ;;
      lead) at lead kvd_start "$nodes" '' --lead ;;
      etcd) etcd_start ;;
      redis) redis_start ;;
    esac
    [[ $system == @(kvd|lead) ]] || continue
    at "$system" leaders_wait "$system" 2> /dev/null &
    resting+=($!)
  done
  for system in $(systems_of "$1"); do
    fill "$1" "$system" > "$work/fill.out" || die "could not fill $system for the stage $1"
  done
  sleep 2 # For the checkpoints of the data.
  for job in "${resting[@]}"; do
    wait "$job"
  done
  grep -qF "|$records|" "$work/rows" && [ "$1" = mixed ] || return 0
  # The first scans after a checkpoint are much slower than later ones.
  for system in $(systems_of "$1"); do
    # shellcheck disable=SC2086
    quietly "$BIN/kvrival" "$system" -e "$(endpoints_of "$system" 1)" -W scan -c 4 -w 0 -t 2 $records
  done
}

stage_stop() {
  local pids
  etcd_stop
  pids=$(jobs -pr)
  # shellcheck disable=SC2086
  { kill -KILL $pids; wait; } 2> /dev/null
  rm -rf "$work"/{kvd,lead,redis,etcd*}
}

# ---- measuring ----

# Prints the number of elections that were won, without kvd's leadership transfers.
elections_of() {
  local i
  if [ "$1" = kvd ]; then
    at kvd node_metrics sum | awk '
      /^kvd_group_elections_won_total/ { n += $2 }
      /^kvd_group_elections_asked_total/ { n -= $2 }
      END { print n + 0 }'
    return
  fi
  for i in 1 2 3; do
    curl -s --max-time 5 "http://127.0.0.1:$(etcd_client $i)/metrics"
  done | awk '/^etcd_server_leader_changes_seen_total/ && $2 > n { n = $2 } END { print n + 0 }'
}

# Prints the number of receipts that have expired in kvd's groups.
receipts_expired() {
  at kvd node_metrics max | awk '/^kvd_group_receipts_expired_total/ { n += $2 } END { print n + 0 }'
}

# Prints the CPU time of each process of a system, in microseconds.
cpu_of() {
  local pid
  for pid in $(pids_of "$1"); do
    cpu_us "$pid"
  done | paste -sd ' '
}

# load_run SYSTEM ENDPOINTS LOAD DATA WARMUP_MS SECONDS
# Prints: done per_s p50 p99 p99.9 max failed [done, including the warm-up]
load_run() {
  local op clients flight shared count=$keys size=$bytes timing=(-w "${5}e-3" -t "$6")
  if [[ $3 == go\ * ]]; then
    # shellcheck disable=SC2086
    "$work/go/puts" -e "$2" -w "${5}ms" -t "${6}s" ${3#go} $4
    return
  fi
  if [[ $3 != *:* ]]; then
    # shellcheck disable=SC2086
    "$BIN/kvrival" "$1" -e "$2" "${timing[@]}" -r "$round" -W $3 $4 ${tls_dir:+-T "$tls_dir/root"}
    return
  fi
  IFS=: read -r op clients flight shared <<< "$3"
  [ -z "$4" ] || read -r _ count _ size <<< "$4"
  if [[ $1 == @(kvd|lead) ]]; then
    ctl_to "$2" -o simple bench --mix "$op" --clients "$clients" --flight "$flight" \
      ${shared:+--connections shared} --warmup "${5}ms" --duration "${6}s" --keys "$count" \
      --bytes "$size" | awk 'NR == 2 { print $2, $3, $4, $6, $7, $8, $9 + $10 }'
  else
    "$BIN/kvrival" "$1" -e "$2" "${timing[@]}" -m "$op" -c "$clients" -f "$flight" \
      ${shared:+-s} -k "$count" -v "$size"
  fi
}

# steady_state_reach ENDPOINTS LOAD DATA: repeats the run that is about to be measured, until
# as many results expire as it stores. Each run has new sessions, like a restarted program.
steady_state_reach() {
  local spent
  for ((spent = 0; 2 * spent < 3 * RETENTION_S; spent += once_seconds)); do
    quietly load_run kvd "$1" "$2" "$3" 0 "$once_seconds" < /dev/null
  done
}

# measure SYSTEM NAME STAGE LOAD DATA: appends one result.
measure() {
  local system=$1 name=$2 stage=$3 warmup=$warmup_ms duration=$seconds elections=-
  local wire=$1 in_flight to before after result failed expired=-
  [[ $4 =~ :([0-9]+):([0-9]+)|-c\ ([0-9]+) ]] || die "$name: expected op:clients:in flight"
  in_flight=$((BASH_REMATCH[1] * BASH_REMATCH[2] + BASH_REMATCH[3]))
  # Many clients need the whole second to connect.
  [ $((BASH_REMATCH[1] + BASH_REMATCH[3])) -le 64 ] || warmup=1000
  # A put takes over a second there, so all puts count, from the first to the last.
  [ "$stage" != slow ] || warmup=0 duration=$((seconds < 5 ? 5 : seconds))
  # Over HTTP, the connections of both systems are spread over all nodes.
  [ "$stage" != http ] || wire=$system-http in_flight=1024
  to=$(endpoints_of "$system" "$in_flight") || die "$system has no leader for $name"
  [ "$peer_host" = 127.0.0.1 ] || elections=$(elections_of "$system")
  [ "$stage" != once ] || duration=$once_seconds
  if [[ $name == *-once ]]; then
    steady_state_reach "$to" "$4" "$5"
    expired=$(receipts_expired) || exit
  fi
  before=$(cpu_of "$system")
  result=$(load_run "$wire" "$to" "$4" "$5" "$warmup" "$duration" 2> "$work/err" < /dev/null)
  after=$(cpu_of "$system")
  [ "$elections" = - ] || elections=$(($(elections_of "$system") - elections))
  [ "$expired" = - ] || expired=$(($(receipts_expired) - expired))
  [ "$expired" != 0 ] || die "no result expired during $name"
  [ -n "$result" ] || { cat "$work/err" >&2; die "$system gave no result for $name"; }
  read -r _ _ _ _ _ _ failed _ <<< "$result"
  if [[ $stage != slow && ($failed != 0 || $result == 0\ *) ]]; then
    echo "versus: $name on $system: ${result%% *} requests succeeded and $failed failed; $(head -n 1 "$work/err")" >&2
    any_failed=1
  fi
  awk -v OFS='\t' -v head="$round\t$system\t$name" -v before="$before" -v after="$after" \
    -v ms=$((warmup + 1000 * duration)) -v elections="$elections" -v expired="$expired" -v retention="$RETENTION_S" \
    -v load="$(cut -d ' ' -f 1 /proc/loadavg)" \
    -v setup="$etcd_version\t$seconds\t$keys\t$bytes\t$(nproc)\t$(date -u +%Y-%m-%dT%H:%MZ)" '{
      requests = NF > 7 ? $8 : $2 * ms / 1000
      if (requests < 1) requests = 1
      split(before, old, " ")
      for (i = split(after, new, " "); i > 0; i--) {
        sum += new[i] - old[i]
        if (new[i] - old[i] > most) most = new[i] - old[i]
      }
      print head, $2, $3, $4, $5, $6, $7, int(sum * 100 / requests), load, elections, int(most * 100 / requests),
        setup (expired == "-" ? "" : OFS expired / requests OFS retention)
    }' <<< "$result" >> "$out.tsv"
}

round_run() {
  local stage=$1 batches batch system name load data
  batches=$(awk -F '|' -v stage="$stage" '$2 == stage { print $3 }' "$work/rows" | sort -u)
  # A restart ends the slow reads that earlier writes cause in etcd. It also renews leases.
  if [[ $stage != @(slow|fleet) && -n $(etcd_pids) ]]; then
    etcd_stop
    etcd_start
  fi
  for batch in $batches; do
    for system in $(systems_of "$stage" "$batch"); do
      while IFS='|' read -r name _ _ load data _; do
        measure "$system" "$name" "$stage" "$load" "$data"
        [[ $name == *-once ]] || continue
        # The next row must not pay for the results that this one has left.
        stage_stop
        stage_start "$stage" < /dev/null
      done < <(grep -F "|$stage|$batch|" "$work/rows")
      # A second of quiet starts checkpoints, on the disk that the next system needs.
      [[ $batch != *w* || $system != @(kvd|lead) ]] || sleep 2
    done
  done
}

memory_record() {
  local system pid
  for system in $(systems_of plain); do
    for pid in $(pids_of "$system"); do
      awk -v name="$system" '/^RssAnon/ { print name, $2 }' "/proc/$pid/status"
    done
  done > "$out.memory"
}

# Removes the stored results that this run replaces. A ratio needs both systems in the same
# rounds, so a row's results of kvd, etcd and lead are replaced together.
results_discard() {
  mkdir -p "$(dirname "$out")"
  [ -n "${ROWS:-}" ] || rm -f "$out.tsv" "$out.memory"
  touch "$out.tsv"
  awk -F '[|\t]' -v systems="$systems" '
    NR == FNR { again[$1]; next }
    !($3 in again) || systems !~ ($2 == "redis" ? "redis" : "kvd|etcd|lead") { print; next }
    $2 == "etcd" && systems !~ /etcd/ { exit 1 }' "$work/rows" "$out.tsv" > "$work/kept" ||
    die "this run would discard results of etcd in $out.tsv; add etcd to SYSTEMS, or set another OUT"
  cp "$work/kept" "$out.tsv"
}

measure_all() {
  local stage
  systems_of plain > /dev/null
  [ -x "$BIN/kvrival" ] || die "$BIN/kvrival is not built; run: make bench-versus"
  [[ $systems != *redis* ]] || redis_needed
  [[ $systems != *etcd* ]] || etcd_needed
  results_discard
  for stage in $(cut -d '|' -f 2 "$work/rows" | uniq); do
    [ -n "$(systems_of "$stage")" ] || continue
    stage_start "$stage"
    for ((round = 1; round <= rounds; round++)); do
      round_run "$stage"
      echo "$stage: round $round of $rounds done after $SECONDS s, load average $(cut -d ' ' -f 1-3 /proc/loadavg)" >&2
    done
    [ "$stage" != plain ] || memory_record
    stage_stop
  done
}

# ---- the report ----

report() {
  [ -s "$out.tsv" ] || die "$out.tsv has no results; run: make bench-versus"
  catalog > "$work/catalog"
  # Rows in the order of the catalog, after those of SHAPES; the defaults first.
  awk -F '[|\t]' 'NR == FNR { place[$1] = NR; next } { print place[$3] + 0 "\t" ($2 != "kvd") "\t" $0 }' \
    "$work/catalog" "$out.tsv" | sort -s -n -k 1,1 -k 2,2 | cut -f 3- |
    awk -f tests/bench/plot.awk -f tests/bench/versus.awk -f tests/bench/versus_page.awk \
      -v catalog="$work/catalog" -v markdown="$out.md" -v json="$out.json" -v svg="$out.svg" \
      -v memory="$out.memory" || exit 2
  cat "$out.md"
}

page_write() {
  awk -v table="$out.md" '
    /^<!-- versus: end/ { is_old = 0 }
    !is_old { print }
    /^<!-- versus: begin/ {
      is_old = 1
      while ((getline line < table) > 0) print line
      print "\n![Throughput of kvd relative to etcd, for each load](versus.svg)\n"
    }' docs/benchmarks.md > "$work/page.md" &&
    cp "$work/page.md" docs/benchmarks.md && cp "$out.svg" docs/versus.svg
}

rows_select > "$work/rows"
[ ! -s "$work/rows" ] || measure_all
report
[ -z "${WRITE:-}" ] || page_write || exit 2
exit $any_failed
