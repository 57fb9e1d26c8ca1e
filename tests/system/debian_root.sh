#!/bin/bash
# tests/system/debian_root.sh - creates empty Debian roots; sourced by deb.sh and debian.sh.
# shellcheck disable=SC2154  # lib.sh sets $work

# Succeeds and prints the reason if no root can be created here.
root_impossible() {
  if [ "$(id -u)" -ne 0 ]; then
    echo "not root"
  elif ! unshare -mnpf true 2> /dev/null; then
    echo "no namespaces here"
  elif ! command -v mmdebstrap > /dev/null; then
    echo "mmdebstrap is not installed"
  else
    return 1
  fi
}

# root_make SUITE DIRECTORY [MMDEBSTRAP-OPTION...]: the essential packages and apt, as in
# Debian's slim container images, from the mirrors that this machine's apt uses.
root_make() (
  here=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
  sources=$(apt-get indextargets --format 'deb $(REPO_URI) $(RELEASE) main' 'Created-By: Packages' \
    'Origin: Debian' 'Component: main' | sed "s/ $here/ $1/" | sort -u)
  [ -n "$sources" ] || { echo "apt knows no Debian mirror; run apt-get update"; exit 1; }
  apt-config dump Acquire::http Acquire::https > "$work/apt.conf"
  # mmdebstrap mounts this machine's /dev/shm and /sys in the root. A mount namespace keeps
  # them out of reach when $work is deleted.
  exec unshare -mpf --kill-child --mount-proc mmdebstrap --quiet --mode=root --variant=apt \
    --aptopt="$work/apt.conf" --dpkgopt=force-unsafe-io "${@:3}" "$1" "$2" - <<< "$sources"
)
