#!/bin/bash
# scripts/cluster_variables.sh - compares make's variables with the existing cluster; sourced by cluster.sh.
#
# scripts/make/variables.mk decides which target takes which variable. For each variable X,
# make passes X_ORIGIN: "command line", "environment", or "file" for a default. It is unset
# if cluster.sh is run directly.
# shellcheck disable=SC2154  # nodes, base, here and asked_* are set by cluster.sh

# node_list NODE|LINK [REMEDY]: prints the nodes that the variable names, or exits if one does not exist.
node_list() {
  local text=${!1:-} ids i
  read -ra ids <<< "${text//[,[:space:]]/ }"
  [[ -z $text || ${#ids[@]} -gt 0 ]] || die "$1=$text names no node; use numbers, as in $1=\"1 2\"" 2
  for i in "${ids[@]}"; do
    if [[ ! $i =~ ^[1-9][0-9]?$ ]] || [ "$i" -gt "$nodes" ] || removed "$i"; then
      die "$1: there is no node ${i@Q}; ${2:-use numbers from: $(ctl_command) status}" 2
    fi
  done
  echo "${ids[*]}"
}

# Clears NODE and LINK if they come from the environment and do not name nodes of this
# cluster. They then belong to another program, as NODE=20 does to a version of Node.js.
selection_drop_foreign() {
  local name origin
  for name in NODE LINK; do
    origin=${name}_ORIGIN
    if [ "${!origin:-}" = environment ] && [ -n "${!name:-}" ] && ! (node_list $name -) &> /dev/null; then
      echo "ignoring $name=${!name} of the environment: it names no node of $CLUSTER_DIR/" >&2
      unset $name
    fi
  done
}

# Exits if NODES or PORT_BASE suggest that the user means fewer nodes, or another cluster.
identity_check() {
  local i founders=0
  [ -n "${NODES_ORIGIN:-}" ] || return 0
  if [ -n "$asked_base" ] && [ "$asked_base" != "$base" ]; then
    die "$CLUSTER_DIR/ uses PORT_BASE=$base, not $asked_base; name the other cluster with CLUSTER_DIR, or omit PORT_BASE" 2
  fi
  [ -n "$asked_nodes" ] || return 0
  # Other programs export NODES as a list of hosts.
  [[ $NODES_ORIGIN != environment || $asked_nodes != *[^0-9,]* ]] || return 0
  for ((i = 1; i <= nodes; i++)); do
    [ -f "$dir/n$i/join" ] || founders=$((founders + 1))
  done
  if [[ $NODES =~ ^[[:space:]]*[1-9][0-9]?[[:space:]]*$ ]]; then
    # A script may pass the size that it is going to start, or the one that it began with.
    ((asked_nodes < nodes && (asked_nodes < founders || asked_nodes < 3))) || return 0
  fi
  die "NODES=$NODES is not the size of $CLUSTER_DIR/, which has $nodes nodes; without it, all nodes are affected; to select one, use NODE=1" 2
}

# selection_for_up WANTED-NODES: sets left_stopped to the stopped nodes that NODE leaves out.
selection_for_up() {
  local i selected
  selected=$(node_list NODE "to add nodes, set their total number: make up NODES=$((nodes + 1))$here") || exit
  [ -n "$selected" ] || return 0
  for ((i = 1; i <= nodes; i++)); do
    [[ " $selected " == *" $i "* ]] || removed $i || pid_of $i > /dev/null || left_stopped="$left_stopped $i"
  done
  if [ -n "$left_stopped" ] && is_change_asked "$1"; then
    die "NODE=$NODE leaves node$left_stopped stopped, but changing the cluster needs all nodes; omit NODE" 2
  fi
}
