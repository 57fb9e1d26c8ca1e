#!/bin/bash
# tests/e2e/guide_lib.sh - runs the commands of one section of the manual, in their order.
#
# Sourced after lib.sh. readme.sh describes what the commands' comments demand. They run in
# $work, where build/ is $BIN and cluster/ is the script's cluster.
# shellcheck disable=SC2154  # from lib.sh

# Stands for the cluster targets of make, without building. The script may define
# before_TARGET, to wait for what a reader would have while typing the next command.
make() {
  ! declare -F "before_$1" > /dev/null || "before_$1" || return
  env "${@:2}" "$checkout/scripts/cluster.sh" "$1"
}

# guide_section PAGE HEADING: prints the section, with the ports of this script.
guide_section() {
  awk -v heading="$2" '/^```/ { code = !code } !code && /^#/ { inside = $0 == heading } inside' "$1" |
    sed "s/:7430\b/:$(client_port 3)/"
}

# guide list|run PAGE HEADING: as readme.sh.
guide() (
  guide_section "$2" "$3" > "$work/section.md"
  ln -sfn "$BIN" "$work/build"
  export checkout work
  # shellcheck disable=SC2046  # names of functions
  export -f make within client_port $(compgen -A function before_)
  cd "$work" && "$e2e/readme.sh" "$1" '^$' section.md
)
