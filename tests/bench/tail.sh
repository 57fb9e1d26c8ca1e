#!/bin/bash
# tests/bench/tail.sh - `make bench-tail`: the tail latency of puts, for kvd and etcd.
#
# A row is DISK:RATE. The disk is `local`, which all nodes share, or `volume`, a simulated
# cloud volume in memory for each node, which needs root and /dev/fuse. The rate is that of
# an open loop, or `max` for a closed loop of 256 writers. One system runs at a time, with
# default settings. The table has the median of the rounds, but their maximum for the
# slowest put, the longest gap, failures and leader changes.
# Exits with status 1 if a put of kvd fails, or one of its leaders changes.
#
# Env: ROWS ("local:200 volume:1000 volume:max"), ROUNDS (3), SYSTEMS ("kvd etcd"),
#      SECONDS_EACH (60), SECONDS_MAX (300, for kvd's closed loop; etcd's history would
#      outgrow the memory), WARMUP_S (30, once per row of an open loop), KEYS (1000000),
#      VALUE_BYTES (256), IOPS (3000), ETCD, KVD_ARGS.
. "$(dirname "$0")/lib.sh"

rows=${ROWS:-local:200 volume:1000 volume:max}
systems=${SYSTEMS:-kvd etcd}
data=(-k "${KEYS:-1000000}" -v "${VALUE_BYTES:-256}")
etcd_flags=(--quota-backend-bytes $((8 << 30)))
servers=() devices=() undo=()

# ---- volumes ----

# later COMMAND...: runs in system_stop, the last one first.
later() {
  undo=("${*@Q}" "${undo[@]}")
}

file_set() {
  echo "$2" > "$1"
}

# volume_mount DIRECTORY: ext4 with 1 ms per request, 125 MB/s and a queue of 32.
volume_mount() {
  local image=$work/image${#devices[@]} device setting file
  mkdir -p "$1" && touch "$image"
  # Outside the process group, so that it can still serve the unmount after Ctrl-C.
  setsid "$BIN/kvvolume" "$image" 16 1000 "${IOPS:-3000}" 125 &
  servers+=($!)
  later umount -l "$image"
  device=$(within 10 test -s "$image" && losetup -f --show --direct-io=on "$image") ||
    die "cannot set up a volume; use ROWS=local:200"
  later losetup -d "$device"
  devices+=("/sys/block/${device##*/}")
  for setting in nr_requests=32 max_sectors_kb=256 "write_cache=write through"; do
    file=${devices[-1]}/queue/${setting%=*}
    later file_set "$file" "$(< "$file")"
    quietly file_set "$file" "${setting#*=}"
  done
  quietly mkfs.ext4 -q -b 4096 -N 4096 -J size=32 -E nodiscard,lazy_itable_init=0,lazy_journal_init=1 "$device"
  quietly mount "$device" "$1"
  later umount "$1"
  rmdir "$1/lost+found"
}

# volumes_signal USR1|USR2: applies or lifts their limits.
volumes_signal() {
  [ ${#servers[@]} = 0 ] || kill "-$1" "${servers[@]}"
}

# Prints the requests and the written bytes of the average volume.
volumes_io() {
  cat /dev/null "${devices[@]/%//stat}" |
    awk '{ n += $1 + $5; bytes += 512 * $7 } END { printf "%.0f %.0f\n", n / 3, bytes / 3 }'
}

# ---- systems ----

# load SYSTEM OPTION...
load() {
  local to
  if [ "$1" = kvd ]; then to=$(endpoints); else to=$(etcd_leader); fi
  "$BIN/kvrival" "$1" -e "$to" -s "${data[@]}" "${@:2}"
}

# system_start SYSTEM DISK
system_start() {
  local i
  if [ "$1:$2" = kvd:volume ]; then # Only cluster.sh may create its directory.
    quietly up 3
    quietly cluster down
  fi
  for i in 1 2 3; do
    case $1:$2 in
      kvd:volume) volume_mount "$CLUSTER_DIR/n$i/data" ;;
      etcd:volume) volume_mount "$work/etcd$i" ;;
    esac
  done
  if [ "$1" = kvd ]; then quietly up 3; else etcd_start; fi
  quietly load "$1" -W fill -c 1000
  quietly load "$1" -W put -c 256 -t 4 # Scatters the free pages, as use does.
  [ "$1" != kvd ] || leaders_rest
  sync
  volumes_signal USR1
}

system_stop() {
  local command
  volumes_signal USR2
  etcd_stop
  cluster down > /dev/null 2>&1
  for command in "${undo[@]}"; do
    eval "$command"
  done
  servers=() devices=() undo=()
  rm -rf "$CLUSTER_DIR" "$work"/etcd*
}
at_exit system_stop

leader_changes() {
  if [ "$1" = kvd ]; then
    node_metrics sum
  else
    curl -s --max-time 5 "http://127.0.0.1:$(etcd_client 1)/metrics"
  fi | awk '/^(kvd_group_elections_won|etcd_server_leader_changes_seen)_total/ { n += $2 } END { print n + 0 }'
}

# measure SYSTEM ROW ROUND: prints the cells of one run.
measure() {
  local shape=(-c 1000 -R "${2#*:}" -t "${SECONDS_EACH:-60}") before result
  case $1:$2:$3 in
    kvd:*:max:*) shape=(-c 256 -t "${SECONDS_MAX:-300}") ;;
    etcd:*:max:*) shape=(-c 256 -t "${SECONDS_EACH:-60}") ;;
    *:1) load "$1" -W put "${shape[@]}" -r 0 -t "${WARMUP_S:-30}" > /dev/null ;;
  esac
  before="$(leader_changes "$1") $(volumes_io)"
  result=$(load "$1" -W put -r $(($3 + 1)) "${shape[@]}")
  [ -n "$result" ] || die "$1 gave no result for $2"
  awk -v name="$2 $1" '{
      puts = $8 > 0 ? $8 : 1
      print name, $2, $3, $4, $5, $6, $9, $7, $13 - $10, ($14 - $11) / puts, ($15 - $12) / puts / 1000
    }' <<< "$result $before $(leader_changes "$1") $(volumes_io)"
}

for row in $rows; do
  [[ $row =~ ^(local|volume):(max|[1-9][0-9]*)$ ]] || die "ROWS: $row is invalid; expected a row such as local:200 or volume:max"
done
[[ $systems =~ ^(kvd|etcd|kvd etcd|etcd kvd)$ ]] || die "SYSTEMS=$systems: expected kvd, etcd or both"
[[ $rows != *volume* || ($UID = 0 && -c /dev/fuse) ]] ||
  die "a simulated volume needs root and /dev/fuse; use sudo, or ROWS=local:200"
[[ $systems != *etcd* ]] || etcd_needed
for disk in local volume; do
  [[ $rows == *$disk* ]] || continue
  for system in $systems; do
    system_start "$system" $disk
    for row in $rows; do
      [[ $row == $disk:* ]] || continue
      for ((round = 1; round <= ${ROUNDS:-3}; round++)); do
        measure "$system" "$row" $round >> "$work/runs"
        echo "round $round: $(tail -n 1 "$work/runs")" >&2
      done
    done
    system_stop
  done
done
sort -s -V -k 1,1 "$work/runs" | awk -f tests/bench/plot.awk -f tests/bench/tail.awk
