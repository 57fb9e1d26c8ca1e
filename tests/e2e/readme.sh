#!/bin/bash
# tests/e2e/readme.sh - runs the commands of ./README.md verbatim, in their order.
#
#   readme.sh list|run PATTERN [PAGE]    all commands but those that match PATTERN;
#                                        PAGE replaces README.md
#
# The commands are the lines of its ```sh blocks. Each must exit with status 0, or with N
# if its comment ends in "exit status N". If the comment is "-> text", the output must be
# that text; "..." in it stands for anything. Prints a transcript, and an "ok" or "not ok"
# line per command for run_clients of lib.sh. A kvctl that "fails after" its timeout may exit
# with 4 or 5, because a busy node's refusal can arrive too late.
#
# Env: PORT_BASE replaces 7400 in port numbers. README_SUDO=1: a sudo line that a command
#      prints is run, and then the command again, as README.md tells users to do.
set -u
: "${PORT_BASE:?}"
mapfile -t lines < <(awk '/^```sh/ { inside = 1; next } /^```/ { inside = 0 } inside && NF' "${3:-README.md}" |
  grep -vE -e "$2" -e '^docker ') # ../system/compose.sh runs those.
if [ "$1" = list ]; then
  printf '%s\n' "${lines[@]}"
  exit
fi

out=$(mktemp)
trap 'rm -f "$out"' EXIT

# Runs a command in this shell, so that its variables last. Sets $status.
typed() {
  local prompt='$'
  [ "$(id -u)" -ne 0 ] || prompt='#'
  echo "$prompt $1"
  eval "$1" < /dev/null > "$out" 2>&1
  status=$?
  grep -vE '^  (CC|AR|LD|ok) ' "$out" | sed 's/^/  /'
}

for line in "${lines[@]}"; do
  command=$(sed -E "s/ +# .*//; s/\b7410\b/$((PORT_BASE + 10))/; s/\b7420\b/$((PORT_BASE + 20))/" <<< "$line")
  typed "$command"
  if [ "$status" -ne 0 ] && [ -n "${README_SUDO:-}" ] && install=$(grep -m 1 '^sudo ' "$out"); then
    typed "$install"
    typed "$command"
  fi
  want_status=0 want='*'
  [[ ! $line =~ \ \#\ .*exit\ status\ ([0-9]+)$ ]] || want_status=${BASH_REMATCH[1]}
  [[ ! $line =~ \ \#\ -\>\ (.*)$ ]] || want=${BASH_REMATCH[1]%", exit status $want_status"}
  [[ $line != *' # fails after '* ]] || want_status='[45]'
  # shellcheck disable=SC2053  # a pattern
  if [[ $status == $want_status && $(< "$out") == ${want//.../*} ]]; then
    echo "ok $command"
  else
    echo "not ok $command (exit status $status)"
  fi
done
