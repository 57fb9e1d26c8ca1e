#!/bin/bash
# tests/bench/overload.sh - `make bench-overload`: successful writes against the offered load.
#
# README.md describes the method. It prints a Markdown table, and needs root, tc, /dev/fuse
# and the cgroup controller cpu. Exits with status 1 if kvd misses a target, and with 2 if a
# line could not be measured.
#
# Env: ROWS ("link uplink disk cpu", the bottlenecks), SYSTEMS ("kvd etcd"),
#      LOADS ("0.5 1 2 10", multiples of the capacity), SECONDS_EACH (30, of each load),
#      CAPACITY (writes per second; default: measured for each row and system),
#      NODES (3), VALUE_BYTES (16384), LINK_MBIT (2), DISK_MB (2 per second), CPU_PERCENT (4),
#      KVD (the absolute path of the program), KVD_ARGS (more flags for kvd),
#      ETCD (the program; default: the etcd 3.5 of `make deps-bench`),
#      LOGS (build/log/overload; a directory per line, with the nodes' logs and all writes).
. "$(dirname "$0")/lib.sh"

PATH=$PATH:/usr/sbin
rows=${ROWS:-link uplink disk cpu}
systems=${SYSTEMS:-kvd etcd}
loads=${LOADS:-0.5 1 2 10}
logs=${LOGS:-$BUILD/log/overload}
cgroups=/sys/fs/cgroup
[ ! -d $cgroups/cpu ] || cgroups=$cgroups/cpu
cgroups=$cgroups/kvd-overload-$$

for row in $rows; do
  [[ $row =~ ^(link|uplink|disk|cpu)$ ]] || die "ROWS: $row is unknown; use link, uplink, disk or cpu"
done
for load in $loads; do
  [[ $load =~ ^(0\.5|[1-9][0-9]*(\.[0-9]+)?)$ ]] || die "LOADS: $load is invalid; use 0.5, or a number of at least 1"
done
[[ $systems =~ ^(kvd|etcd|kvd etcd|etcd kvd)$ ]] || die "SYSTEMS=$systems: expected kvd, etcd or both"
[[ ${SECONDS_EACH:-30} =~ ^[0-9]+$ && ${SECONDS_EACH:-30} -gt 10 ]] || die "SECONDS_EACH must be a whole number above 10"
unshare --net --pid --mount-proc --fork true || die "it needs root and network namespaces"
[[ $systems != *etcd* ]] || etcd_needed

# trial ROW SYSTEM LOAD [CAPACITY]: the parent-death signals end its processes however this script ends.
trial() {
  local directory=$logs/$1-$2-$3
  rm -rf "$directory" && mkdir -p "$directory" || return 2
  ETCD=$etcd CGROUPS=$cgroups-$2 PYTHONPATH=client/python:tests/e2e \
    setpriv --pdeathsig KILL unshare --net --pid --mount-proc --kill-child \
    "$python" -B tests/bench/overload.py "$directory" "$@" < /dev/null &
  wait $!
}

# series ROW SYSTEM: prints its lines, and returns their worst status.
series() {
  local capacity=${CAPACITY:-} load status worst=0
  if [ -z "$capacity" ]; then
    trial "$1" "$2" capacity > "$work/$1-$2.capacity" || return 2
    capacity=$(< "$work/$1-$2.capacity")
  fi
  for load in $loads; do
    trial "$1" "$2" "$load" "$capacity"
    status=$?
    worst=$((status > worst ? status : worst))
  done
  return $worst
}

cgroups_remove() {
  local directory
  stop_pids "${running[@]}"
  for directory in "$cgroups"-*; do
    [ ! -d "$directory" ] || within 10 rmdir "$directory"
  done
}

running=()
at_exit cgroups_remove
for row in $rows; do
  for system in $systems; do
    series "$row" "$system" > "$work/$row-$system.lines" &
    running+=($!)
  done
done
worst=0
for job in "${running[@]}"; do
  wait "$job"
  status=$?
  worst=$((status > worst ? status : worst))
done
running=()

echo "| Bottleneck | System | Capacity, writes/s | Load | Successful writes/s | Of the capacity, % | Small writes that succeed, % | Locks lost | Recovery, s | Verdict |"
echo "|---|---|---|---|---|---|---|---|---|---|"
for row in $rows; do
  for system in $systems; do
    cat "$work/$row-$system.lines"
  done
done
exit $worst
