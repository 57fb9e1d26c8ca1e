#!/bin/bash
# scripts/cluster_partition.sh - `make partition` and `make heal`; sourced by cluster.sh.
#
# The nodes poll $CLUSTER_DIR/partition, their --partition-file. It has one cut per line,
# such as "1 2 | 3 4 5".
# shellcheck disable=SC2154  # dir, nodes and here are set by cluster.sh

is_partitioned() { [ -s "$dir/partition" ]; }

partition_say() {
  echo "The cluster is partitioned; traffic across a bar is dropped:"
  tr -cd '0-9| \n' < "$dir/partition" | sed 's/^/  /'
  echo "Clients still reach every node. End the partition with: make heal$here"
}

# is_cut A B: does a line of the file separate the two nodes?
is_cut() {
  local left right
  is_partitioned || return
  while IFS='|' read -r left right; do
    [[ " $left | $right " == *" $1 "*'|'*" $2 "* || " $right | $left " == *" $1 "*'|'*" $2 "* ]] && return
  done < "$dir/partition"
  return 1
}

# A paused node reports nothing, and reads the file when it continues.
is_paused() { grep -qs '^State:.T' "/proc/$(pid_of "$1")/status"; }

running_nodes() {
  local i
  for ((i = 1; i <= nodes; i++)); do
    ! pid_of $i > /dev/null || is_paused $i || echo $i
  done
}

# links_match NODE...: do these nodes report a direct link exactly where the file has no cut?
# With $wants_indirect, two nodes that have a common neighbor must be connected through it.
links_match() {
  local report a b c direct indirect
  report=$(ctl status -o json 2> /dev/null | sed 's/{"id":/\n/g')
  for a; do
    direct='' indirect=''
    for b; do
      [ "$a" != "$b" ] || continue
      is_cut "$a" "$b" || { direct+=,$b && continue; }
      for c; do
        is_cut "$a" "$c" || is_cut "$b" "$c" || { indirect+=,$b && break; }
      done
    done
    grep -q "^$a,.*\"direct\":\[${direct#,}\]${wants_indirect:+,\"indirect\":\[${indirect#,}\]}" <<< "$report" || return
  done
}

# Waits until the nodes have noticed the change, so that the next command sees its effect.
links_wait() {
  local start running wants_indirect=1
  start=$(uptime_s)
  mapfile -t running < <(running_nodes)
  until links_match "${running[@]}"; do
    [ $(($(uptime_s) - start)) -lt 10 ] || wants_indirect='' # They may be disabled.
    [ $(($(uptime_s) - start)) -lt "${READY_SECONDS:-60}" ] ||
      die "$1, but not all nodes report that; see: $(ctl_command) status"
    sleep 0.2
  done
}

# partition_cut TARGET: prints the cut that NODE or LINK asks for.
partition_cut() {
  local name=${NODE:+NODE}${LINK:+LINK} ids i left='' right=''
  if [[ $name != NODE && $name != LINK ]]; then
    die "give either nodes or a link: make $1 NODE=1$here, or NODE=\"1 2\", or LINK=\"1 2\"" 2
  fi
  ids=$(node_list "$name") || exit
  for ((i = 1; i <= nodes; i++)); do
    if [[ " $ids " == *" $i "* ]]; then
      left+="$i "
    elif ! removed $i; then
      right+=" $i"
    fi
  done
  if [ "$name" = LINK ]; then
    [[ $left =~ ^([0-9]+)\ ([0-9]+)\ $ ]] || die "LINK needs two different nodes, as in: make $1 LINK=\"1 2\"$here" 2
    left="${BASH_REMATCH[1]} " right=" ${BASH_REMATCH[2]}"
  fi
  [ -n "$right" ] || die "NODE names every node of the cluster; leave at least one on the other side" 2
  echo "$left|$right"
}

partition() {
  local cut i
  identity_check
  selection_drop_foreign
  cut=$(partition_cut partition) || exit
  [ -n "$(running_nodes)" ] || die "the cluster is stopped; start it with: make up$here"
  for i in $(running_nodes); do
    grep -qzx -- --partition-file "/proc/$(pid_of "$i")/cmdline" ||
      die "node $i was started without --partition-file; restart the cluster with: make down up$here"
  done
  grep -qsxF "$cut" "$dir/partition" || echo "$cut" >> "$dir/partition" || exit 1
  partition_say
  links_wait "the partition is in place"
}

# Prints the cuts that remain without that of NODE or LINK, which either side may name.
cuts_remaining() {
  local cut mirrored
  cut=$(partition_cut heal) || exit
  mirrored="${cut#* | } | ${cut% | *}"
  grep -qxF -e "$cut" -e "$mirrored" "$dir/partition" ||
    die "there is no cut $cut, only $(paste -sd , "$dir/partition" | sed 's/,/ and /g'); end all cuts with: make heal$here" 2
  grep -vxF -e "$cut" -e "$mirrored" "$dir/partition" || true
}

heal() {
  local remaining=''
  identity_check
  selection_drop_foreign
  is_partitioned || { echo "the cluster is not partitioned" && return; }
  if [ -n "${NODE:-}${LINK:-}" ]; then
    remaining=$(cuts_remaining) || exit
  fi
  if [ -n "$remaining" ]; then
    # The nodes poll the file, and must never read it empty.
    echo "$remaining" > "$dir/partition.new" && mv "$dir/partition.new" "$dir/partition" || exit 1
    partition_say
    links_wait "the cut has ended"
    return
  fi
  rm "$dir/partition" || exit 1
  links_wait "the partition has ended"
  if [[ $(table) == *' stopped'* ]]; then
    echo "the partition has ended; start the stopped nodes with: make up$here"
  elif [ "$(running_nodes | wc -l)" -lt "$(table | grep -c ' running$')" ]; then
    echo "the partition has ended; some nodes are still paused"
  else
    wait_ready && echo "the partition has ended; all nodes are connected"
  fi
}

# A change could not complete during a partition, and a new node would bridge it.
partition_refuse_change() {
  is_partitioned || return 0
  if is_change_asked "$1"; then
    die "the cluster is partitioned, and cannot be changed now; first run: make heal$here"
  fi
}
