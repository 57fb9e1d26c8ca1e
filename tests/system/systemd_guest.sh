#!/bin/bash
# tests/system/systemd_guest.sh - checks the units inside the virtual machine of systemd.sh.
#
# Prints "passed: NAME" or "failed: NAME" for each check on the console, then powers off.
# Software emulation is slow, so all waits are for states, with long limits.
#
# It deletes the installed node's data, so it acts only if the kernel has the parameter
# that systemd.sh gives to its machine.
grep -qwF kvd.disposable_guest=1 /proc/cmdline || { echo "this script runs only in the virtual machine of: make deb-test" >&2; exit 2; }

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

property() { systemctl show --value -p "$1" "${unit:-kvd.service}"; }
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

# ---- the continuous backup ----

files=/var/lib/kvd-backup-follow
# follower COMMAND...: runs one of the functions above for that unit.
follower() { unit=kvd-backup-follow.service "$@"; }
# manual PAGE TEXT: prints the code block of the installed page that contains TEXT.
manual() {
  awk -v RS='```' -v text="$2" 'NR % 2 == 0 && index($0, text) { sub(/^[a-z]*/, ""); print }' "/usr/share/doc/kvd/$1.md"
}
# is_recorded KEY: a recovery point follows the key in the files.
is_recorded() { sed -n "/\"key\":\"$1\"/,\$p" "$files"/*.jsonl | grep -E '^\{"(point|end)"'; }
records() { kvctl put "$1" yes --timeout 1m && eventually is_recorded "$1"; }

follows() {
  follower has ActiveState inactive && bash -ec "$(manual backup 'enable --now kvd-backup-follow')" &&
    eventually is_recorded greeting && [ "$(stat -c '%U %a' $files)" = "kvd 700" ] &&
    grep -Ex 'Seccomp:.2' "/proc/$(follower property MainPID)/status"
}

takes_options() {
  mkdir /etc/systemd/system/kvd-backup-follow.service.d &&
    manual backup ExecStart= > /etc/systemd/system/kvd-backup-follow.service.d/override.conf &&
    systemctl daemon-reload && systemctl restart kvd-backup-follow && records edited &&
    grep -a 30d "/proc/$(follower property MainPID)/cmdline"
}

outlasts_kvd() {
  local pid
  pid=$(follower property MainPID)
  systemctl stop kvd && systemctl start kvd && records restarted && follower has MainPID "$pid"
}

resumes() {
  systemctl kill -s KILL kvd-backup-follow && records killed && [ "$(find $files -name '*-base.jsonl' | wc -l)" = 1 ]
}

follows_after_upgrade() { eventually follower is_not "$1" && records upgraded; }

stays_stopped() {
  systemctl stop kvd-restart kvd-backup-follow kvd && dpkg -i /newer.deb &&
    follower has ActiveState inactive && systemctl is-enabled kvd-backup-follow
}

retries() {
  systemctl start kvd-backup-follow && eventually follower has SubState auto-restart && has ActiveState inactive &&
    systemctl start kvd && records retried
}

is_closed() { kvctl get greeting 2>&1 | grep 'being restored'; }

# The follower exits with status 4 at each start, because the new cluster is closed.
rebuilds() {
  systemctl stop kvd && rm -r /var/lib/kvd/alone && echo 'initial-cluster-state = restore' >> /etc/kvd/kvd.conf &&
    systemctl start kvd && eventually follower has ExecMainStatus 4 && eventually is_closed &&
    systemctl stop kvd-backup-follow && kvctl restore --timeout 1m $files/ &&
    bash -ec "$(manual rebuild-cluster "mkdir $files/old")" && has_greeting &&
    [ "$(kvctl get retried --timeout 1m)" = yes ] && records rebuilt &&
    runuser -u kvd -- kvctl backup verify $files/old/
}

# ---- removal ----

stops() {
  dpkg --remove kvd && has ActiveState inactive && follower has ActiveState inactive && [ -d /var/lib/kvd/alone ]
}

keeps_backups() {
  dpkg --purge kvd | grep "the data in $files stays" && is_recorded rebuilt &&
    [ ! -L /etc/systemd/system/multi-user.target.wants/kvd-backup-follow.service ]
}

check "installing the package starts kvd, which reports that it is ready" starts
check "kvd serves as its own user, without capabilities, under the system call filter" serves_in_its_sandbox
check "systemctl reload keeps the process" reloads
check "kvd is restarted after SIGKILL" restarts systemctl kill -s KILL kvd
check "kvd-backup.service writes a backup" backs_up
check "kvd-backup-follow.service writes a recovery point once it is enabled" follows
check "the manual changes the options of the continuous backup" takes_options
check "the continuous backup keeps running while kvd is restarted" outlasts_kvd
check "the continuous backup resumes after SIGKILL, without a new base" resumes
follower_pid=$(follower property MainPID)
check "kvd-restart.service restarts kvd after an upgrade" restarts dpkg -i /newer.deb
check "that upgrade restarts the continuous backup" follows_after_upgrade "$follower_pid"
check "kvd is not restarted after wrong settings" stays_down
check "an upgrade does not start a stopped continuous backup" stays_stopped
check "the continuous backup is restarted until a node is reachable" retries
check "the manual restores the continuous backup into a new cluster" rebuilds
check "removing the package stops kvd and the continuous backup, and keeps the data" stops
check "purging the package keeps the continuous backup's files" keeps_backups
systemctl poweroff --force --force
