#!/bin/bash
# tests/e2e/systemd_guest.sh - checks the units inside the virtual machine of systemd.sh.
#
# Prints "passed: NAME" or "failed: NAME" for each check on the console, then powers off.
# Software emulation is slow, so all waits are for states, with long limits.

check() {
  if "${@:2}" > /tmp/output 2>&1; then
    echo "passed: $1"
  else
    echo "failed: $1"
    cat /tmp/output
    journalctl -n 15 --no-pager -u 'kvd*'
  fi
}

eventually() {
  local end=$((SECONDS + 180))
  until "$@"; do
    [ $SECONDS -lt $end ] || return 1
    sleep 1
  done
}

property() { systemctl show --value -p "$1" kvd.service; }
has() { [[ $(property "$1") == "$2"* ]]; }
has_greeting() { [ "$(kvctl get greeting --timeout 1m)" = hello ]; }
# The pid is read first: a unit is still active just after a kill, and then has the pid 0.
is_not() { [[ $(property MainPID) != @(0|"$1") ]] && has ActiveState active; }

starts() {
  dpkg -i /debs/kvd_*.deb && has ActiveState active && eventually has StatusText "node=1 ready"
}

serves_in_its_sandbox() {
  local status
  status=/proc/$(property MainPID)/status
  kvctl put greeting hello --timeout 1m && has_greeting &&
    grep -Ex 'Seccomp:.2' "$status" && grep -Ex 'CapEff:.0+' "$status" &&
    grep -E "^Uid:.$(id -u kvd)\b" "$status"
}

reloads() {
  local pid
  pid=$(property MainPID)
  systemctl reload kvd && has_greeting && has MainPID "$pid"
}

# restarts COMMAND...: after it another process serves the same data.
restarts() {
  local pid
  pid=$(property MainPID)
  "$@" && eventually is_not "$pid" && has_greeting
}

backs_up() {
  systemctl start kvd-backup.service && kvctl backup verify /var/lib/kvd-backup/*.jsonl &&
    grep -q greeting /var/lib/kvd-backup/*.jsonl
}

# A unit that is going to be restarted has the state "activating", not "failed".
stays_down() {
  echo "no-such-setting = 1" >> /etc/kvd/kvd.conf
  ! systemctl restart kvd && has ActiveState failed && has ExecMainStatus 2 &&
    sed -i '$d' /etc/kvd/kvd.conf && systemctl start kvd && has_greeting
}

stops() {
  dpkg --remove kvd && has ActiveState inactive && [ -d /var/lib/kvd/alone ]
}

check "installing the package starts kvd, which reports that it is ready" starts
check "kvd serves as its own user, without capabilities, under the system call filter" serves_in_its_sandbox
check "systemctl reload keeps the process" reloads
check "kvd is restarted after SIGKILL" restarts systemctl kill -s KILL kvd
check "kvd-backup.service writes a backup" backs_up
check "kvd-restart.service restarts kvd after an upgrade" restarts dpkg -i /newer.deb
check "kvd is not restarted after wrong settings" stays_down
check "removing the package stops kvd and keeps its data" stops
systemctl poweroff --force --force
