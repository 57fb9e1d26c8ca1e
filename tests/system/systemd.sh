#!/bin/bash
# tests/system/systemd.sh - runs the units under a real systemd in qemu; sourced by deb.sh.
#
# The machine has no network. It boots Debian's cloud kernel, which needs no initrd for an
# NVMe disk with ext4, and runs systemd_guest.sh. It uses software emulation,
# because KVM can stop with an internal error inside another virtual machine.
# shellcheck disable=SC2154  # lib.sh sets $work and $e2e, deb.sh sets $root

systemd_checks() {
  sed -n 's/^check "\([^"]*\)".*/\1/p' "$checkout/tests/system/systemd_guest.sh"
}

# Succeeds and prints the reason if the machine cannot be started here.
systemd_impossible() {
  if [ "$(dpkg --print-architecture)" != amd64 ]; then
    echo "the virtual machine is for amd64"
  elif ! command -v qemu-system-x86_64 > /dev/null; then
    echo "qemu-system-x86 is not installed"
  else
    return 1
  fi
}

# systemd_boot: turns $root, which has the packages in /debs, into a disk image and boots it.
# Only the kernel's file is needed, so its package is not installed.
systemd_boot() {
  inside 'apt-get install -y --no-install-recommends systemd-sysv dbus && cd /tmp &&
    apt-get download $(apt-cache depends linux-image-cloud-amd64 | sed -n "s/^ *Depends: //p") &&
    dpkg-deb --fsys-tarfile linux-image-*.deb | tar -x --wildcards "./boot/vmlinuz-*" &&
    systemctl mask systemd-update-done.service ldconfig.service systemd-journal-catalog-update.service' || return
  mv "$root"/tmp/boot/vmlinuz-* "$work/vmlinuz" || return
  rm -rf "${root:?}"/tmp/* "$root"/var/lib/apt/lists/* "$root"/var/cache/apt/*
  cp "$checkout/tests/system/systemd_guest.sh" "$root/guest.sh"
  cat > "$root/etc/systemd/system/guest.service" << 'UNIT'
[Unit]
Wants=dbus.service
After=dbus.service
[Service]
ExecStart=/bin/bash /guest.sh
StandardOutput=tty
TTYPath=/dev/ttyS0
UNIT
  mke2fs -q -t ext4 -d "$root" "$work/disk" 3G || return
  timeout --foreground 1500 qemu-system-x86_64 -machine accel=tcg -cpu max -m 1G -nic none -display none -no-reboot \
    -serial "file:$work/console" -kernel "$work/vmlinuz" \
    -drive "file=$work/disk,format=raw,if=none,id=disk,cache=unsafe" -device nvme,drive=disk,serial=kvd \
    -append "root=/dev/nvme0n1 rw console=ttyS0 quiet panic=-1 mitigations=off systemd.unit=guest.service kvd.disposable_guest=1" < /dev/null
}

# systemd_report: one test for each check of the guest.
systemd_report() {
  local name
  tr -d '\r' < "$work/console" > "$work/guest"
  while read -r name <&3; do
    ok "systemd: $name" grep -qF "passed: $name" "$work/guest"
  done 3< <(systemd_checks)
  [ "$(grep -c 'passed: ' "$work/guest")" = "$(systemd_checks | wc -l)" ] || tail -n 80 "$work/guest" | sed 's/^/# /'
}
